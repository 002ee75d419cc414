//! The time of the login at an identity provider from which a user's record has its groups.

use zot_contract::{GatewayValue, UserRecord};

/// The key among the record's gateway values, which every release preserves.
const KEY: [u8; 32] = *b"zot: login that named the groups";

/// The time in milliseconds since the Unix epoch. Groups of a login with a password have none.
pub(crate) fn time(record: &UserRecord) -> Option<u64> {
    let stored = record.gateway_values.iter().find(|value| value.key == KEY)?;
    stored.value.first_chunk().copied().map(u64::from_be_bytes)
}

/// Replaces or removes the time.
pub(crate) fn set_time(record: &mut UserRecord, unix_ms: Option<u64>) {
    record.gateway_values.retain(|value| value.key != KEY);
    record.gateway_values.extend(unix_ms.map(|time| GatewayValue {
        key: KEY,
        value: time.to_be_bytes().to_vec().into(),
        expires_unix_ms: u64::MAX,
    }));
}
