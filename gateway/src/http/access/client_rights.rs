//! Checks a client's permissions, and builds the denial responses.

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use zot_auth::{
    AuthService, BearerChallenge, CredentialRights, Identity, LoginChallenges, TokenError,
    authn::{AuthRequestParts, Credentials, LoginRejection},
    authz::{AccessDecision, RepositoryAction, RequestedAction},
};
use zot_contract::{ManifestCollisionPolicy, TagPush, TagRule};
use zot_oci::{ErrorCode, ManifestReference, RepositoryName, Tag};

use crate::http::{
    error::HttpRefusal,
    header::{API_VERSION, DOCKER_API_VERSION, ZOT_API_CLIENT, ZOT_UI},
    route::{AccessRequirement, Route},
    uri::host::forwarded_host,
};

/// The reason for refusing the metrics to a user.
const NO_METRICS: &str = "reading metrics requires a user listed in `http.accessControl.metrics.users`, and is not possible with a scoped API key";

/// The reason for refusing a change to an administrator.
const READ_ONLY_ADMIN: &str =
    "administrative changes need the action `update` in `http.accessControl.adminPolicy`";

/// The reasons for refusing an administrative operation.
const NO_ADMINISTRATORS: &str = "remote administration is off: name its users in `http.accessControl.adminPolicy`, or run the command with the configuration file";
const NO_ADMINISTRATOR: &str = "this needs a user of `http.accessControl.adminPolicy`, and is not possible with a scoped API key or token";

/// The permissions of the client of one request.
pub(crate) struct ClientRights<'a> {
    pub(crate) access: &'a AuthService,
    pub(crate) who: &'a Identity,
    pub(crate) asked: AuthRequestParts<'a>,
    pub(crate) challenge: ClientChallenge<'a>,
    /// The repository that the request reads. If its upstream is private, the gateway asks that
    /// before it runs the handler, so only the rules decide here.
    pub(crate) checked_upstream: Option<&'a RepositoryName>,
}

/// The challenges for a client that has to log in.
pub(crate) struct ClientChallenge<'a> {
    pub(crate) challenges: &'a LoginChallenges,
    pub(crate) headers: &'a HeaderMap,
    /// The host and port to which the client sent the request.
    pub(crate) host: Option<&'a str>,
    /// The scope that a token needs for the request.
    pub(crate) scope: String,
    /// The token endpoint for Ollama, if the client is Ollama. It reads only one challenge.
    pub(crate) ollama_realm: Option<String>,
}

impl ClientChallenge<'_> {
    /// The refusal of a client whose credentials were rejected.
    pub(crate) fn rejecting(&self, rejected: LoginRejection) -> HttpRefusal {
        let is_token = matches!(rejected, LoginRejection::Wrong | LoginRejection::Refused(_))
            && matches!(Credentials::of(self.headers), Ok(Some(Credentials::Bearer(_))));
        self.on(rejected.into(), is_token.then_some(TokenError::Invalid))
    }

    /// Adds the challenges to a 401, with what is wrong with a token that was sent. Other refusals
    /// stay as they are.
    pub(crate) fn on(&self, refusal: HttpRefusal, error: Option<TokenError>) -> HttpRefusal {
        if refusal.status() != StatusCode::UNAUTHORIZED {
            return refusal;
        }
        let refusal = refusal.header(DOCKER_API_VERSION, API_VERSION);
        self.values(error)
            .into_iter()
            .fold(refusal, |refusal, value| refusal.header(header::WWW_AUTHENTICATE, value))
    }

    /// The challenges. The web UI gets none: it has a login page of its own, and the browser would
    /// open a password dialog over it.
    fn values(&self, error: Option<TokenError>) -> Vec<HeaderValue> {
        if self.headers.get(ZOT_API_CLIENT).is_some_and(|client| *client == ZOT_UI) {
            Vec::new()
        } else if let Some(realm) = self.ollama_realm.clone() {
            let bearer = Some(BearerChallenge { realm, service: None });
            LoginChallenges { bearer, ..LoginChallenges::default() }.values(&self.scope, error)
        } else if logs_in_after_401(self.headers) || is_renovate(self.headers) {
            self.for_docker().values(&self.scope, error)
        } else {
            self.challenges.values(&self.scope, error)
        }
    }

    /// The challenges for clients that get their tokens where docker does, if they reach that
    /// place.
    fn for_docker(&self) -> LoginChallenges {
        self.challenges.for_docker(self.named_host())
    }

    /// Whether the client gets tokens at the place to which it sent its request.
    fn gives_tokens_here(&self) -> bool {
        self.named_host().is_some_and(|host| self.challenges.gives_tokens_at(host))
    }

    /// The host that the client named. A proxy may replace it, and say which one it was.
    fn named_host(&self) -> Option<&str> {
        forwarded_host(self.headers).or(self.host)
    }
}

impl ClientRights<'_> {
    /// Refuses the request unless the client meets the endpoint's requirement.
    pub(crate) fn require(
        &self,
        requirement: &AccessRequirement<'_>,
        route: &Route,
    ) -> Result<(), HttpRefusal> {
        let policy = self.access.policy();
        let let_in = !self.who.is_anonymous() || policy.admits_anonymous();
        let allowed = match requirement {
            AccessRequirement::Nothing => true,
            AccessRequirement::Guest => let_in,
            AccessRequirement::Ping => let_in && !self.waits_for_401(),
            AccessRequirement::Known => !self.who.is_anonymous() || !policy.distinguishes_users(),
            AccessRequirement::Search => let_in && self.may_enumerate(),
            // A token without the catalog's scope gets a 401, so that its client asks for another
            // token.
            AccessRequirement::Listing => {
                let_in
                    && self.may_enumerate()
                    && (!matches!(self.who.rights, CredentialRights::Granted(_))
                        || policy.lists_everything(self.who))
            }
            AccessRequirement::Metrics if policy.reads_metrics(self.who) => true,
            AccessRequirement::Metrics => {
                return Err(self.denied(self.who.user().map(|_| NO_METRICS)));
            }
            AccessRequirement::Administrator => self.is_admin(),
            AccessRequirement::AdministrativeChange if self.may_administer() => true,
            AccessRequirement::AdministrativeChange => {
                return Err(self.denied(self.is_admin().then_some(READ_ONLY_ADMIN)));
            }
            AccessRequirement::AdminPolicy(actions) => return self.require_admin_policy(actions),
            AccessRequirement::Repository { repository, reference, any_of } => {
                return self.require_any(repository, *reference, any_of);
            }
            AccessRequirement::NoSuchMethod => return Err(HttpRefusal::method(route)),
        };
        match allowed {
            true => Ok(()),
            // docker and others begin every command with this request, before they send any
            // credentials.
            false
                if matches!(requirement, AccessRequirement::Ping)
                    && !self.asked.headers.contains_key(header::AUTHORIZATION) =>
            {
                Err(self.denied(None).expected())
            }
            false => Err(self.denied(None)),
        }
    }

    /// The same, but a user or a robot is refused a repository only by the newest projects: it may
    /// have become a member a moment ago, at another gateway.
    pub(crate) async fn admit(
        &self,
        requirement: &AccessRequirement<'_>,
        route: &Route,
    ) -> Result<(), HttpRefusal> {
        let decided = self.require(requirement, route);
        let may_be_outdated = decided.is_err()
            && matches!(requirement, AccessRequirement::Repository { .. })
            && !self.should_say_more();
        if may_be_outdated && self.access.refresh_projects().await {
            return self.require(requirement, route);
        }
        decided
    }

    fn require_admin_policy(&self, actions: &[RepositoryAction]) -> Result<(), HttpRefusal> {
        let policy = self.access.policy();
        if !policy.names_administrators() {
            let refusal = HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied);
            return Err(refusal.detail("reason", NO_ADMINISTRATORS));
        }
        // A group that an API key only remembers makes no administrator.
        let who = self.who.with_confirmed_groups();
        if !policy.is_admin(&who, &self.asked) {
            return Err(self.denied(self.who.user().map(|_| NO_ADMINISTRATOR)));
        }
        let is_granted = |action| policy.admin_policy_grants(&who, &self.asked, action);
        let Some(action) = actions.iter().copied().find(|action| !is_granted(*action)) else {
            return Ok(());
        };
        let action = action.as_str();
        let reason =
            format!("this needs the action `{action}` in `http.accessControl.adminPolicy`");
        Err(self.denied(Some(&reason)))
    }

    fn require_any(
        &self,
        repository: &RepositoryName,
        reference: Option<&ManifestReference>,
        any_of: &[RepositoryAction],
    ) -> Result<(), HttpRefusal> {
        let mut reason = None;
        for action in any_of {
            match self.decide(*action, repository, reference) {
                AccessDecision::Granted => return Ok(()),
                AccessDecision::Denied(said) => reason = said.or(reason),
            }
        }
        Err(self.denied(reason.as_deref()))
    }

    fn decide(
        &self,
        action: RepositoryAction,
        repository: &RepositoryName,
        reference: Option<&ManifestReference>,
    ) -> AccessDecision {
        let reference = reference.map(ManifestReference::to_string);
        let wish = RequestedAction {
            action,
            repository: repository.as_str(),
            reference: reference.as_deref(),
        };
        if self.checked_upstream == Some(repository) {
            self.access.policy().decide_by_rules(self.who, &self.asked, &wish)
        } else {
            self.access.policy().decide(self.who, &self.asked, &wish)
        }
    }

    /// Whether an action is granted.
    pub(crate) fn may(
        &self,
        action: RepositoryAction,
        repository: &RepositoryName,
        reference: Option<&ManifestReference>,
    ) -> bool {
        self.decide(action, repository, reference).is_granted()
    }

    /// Whether `action` exempts the client from a pull policy. The file exempts from all of them,
    /// and a project only from its own.
    pub(crate) fn is_exempt(
        &self,
        action: RepositoryAction,
        repository: &RepositoryName,
        reference: &ManifestReference,
        is_of_project: bool,
    ) -> bool {
        let wish = RequestedAction { action, repository: repository.as_str(), reference: None };
        self.may(action, repository, Some(reference))
            || is_of_project && self.access.policy().project_exempts(self.who, &wish)
    }

    /// Whether the client may see what only administrators see.
    pub(crate) fn is_admin(&self) -> bool {
        self.access.policy().is_admin(self.who, &self.asked)
    }

    /// Whether the client may run the administrative operations that change nothing.
    pub(crate) fn may_inspect(&self) -> bool {
        self.require_admin_policy(&[RepositoryAction::Read]).is_ok()
    }

    /// Whether the client may make administrative changes.
    pub(crate) fn may_administer(&self) -> bool {
        self.access.policy().may_administer(self.who, &self.asked)
    }

    /// Whether the client may find repositories without knowing their names.
    pub(crate) fn may_enumerate(&self) -> bool {
        self.access.policy().may_enumerate(self.who)
    }

    /// Whether the client may read a repository.
    pub(crate) fn may_read(&self, repository: &RepositoryName) -> bool {
        self.may(RepositoryAction::Read, repository, None)
    }

    /// Whether the client may read all repositories.
    pub(crate) fn may_read_everything(&self) -> bool {
        self.access.policy().reads_everything(self.who)
    }

    /// Whether the client's catalog has all repositories.
    pub(crate) fn lists_everything(&self) -> bool {
        let policy = self.access.policy();
        policy.reads_everything(self.who)
            || policy.lists_everything(self.who) && policy.private_upstreams().is_empty()
    }

    /// Whether the client's catalog has a repository.
    pub(crate) fn lists(&self, repository: &RepositoryName) -> bool {
        self.access.policy().lists(self.who, repository.as_str())
    }

    /// The client's permissions for each tag of a manifest that is pushed as `reference`. Only the
    /// registry knows which of the tags exist.
    pub(crate) fn pushes(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        tags: Vec<Tag>,
    ) -> Result<Vec<TagPush>, HttpRefusal> {
        let may = |action, reference: &ManifestReference| {
            self.decide(action, repository, Some(reference))
        };
        // A push by digest must be allowed for the digest and for each tag.
        let (create, update) = match reference {
            ManifestReference::Digest(_) => {
                (may(RepositoryAction::Create, reference), may(RepositoryAction::Update, reference))
            }
            ManifestReference::Tag(_) => (AccessDecision::Granted, AccessDecision::Granted),
        };
        if let (AccessDecision::Denied(reason), true) = (&create, tags.is_empty()) {
            return Err(self.denied(reason.as_deref()));
        }
        let rule = |tag: Tag| {
            let as_reference = ManifestReference::Tag(tag.clone());
            let create = both(&create, may(RepositoryAction::Create, &as_reference));
            let update = both(&update, may(RepositoryAction::Update, &as_reference));
            let rule = match (create, update) {
                (AccessDecision::Granted, AccessDecision::Granted) => TagRule::Any,
                (AccessDecision::Granted, AccessDecision::Denied(_)) => TagRule::New,
                (AccessDecision::Denied(_), AccessDecision::Granted) => TagRule::Existing,
                (AccessDecision::Denied(one), AccessDecision::Denied(other)) => {
                    return Err(self.denied(other.or(one).as_deref()));
                }
            };
            Ok(TagPush { tag, rule })
        };
        tags.into_iter().map(rule).collect()
    }

    /// Whether a deletion that would remove several tags is refused.
    pub(crate) fn collisions(&self, repository: &RepositoryName) -> ManifestCollisionPolicy {
        if self.access.policy().detects_collisions(self.who, repository.as_str()) {
            ManifestCollisionPolicy::Refused
        } else {
            ManifestCollisionPolicy::Accepted
        }
    }

    /// Refuses Helm, which checks for blobs only before it pushes, until it logs in.
    ///
    /// Helm before 3.18 cannot send a manifest again after a 401. Where everybody may pull, and the
    /// blobs of a chart are there, the manifest would be the first thing that needs a login.
    pub(crate) fn require_login_for_helm3(
        &self,
        repository: &RepositoryName,
    ) -> Result<(), HttpRefusal> {
        let is_helm = agent(self.asked.headers).starts_with("Helm/3.");
        let lacks_login = is_helm
            && self.who.is_anonymous()
            && self.could_log_in()
            && !self.may(RepositoryAction::Create, repository, None);
        if lacks_login { Err(self.denied(None)) } else { Ok(()) }
    }

    /// Turns a 403 into a 401 with a challenge for clients that may be allowed more after a login.
    pub(crate) fn challenge_if_login_helps(&self, refusal: HttpRefusal) -> HttpRefusal {
        if refusal.status() == StatusCode::FORBIDDEN && self.should_say_more() {
            let error = matches!(self.who.rights, CredentialRights::Granted(_))
                .then_some(TokenError::InsufficientScope);
            return self.challenge.on(refusal.unproved(), error);
        }
        refusal
    }

    /// The refusal of something that the policy does not grant.
    fn denied(&self, reason: Option<&str>) -> HttpRefusal {
        let refusal = HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied);
        self.challenge_if_login_helps(match reason {
            Some(reason) => refusal.detail("reason", reason),
            None => refusal,
        })
    }

    /// Whether other credentials could help. Clients ask for another token if theirs does not allow
    /// a request.
    fn should_say_more(&self) -> bool {
        self.who.is_anonymous() || matches!(self.who.rights, CredentialRights::Granted(_))
    }

    /// The challenges that go with a 200 to an anonymous client, if logging in could allow it more.
    ///
    /// skopeo, podman, buildah and CRI-O learn from the response to `GET /v2/` how to log in, also
    /// when it is 200. Without a challenge there they never send the password they have.
    pub(crate) fn invitation(&self) -> Vec<HeaderValue> {
        if self.who.is_anonymous() && self.could_log_in() {
            self.challenge.values(None)
        } else {
            Vec::new()
        }
    }

    /// Whether the client may have credentials that it has not sent, and that would allow it more.
    /// An anonymous token is all that it has.
    fn waits_for_401(&self) -> bool {
        let headers = self.asked.headers;
        // Another token service may have no tokens for anonymous clients, who then could not pull
        // what everybody may.
        let gives_tokens = self.access.token_endpoint().is_some();
        let gets_token = || {
            may_be_crane(headers) && self.access.challenges().bearer.is_some()
                || is_renovate(headers) && self.challenge.gives_tokens_here()
        };
        let waits = || logs_in_after_401(headers) || gives_tokens && gets_token();
        self.who.is_anonymous()
            && !headers.contains_key(header::AUTHORIZATION)
            && self.could_log_in()
            && waits()
    }

    fn could_log_in(&self) -> bool {
        let policy = self.access.policy();
        policy.distinguishes_users() && self.access.challenges().are_any()
            || !policy.private_upstreams().is_empty()
    }
}

/// Whether the client is docker or Harbor. Other clients log in as soon as they get a challenge.
fn logs_in_after_401(headers: &HeaderMap) -> bool {
    let agent = agent(headers);
    agent.starts_with("docker/")
        || agent.contains("Docker-Client")
        || agent == "harbor-registry-client"
}

/// Whether the client may be made with the library of crane, as ko, cosign and kaniko are. They
/// send passwords at once, but ask for a token only after a 401. They do not say yet who they are
/// when they look for a registry.
fn may_be_crane(headers: &HeaderMap) -> bool {
    agent(headers).starts_with("Go-http-client/")
}

/// Whether the client is Renovate, which learns how to log in from a 401 to its first request, and
/// from nothing else.
fn is_renovate(headers: &HeaderMap) -> bool {
    agent(headers).starts_with("RenovateBot/")
}

fn agent(headers: &HeaderMap) -> &str {
    headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn both(one: &AccessDecision, other: AccessDecision) -> AccessDecision {
    match (one, other) {
        (AccessDecision::Granted, other) => other,
        (AccessDecision::Denied(reason), AccessDecision::Granted) => {
            AccessDecision::Denied(reason.clone())
        }
        (AccessDecision::Denied(reason), AccessDecision::Denied(said)) => {
            AccessDecision::Denied(said.or_else(|| reason.clone()))
        }
    }
}
