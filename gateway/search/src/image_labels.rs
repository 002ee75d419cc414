//! Labels, annotations and the commit of an image, for exact-match searches.
//!
//! Their texts would take more memory than everything else about an image, so the index has their
//! hashes.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use serde_json::Value;

/// The labels that name the commit from which an image was built.
const COMMITS: [&str; 2] = ["org.opencontainers.image.revision", "org.label-schema.vcs-ref"];

/// The digits of a commit that the index has, and the fewest by which people search.
const COMMIT_DIGITS: usize = 16;
const COMMIT_DIGITS_MIN: usize = 7;

/// The labels and annotations of a manifest.
#[derive(Debug, Default)]
pub(crate) struct ImageLabels {
    /// In order.
    hashes: Box<[u64]>,
    /// The first digits of the commit; zero if it is unknown.
    commit: u64,
}

/// A label that a user searches for, as `key=value` in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WantedLabel(u64);

/// The beginning of a commit that a user searches for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WantedCommit {
    digits: u64,
    /// The number of bits after the given ones.
    open: u32,
}

impl ImageLabels {
    /// Reads those of a manifest with its config.
    pub(crate) fn read(manifest: &Value, config: &Value) -> Self {
        let sources = [&manifest["annotations"], &config["config"]["Labels"]];
        let (mut hashes, mut commit) = (Vec::new(), 0);
        for (key, value) in sources.into_iter().filter_map(Value::as_object).flatten() {
            let Some(value) = value.as_str() else { continue };
            hashes.push(hash(key, value));
            if COMMITS.contains(&key.as_str())
                && let Some(wanted) = WantedCommit::read(value)
            {
                commit = wanted.digits;
            }
        }
        hashes.sort_unstable();
        hashes.dedup();
        Self { hashes: hashes.into(), commit }
    }

    /// Whether it has a label.
    pub(crate) fn has(&self, wanted: WantedLabel) -> bool {
        self.hashes.binary_search(&wanted.0).is_ok()
    }

    /// Whether the image was built from a commit.
    pub(crate) fn is_of(&self, wanted: WantedCommit) -> bool {
        self.commit != 0 && self.commit >> wanted.open == wanted.digits >> wanted.open
    }
}

impl WantedLabel {
    /// Reads a search like `team=logistics`.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let (key, value) = text.split_once('=')?;
        (!key.trim().is_empty()).then(|| Self(hash(key, value)))
    }
}

impl WantedCommit {
    /// Reads the beginning of a commit, of at least seven hexadecimal digits.
    pub(crate) fn read(text: &str) -> Option<Self> {
        let is_hex = text.bytes().all(|byte| byte.is_ascii_hexdigit());
        if text.len() < COMMIT_DIGITS_MIN || !is_hex {
            return None;
        }
        let digits = text.get(..COMMIT_DIGITS).unwrap_or(text);
        let open = u32::try_from((COMMIT_DIGITS - digits.len()) * 4).ok()?;
        Some(Self { digits: u64::from_str_radix(digits, 16).ok()? << open, open })
    }
}

impl WantedCommit {
    /// Whether a hash begins with the same digits.
    pub(crate) fn begins(self, hash: &[u8]) -> bool {
        let first = hash.first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        first >> self.open == self.digits >> self.open
    }
}

fn hash(key: &str, value: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (key.trim().to_lowercase(), value.trim().to_lowercase()).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn labels_and_commits_are_found_as_people_write_them() {
        let labels = ImageLabels::read(
            &json!({ "annotations": { "team": "Logistics" } }),
            &json!({ "config": { "Labels": { COMMITS[0]: "8a9a021ea648a7dd06839eb905b6e6e307d4bedc", "x": 1 } } }),
        );
        let has = |text: &str| labels.has(WantedLabel::read(text).unwrap());
        assert!(has("team=logistics") && has("Team = Logistics") && !has("team=log"));
        let is_of = |text: &str| WantedCommit::read(text).map(|wanted| labels.is_of(wanted));
        for commit in ["8a9a021", "8A9A021EA648", "8a9a021ea648a7dd06839eb905b6e6e307d4bedc"] {
            assert_eq!(is_of(commit), Some(true), "{commit}");
        }
        assert_eq!(
            [is_of("8a9a022"), is_of("8a9a02"), is_of("gateway")],
            [Some(false), None, None]
        );
        assert!(!ImageLabels::default().is_of(WantedCommit::read("0000000").unwrap()));
    }
}
