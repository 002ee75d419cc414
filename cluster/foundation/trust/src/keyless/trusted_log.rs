//! A transparency log that a trusted root names.

use crate::public_key::PublicKey;

/// A period with both its ends, in seconds since the Unix epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct ValidityPeriod {
    pub(super) from: i64,
    pub(super) until: i64,
}

impl ValidityPeriod {
    pub(super) fn contains(self, time: i64) -> bool {
        (self.from..=self.until).contains(&time)
    }
}

/// A log with its key.
#[derive(Debug)]
pub(super) struct TrustedLog {
    /// `logId`, or else the hash of the key.
    pub(super) id: Vec<u8>,
    /// `checkpointKeyId`, which replaces `logId` for Rekor v2. It may be truncated to a key hint.
    pub(super) checkpoint_key_id: Option<Vec<u8>>,
    pub(super) key: PublicKey,
    pub(super) valid: ValidityPeriod,
}

impl TrustedLog {
    /// Whether an entry with this log ID claims to be from this log.
    pub(super) fn has_id(&self, id: &[u8]) -> bool {
        self.id == id || self.checkpoint_key_id.as_ref().is_some_and(|own| id.starts_with(own))
    }

    /// Whether a checkpoint signature with this key hint claims to be from this log.
    pub(super) fn has_key_hint(&self, hint: &[u8]) -> bool {
        self.checkpoint_key_id.iter().chain([&self.id]).any(|id| id.starts_with(hint))
    }

    pub(super) fn is_valid_at(&self, time: i64) -> bool {
        self.valid.contains(time)
    }
}
