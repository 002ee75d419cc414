//! Passwords from a token service (`oauth2CredentialHelper`), which exchanges a signed assertion
//! for an access token.

use std::{path::Path, time::Duration};

use serde::Deserialize;
use serde_json::json;
use url::Url;
use zot_config::{Secret, extensions::OAuth2CredentialHelper};
use zot_timing::now_since_epoch;

use super::{
    RegistryAccount, TemporaryPassword,
    statement::{read, sign},
};
use crate::{
    connection::{ClientError, host_and_port, read_body, service_client},
    error::PeerError,
};

const CLIENT_CREDENTIALS: &str = "client_credentials";
/// The grant of RFC 7523 section 2.1.
const JWT_BEARER: &str = "urn:ietf:params:oauth:grant-type:jwt-bearer";
/// The grant of RFC 8693.
const TOKEN_EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";
const JWT: &str = "urn:ietf:params:oauth:token-type:jwt";
/// The type of token that is requested by default. RFC 8693 leaves the choice to the service, but
/// that of Google demands one.
const ACCESS_TOKEN: &str = "urn:ietf:params:oauth:token-type:access_token";
const CLIENT_ASSERTION: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";
/// The lifetime of an access token if the service does not say.
const VALID_FOR: Duration = Duration::from_secs(300);
/// The lifetime of our statement. It is used once, at once.
const STATEMENT_VALID_FOR: Duration = Duration::from_secs(300);
/// The largest response of the service, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Asks a token service for access tokens.
#[derive(Debug)]
pub(super) struct OAuth2 {
    settings: OAuth2CredentialHelper,
    url: Url,
    client: reqwest::Client,
}

#[derive(Deserialize)]
struct OAuth2TokenResponse {
    access_token: String,
    expires_in: Option<u64>,
}

impl OAuth2 {
    pub(super) fn new(settings: &OAuth2CredentialHelper) -> Result<Self, ClientError> {
        let url = Url::parse(settings.token_url.reveal()).map_err(ClientError::TokenUrl)?;
        Ok(Self { client: service_client(&url)?, url, settings: settings.clone() })
    }

    pub(super) async fn issue(&self) -> Result<TemporaryPassword, PeerError> {
        let form = self.form().await?;
        let sent = self
            .client
            .post(self.url.clone())
            .header(http::header::ACCEPT, "application/json")
            .form(&form)
            .send()
            .await;
        let response = sent.map_err(|error| PeerError::failed(error.without_url()))?;
        let status = response.status();
        let text = read_body(response, RESPONSE_BYTES_MAX).await?;
        if !status.is_success() {
            let reason: String = String::from_utf8_lossy(&text).chars().take(300).collect();
            return Err(PeerError::failed(format!(
                "the token service {} responds with {status}: {reason}",
                host_and_port(&self.url)
            )));
        }
        let response = serde_json::from_slice(&text)
            .ok()
            .filter(|response: &OAuth2TokenResponse| !response.access_token.is_empty());
        let OAuth2TokenResponse { access_token, expires_in } = response.ok_or_else(|| {
            PeerError::failed(format!(
                "the response from the token service {} has no access token",
                host_and_port(&self.url)
            ))
        })?;
        let name = self
            .settings
            .username
            .clone()
            .unwrap_or_else(|| super::super::account::TOKEN_USER.to_owned());
        let valid_for =
            expires_in.filter(|seconds| *seconds > 0).map_or(VALID_FOR, Duration::from_secs);
        Ok(TemporaryPassword::new(
            RegistryAccount { name, password: Secret::new(access_token) },
            valid_for,
        ))
    }

    /// The fields of the request. Files are read each time, because others renew them.
    async fn form(&self) -> Result<Vec<(&'static str, String)>, PeerError> {
        let OAuth2CredentialHelper { client_id, client_secret_file, scopes, audience, .. } =
            &self.settings;
        let grant = self.settings.grant_type.as_deref().unwrap_or(CLIENT_CREDENTIALS);
        let statement = match (&self.settings.signing_file, &self.settings.assertion_file) {
            (Some(file), _) => self.sign(file).await?,
            (None, Some(file)) => read(file).await?,
            (None, None) => {
                return Err(PeerError::failed("`oauth2CredentialHelper` names no file"));
            }
        };
        let mut form = vec![("grant_type", grant.to_owned())];
        match grant {
            JWT_BEARER => form.push(("assertion", statement)),
            TOKEN_EXCHANGE => {
                let subject_type =
                    self.settings.subject_token_type.clone().unwrap_or_else(|| JWT.to_owned());
                let requested_type = self
                    .settings
                    .requested_token_type
                    .clone()
                    .unwrap_or_else(|| ACCESS_TOKEN.to_owned());
                form.extend([
                    ("subject_token", statement),
                    ("subject_token_type", subject_type),
                    ("requested_token_type", requested_type),
                ]);
                form.extend(audience.clone().map(|audience| ("audience", audience)));
            }
            _ => form.extend([
                ("client_assertion_type", CLIENT_ASSERTION.to_owned()),
                ("client_assertion", statement),
            ]),
        }
        form.extend(client_id.clone().map(|id| ("client_id", id)));
        if let Some(file) = client_secret_file {
            form.push(("client_secret", read(file).await?));
        }
        if !scopes.is_empty() {
            form.push(("scope", scopes.join(" ")));
        }
        Ok(form)
    }

    /// Makes a statement that is valid once.
    async fn sign(&self, file: &Path) -> Result<String, PeerError> {
        let client = self.settings.client_id.as_deref().unwrap_or_default();
        let now = now_since_epoch();
        let claims = json!({
            "iss": client,
            "sub": client,
            "aud": self.settings.token_url.reveal(),
            "iat": now.as_secs(),
            "exp": (now + STATEMENT_VALID_FOR).as_secs(),
            "jti": uuid::Uuid::new_v4().simple().to_string(),
        });
        sign(file, claims).await
    }
}
