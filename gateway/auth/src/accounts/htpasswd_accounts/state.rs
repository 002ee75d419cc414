//! The htpasswd state in a user's record.

use zot_contract::{GatewayValue, UserRecord};

use crate::identity::PasswordFingerprint;

/// The key among the record's gateway values. Nodes and gateways of every release preserve these,
/// but would drop a new field of the record.
const KEY: [u8; 32] = *b"zot: htpasswd state of this user";

/// The state of a user in the htpasswd file, as gateways last saw it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct HtpasswdState {
    /// The user's last fingerprints; none if the user was removed before any was saved.
    pub(super) fingerprints: [Option<PasswordFingerprint>; 2],
    pub(super) is_removed: bool,
}

impl HtpasswdState {
    /// Parses the value: a byte that is 1 after a removal, then the fingerprints.
    pub(super) fn read(record: &UserRecord) -> Option<Self> {
        let stored = record.gateway_values.iter().find(|value| value.key == KEY)?;
        let (removed, rest) = stored.value.split_first()?;
        let (chunks, _) = rest.as_chunks();
        let fingerprints = [0, 1].map(|at: usize| chunks.get(at).copied().map(PasswordFingerprint));
        Some(Self { fingerprints, is_removed: *removed == 1 })
    }

    pub(super) fn write(self, record: &mut UserRecord) {
        let mut value = vec![u8::from(self.is_removed)];
        value.extend(self.fingerprints.iter().flatten().flat_map(|fingerprint| fingerprint.0));
        Self::remove(record);
        let value = GatewayValue { key: KEY, value: value.into(), expires_unix_ms: u64::MAX };
        record.gateway_values.push(value);
    }

    pub(super) fn remove(record: &mut UserRecord) {
        record.gateway_values.retain(|value| value.key != KEY);
    }
}
