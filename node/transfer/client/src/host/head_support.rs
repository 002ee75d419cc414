//! Whether a host supports HEAD for manifests. Some registries reject it with 404, 403 or 405, but
//! serve GET for the same manifest.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::request::RegistryRequest;

/// HEAD is tried again after this time, because it costs less than GET and the refusal may have
/// been an accident.
const REFUSED_FOR: Duration = Duration::from_secs(60 * 60);

/// Remembers how a host responds to HEAD.
#[derive(Debug, Default)]
pub(super) struct HeadSupport(Mutex<HeadRefusal>);

#[derive(Debug, Default)]
struct HeadRefusal {
    /// The manifest for which HEAD was refused last, as repository and path.
    last: Option<(String, String)>,
    /// Set once GET has returned a manifest for which HEAD was refused.
    until: Option<Instant>,
}

impl HeadSupport {
    /// Whether the host is known to refuse HEAD.
    pub(super) fn are_refused(&self) -> bool {
        self.0.lock().until.is_some_and(|until| until > Instant::now())
    }

    /// Notes whether HEAD returned the digest of a manifest.
    pub(super) fn record_head(&self, request: &RegistryRequest<'_>, has_digest: bool) {
        self.0.lock().last =
            (!has_digest).then(|| (request.repository.to_owned(), request.what.clone()));
    }

    /// Notes whether GET returned a manifest. HEAD counts as refused if it did not find the same
    /// manifest right before.
    pub(super) fn record_get(&self, request: &RegistryRequest<'_>, is_found: bool) {
        let mut refusal = self.0.lock();
        let is_same = |(repository, what): &mut (String, String)| {
            repository == request.repository && *what == request.what
        };
        if refusal.last.take_if(is_same).is_some() && is_found {
            refusal.until = Instant::now().checked_add(REFUSED_FOR);
        }
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::RequestId;

    use super::*;
    use crate::{cache_chain::CacheChain, deadlines::RequestDeadlines, request::RequestKind};

    #[test]
    fn head_is_refused_if_get_brings_the_same_manifest_right_after() {
        let cache_chain = CacheChain::after(&RequestId::new("a")).unwrap();
        let request = |what: &str| {
            let deadlines = RequestDeadlines::new(Duration::ZERO, false);
            RegistryRequest {
                kind: RequestKind::Manifest,
                repository: "app",
                what: what.to_owned(),
                from: 0,
                last: None,
                deadlines,
                cache_chain: &cache_chain,
            }
        };
        let (heads, one, other) =
            (HeadSupport::default(), request("manifests/one"), request("manifests/other"));
        heads.record_head(&one, false);
        heads.record_get(&other, true);
        heads.record_get(&one, false);
        heads.record_get(&one, true);
        heads.record_head(&one, false);
        heads.record_head(&one, true);
        heads.record_get(&one, true);
        assert!(!heads.are_refused(), "the manifest was absent at first, or HEAD told of it");
        heads.record_head(&one, false);
        heads.record_get(&one, true);
        assert!(heads.are_refused());
    }
}
