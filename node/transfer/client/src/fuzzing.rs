//! Lets `tests/fuzz` act as an upstream and its token service. No connection is made.

use std::time::Duration;

use http::{HeaderMap, Response};
use url::Url;
use zot_oci::ManifestReference;

use crate::{
    host::{
        backoff::{BackoffScope, HostBackoff},
        budget::HostRequestBudget,
        redirect_target, repository_at,
    },
    host_failure::{HostFailure, HostFailureScope},
    login::{AuthChallenge, RegistryAuthorization, RegistryTokenResponse},
    pager::{ListResponse, next_page},
    registry::{ReferrersResponse, extent, read_manifest},
};

/// Reads a response in each way that one is read: as a manifest, a blob, a list, a token, a refusal
/// and a redirect. Returns the target of the redirect.
pub async fn read_response(
    from: &Url,
    status: u16,
    headers: &HeaderMap,
    body: &[u8],
    reference: &ManifestReference,
) -> Option<Url> {
    let answer = || {
        let mut answer = Response::new(body.to_vec());
        *answer.status_mut() = status.try_into().unwrap_or_default();
        *answer.headers_mut() = headers.clone();
        reqwest::Response::from(answer)
    };
    if let Ok(manifest) = read_manifest(answer(), reference).await {
        assert_eq!(manifest.bytes, body);
        if let ManifestReference::Digest(digest) = reference {
            assert_eq!(manifest.info.digest, *digest);
        }
    }
    let _ = (extent(&answer()), next_page(headers), AuthChallenge::among(headers));
    let _ = serde_json::from_slice::<ListResponse>(body);
    let _ = serde_json::from_slice::<ReferrersResponse>(body);
    if let Ok(token) = serde_json::from_slice::<RegistryTokenResponse>(body) {
        let valid_for = token.valid_for();
        assert!(valid_for > Duration::ZERO);
        let _ = RegistryAuthorization::token(token.token().unwrap_or_default(), None, valid_for);
    }
    HostRequestBudget::default().learn(headers, true);
    let failure = HostFailure::from_response(HostFailureScope::Host, headers, String::new());
    HostBackoff::new(None, None).begin(BackoffScope::Host, failure.pause);
    let target = redirect_target(from, headers).ok()?;
    let _ = repository_at(&target);
    Some(target)
}
