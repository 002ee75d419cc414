//! `http.auth`: the authentication methods.

pub(crate) mod bearer;
pub(crate) mod ldap;
mod login_way;
pub(crate) mod mtls;
pub(crate) mod openid;
pub(crate) mod session;

use std::path::PathBuf;
use std::time::Duration;

pub use bearer::{
    AwsSecretsManager, BearerConfig, BearerOidc, ClaimMapping, ClaimValidation, ClaimVariable,
    UpstreamTokenEndpoint,
};
pub use ldap::{BindCredentials, LdapConfig};
pub use login_way::LoginWay;
pub use mtls::{IdentityAttribute, MutualTls};
pub use openid::{OpenId, OpenIdClaims, OpenIdClient, OpenIdProvider};
pub use session::{SessionDriver, SessionKeys, SessionPlace};

use super::HttpTls;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::file::read_section;
use crate::setting::section::section;
use crate::source::ConfigError;

/// The longest time for which a password may be cached: an old one works that long after a change.
const CREDENTIAL_CACHE_MAX: Duration = Duration::from_secs(60 * 60);
/// Longest delay of a refusal, in seconds: clients and load balancers wait no longer for a
/// response.
const FAIL_DELAY_SECONDS_MAX: i64 = 60;

section! {
    /// Authentication methods.
    pub struct AuthConfig {
        /// Delay before wrong credentials are refused, in seconds; negative for none.
        "failDelay" => fail_delay_seconds: i64 = 0;
        /// How long a correct password is cached; with zero, every request checks it.
        "credentialCache" => credential_cache: Duration = Duration::from_secs(60);
        /// A file of user names and password hashes.
        "htpasswd" => htpasswd: Option<HtpasswdConfig> = None;
        /// Whether users can create API keys; OpenID turns it on.
        "apikey" => api_key: bool = false;
        /// Whether browsers send session cookies over TLS only. They always do if the registry
        /// itself serves TLS.
        "secureSession" => secure_session: Option<bool> = None;
        /// File with the keys that sign and encrypt sessions.
        "sessionKeysFile" => session_keys_file: Option<PathBuf> = None;
        /// The session store.
        "sessionDriver" => session_driver: Option<SessionDriver> = None;
        /// LDAP authentication.
        "ldap" => ldap: Option<LdapConfig> = None;
        /// Bearer tokens from a token server or identity provider.
        "bearer" => bearer: Option<BearerConfig> = None;
        /// Single sign-on (SSO) with OpenID Connect or OAuth 2.0 providers.
        "openid" => openid: Option<OpenId> = None;
        /// Authentication with client certificates (mutual TLS).
        "mtls" => mtls: Option<MutualTls> = None;
    }
}

section! {
    /// A file of user names and password hashes.
    pub struct HtpasswdConfig {
        /// Path of the htpasswd file.
        "path" => path: PathBuf = PathBuf::new();
    }
}

impl HtpasswdConfig {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self.path.as_os_str().is_empty() {
            report.problem(&path.key("path"), "must name a file");
        }
    }
}

impl AuthConfig {
    /// Whether users can create API keys.
    #[must_use]
    pub fn makes_api_keys(&self) -> bool {
        self.api_key || self.openid.is_some()
    }

    /// The delay before wrong credentials are refused.
    #[must_use]
    pub fn fail_delay(&self) -> Duration {
        Duration::from_secs(self.fail_delay_seconds.clamp(0, FAIL_DELAY_SECONDS_MAX).unsigned_abs())
    }

    pub(crate) fn check(&self, tls: Option<&HttpTls>, path: &KeyPath, report: &ConfigReport) {
        if self.fail_delay_seconds > FAIL_DELAY_SECONDS_MAX {
            report.warning(
                &path.key("failDelay"),
                format!("is capped at the maximum delay, {FAIL_DELAY_SECONDS_MAX} seconds"),
            );
        }
        if self.credential_cache > CREDENTIAL_CACHE_MAX {
            report.problem(
                &path.key("credentialCache"),
                "must be at most 1h, because an old password works that long after a change",
            );
        }
        if self.api_key && !self.ways(tls).into_iter().any(LoginWay::allows_new_keys) {
            let message = "users cannot create their first API key without another authentication \
                           method: configure `htpasswd`, `ldap`, `openid` or `http.tls.cacert` as \
                           well";
            report.warning(&path.key("apikey"), message);
        }
        self.check_sessions(path, report);
        for way in self.ways(tls) {
            match way {
                LoginWay::Ldap(ldap) => ldap.check(&path.key("ldap"), report),
                LoginWay::Htpasswd(htpasswd) => htpasswd.check(&path.key("htpasswd"), report),
                LoginWay::Bearer(bearer) => bearer.check(&path.key("bearer"), report),
                LoginWay::OpenId(openid) => openid.check(&path.key("openid"), report),
                LoginWay::ApiKey | LoginWay::Certificate(_) => {}
            }
        }
        // Without a CA for client certificates, it is not an authentication method, but still an
        // error.
        if let Some(mtls) = &self.mtls {
            mtls.check(tls, &path.key("mtls"), report);
        }
    }

    /// The keys of the `sessionKeysFile`, if there is one.
    ///
    /// # Errors
    /// The file cannot be read, or holds something else.
    pub fn session_keys(&self) -> Result<Option<SessionKeys>, ConfigError> {
        self.session_keys_file
            .as_deref()
            .map(|file| read_section(file, SessionKeys::check))
            .transpose()
    }

    fn check_sessions(&self, path: &KeyPath, report: &ConfigReport) {
        let Some(SessionDriver::Redis(redis)) = &self.session_driver else {
            return;
        };
        redis.check(&path.key("sessionDriver"), report);
        if self.session_keys_file.is_some() {
            let message = "invalid server config: session keys not supported when redis session driver is used!";
            report.problem(&path.key("sessionKeysFile"), message);
        }
    }
}
