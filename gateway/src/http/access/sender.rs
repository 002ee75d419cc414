//! Identifies the sender of a request, with two exceptions to the usual logins: a download with a
//! signature in its URL, and a pull with the login for another registry.

use axum::http::{header, request::Parts};
use zot_auth::{
    AuthService, IdentifiedSender, Identity,
    authn::{AuthRequestParts, Credentials, LoginRejection, PasswordLogin},
    authz::{RepositoryAction, RequestedAction},
};
use zot_config::Secret;
use zot_metrics::Counters;

use super::fail_delay::FailDelay;
use crate::http::{
    health::Health,
    route::{AccessRequirement, Route},
    uri::query::QueryParameters,
};

/// The query parameter of a signed download. Logs mask it.
pub(crate) const SIGNATURE: &str = "signature";

static FOREIGN_LOGINS: Counters<0> = Counters::new(
    "zot_http_foreign_logins_total",
    "Pull and token requests that were served anonymously because they had the login for another registry.",
    [],
);

/// A request whose sender is not known yet.
pub(crate) struct UnidentifiedRequest<'a> {
    pub(crate) access: &'a AuthService,
    pub(crate) asked: &'a AuthRequestParts<'a>,
    pub(crate) head: &'a Parts,
    pub(crate) route: &'a Route,
    pub(crate) requirement: &'a AccessRequirement<'a>,
}

/// The reason why a wrong login does not fail a pull.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ForeignLoginUse {
    /// dockerd sends its Docker Hub login to mirrors, and silently bypasses one that refuses it.
    /// Clients of private upstreams send their login with pulls of public images too.
    Ignored,
    /// The repository's upstream checks the login.
    Forwarded,
}

impl ForeignLoginUse {
    /// Returns the use of a wrong login for a pull, if anonymous clients may make that pull.
    pub(crate) fn of(
        access: &AuthService,
        asked: &AuthRequestParts<'_>,
        repository: &str,
        reference: Option<&str>,
    ) -> Option<Self> {
        let agent = asked.headers.get(header::USER_AGENT);
        let is_docker = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"docker/"));
        let purpose = if access.policy().is_private_upstream(repository) {
            Self::Forwarded
        } else if is_docker || !access.policy().private_upstreams().is_empty() {
            Self::Ignored
        } else {
            return None;
        };
        let pull = RequestedAction { action: RepositoryAction::Read, repository, reference };
        let decision = access.policy().decide_by_rules(&Identity::anonymous(), asked, &pull);
        decision.is_granted().then_some(purpose)
    }
}

/// Counts a request that is served anonymously despite its login.
pub(crate) fn count_foreign_login() {
    FOREIGN_LOGINS.add([], 1);
}

impl UnidentifiedRequest<'_> {
    /// Returns the sender. Wrong credentials wait for `failDelay`, even if the request is served.
    pub(crate) async fn identify(
        &self,
        delay: &FailDelay,
        health: &Health,
    ) -> Result<IdentifiedSender, LoginRejection> {
        let Self { access, asked, .. } = *self;
        if *self.requirement == AccessRequirement::Nothing {
            return Ok(IdentifiedSender::anonymous());
        }
        match self.requirement {
            // Projects decide nothing here, and monitoring must work while they cannot be read.
            AccessRequirement::Metrics
            | AccessRequirement::Ping
            | AccessRequirement::AdminPolicy(_) => {}
            AccessRequirement::Repository { any_of, .. } => {
                access.require_projects(*any_of != [RepositoryAction::Read]).await?;
            }
            _ => access.require_projects(false).await?,
        }
        let foreign = self.tolerated_login();
        if foreign.as_ref().is_some_and(|(login, _)| access.is_foreign(login)) {
            count_foreign_login();
            return Ok(IdentifiedSender::anonymous());
        }
        let identified = match self.download_signature() {
            Some(signature) => access
                .identify_download(&signature, &self.route.to_string())
                .await
                .map(|identity| IdentifiedSender { identity, cookies: Vec::new() }),
            None => access.identify(asked).await,
        };
        let rejected = match identified {
            Ok(sender) => return Ok(sender),
            Err(rejected) => rejected,
        };
        delay.hold(access.delay_of(&rejected), health).await;
        match (foreign, &rejected) {
            (Some((login, _)), LoginRejection::Wrong) => access.remember_foreign(&login),
            // A password that could not be checked may be one of this registry, so it is never
            // forwarded.
            (Some((_, ForeignLoginUse::Ignored)), LoginRejection::Unavailable { .. }) => {}
            _ => return Err(rejected),
        }
        count_foreign_login();
        Ok(IdentifiedSender::anonymous())
    }

    /// The name and password of a pull that is served even if they are wrong.
    fn tolerated_login(&self) -> Option<(PasswordLogin, ForeignLoginUse)> {
        if !self.asked.method.is_safe() || !self.asked.headers.contains_key(header::AUTHORIZATION) {
            return None;
        }
        let AccessRequirement::Repository {
            repository,
            reference,
            any_of: [RepositoryAction::Read],
        } = self.requirement
        else {
            return None;
        };
        let reference = reference.map(ToString::to_string);
        let purpose = ForeignLoginUse::of(
            self.access,
            self.asked,
            repository.as_str(),
            reference.as_deref(),
        )?;
        match Credentials::of(self.asked.headers).ok()?? {
            Credentials::Basic { user, password } => {
                let login = PasswordLogin { user, password };
                (!self.access.is_for_robot(&login)).then_some((login, purpose))
            }
            Credentials::Bearer(_) => None,
        }
    }

    /// The signature in the URL of a request that reads a blob without other credentials.
    fn download_signature(&self) -> Option<Secret> {
        let is_download = matches!(self.route, Route::Blob { .. })
            && self.asked.method.is_safe()
            && self.access.public_keys().is_some()
            && !self.asked.headers.contains_key(header::AUTHORIZATION);
        let query = self.head.uri.query().filter(|_| is_download)?;
        QueryParameters::parse(Some(query)).ok()?.all(SIGNATURE).next().map(Secret::new)
    }
}
