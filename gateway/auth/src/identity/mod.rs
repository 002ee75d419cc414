//! The authenticated sender of a request, and the types that authentication and authorization
//! share. Nothing here knows an authentication method.

mod group_name;
mod htpasswd_roster;
mod request;
mod scope;
mod source;
mod user_directory;

use std::{sync::Arc, time::Duration};

use serde_json::Value;
use zot_contract::CallSubject;

pub(crate) use self::htpasswd_roster::{
    HtpasswdRoster, PasswordFingerprint, PasswordFingerprints, RosterEntry,
};
pub(crate) use self::user_directory::GroupLookup;
pub use self::{
    group_name::is_same_group,
    request::AuthRequestParts,
    scope::{AccessScope, ActionSet, ScopeTarget},
    source::{AuthenticatedUser, CredentialVerdict, PasswordSource, TokenSource},
    user_directory::CanonicalNameLookup,
};

/// The verified sender of a request, and what the credentials allow.
#[derive(Debug, Clone)]
pub struct Identity {
    /// The user, or an anonymous client.
    pub subject: CallSubject,
    /// The user's groups, of the configuration and of the login. Sorted, without repetition.
    pub groups: Vec<Arc<str>>,
    /// The groups that count less in projects.
    pub stale_groups: StaleGroups,
    /// The kind of the credentials.
    pub method: CredentialKind,
    /// The permissions that the credentials give.
    pub rights: CredentialRights,
    /// The claims of an identity token, for conditions of the policy.
    pub claims: Option<Arc<Value>>,
}

/// How long after a login its groups may change projects, unless a directory confirms them.
pub const RECENT_LOGIN: Duration = Duration::from_secs(15 * 60);

/// The groups that a session or an API key has only from an earlier login. They count in
/// `http.accessControl` like all others.
#[derive(Debug, Clone, Default)]
pub struct StaleGroups {
    /// The directory no longer lists these. They give nothing in projects.
    pub ended: Vec<Arc<str>>,
    /// Nobody confirms these at the moment. They give only actions on repositories.
    pub unconfirmed: Vec<Arc<str>>,
    /// A login older than [`RECENT_LOGIN`] named these. They give everything but changes of projects,
    /// with which a user who has left the group could keep its role.
    pub aged: Vec<Arc<str>>,
}

/// A kind of credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CredentialKind {
    /// None: an anonymous client.
    Anonymous,
    /// A password of the htpasswd file.
    Htpasswd,
    /// A password of the LDAP directory.
    Ldap,
    /// An API key.
    ApiKey,
    /// A session that began with a single sign-on login.
    Session,
    /// The certificate of the client.
    Certificate,
    /// A token of the registry token protocol, of a token service or of the registry itself.
    RegistryToken,
    /// An identity token of a workload.
    IdentityToken,
    /// The secret or an identity token of a robot account, also inside a token of this registry.
    Robot,
}

impl CredentialKind {
    /// Whether users show that they send the request themselves, not a tool with one of their keys
    /// or tokens.
    pub fn is_in_person(self) -> bool {
        match self {
            Self::Htpasswd | Self::Ldap | Self::Session | Self::Certificate => true,
            Self::Anonymous | Self::ApiKey | Self::RegistryToken | Self::IdentityToken => false,
            Self::Robot => false,
        }
    }
}

/// The permissions that credentials give.
#[derive(Debug, Clone)]
pub enum CredentialRights {
    /// Everything that the policy grants the user.
    OfUser,
    /// Everything that both the policy and one of these scopes grant.
    Narrowed(Arc<[AccessScope]>),
    /// Everything that one of these scopes grants, whatever the policy says.
    Granted(Arc<[AccessScope]>),
}

impl Identity {
    /// An anonymous client.
    pub fn anonymous() -> Self {
        Self {
            subject: CallSubject::Anonymous,
            groups: Vec::new(),
            stale_groups: StaleGroups::default(),
            method: CredentialKind::Anonymous,
            rights: CredentialRights::OfUser,
            claims: None,
        }
    }

    /// Whether the client is anonymous. A client with a token is not, even if the token has no
    /// name.
    pub fn is_anonymous(&self) -> bool {
        self.method == CredentialKind::Anonymous
    }

    /// Whether the client is a robot account of a project.
    pub fn is_robot(&self) -> bool {
        self.method == CredentialKind::Robot
    }

    /// Whether the client is in a group.
    pub fn is_in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|own| **own == *group)
    }

    /// Whether the client is in a group that a project names, as far as is known.
    pub fn is_in_project_group(&self, group: &str) -> bool {
        let has_ended = |own| self.stale_groups.ended.contains(own);
        self.groups.iter().any(|own| is_same_group(own, group) && !has_ended(own))
    }

    /// Whether the client is in such a group for certain, which management needs.
    pub fn is_in_confirmed_group(&self, group: &str) -> bool {
        self.groups.iter().any(|own| is_same_group(own, group) && self.is_confirmed(own))
    }

    /// The same client without its stale groups.
    #[must_use]
    pub fn with_confirmed_groups(&self) -> Self {
        let groups = self.groups.iter().filter(|own| self.is_confirmed(own)).cloned().collect();
        Self { groups, ..self.clone() }
    }

    /// The same client with its aged groups as unconfirmed ones, if it has any.
    pub fn with_recent_groups(&self) -> Option<Self> {
        (!self.stale_groups.aged.is_empty()).then(|| {
            let mut recent = self.clone();
            recent.stale_groups.unconfirmed.append(&mut recent.stale_groups.aged);
            recent
        })
    }

    fn is_confirmed(&self, own: &Arc<str>) -> bool {
        !self.stale_groups.ended.contains(own) && !self.stale_groups.unconfirmed.contains(own)
    }

    /// The user's name, if there is one.
    pub fn user(&self) -> Option<&str> {
        match &self.subject {
            CallSubject::Anonymous => None,
            CallSubject::User(name) => Some(name),
        }
    }
}
