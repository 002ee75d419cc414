//! Finds the owner of a public key, because Ollama names no user when it logs in.
//!
//! The index is spread over records of its own, in the gateway values that every release preserves.
//! An entry is only a hint: the key counts if it is in the owner's record.

use zot_contract::{GatewayValue, Result, UserName, UserRecord};
use zot_timing::now_unix_ms;

use super::secret::KeyHash;
use crate::accounts::UserRecordStore;

/// Returns the user who registered a key last.
pub(super) async fn find(accounts: &UserRecordStore, hash: KeyHash) -> Result<Option<UserName>> {
    Ok(accounts.read(&record_of(hash)).await?.and_then(|record| owner_in(&record, hash)))
}

/// Makes `user` the owner, unless the owner is no longer the `expected` one. Returns whether it did.
pub(super) async fn claim(
    accounts: &UserRecordStore,
    hash: KeyHash,
    (expected, user): (Option<&UserName>, &UserName),
    expires_unix_ms: u64,
) -> Result<bool> {
    let claim = |record: &mut UserRecord| {
        if owner_in(record, hash).is_some_and(|owner| Some(&owner) != expected && owner != *user) {
            return None;
        }
        let now = now_unix_ms();
        record.gateway_values.retain(|entry| entry.key != hash.0 && entry.expires_unix_ms > now);
        let value = user.as_str().to_owned().into();
        record.gateway_values.push(GatewayValue { key: hash.0, value, expires_unix_ms });
        Some(())
    };
    Ok(accounts.change(&record_of(hash), claim).await?.is_some())
}

/// Removes the entry of a revoked key, if it has one.
pub(super) async fn release(
    accounts: &UserRecordStore,
    hash: KeyHash,
    user: &UserName,
) -> Result<()> {
    let release = |record: &mut UserRecord| {
        let is_own = owner_in(record, hash)? == *user;
        is_own.then(|| record.gateway_values.retain(|entry| entry.key != hash.0))
    };
    accounts.change(&record_of(hash), release).await.map(drop)
}

fn record_of(KeyHash([first, second, ..]): KeyHash) -> UserName {
    UserName::of_public_keys(u16::from_be_bytes([first, second]) >> 4)
}

fn owner_in(record: &UserRecord, hash: KeyHash) -> Option<UserName> {
    let entry = record.gateway_values.iter().find(|entry| entry.key == hash.0)?;
    str::from_utf8(&entry.value).ok()?.parse().ok()
}
