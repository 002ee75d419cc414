//! Logins of robot accounts, with a secret or with an identity token in its place. A right login
//! costs one lookup in the project snapshot and no call, so nothing is cached that could outlive a
//! revocation.

mod secret;
mod subject;

use std::sync::Arc;

use serde_json::Value;
use zot_config::{
    Secret,
    http::{access_control::ROBOT_GROUP, auth::BearerOidc},
};
use zot_contract::{CallSubject, RegistryError};
use zot_projects::{
    ProjectDirectory, ProjectSnapshot, ROBOT_PREFIX, RobotEntry, RobotSubject, UtcTime,
};

use self::secret::has_secret_format;
use super::{
    bearer::{IdentityTokenError, IdentityTokens, ProviderError},
    login_rejection::LoginRejection,
};
use crate::{
    identity::{CredentialKind, CredentialRights, Identity},
    throttled_refresh::ThrottledRefresh,
};

pub use self::secret::new_secret;

/// The beginning of every JSON Web Token: `{"` in base64.
const TOKEN_PREFIX: &str = "eyJ";

/// Checks the logins of robots.
#[derive(Debug)]
pub struct RobotLogins {
    projects: ProjectDirectory,
    /// The settings and the verifier of each of `projects.robotIssuers`.
    issuers: Vec<(BearerOidc, IdentityTokens)>,
    refresh: ThrottledRefresh,
    groups: Vec<Arc<str>>,
}

/// The claims of an identity token, and the issuer whose key has verified them.
struct VerifiedClaims<'a> {
    issuer: &'a BearerOidc,
    claims: Arc<Value>,
}

/// Whether a name is reserved for robots. LDAP ignores case, so this does too.
pub(crate) fn is_robot_name(name: &str) -> bool {
    name.get(..ROBOT_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(ROBOT_PREFIX))
}

/// The rejection of a login while the projects cannot be read.
pub(crate) fn unavailable(source: RegistryError) -> LoginRejection {
    LoginRejection::Unavailable { what: "the project store", source: source.into() }
}

impl RobotLogins {
    /// Accepts the secrets of robots, and no identity tokens.
    pub fn of_secrets(projects: ProjectDirectory) -> Self {
        let (refresh, groups) = (ThrottledRefresh::default(), vec![Arc::from(ROBOT_GROUP)]);
        Self { projects, issuers: Vec::new(), refresh, groups }
    }

    /// Also accepts the identity tokens of `issuers`.
    pub(crate) fn open(
        projects: ProjectDirectory,
        issuers: &[BearerOidc],
    ) -> Result<Self, ProviderError> {
        let mut logins = Self::of_secrets(projects);
        for oidc in issuers {
            let tokens = IdentityTokens::of_providers(std::slice::from_ref(oidc))?;
            logins.issuers.push((oidc.clone(), tokens));
        }
        Ok(logins)
    }

    /// Whether a login is meant for a robot. No other source of passwords, no token service and no
    /// upstream may see it, even if it is wrong.
    pub(crate) fn is_for_robot(user: &str, password: &Secret) -> bool {
        is_robot_name(user) || has_secret_format(password)
    }

    /// The robot whose secret or identity token `password` is.
    pub(crate) async fn check(
        &self,
        user: &str,
        password: &Secret,
    ) -> Result<Identity, LoginRejection> {
        let token = match password.reveal() {
            _ if !is_robot_name(user) => return Err(LoginRejection::Refused(WRONG_NAME.into())),
            _ if has_secret_format(password) => None,
            text if text.starts_with(TOKEN_PREFIX) => Some(Box::pin(self.verify(text)).await?),
            _ => return Err(LoginRejection::Wrong),
        };
        let log_in = |snapshot: &ProjectSnapshot| match &token {
            Some(token) => self.by_token(snapshot, user, token),
            None => self.by_secret(snapshot, user, password),
        };
        if let Ok(Ok(robot)) = self.projects.usable().map(|snapshot| log_in(&snapshot)) {
            return Ok(robot);
        }
        // Another gateway may have created the robot or its secret a moment ago.
        let newest = self.refresh.run(&self.projects).await.map_err(unavailable)?;
        log_in(&newest)
    }

    fn by_secret(
        &self,
        snapshot: &ProjectSnapshot,
        user: &str,
        password: &Secret,
    ) -> Result<Identity, LoginRejection> {
        let entry = snapshot.robot(user).ok_or(LoginRejection::Wrong)?;
        let secret = secret::find(&entry.robot.secrets, password).ok_or(LoginRejection::Wrong)?;
        match secret.expires_at.filter(|_| !secret.is_valid_at(UtcTime::now())) {
            Some(end) => Err(LoginRejection::Refused(format!(
                "this secret of {user} was replaced, and expired at {end}: use the new one"
            ))),
            None => self.admit(entry, None),
        }
    }

    fn by_token(
        &self,
        snapshot: &ProjectSnapshot,
        user: &str,
        VerifiedClaims { issuer: oidc, claims }: &VerifiedClaims<'_>,
    ) -> Result<Identity, LoginRejection> {
        let issuer = &oidc.issuer;
        let accepts = |subject: &&RobotSubject| subject::accepts(subject, issuer, claims);
        let entry =
            snapshot.robot(user).filter(|entry| entry.robot.subjects.iter().any(|it| accepts(&it)));
        // Anybody can get a token of a public issuer, so this does not say whether the robot exists.
        let entry = entry.ok_or_else(|| {
            let subject = claims.get("sub").and_then(Value::as_str).unwrap_or_default();
            LoginRejection::Refused(format!(
                "no robot of this name accepts the identity token of {issuer} with the subject {subject:?}: compare the robot's `subjects` with the token's claims"
            ))
        })?;
        if subject::needs_owner(oidc, claims)
            && !entry.robot.subjects.iter().filter(accepts).any(RobotSubject::names_owner)
        {
            return Err(LoginRejection::Refused(format!(
                "the subject of the robot account {user} names no owner, and its issuer gives tokens to everybody: ask an owner of the project to name the organisation in the subject or its claims"
            )));
        }
        self.admit(entry, Some(Arc::clone(claims)))
    }

    /// Lets in a robot that has proved itself. Only then it learns why it may not log in.
    fn admit(
        &self,
        entry: &RobotEntry,
        claims: Option<Arc<Value>>,
    ) -> Result<Identity, LoginRejection> {
        let RobotEntry { login, project, robot, .. } = entry;
        if robot.disabled {
            return Err(LoginRejection::Refused(format!(
                "the robot account {login} is disabled: ask an owner of the project {project} to enable it"
            )));
        }
        if let Some(end) = robot.expires_at.filter(|_| !robot.is_active_at(UtcTime::now())) {
            return Err(LoginRejection::Refused(format!(
                "the robot account {login} expired at {end}: ask an owner of the project {project} to extend it"
            )));
        }
        self.projects.note_use(entry);
        Ok(Identity {
            subject: CallSubject::User(Arc::clone(login)),
            groups: self.groups.clone(),
            stale_groups: crate::StaleGroups::default(),
            method: CredentialKind::Robot,
            rights: CredentialRights::OfUser,
            claims,
        })
    }

    /// Checks an identity token with each issuer that may have issued it, until one accepts it.
    async fn verify(&self, token: &str) -> Result<VerifiedClaims<'_>, LoginRejection> {
        let mut rejection = LoginRejection::Refused(UNKNOWN_ISSUER.into());
        for (issuer, tokens) in &self.issuers {
            match tokens.identify(token).await {
                Ok(verified) => {
                    let claims = verified.proof.claims.unwrap_or_default();
                    return Ok(VerifiedClaims { issuer, claims });
                }
                Err(IdentityTokenError::Foreign) => {}
                Err(_) if matches!(rejection, LoginRejection::Unavailable { .. }) => {}
                Err(error @ IdentityTokenError::Invalid(_)) => {
                    rejection = LoginRejection::Refused(error.to_string());
                }
                Err(error @ IdentityTokenError::Unavailable { .. }) => {
                    let what = "the identity provider";
                    rejection = LoginRejection::Unavailable { what, source: error.into() };
                }
            }
        }
        Err(rejection)
    }
}

const WRONG_NAME: &str =
    "this password is the secret of a robot account: log in as `robot+PROJECT+NAME`";

const UNKNOWN_ISSUER: &str =
    "the issuer and audience of this identity token are not among `projects.robotIssuers`";
