//! Sends requests to a provider. A 5xx or 429 counts as no response.

use http::{StatusCode, header};
use openidconnect::{AccessToken, HttpRequest, HttpResponse};
use serde::de::DeserializeOwned;
use url::Url;

use super::error::LoginProviderFailure;
use crate::egress::{Egress, EgressError};

/// A provider did not respond.
#[derive(Debug, thiserror::Error)]
pub(super) enum ProviderRequestError {
    /// It cannot be reached.
    #[error(transparent)]
    Unreachable(#[from] EgressError),
    /// It failed, or is overloaded.
    #[error("it returned {0}")]
    Failed(StatusCode),
}

/// Sends a request to a provider.
pub(super) async fn send_to_provider(
    egress: Egress,
    request: HttpRequest,
) -> Result<HttpResponse, ProviderRequestError> {
    let response = egress.send(request).await?;
    let status = response.status();
    if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
        Err(ProviderRequestError::Failed(status))
    } else {
        Ok(response)
    }
}

/// Fetches a JSON document that an access token opens.
pub(super) async fn get<T: DeserializeOwned>(
    egress: &Egress,
    place: &Url,
    access: &AccessToken,
) -> Result<T, LoginProviderFailure> {
    let request = http::Request::get(place.as_str())
        .header(header::AUTHORIZATION, format!("Bearer {}", access.secret()))
        .header(header::ACCEPT, "application/json")
        .body(Vec::new())
        .map_err(LoginProviderFailure::untrusted)?;
    let response = send_to_provider(egress.clone(), request)
        .await
        .map_err(LoginProviderFailure::unavailable)?;
    if response.status() != StatusCode::OK {
        return Err(LoginProviderFailure::untrusted(format!(
            "it returned {} for {}",
            response.status(),
            place.path()
        )));
    }
    serde_json::from_slice(response.body()).map_err(LoginProviderFailure::untrusted)
}
