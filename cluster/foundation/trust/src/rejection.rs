//! Why the signatures of an image do not meet a rule.

use std::{fmt, sync::Arc};

use crate::{KeylessError, KeylessIdentity, TrustedSigner};

/// A trusted signer, or why there is none.
pub type SignerVerdict = Result<TrustedSigner, SignatureRejection>;

/// Why a signature does not count.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum SignatureRejection {
    /// No trusted signer signed this image, or the provenance that is wanted.
    #[default]
    Untrusted,
    /// A keyless signature is valid, but no entry of `signedBy` matches it.
    OtherSigner(Arc<KeylessIdentity>),
    /// A keyless signature does not verify.
    Keyless(KeylessError),
    /// The wanted provenance is signed, but the signer's certificate contradicts it.
    OtherOrigin(Arc<KeylessIdentity>),
}

impl SignatureRejection {
    /// Returns the reason for users, if there is more to say than that a signature is missing.
    pub fn detail(&self) -> Option<String> {
        match self {
            Self::Untrusted => None,
            Self::OtherSigner(signer) => {
                Some(format!("it is signed by {signer}, which `signedBy` does not name"))
            }
            Self::Keyless(error) => Some(format!("a keyless signature does not count: {error}")),
            Self::OtherOrigin(signer) => Some(format!(
                "the certificate of {signer} does not confirm the `builder` and `source` of `provenance`"
            )),
        }
    }

    /// Takes another reason, if that is more specific.
    pub(crate) fn merge(&mut self, other: Self) {
        if other.rank() > self.rank() {
            *self = other;
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Untrusted => 0,
            Self::OtherSigner(_) => 1,
            Self::Keyless(_) => 2,
            Self::OtherOrigin(_) => 3,
        }
    }
}

impl fmt::Display for KeylessIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} (issuer {:?}", self.name, self.issuer)?;
        for (key, value) in
            [("owner", &self.owner), ("repository", &self.repository), ("ref", &self.git_ref)]
        {
            if let Some(value) = value {
                write!(f, ", {key} {value:?}")?;
            }
        }
        f.write_str(")")
    }
}
