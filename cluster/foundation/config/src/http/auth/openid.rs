//! `http.auth.openid`: single sign-on with OpenID Connect or OAuth 2.0 providers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::key_path::{KeyPath, fold};
use crate::report::ConfigReport;
use crate::setting::file::read_section;
use crate::setting::secret::Secret;
use crate::setting::section::section;
use crate::source::ConfigError;

/// Providers at which anyone can have an account.
const PUBLIC_ISSUERS: [&str; 2] = ["https://accounts.google.com", "https://gitlab.com"];

section! {
    /// Single sign-on (SSO) with OpenID Connect or OAuth 2.0 providers.
    pub struct OpenId {
        /// The providers: `google`, `gitlab`, `oidc` (any provider with OpenID Connect) and
        /// `github`.
        "providers" => providers: BTreeMap<String, OpenIdProvider> = BTreeMap::new();
        /// Origins to which a login may redirect, in addition to the registry's own.
        "callbackAllowOrigins" => callback_allow_origins: Vec<String> = Vec::new();
    }
}

section! {
    /// An identity provider for single sign-on.
    pub struct OpenIdProvider {
        /// Name shown to users.
        "name" => name: Option<String> = None;
        /// File with `clientid` and `clientsecret`.
        "credentialsFile" => credentials_file: Option<PathBuf> = None;
        /// The registry's client ID. Prefer `credentialsFile`.
        "clientid" => client_id: Option<String> = None;
        /// The registry's client secret. Prefer `credentialsFile`.
        "clientsecret" => client_secret: Option<Secret> = None;
        /// File with the private key that the registry uses instead of a secret.
        "keypath" => key_path: Option<PathBuf> = None;
        /// Issuer URL of the provider.
        "issuer" => issuer: Option<String> = None;
        /// URL of the discovery document, if it is not at the usual path below the issuer.
        "discoveryurl" => discovery_url: Option<String> = None;
        /// Authorization endpoint of a GitHub Enterprise server.
        "authurl" => auth_url: Option<String> = None;
        /// Token endpoint of a GitHub Enterprise server.
        "tokenurl" => token_url: Option<String> = None;
        /// Scopes that the registry requests.
        "scopes" => scopes: Vec<String> = Vec::new();
        /// Claims with a user's name and groups.
        "claimMapping" => claim_mapping: Option<OpenIdClaims> = None;
        /// Whether to refuse an email address that the provider reports as unverified. If absent:
        /// yes, except for Authentik.
        "requireVerifiedEmail" => require_verified_email: Option<bool> = None;
    }
}

section! {
    /// The claims with a user's name and groups.
    pub struct OpenIdClaims {
        /// Claim with the name.
        "username" => username: Option<String> = None;
        /// Claim with the groups.
        "groups" => groups: Option<String> = None;
    }
}

section! {
    /// The registry's credentials at a provider: the content of a `credentialsFile`.
    pub struct OpenIdClient {
        /// The registry's client ID.
        "clientid" => id: String = String::new();
        /// The registry's client secret.
        "clientsecret" => secret: Option<Secret> = None;
    }
}

impl OpenIdClient {
    fn check(&self, report: &ConfigReport) {
        if self.id.is_empty() {
            report.problem(&KeyPath::of("clientid"), "must be set");
        }
    }
}

impl OpenId {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self.providers.is_empty() {
            report.problem(&path.key("providers"), "must name at least one provider");
        }
        for (index, origin) in self.callback_allow_origins.iter().enumerate() {
            check_url(origin, &path.key("callbackAllowOrigins").index(index), report);
        }
        for (name, provider) in &self.providers {
            let path = path.key("providers").entry(name);
            match fold(name).as_str() {
                "google" | "gitlab" | "oidc" => provider.check_openid(&path, report),
                "github" => provider.check_github(&path, report),
                _ => report.problem(&path, "unsupported openid/oauth2 provider, supported are: google, gitlab, oidc, github"),
            }
        }
    }
}

impl OpenIdProvider {
    fn check_openid(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.has_client() || self.issuer.is_none() || self.scopes.is_empty() {
            report.problem(
                path,
                "OpenID provider config requires clientid, issuer and scopes parameters",
            );
        }
        if let Some(url) = self.discovery_url.as_ref().filter(|url| !url.is_empty()) {
            check_url(url, &path.key("discoveryurl"), report);
        }
        if let Some(issuer) = &self.issuer {
            check_url(issuer, &path.key("issuer"), report);
            let is_public = PUBLIC_ISSUERS.contains(&issuer.trim_end_matches('/'));
            if is_public && self.require_verified_email == Some(false) {
                let message = format!(
                    "remove this key: anyone can have an account at {issuer}, and could log in with the address of another user"
                );
                report.problem(&path.key("requireVerifiedEmail"), message);
            }
        }
        self.check_credentials(path, report);
    }

    fn check_github(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.has_client() || self.scopes.is_empty() {
            report.problem(path, "OAuth2 provider config requires clientid and scopes parameters");
        }
        if self.auth_url.is_some() != self.token_url.is_some() {
            report.problem(
                path,
                "set `authurl` and `tokenurl` together, for a GitHub Enterprise server",
            );
        }
        for (key, url) in [("authurl", &self.auth_url), ("tokenurl", &self.token_url)] {
            if let Some(url) = url {
                check_url(url, &path.key(key), report);
            }
        }
        if self.require_verified_email.is_some() {
            report.warning(
                &path.key("requireVerifiedEmail"),
                "has no effect: GitHub's primary address names a user only if it is verified",
            );
        }
        self.check_credentials(path, report);
    }

    /// The registry's credentials at this provider.
    ///
    /// # Errors
    /// `credentialsFile` cannot be read, or has the wrong content.
    pub fn client(&self) -> Result<OpenIdClient, ConfigError> {
        match &self.credentials_file {
            Some(file) => read_section(file, OpenIdClient::check),
            None => Ok(OpenIdClient {
                id: self.client_id.clone().unwrap_or_default(),
                secret: self.client_secret.clone(),
            }),
        }
    }

    fn has_client(&self) -> bool {
        self.client_id.is_some() || self.credentials_file.is_some()
    }

    fn check_credentials(&self, path: &KeyPath, report: &ConfigReport) {
        let inline = self.client_id.is_some() || self.client_secret.is_some();
        match (&self.credentials_file, inline) {
            (Some(_), true) => {
                let message =
                    "cannot be used with `clientid` and `clientsecret`: keep one of the two";
                report.problem(&path.key("credentialsFile"), message);
            }
            (None, true) => report.warning(
                path,
                "`clientid` and `clientsecret` here are deprecated, use `credentialsFile`",
            ),
            _ => {}
        }
    }
}

/// Refuses a URL that neither browsers nor the registry could request.
fn check_url(text: &str, path: &KeyPath, report: &ConfigReport) {
    if !text.starts_with("https://") && !text.starts_with("http://") {
        report.problem(
            path,
            format!("expected a URL that begins with https:// or http://, found {text:?}"),
        );
    }
}
