//! The encoding of digests in rows.

use prost::Message;
use zot_oci::{Digest, DigestAlgorithm};

use crate::{Error, Result};

/// A digest within a row.
#[derive(Clone, PartialEq, Message)]
pub struct DigestField {
    #[prost(uint32, tag = "1")]
    pub algorithm: u32,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

impl From<&Digest> for DigestField {
    fn from(digest: &Digest) -> Self {
        Self { algorithm: digest.algorithm() as u32, value: digest.value().to_vec() }
    }
}

impl TryFrom<&DigestField> for Digest {
    type Error = Error;

    fn try_from(field: &DigestField) -> Result<Self> {
        let algorithm =
            DigestAlgorithm::ALL.into_iter().find(|algorithm| *algorithm as u32 == field.algorithm);
        let digest = algorithm.and_then(|algorithm| Self::from_value(algorithm, &field.value));
        digest.ok_or_else(|| {
            Error::damaged("digest in a metadata row", "its algorithm or length is unknown")
        })
    }
}
