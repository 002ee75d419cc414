//! Users of an LDAP directory. The registry searches for the name, then binds as the user with the
//! password.

mod ambiguous;
mod connector;
mod directory;
mod query;
mod values;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use zot_config::{ConfigError, ConfigProblem, KeyPath, Secret, http::auth::LdapConfig as Settings};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore},
    file_watch::FileWatch,
    tasks::BackgroundTasks,
    telemetry::chain,
    tls::TlsError,
};

use self::{connector::LdapConnector, directory::LdapDirectory, query::LdapUserQuery};
use super::foreign_logins::is_docker_hub_token;
use crate::identity::{
    AuthenticatedUser, CanonicalNameLookup, CredentialKind, CredentialVerdict, GroupLookup,
    PasswordSource,
};

pub use self::query::InvalidQuery;

/// The maximum number of logins at the directory at a time, and the most that wait.
const LOGINS_MAX: usize = 16;
const WAITING_MAX: usize = 256;
/// The timeout of a login, waiting included.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The name in messages.
const WHAT: &str = "the LDAP directory";

/// The users of a directory.
pub struct LdapUsers {
    settings: Settings,
    query: LdapUserQuery,
    tasks: BackgroundTasks,
    directory: ArcSwap<LdapDirectory>,
    /// How often `directory` was exchanged; counted after it was.
    version: AtomicU64,
    turns: FairSemaphore,
}

/// A directory cannot be used as configured.
#[derive(Debug, thiserror::Error)]
pub enum LdapError {
    /// The search for users is malformed.
    #[error("build the user search")]
    Query(#[from] InvalidQuery),
    /// The trusted certificates cannot be read.
    #[error("use `caCert`")]
    Authority(#[from] TlsError),
    /// The credentials of the registry cannot be read.
    #[error("use `credentialsFile`")]
    Credentials(#[from] ConfigError),
}

/// A login took too long.
#[derive(Debug, thiserror::Error)]
#[error("no response in {} seconds", LOGIN_TIMEOUT.as_secs())]
struct LdapLoginTimeout;

/// The section of the configuration.
pub(crate) const SECTION: &str = "http.auth.ldap";

/// Problems with the files and filters of a configuration.
pub(crate) fn check(settings: &Settings) -> Vec<ConfigProblem> {
    let path = KeyPath::of(SECTION);
    let problem = |key: &str, error: &(dyn std::error::Error + 'static)| ConfigProblem {
        path: path.key(key),
        message: chain(error).to_string(),
    };
    let query = LdapUserQuery::new(settings).err().map(|error| match &error {
        InvalidQuery::Attribute(_) => problem("userAttribute", &error),
        InvalidQuery::Filter(_) => problem("userFilter", &error),
    });
    let authority = LdapConnector::new(settings, &BackgroundTasks::new())
        .err()
        .map(|error| problem("caCert", &error));
    let credentials =
        settings.bind_credentials().err().map(|error| problem("credentialsFile", &error));
    [query, authority, credentials].into_iter().flatten().collect()
}

/// Returns a problem if the directory refuses the account that searches for users.
pub(crate) async fn check_login(settings: &Settings) -> Option<ConfigProblem> {
    let tasks = BackgroundTasks::new();
    let directory = directory(settings, &LdapUserQuery::new(settings).ok()?, &tasks).ok()?;
    let refusal = directory.refusal_of_search_account().await?;
    Some(ConfigProblem { path: KeyPath::of(SECTION), message: chain(&refusal).to_string() })
}

impl LdapUsers {
    /// Opens the directory without connecting to it. The files are checked for changes every `poll`
    /// and read again; if that fails, the previous ones stay in use.
    ///
    /// # Errors
    /// A file cannot be used, or the search is malformed.
    pub fn open(
        settings: &Settings,
        poll: Duration,
        tasks: &BackgroundTasks,
    ) -> Result<Arc<Self>, LdapError> {
        let files: Vec<_> = [&settings.ca_cert, &settings.credentials_file]
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        let changes = Arc::new(FileWatch::new(files.clone()));
        let query = LdapUserQuery::new(settings)?;
        let ldap = Arc::new(Self {
            directory: ArcSwap::from_pointee(directory(settings, &query, tasks)?),
            settings: settings.clone(),
            query,
            tasks: tasks.clone(),
            version: AtomicU64::new(0),
            turns: FairSemaphore::new("ldap", FairLimits::new(LOGINS_MAX).queuing(WAITING_MAX)),
        });
        if !files.is_empty() {
            let watched = Arc::clone(&ldap);
            tasks.spawn(
                "watch-ldap-files",
                changes.watch(poll, tasks.stop(), move || watched.read_again()),
            );
        }
        Ok(ldap)
    }

    fn read_again(&self) {
        match directory(&self.settings, &self.query, &self.tasks) {
            Ok(directory) => {
                self.directory.store(Arc::new(directory));
                self.version.fetch_add(1, Ordering::AcqRel);
                tracing::info!("reloaded the files for the ldap directory");
            }
            Err(error) => {
                tracing::warn!(error = %chain(&error), "could not read the certificate or the credentials for the ldap directory: the previous ones stay in use")
            }
        }
    }

    async fn login(&self, user: &str, password: &Secret) -> CredentialVerdict {
        let _turn = match self.turns.acquire().await {
            Ok(turn) => turn,
            Err(busy) => return busy.into(),
        };
        match self.directory.load_full().login(user, password).await {
            Ok(Some(found)) => {
                let groups = found.groups.into_iter().map(Into::into).collect();
                CredentialVerdict::Proved(AuthenticatedUser {
                    groups,
                    ..AuthenticatedUser::of_user(&found.name, CredentialKind::Ldap)
                })
            }
            Ok(None) => CredentialVerdict::Wrong,
            Err(error) => CredentialVerdict::Unavailable { what: WHAT, source: error.into() },
        }
    }

    async fn find_name(&self, user: &str) -> Result<Option<String>, BoxError> {
        let _turn = self.turns.acquire().await?;
        Ok(self.directory.load_full().find(user).await?.map(|found| found.name))
    }
}

fn directory(
    settings: &Settings,
    query: &LdapUserQuery,
    tasks: &BackgroundTasks,
) -> Result<LdapDirectory, LdapError> {
    Ok(LdapDirectory::new(
        LdapConnector::new(settings, tasks)?,
        query.clone(),
        settings.bind_credentials()?,
    ))
}

#[boxed]
impl PasswordSource for Arc<LdapUsers> {
    async fn check(&self, user: &str, password: &Secret) -> CredentialVerdict {
        if is_docker_hub_token(password) {
            return CredentialVerdict::Wrong;
        }
        let login = tokio::time::timeout(LOGIN_TIMEOUT, self.login(user, password)).await;
        login.unwrap_or_else(|_| CredentialVerdict::Unavailable {
            what: WHAT,
            source: LdapLoginTimeout.into(),
        })
    }

    fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }
}

#[boxed]
impl CanonicalNameLookup for LdapUsers {
    async fn own_spelling(&self, name: &str) -> Result<Option<String>, BoxError> {
        tokio::time::timeout(LOGIN_TIMEOUT, self.find_name(name))
            .await
            .map_err(|_| LdapLoginTimeout)?
    }
}

#[boxed]
impl GroupLookup for LdapUsers {
    async fn groups_of(&self, name: &str) -> Result<Vec<String>, BoxError> {
        let _turn = self.turns.acquire().await?;
        Ok(self.directory.load_full().groups(name).await?)
    }
}

impl std::fmt::Debug for LdapUsers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ldap").field("directory", &self.directory).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
