//! The errors that prevent the configured authentication methods from starting.

use zot_config::{ConfigError, ConfigProblem};
use zot_contract::BoxError;

use crate::{
    authn::{
        InvalidSanPattern,
        bearer::{BearerError, ProviderError},
        htpasswd::HtpasswdError,
        ldap::LdapError,
    },
    openid::LoginsError,
};

/// The configuration's authentication methods cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AuthOpenError {
    /// The pattern for names in client certificates is wrong.
    #[error(transparent)]
    Certificates(#[from] InvalidSanPattern),
    /// The htpasswd file cannot be used.
    #[error("open http.auth.htpasswd")]
    Htpasswd(#[from] HtpasswdError),
    /// The LDAP settings cannot be used.
    #[error("open http.auth.ldap")]
    Ldap(#[from] LdapError),
    /// The keys or providers for tokens cannot be used.
    #[error(transparent)]
    Bearer(#[from] BearerError),
    /// An issuer of identity tokens for robots cannot be used.
    #[error("open projects.robotIssuers")]
    RobotIssuer(#[source] ProviderError),
    /// The rules of `http.accessControl` are wrong.
    #[error("compile the access control policies: {}", one_line(.problems))]
    Rules {
        /// Each problem.
        problems: Vec<ConfigProblem>,
    },
    /// A pattern of repositories in `extensions.sync` is malformed.
    #[error("use extensions.sync")]
    Sync(#[from] zot_config::extensions::InvalidPrefix),
    /// The session store cannot be opened.
    #[error("open the session store")]
    Sessions(#[source] BoxError),
    /// The keys for the cookies of sessions cannot be read.
    #[error("read http.auth.sessionKeysFile")]
    SessionKeys(#[source] ConfigError),
    /// The providers at which users log in cannot be used.
    #[error("open http.auth.openid")]
    Logins(#[from] LoginsError),
}

fn one_line(problems: &[ConfigProblem]) -> String {
    problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
