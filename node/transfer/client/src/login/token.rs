//! Requests tokens from a token service (distribution's token authentication).

use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use url::Url;
use zot_contract::UntrustedTokenService;
use zot_runtime::telemetry::chain;

use super::{
    HostLogin,
    account::{RegistryAccount, TOKEN_USER},
    authorization::RegistryAuthorization,
    challenge::may_see_credentials,
};
use crate::{
    connection::{HttpClients, host_and_port, read_body},
    error::PeerError,
    host_failure::{HostFailure, HostFailureScope},
};

/// The lifetime of a token if its service does not say.
const TOKEN_VALID_FOR: Duration = Duration::from_secs(60);
/// A token is replaced this long before it expires.
const TOKEN_SPARE: Duration = Duration::from_secs(10);
/// The largest response of a token service, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The response of a token service.
#[derive(Deserialize)]
pub(crate) struct RegistryTokenResponse {
    token: Option<String>,
    access_token: Option<String>,
    expires_in: Option<Value>,
}

impl RegistryTokenResponse {
    /// Returns the token. It may be in either field, and some services send the other one empty.
    pub(crate) fn token(&self) -> Option<&str> {
        [&self.token, &self.access_token]
            .into_iter()
            .flatten()
            .map(String::as_str)
            .find(|token| !token.is_empty())
    }

    /// Returns the lifetime of the token. Some services write the number as text, or send 0 if they
    /// do not know it.
    pub(crate) fn valid_for(&self) -> Duration {
        let stated = match &self.expires_in {
            Some(Value::String(text)) => text.parse().ok(),
            Some(number) => number.as_f64(),
            None => None,
        };
        let stated = stated.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        stated.filter(|stated| !stated.is_zero()).unwrap_or(TOKEN_VALID_FOR)
    }
}

impl HostLogin {
    /// Returns a token for pulling from a repository, or for listing them if `repository` is empty.
    pub(super) async fn token(
        &self,
        client: &HttpClients,
        realm: &Url,
        service: Option<&str>,
        scope: Option<&str>,
        repository: &str,
    ) -> Result<RegistryAuthorization, HostFailure> {
        let wish = [("service", service), ("scope", scope)]
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        let account = self.account().await?;
        let client = client.towards(realm).await?;
        let untrusted = account.as_ref().and_then(|_| self.check_service(realm).err());
        // Public images need no credentials.
        let account = account.filter(|_| untrusted.is_none());
        let request = match &account {
            // The password is a token of its own (distribution's "Authenticate with OAuth2").
            Some(RegistryAccount { name, password }) if name == TOKEN_USER => {
                let grant = [
                    ("grant_type", "refresh_token"),
                    ("client_id", "zot"),
                    ("refresh_token", password.reveal()),
                ];
                client.post(realm.clone()).form(&wish.chain(grant).collect::<Vec<_>>())
            }
            account => {
                let mut url = realm.clone();
                // A form has all scopes in one field, and a query has one parameter for each.
                let scopes = scope.into_iter().flat_map(|scopes| scopes.split(' '));
                url.query_pairs_mut()
                    .extend_pairs(service.map(|service| ("service", service)))
                    .extend_pairs(scopes.map(|scope| ("scope", scope)));
                let request = client.get(url);
                match account {
                    Some(RegistryAccount { name, password }) => {
                        request.basic_auth(name, Some(password.reveal()))
                    }
                    None => request,
                }
            }
        };
        let name = host_and_port(realm);
        let user = account.map(|account| account.name);
        let response = request.send().await.map_err(|error| {
            let reason = chain(&error.without_url()).to_string();
            PeerError::failed(format!("the token service {name} does not respond: {reason}"))
        })?;
        match (response.status(), &untrusted) {
            (StatusCode::OK, _) => {}
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, Some(untrusted)) => {
                return Err(untrusted.clone().into());
            }
            (status, _) => {
                return Err(self.without_token(
                    &name,
                    status,
                    user.as_deref(),
                    repository,
                    response.headers(),
                ));
            }
        }
        let response: RegistryTokenResponse = serde_json::from_slice(
            &read_body(response, RESPONSE_BYTES_MAX).await?,
        )
        .map_err(|_| {
            PeerError::failed(format!(
                "the token service {name} sends a response that is not a token"
            ))
        })?;
        let token = response.token().ok_or_else(|| {
            PeerError::failed(format!("the token service {name} sends a response without a token"))
        })?;
        let valid_for = response.valid_for().saturating_sub(TOKEN_SPARE);
        let mut token = RegistryAuthorization::token(token, user, valid_for)?;
        token.untrusted = untrusted;
        Ok(token)
    }

    /// Classifies a refusal of the token service. ghcr.io gives no token for repositories that do
    /// not exist.
    fn without_token(
        &self,
        service: &str,
        status: StatusCode,
        user: Option<&str>,
        repository: &str,
        headers: &http::HeaderMap,
    ) -> HostFailure {
        match (status, user) {
            (StatusCode::UNAUTHORIZED, Some(user)) => {
                HostFailure::refused(&format!("the token service {service}"), user, status)
            }
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, user) => {
                if let Some(user) = user.filter(|_| !self.is_of_client()) {
                    self.warn_once(repository, || {
                        tracing::warn!(
                            service,
                            "{service} issues no token for {repository} to {user}: {status}. Either the credentials are wrong, or there is no such repository for this user"
                        );
                    });
                }
                PeerError::Denied(format!("{service} issues no token for {repository} ({status})"))
                    .into()
            }
            _ => {
                let extent = if status == StatusCode::TOO_MANY_REQUESTS {
                    HostFailureScope::Kind
                } else {
                    HostFailureScope::Repository
                };
                HostFailure::from_response(
                    extent,
                    headers,
                    format!("the token service {service} responds with {status}"),
                )
            }
        }
    }

    /// Fails if the token service at `realm` may not get the credentials.
    fn check_service(&self, realm: &Url) -> Result<(), UntrustedTokenService> {
        if may_see_credentials(&self.host, realm, &self.trusted) {
            return Ok(());
        }
        let host = host_and_port(&self.host);
        let service = host_and_port(realm);
        let reason = if may_see_credentials(&self.host, realm, std::slice::from_ref(&service)) {
            format!(
                "the token service {service} of {host} is on another domain, so it does not get the credentials; to send them, add `{service}` to \
                 `trustedTokenHosts` (`proxy.trustedtokenhosts` in Distribution's config.yml)"
            )
        } else {
            format!(
                "the token service {service} of {host} uses plain HTTP, so it does not get the credentials; make {host} name an HTTPS realm"
            )
        };
        self.warn_once(&service, || tracing::warn!(host, service, "{reason}"));
        Err(UntrustedTokenService(reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_services_have_a_token_in_either_field() {
        for (answer, token, seconds) in [
            (
                r#"{"token": "a", "expires_in": 300, "issued_at": "2026-01-01T00:00:00Z"}"#,
                Some("a"),
                300,
            ),
            (r#"{"token": "", "access_token": "b", "expires_in": 300}"#, Some("b"), 300),
            (r#"{"token": "a", "access_token": ""}"#, Some("a"), 60),
            (r#"{"token": null, "access_token": "b", "expires_in": null}"#, Some("b"), 60),
            (r#"{"access_token": "b", "expires_in": "3599"}"#, Some("b"), 3599),
            (r#"{"access_token": "b", "expires_in": 3599.0}"#, Some("b"), 3599),
            (r#"{"token": "a", "expires_in": 0}"#, Some("a"), 60),
            (r#"{"token": "a", "expires_in": -1}"#, Some("a"), 60),
            (r#"{"token": "", "access_token": ""}"#, None, 60),
            ("{}", None, 60),
        ] {
            let parsed: RegistryTokenResponse = serde_json::from_str(answer).unwrap();
            assert_eq!(
                (parsed.token(), parsed.valid_for().as_secs()),
                (token, seconds),
                "{answer}"
            );
        }
    }
}
