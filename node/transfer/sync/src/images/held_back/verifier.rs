//! The verifier of new images, with its recent verdicts.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;
use zot_oci::{Digest, RepositoryName};
use zot_trust::SignatureVerifier;

const VERDICTS_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();

/// Verifies the signatures of new images, and remembers the verdicts for a moment.
pub(super) struct NewImageVerifier {
    pub(super) verifier: SignatureVerifier,
    pub(super) verdicts: Mutex<LruCache<(RepositoryName, Digest), TrustVerdict>>,
}

#[derive(Clone, Copy)]
pub(super) struct TrustVerdict {
    pub(super) is_trusted: bool,
    /// The identifier of the keys that were trusted.
    pub(super) keys: u64,
    pub(super) found_unix_ms: u64,
}

impl NewImageVerifier {
    pub(super) fn new(verifier: SignatureVerifier) -> Self {
        Self { verifier, verdicts: Mutex::new(LruCache::new(VERDICTS_MAX)) }
    }
}
