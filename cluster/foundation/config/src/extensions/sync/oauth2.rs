//! `oauth2CredentialHelper`: passwords for upstreams, from a token service.

use std::path::PathBuf;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;
use crate::setting::section::section;
use crate::url;

/// The grant of RFC 8693.
const TOKEN_EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";

section! {
    /// A token service that issues passwords for an upstream.
    pub struct OAuth2CredentialHelper {
        /// URL of the service; it may contain credentials.
        "tokenURL" => token_url: Secret = Secret::default();
        /// File with a token that identifies this registry. Another process must renew it.
        "assertionFile" => assertion_file: Option<PathBuf> = None;
        /// File with the key and claims from which such a token is signed.
        "signingFile" => signing_file: Option<PathBuf> = None;
        /// The grant type, `client_credentials` if absent.
        "grantType" => grant_type: Option<String> = None;
        /// This registry's client ID at the service.
        "clientID" => client_id: Option<String> = None;
        /// File with this registry's client secret.
        "clientSecretFile" => client_secret_file: Option<PathBuf> = None;
        /// Scopes of the token.
        "scopes" => scopes: Vec<String> = Vec::new();
        /// User name to send with the token, `<token>` if absent.
        "username" => username: Option<String> = None;
        /// Audience of the exchanged token.
        "audience" => audience: Option<String> = None;
        /// Type of the token to exchange.
        "subjectTokenType" => subject_token_type: Option<String> = None;
        /// Type of the requested token.
        "requestedTokenType" => requested_token_type: Option<String> = None;
    }
}

impl OAuth2CredentialHelper {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self.token_url.reveal().trim().is_empty() {
            report.problem(&path.key("tokenURL"), "must be set");
        }
        if self.assertion_file.is_some() == self.signing_file.is_some() {
            report.problem(path, "exactly one of `assertionFile` and `signingFile` is needed");
        }
        let exchanges = self.grant_type.as_deref() == Some(TOKEN_EXCHANGE);
        if exchanges && self.audience.is_none() {
            report.problem(&path.key("audience"), "must be set for a token exchange");
        }
        let of_exchange = [
            ("audience", &self.audience),
            ("subjectTokenType", &self.subject_token_type),
            ("requestedTokenType", &self.requested_token_type),
        ];
        for (key, value) in of_exchange {
            let Some(value) = value else { continue };
            if !exchanges {
                report.problem(
                    &path.key(key),
                    format!("is only for the grant type `{TOKEN_EXCHANGE}`"),
                );
            } else if key != "audience" && !url::is_absolute(value) {
                report.problem(&path.key(key), "must be an absolute URI");
            }
        }
    }
}
