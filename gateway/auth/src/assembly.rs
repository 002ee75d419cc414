//! Builds the configured authentication methods and access control policies.

use std::{path::PathBuf, sync::Arc};

use zot_config::{
    Config, ConfigProblem, KeyPath,
    extensions::PrivateUpstreams,
    http::{HttpConfig, auth::LoginWay},
};
use zot_macros::boxed;
use zot_projects::ProjectVisibility;
use zot_runtime::{file_watch::RELOAD_POLL, tasks::BackgroundTasks};

use crate::{
    accounts::{GroupRecorder, HtpasswdAccounts, UserRecordStore},
    api_keys::{ApiKeyFilter, ApiKeys, DirectoryGroups, PublicKeyLogins},
    auth_dependencies::AuthDependencies,
    auth_open_error::AuthOpenError,
    auth_service::AuthService,
    authn::{
        Authenticators, CertificateNames, InvalidSanPattern, PasswordCache, PasswordSourceChain,
        PasswordTokens,
        bearer::{self, BearerTokens, TokenRealm},
        htpasswd::{self, HtpasswdFile, MissingHtpasswd},
        ldap::{self, LdapUsers},
        robots::RobotLogins,
    },
    authz::AccessPolicy,
    browser::{self, BrowserAuthentication},
    challenge::LoginChallenges,
    identity::{PasswordSource, TokenSource},
    own_key::own_key,
};

/// Problems of a configuration that only this crate can find.
pub fn check(config: &Config) -> Vec<ConfigProblem> {
    let rules = config
        .http
        .access_control
        .as_ref()
        .and_then(|written| AccessPolicy::compile(written).err());
    let logins = config.http.login_ways().into_iter().flat_map(|way| match way {
        LoginWay::Ldap(settings) => ldap::check(settings),
        LoginWay::Htpasswd(settings) => {
            htpasswd::check(settings, MissingHtpasswd::of(&config.http)).into_iter().collect()
        }
        LoginWay::Bearer(settings) => bearer::check(&config.http, settings),
        // `zot-config` finds their problems.
        LoginWay::ApiKey | LoginWay::OpenId(_) | LoginWay::Certificate(_) => Vec::new(),
    });
    let issuers = &config.projects.robot_issuers;
    let issuers = bearer::check_providers(issuers, &KeyPath::of("projects.robotIssuers"));
    let problems = rules.unwrap_or_default().into_iter().chain(logins).chain(issuers);
    problems.chain(browser::check(config)).collect()
}

/// Logs in to Redis and to the LDAP directory, and returns the logins that they refuse. Only the
/// services of the sections that `may_connect` accepts are asked.
#[boxed]
pub async fn check_logins(
    config: &Config,
    may_connect: &(dyn Fn(&KeyPath) -> bool + Sync),
) -> Vec<ConfigProblem> {
    let mut problems = Vec::new();
    for (path, redis) in browser::redis_sections(config).collect::<Vec<_>>() {
        if may_connect(&path) {
            problems.extend(zot_redis::check_login(path, redis).await);
        }
    }
    for way in config.http.login_ways() {
        if let LoginWay::Ldap(settings) = way
            && may_connect(&KeyPath::of(ldap::SECTION))
        {
            problems.extend(ldap::check_login(settings).await);
        }
    }
    problems
}

/// The files that [`AuthService::open`] reads once. After a change of one, it has to be called
/// again; it watches all others itself.
pub fn files_read_once(config: &Config) -> Vec<PathBuf> {
    let mut files = vec![&config.http.auth.session_keys_file];
    files.extend(config.projects.robot_issuers.iter().map(|oidc| &oidc.certificate_authority_file));
    for way in config.http.login_ways() {
        match way {
            LoginWay::Bearer(bearer) => {
                files.extend(bearer.oidc.iter().map(|oidc| &oidc.certificate_authority_file));
            }
            LoginWay::OpenId(openid) => files.extend(
                openid
                    .providers
                    .values()
                    .flat_map(|provider| [&provider.credentials_file, &provider.key_path]),
            ),
            LoginWay::Ldap(_) | LoginWay::Htpasswd(_) => {}
            LoginWay::ApiKey | LoginWay::Certificate(_) => {}
        }
    }
    files.into_iter().flatten().cloned().collect()
}

impl AuthService {
    /// Opens what `config` defines.
    ///
    /// # Errors
    /// A file that the configuration names cannot be used.
    #[boxed]
    pub async fn open(
        config: &Config,
        surroundings: &AuthDependencies,
    ) -> Result<Self, AuthOpenError> {
        let http = &config.http;
        let accounts = Arc::new(
            UserRecordStore::new(Arc::clone(&surroundings.registry))
                .with_internal_context(Arc::clone(&surroundings.internal)),
        );
        let has_projects = surroundings.projects.is_enabled();
        let passwords = PasswordSources::open(http, has_projects, &accounts, &surroundings.tasks)?;
        let policy = match &http.access_control {
            Some(written) => AccessPolicy::compile(written)
                .map_err(|problems| AuthOpenError::Rules { problems })?,
            None => AccessPolicy::without_rules(http.has_logins()),
        };
        let private = config.extensions.sync.as_ref().map(PrivateUpstreams::new).transpose()?;
        let policy = policy.with_private_upstreams(private.unwrap_or_default());
        let projects = &surroundings.projects;
        let policy = policy.with_projects(projects.clone());
        let issuers = &config.projects.robot_issuers;
        let robots = projects.is_enabled().then(|| RobotLogins::open(projects.clone(), issuers));
        let robots = robots.transpose().map_err(AuthOpenError::RobotIssuer)?;
        let has_passwords = !passwords.sources.is_empty() || robots.is_some();
        // A project can become public at any time.
        let may_be_public = config.projects.limits.max_visibility == ProjectVisibility::Public;
        let admits_anonymous = policy.admits_anonymous() || projects.is_enabled() && may_be_public;
        let realm = TokenRealm::of(http, has_passwords || admits_anonymous);
        let takes_passwords = has_passwords || !policy.private_upstreams().is_empty();
        let for_docker =
            if takes_passwords && admits_anonymous { TokenRealm::for_docker(http) } else { None };
        let own = realm.as_ref().or(for_docker.as_ref());
        let bearer = BearerTokens::open(http, own, &surroundings.tasks).await?;
        let browser =
            BrowserAuthentication::open(config, surroundings, &accounts, passwords.users_of_file)?;
        let public_keys = passwords.api_keys.clone().filter(|_| !http.external_url.is_empty());
        let public_keys = public_keys.map(|keys| {
            PublicKeyLogins::new(keys, password_tokens(config, surroundings), &http.external_url)
        });
        let key_tokens = public_keys.clone().map(|keys| Box::new(keys) as Box<dyn TokenSource>);
        let authenticators = Authenticators {
            passwords: passwords.sources,
            tokens: key_tokens.into_iter().chain(bearer.sources).collect(),
            certificates: certificates(http)?,
            sessions: browser.sessions,
            password_tokens: matches!(own, Some(TokenRealm::Own { .. }))
                .then(|| password_tokens(config, surroundings)),
            robots,
        };
        let challenges = LoginChallenges::configured(http, has_passwords, realm.as_ref())
            .with_docker(for_docker.as_ref());
        let logins = browser.logins.map(|logins| logins.noting(accounts));
        let access = Self::new(authenticators)
            .governed(policy)
            .challenging(challenges)
            .delaying(http.auth.fail_delay());
        Ok(access
            .with_token_endpoint(bearer.endpoint)
            .with_api_keys(passwords.api_keys)
            .with_public_keys(public_keys)
            .with_logins(logins))
    }
}

/// The sources of passwords, and the API keys among them.
struct PasswordSources {
    sources: Vec<Box<dyn PasswordSource>>,
    api_keys: Option<ApiKeys>,
    /// The users of the htpasswd file.
    users_of_file: Option<Arc<HtpasswdAccounts>>,
}

impl PasswordSources {
    /// A password that looks like an API key is checked against the API keys only. Other passwords
    /// are checked by LDAP, then by the htpasswd file.
    ///
    /// Right passwords are cached for both together, so that users of the htpasswd file do not wait
    /// for a directory that does not respond.
    fn open(
        http: &HttpConfig,
        has_projects: bool,
        accounts: &Arc<UserRecordStore>,
        tasks: &BackgroundTasks,
    ) -> Result<Self, AuthOpenError> {
        let auth = &http.auth;
        let mut api_keys = auth.makes_api_keys().then(|| ApiKeys::new(Arc::clone(accounts), tasks));
        let (mut asked, mut users_of_file): (Vec<Box<dyn PasswordSource>>, _) = (Vec::new(), None);
        // Also for the htpasswd file, which has no groups: API keys must not keep those of an
        // earlier login at a directory or provider.
        let noted = |source: Box<dyn PasswordSource>| -> Box<dyn PasswordSource> {
            if auth.makes_api_keys() {
                Box::new(GroupRecorder::new(source, Arc::clone(accounts)))
            } else {
                source
            }
        };
        for way in http.login_ways() {
            match way {
                LoginWay::Ldap(settings) => {
                    let ldap = LdapUsers::open(settings, RELOAD_POLL, tasks)?;
                    api_keys = api_keys.map(|keys| keys.spelled_by(Arc::<LdapUsers>::clone(&ldap)));
                    let groups = has_projects.then(|| {
                        DirectoryGroups::new(
                            Arc::<LdapUsers>::clone(&ldap),
                            auth.credential_cache,
                            tasks,
                        )
                    });
                    api_keys = api_keys.map(|keys| keys.confirmed_by(groups));
                    asked.push(noted(Box::new(ldap)));
                }
                LoginWay::Htpasswd(settings) => {
                    let (path, missing) = (settings.path.clone(), MissingHtpasswd::of(http));
                    let htpasswd = HtpasswdFile::open(path, missing, RELOAD_POLL, tasks)?;
                    let (roster, records) = (htpasswd.roster(), Arc::clone(accounts));
                    let users =
                        HtpasswdAccounts::start(roster, records, knows_all_users(http), tasks);
                    api_keys = api_keys.map(|keys| keys.with_htpasswd(Arc::clone(&users)));
                    users_of_file = Some(users);
                    asked.push(noted(Box::new(htpasswd)));
                }
                // API keys come first, and the others are no passwords.
                LoginWay::ApiKey | LoginWay::Bearer(_) => {}
                LoginWay::OpenId(_) | LoginWay::Certificate(_) => {}
            }
        }
        if !asked.is_empty() && !auth.credential_cache.is_zero() {
            asked = vec![Box::new(PasswordCache::new(
                Box::new(PasswordSourceChain(asked)),
                auth.credential_cache,
                tasks.clone(),
            ))];
        }
        if api_keys.is_some() && !asked.is_empty() {
            asked = vec![Box::new(ApiKeyFilter(PasswordSourceChain(asked)))];
        }
        let keys = api_keys.clone().map(|keys| Box::new(keys) as Box<dyn PasswordSource>);
        Ok(Self { sources: keys.into_iter().chain(asked).collect(), api_keys, users_of_file })
    }
}

/// The tokens for passwords. Every gateway of the cluster accepts them; without a cluster, this
/// registry does, also after a restart.
fn password_tokens(config: &Config, surroundings: &AuthDependencies) -> PasswordTokens {
    match &surroundings.shared_keys {
        Some(keys) => PasswordTokens::shared(Arc::clone(keys)),
        None => PasswordTokens::new(&own_key(&config.storage.default.root_directory)),
    }
}

/// Whether the htpasswd file has all users who can have API keys.
fn knows_all_users(http: &HttpConfig) -> bool {
    http.login_ways().into_iter().all(|way| match way {
        LoginWay::Htpasswd(_) | LoginWay::ApiKey => true,
        // A token makes no API keys.
        LoginWay::Bearer(_) => true,
        LoginWay::Ldap(_) | LoginWay::OpenId(_) | LoginWay::Certificate(_) => false,
    })
}

/// The names in client certificates, if clients may log in with one.
fn certificates(http: &HttpConfig) -> Result<Option<CertificateNames>, InvalidSanPattern> {
    let settings = http.login_ways().into_iter().find_map(|way| match way {
        LoginWay::Certificate(settings) => Some(settings.cloned().unwrap_or_default()),
        LoginWay::Ldap(_) | LoginWay::Htpasswd(_) | LoginWay::ApiKey => None,
        LoginWay::Bearer(_) | LoginWay::OpenId(_) => None,
    });
    settings.map(|settings| CertificateNames::new(&settings)).transpose()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use zot_config::{Secret, http::auth};
    use zot_contract::MemoryRegistry;

    use super::*;

    #[tokio::test]
    async fn api_keys_lose_the_groups_of_a_directory_when_their_owner_logs_in_by_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("htpasswd");
        fs::write(&path, format!("alice:{}\n", bcrypt::hash("secret", 4).unwrap())).unwrap();
        let mut http = HttpConfig::default();
        http.auth.htpasswd = Some(auth::HtpasswdConfig { path });
        http.auth.api_key = true;
        let accounts = Arc::new(UserRecordStore::new(Arc::new(MemoryRegistry::default())));
        accounts.remember_groups("alice", vec!["admins".to_owned()]).await;
        let groups = async || {
            accounts.find(&"alice".parse().unwrap()).await.unwrap().unwrap().groups.clone()
        };

        let sources = PasswordSources::open(&http, false, &accounts, &BackgroundTasks::new())
            .unwrap()
            .sources;
        let logins = Authenticators { passwords: sources, ..Authenticators::default() };
        assert!(logins.by_password("alice", &Secret::new("wrong")).await.is_err());
        assert_eq!(groups().await, ["admins"]);
        assert!(logins.by_password("alice", &Secret::new("secret")).await.is_ok());
        assert!(groups().await.is_empty());
    }
}
