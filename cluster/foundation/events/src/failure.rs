//! Describes a failed delivery to the owner of a webhook, who must learn nothing else about the
//! receiver: no body, no header, no address and no certificate.

use std::error::Error;

use crate::SendError;

/// Begins the reason of an error that is an HTTP status.
pub(crate) const RESPONDED: &str = "it responded with ";

/// A failure whose text the owner of a webhook may see.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct PublicFailure(pub(crate) String);

impl SendError {
    /// Returns the HTTP status, or why there was none, in the registry's own words.
    pub fn summary(&self) -> String {
        let reason = match self {
            Self::Refused(reason) | Self::Busy { reason, .. } | Self::Gone(reason) => {
                reason.as_str()
            }
            Self::Failed(source) => describe(source.as_ref()),
        };
        reason.strip_prefix(RESPONDED).unwrap_or(reason).to_owned()
    }
}

fn describe<'a>(error: &'a (dyn Error + 'static)) -> &'a str {
    let causes = || std::iter::successors(Some(error), |&error| error.source());
    if let Some(failure) = causes().find_map(|cause| cause.downcast_ref::<PublicFailure>()) {
        return &failure.0;
    }
    match error.downcast_ref::<reqwest::Error>() {
        Some(error) if error.is_timeout() => "timed out",
        Some(error) if error.is_dns() => "the host name does not resolve",
        Some(_) if causes().any(|cause| cause.to_string().contains("certificate")) => {
            "the TLS certificate is not trusted"
        }
        Some(error) if error.is_connect() => "could not connect",
        _ => "no valid response",
    }
}
