//! The content of a registry in parts, as the process that has the metadata sends it to the one
//! that copies.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zot_contract::UserName;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};
use zot_ports::{BlobAddress, BlobKey, Error, Result};
use zot_storage::tables::rows::BytesLocation;

use super::record::{PushOrigin, text};

/// A part of a registry's content. Parts after [`ContentPart::Repository`] belong to that
/// repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ContentPart {
    /// A user.
    User {
        /// The name.
        #[serde(with = "text")]
        name: UserName,
        /// The row with the record, in base64.
        record: String,
    },
    /// A row of the sources of images in use.
    ImageUse {
        /// Its key.
        key: String,
        /// Its value, in base64.
        value: String,
    },
    /// A row of projects, roles and robots.
    Project {
        /// Its key.
        key: String,
        /// Its value, in base64.
        value: String,
    },
    /// The beginning of a repository.
    Repository {
        /// Its name.
        #[serde(with = "text")]
        name: RepositoryName,
        /// The host of the upstream with `clientCredentials` from which it has content.
        #[serde(default)]
        private_upstream: Option<String>,
    },
    /// A manifest.
    Manifest {
        /// Its media type, digest and size.
        content: Descriptor,
        /// Its origin.
        pushed: PushOrigin,
        /// Its bytes.
        bytes: KeptBytes,
    },
    /// A tag.
    Tag {
        /// The tag.
        #[serde(with = "text")]
        tag: Tag,
        /// The manifest that it points to.
        #[serde(with = "text")]
        manifest: Digest,
        /// Its origin.
        pushed: PushOrigin,
    },
    /// A blob.
    Blob {
        /// Its digest and size.
        content: Descriptor,
        /// Its bytes.
        bytes: KeptBytes,
    },
    /// Everything was listed.
    End,
}

/// The location of bytes in a registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeptBytes {
    /// The bytes themselves, in base64.
    Here(String),
    /// In the blob store, where repositories share them, at a place that the store chose.
    Shared(String),
    /// In the blob store, for this repository only.
    Own(String),
}

/// Bytes that can be read without the metadata.
#[derive(Debug, Clone)]
pub(super) enum FoundBytes {
    InMemory(Bytes),
    Stored(BlobAddress),
}

impl KeptBytes {
    /// Describes the bytes that a row has or refers to.
    pub(super) fn new(location: BytesLocation, inline: &[u8], place: &str) -> Self {
        match location {
            BytesLocation::Inline => Self::Here(STANDARD.encode(inline)),
            BytesLocation::Shared => Self::Shared(place.to_owned()),
            BytesLocation::Own => Self::Own(place.to_owned()),
        }
    }

    pub(super) fn find(self, repository: &RepositoryName, digest: &Digest) -> Result<FoundBytes> {
        let (key, place) = match self {
            Self::Here(bytes) => return decoded(&bytes).map(FoundBytes::InMemory),
            Self::Shared(place) => (BlobKey::shared(digest), place),
            Self::Own(place) => (BlobKey::own(repository, digest), place),
        };
        Ok(FoundBytes::Stored(BlobAddress { key, place }))
    }
}

/// Writes a row as text.
pub(super) fn encoded(row: &[u8]) -> String {
    STANDARD.encode(row)
}

/// Reads bytes from text.
pub(super) fn decoded(text: &str) -> Result<Bytes> {
    STANDARD.decode(text).map(Bytes::from).map_err(|error| Error::damaged("bytes in base64", error))
}
