//! The trait of stores for sessions and pending logins.

use std::{fmt, fmt::Debug, time::Duration};

use zot_contract::BoxError;
use zot_macros::boxed;

/// Stores values for a limited time.
///
/// # Contract
/// - A value is found from its creation until it expires or is removed.
/// - "Found", "absent" and "failed" are three results. A store that cannot tell returns an error.
/// - If several calls remove a value at the same time, exactly one gets it.
/// - A store may lose values early. It never invents or mixes them up.
#[boxed]
pub trait SessionStore: Debug + Send + Sync {
    /// Stores `value` for `life`. The key must be new.
    async fn create(&self, key: &StoreKey, value: &[u8], life: Duration) -> Result<(), StoreError>;

    /// The value under `key`, if there is one.
    async fn find(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError>;

    /// Removes the value under `key`, and returns it.
    async fn remove(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError>;
}

/// The key of a value: the hash of a secret, so that a reader of the store does not learn the
/// secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoreKey([u8; 32]);

/// A store cannot do something at the moment. This says nothing about its values.
#[derive(Debug, thiserror::Error)]
#[error("{act}")]
pub struct StoreError {
    act: &'static str,
    #[source]
    source: BoxError,
}

impl StoreKey {
    pub(super) fn new(digest: [u8; 32]) -> Self {
        Self(digest)
    }

    /// Parses a key from its hexadecimal digits.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut digest = [0; 32];
        hex::decode_to_slice(text, &mut digest).ok().map(|()| Self(digest))
    }

    pub(super) fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

/// Writes 64 hexadecimal digits.
impl fmt::Display for StoreKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Shows nothing of the key, because it is long and of no use in a log.
impl Debug for StoreKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StoreKey")
    }
}

impl StoreError {
    /// An error that says: `act` failed because of `source`.
    pub fn new(act: &'static str, source: impl Into<BoxError>) -> Self {
        Self { act, source: source.into() }
    }
}
