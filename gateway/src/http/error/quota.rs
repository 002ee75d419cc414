//! The text for a user whose content does not fit into a quota.

use zot_contract::RegistryError;
use zot_timing::readable::size_rounded_down as size;

/// Names the quota, its size, its use and the bytes that are `needed`, and says what helps.
pub(super) fn reason(quota: &str, limit: u64, used: u64, needed: u64) -> String {
    if let Some(quota) = quota.strip_prefix(RegistryError::MANIFESTS_OF) {
        let (used, limit, needed) = (size(used), size(limit), size(needed));
        return format!(
            "no room in the manifest allowance of {quota}: {used} of {limit} are used, and this manifest needs {needed}; delete images and wait for garbage collection, or ask for a larger `storage.manifestAllowance`"
        );
    }
    let advice = if needed > limit { "" } else { "delete images, or " };
    let needed = match needed {
        0 => String::new(),
        bytes => format!(", and this blob needs at least {}", size(bytes)),
    };
    let (used, limit) = (size(used), size(limit));
    format!(
        "no room in the quota of {quota}: {used} of {limit} are used by images and open uploads{needed}; {advice}ask for a larger quota"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_names_the_size_and_advises_only_what_helps() {
        assert!(reason("a", 1000, 0, 2000).ends_with("at least 2 kB; ask for a larger quota"));
        assert!(reason("a", 1000, 900, 200).contains("at least 200 bytes; delete images"));
        assert!(reason("a", 1000, 900, 0).contains("open uploads; delete images"));
    }
}
