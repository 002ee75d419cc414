//! Digests: content addresses of the form `algorithm:hex` (image-spec, "Digests").

use std::{fmt, str::FromStr};

/// A registered digest algorithm that this registry can compute.
///
/// Stores keep the number of a variant, so it must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum DigestAlgorithm {
    /// SHA-256, which the specification requires.
    #[default]
    Sha256 = 0,
    /// SHA-384, not registered by the specification but written by zot.
    Sha384 = 1,
    /// SHA-512, optional in the specification.
    Sha512 = 2,
    /// BLAKE3 with 256 bits, optional in the specification.
    Blake3 = 3,
}

impl DigestAlgorithm {
    /// Every algorithm.
    pub const ALL: [Self; 4] = [Self::Sha256, Self::Sha384, Self::Sha512, Self::Blake3];

    /// Returns the algorithm's name in a digest.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sha256 => "sha256",
            Self::Sha384 => "sha384",
            Self::Sha512 => "sha512",
            Self::Blake3 => "blake3",
        }
    }

    /// Returns the length of a hash value, in bytes.
    pub fn size(self) -> usize {
        match self {
            Self::Sha256 | Self::Blake3 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }
}

impl FromStr for DigestAlgorithm {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        let found = Self::ALL.into_iter().find(|algorithm| algorithm.as_str() == text);
        found.ok_or_else(|| InvalidDigest::UnsupportedAlgorithm { algorithm: shown(text) })
    }
}

impl fmt::Display for DigestAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A valid digest. Copying is cheap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest {
    algorithm: DigestAlgorithm,
    /// The hash value, padded with zeros.
    value: [u8; 64],
}

/// Why a string is not a digest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDigest {
    /// The text does not have the form `algorithm:hex`.
    #[error("invalid digest `{text}`: expected `algorithm:hex`")]
    Shape {
        /// The text, cut and escaped for display.
        text: String,
    },
    /// The algorithm is not supported.
    #[error(
        "unsupported digest algorithm `{algorithm}`: expected sha256, sha384, sha512 or blake3"
    )]
    UnsupportedAlgorithm {
        /// The algorithm, cut and escaped for display.
        algorithm: String,
    },
    /// The part after the colon is not the right number of lower-case hexadecimal characters.
    #[error("invalid {algorithm} digest: expected {} lower-case hexadecimal characters", algorithm.size() * 2)]
    Hex {
        /// The algorithm that sets the length.
        algorithm: DigestAlgorithm,
    },
}

fn shown(text: &str) -> String {
    text.chars().take(80).collect::<String>().escape_debug().to_string()
}

impl Digest {
    /// Creates a digest from its hash value. Returns `None` if the length is wrong for the
    /// algorithm.
    pub fn from_value(algorithm: DigestAlgorithm, value: &[u8]) -> Option<Self> {
        if value.len() != algorithm.size() {
            return None;
        }
        let mut padded = [0; 64];
        padded.get_mut(..value.len())?.copy_from_slice(value);
        Some(Self { algorithm, value: padded })
    }

    /// Creates a digest from a hash value that is already padded with zeros.
    pub(crate) fn padded(algorithm: DigestAlgorithm, value: [u8; 64]) -> Self {
        Self { algorithm, value }
    }

    /// Returns the algorithm.
    pub fn algorithm(&self) -> DigestAlgorithm {
        self.algorithm
    }

    /// Returns the hash value without padding.
    pub fn value(&self) -> &[u8] {
        self.value.get(..self.algorithm.size()).unwrap_or(&self.value)
    }

    /// Returns the hash value in lower-case hexadecimal.
    pub fn hex(&self) -> String {
        hex::encode(self.value())
    }
}

impl FromStr for Digest {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        let (algorithm, hex) =
            text.split_once(':').ok_or_else(|| InvalidDigest::Shape { text: shown(text) })?;
        let algorithm: DigestAlgorithm = algorithm.parse()?;
        let wrong = || InvalidDigest::Hex { algorithm };
        if hex.len() != algorithm.size() * 2 || hex.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(wrong());
        }
        let mut value = [0; 64];
        let target = value.get_mut(..algorithm.size()).ok_or_else(wrong)?;
        hex::decode_to_slice(hex, target).map_err(|_| wrong())?;
        Ok(Self { algorithm, value })
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut buffer = [0; 128];
        let hex = buffer.get_mut(..self.algorithm.size() * 2).unwrap_or_default();
        // The buffer has the right length, and hexadecimal characters are valid text.
        hex::encode_to_slice(self.value(), hex).map_err(|_| fmt::Error)?;
        f.write_str(self.algorithm.as_str())?;
        f.write_str(":")?;
        f.write_str(std::str::from_utf8(hex).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_comes_back_as_it_went_in() {
        for algorithm in DigestAlgorithm::ALL {
            let digest = Digest::of(algorithm, b"hello");
            assert_eq!(digest.to_string().parse(), Ok(digest));
            assert_eq!(Digest::from_value(algorithm, digest.value()), Some(digest));
        }
    }

    #[test]
    fn the_empty_content_has_its_well_known_digest() {
        assert_eq!(
            Digest::sha256(b"").to_string(),
            "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        );
    }

    /// The value for `abc` is in the test vectors of the algorithm's authors.
    #[test]
    fn a_blake3_digest_has_256_bits() {
        let digest = "blake3:6437b3ac38465133ffb63b75273a8db548c558465d79db03fd359c6cd5bd9d85";
        assert_eq!(Digest::of(DigestAlgorithm::Blake3, b"abc").to_string(), digest);
        assert_eq!(digest.parse(), Ok(Digest::of(DigestAlgorithm::Blake3, b"abc")));
    }

    #[test]
    fn anything_else_is_refused() {
        let upper = format!("sha256:{}", "A".repeat(64));
        let short = format!("sha256:{}", "a".repeat(63));
        let wide = format!("sha256:{}", "ä".repeat(32));
        for text in [
            "",
            "sha256",
            "sha256:",
            ":",
            "md5:d41d8cd98f00b204e9800998ecf8427e",
            &upper,
            &short,
            &wide,
            "sha256:../../etc/passwd",
        ] {
            assert!(text.parse::<Digest>().is_err(), "{text:?}");
        }
    }
}
