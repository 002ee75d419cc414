//! The text for a user whose content does not fit into a quota.

use zot_contract::RegistryError;

/// The units of sizes, the largest first.
const UNITS: [(&str, u64); 4] =
    [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000)];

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

/// A size with one decimal, rounded down.
fn size(bytes: u64) -> String {
    let Some((unit, factor)) = UNITS.into_iter().find(|(_, factor)| bytes >= *factor) else {
        return format!("{bytes} bytes");
    };
    match bytes % factor / (factor / 10) {
        0 => format!("{} {unit}", bytes / factor),
        tenths => format!("{}.{tenths} {unit}", bytes / factor),
    }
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

    #[test]
    fn sizes_are_short() {
        let sizes = [0, 999, 1000, 1099, 1_500_000, 10_000_000_000, 9_999_999_999_999].map(size);
        assert_eq!(sizes, ["0 bytes", "999 bytes", "1 kB", "1 kB", "1.5 MB", "10 GB", "9.9 TB"]);
    }
}
