//! Tags: human-readable pointers to manifests.

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

use crate::Digest;

/// The longest tag, in characters (distribution-spec 1.1, "Pulling manifests").
pub const TAG_LENGTH_MAX: usize = 128;

/// The text after the digest in tags that are named by one. cosign ends them so for signatures,
/// attestations and SBOMs.
const ENDINGS: [&str; 4] = ["", ".sig", ".att", ".sbom"];

/// A tag that matches `[a-zA-Z0-9_][a-zA-Z0-9._-]{0,127}`. Cloning is cheap. Tags sort by their
/// bytes, like lists of tags.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(Arc<str>);

/// The text is not a tag.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid tag `{text}`: expected 1 to {TAG_LENGTH_MAX} letters, digits, `_`, `.` or `-`, not starting with `.` or `-`"
)]
pub struct InvalidTag {
    text: String,
}

impl Tag {
    /// Returns the tag as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Writes a digest as a tag, as the referrers tag schema does: with at most 64 digits.
    pub fn of_digest(digest: &Digest) -> Self {
        Self(format!("{}-{:.64}", digest.algorithm(), digest.hex()).into())
    }

    /// Returns the digest that the tag names, if it has the form `sha256-HEX` or `blake3-HEX`, with
    /// or without one of cosign's endings. Other digests are longer, and tags have only a part.
    ///
    /// Mirror tools give such tags to ordinary images.
    /// [`Manifest::attached_to`](crate::Manifest::attached_to) shows whether the tag belongs to
    /// that image.
    pub fn digest_in_name(&self) -> Option<Digest> {
        let (algorithm, rest) = self.0.split_once('-')?;
        let (hex, ending) = rest.split_at_checked(64)?;
        if ["sha256", "blake3"].contains(&algorithm) && ENDINGS.contains(&ending) {
            format!("{algorithm}:{hex}").parse().ok()
        } else {
            None
        }
    }
}

impl FromStr for Tag {
    type Err = InvalidTag;

    fn from_str(text: &str) -> Result<Self, InvalidTag> {
        let word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let starts = text.bytes().next().is_some_and(word);
        let goes_on = text.bytes().all(|byte| word(byte) || matches!(byte, b'.' | b'-'));
        if starts && goes_on && text.len() <= TAG_LENGTH_MAX {
            Ok(Self(text.into()))
        } else {
            let shown: String = text.chars().take(TAG_LENGTH_MAX + 1).collect();
            Err(InvalidTag { text: shown.escape_debug().to_string() })
        }
    }
}

/// The tag compares and hashes like its text, so maps can be searched by text.
impl Borrow<str> for Tag {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Tag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DigestAlgorithm;

    #[test]
    fn the_grammar_decides() {
        let longest = "a".repeat(TAG_LENGTH_MAX);
        for tag in ["latest", "_", "v1.0-rc_1", "0", longest.as_str()] {
            assert!(tag.parse::<Tag>().is_ok(), "{tag:?}");
        }
        let too_long = "a".repeat(TAG_LENGTH_MAX + 1);
        for tag in ["", ".a", "-a", "a/b", "a:b", "a b", "ä", "a\n", too_long.as_str()] {
            assert!(tag.parse::<Tag>().is_err(), "{tag:?}");
        }
    }

    #[test]
    fn a_tag_names_only_a_whole_digest() {
        let name = |digest: Digest| digest.to_string().replace(':', "-");
        for digest in [Digest::sha256(b"x"), Digest::of(DigestAlgorithm::Blake3, b"x")] {
            for ending in ENDINGS {
                let tag: Tag = format!("{}{ending}", name(digest)).parse().unwrap();
                assert_eq!(tag.digest_in_name(), Some(digest), "{tag}");
            }
        }
        let name = name(Digest::sha256(b"x"));
        for other in [
            format!("app-{name}.sig"),
            format!("{name}.sig2"),
            format!("{name}0"),
            "sha256-a.sig".into(),
            name.to_uppercase(),
        ] {
            assert_eq!(other.parse::<Tag>().unwrap().digest_in_name(), None, "{other}");
        }
    }
}
