//! The identifiers of webhooks, under which stores keep their queues and recent deliveries.

/// The low bits of an identifier, which are a hash of the names.
const HASH_BITS: u32 = 40;

/// Returns the identifier of a project's webhook. It is the same in every process and release.
///
/// The high bits are the revision that created the project. So a later project of the same name
/// inherits nothing, and no choice of names gives an owner the identifier of another's webhook.
pub(crate) fn webhook_id(created_revision: u64, project: &str, webhook: &str) -> u64 {
    // FNV-1a.
    let bytes = project.bytes().chain([0]).chain(webhook.bytes());
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    (created_revision << HASH_BITS) | ((hash ^ (hash >> HASH_BITS)) & ((1 << HASH_BITS) - 1))
}
