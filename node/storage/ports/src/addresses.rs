//! Every path and key of the storage, defined once.
//!
//! ```text
//! <root>/_zot/lock                          locked while a process uses the directory
//! <root>/_zot/control.sock                  control socket, for commands such as `zot gc run`
//! <root>/_zot/metadata.redb                 the metadata store
//! <root>/_zot/metadata.redb.journal         changes since the metadata store was last saved
//! <root>/_zot/token.key                     seals the tokens that docker gets for passwords
//! <root>/_zot/has-projects                  says that the metadata has had projects
//! <root>/_zot/projects/<marker>             says that a project exists
//! <root>/_zot/distribution/                 notes on what was adopted of Distribution's storage
//! <root>/_uploads/<id>                      bytes of an upload in progress
//! <root>/_uploads/<id>.session              progress of an upload
//! <root>/_blobs/<algorithm>/<hh>/<hex>      a blob's bytes, stored once (hh: the first two characters of hex)
//! <root>/_own/<repository>/<algorithm>/<hex> bytes that one repository has to itself: large manifests, and blobs without dedupe
//! <root>/<repository>/oci-layout            the repository as an OCI image layout that other tools can read:
//! <root>/<repository>/index.json              its manifests and tags,
//! <root>/<repository>/blobs/<algorithm>/<hex> its content, as hard links to _blobs or _own
//! <root>/<repository>/.index.json.zot         the original index, if some of its entries could not be read into rows
//! ```
//!
//! An image layout is never the only copy of anything, so other tools may delete files from it.
//! No component of a repository name starts with `_`, so no path collides with a repository.

use zot_oci::{Digest, RepositoryName};

/// The name of the marker file of an OCI image layout (image-spec, "oci-layout file").
pub const OCI_LAYOUT_FILE: &str = "oci-layout";
/// The name of the index of an OCI image layout.
pub const INDEX_FILE: &str = "index.json";
/// The name under which the original index of a layout is kept when a new one replaces it.
pub const FOUND_INDEX_FILE: &str = ".index.json.zot";

/// The name of a blob's bytes in a [`crate::blobs::BlobStore`], as a relative path.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BlobKey {
    text: String,
    digest: Digest,
}

impl BlobKey {
    /// The key of bytes that all repositories share.
    pub fn shared(digest: &Digest) -> Self {
        let hex = digest.hex();
        let (first, _) = hex.split_at(2);
        Self { text: format!("_blobs/{}/{first}/{hex}", digest.algorithm()), digest: *digest }
    }

    /// The key of one repository's own copy.
    pub fn own(repository: &RepositoryName, digest: &Digest) -> Self {
        Self {
            text: format!("_own/{repository}/{}/{}", digest.algorithm(), digest.hex()),
            digest: *digest,
        }
    }

    /// The key as text.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The digest of the bytes that are stored under it.
    pub fn digest(&self) -> &Digest {
        &self.digest
    }
}

/// The address of a blob's bytes in a [`crate::blobs::BlobStore`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BlobAddress {
    /// The key that they were committed under.
    pub key: BlobKey,
    /// The name that the store chose instead of the key. Only the store can interpret it. Empty if
    /// the bytes are under their key.
    pub place: String,
}

impl From<BlobKey> for BlobAddress {
    fn from(key: BlobKey) -> Self {
        Self { key, place: String::new() }
    }
}

impl BlobAddress {
    /// A place with unknown content. Only good for removing it.
    pub fn unknown_at(place: String) -> Self {
        Self { key: BlobKey::shared(&Digest::sha256(&[])), place }
    }

    /// The name of the bytes: their place, or their key if they have no place.
    pub fn as_str(&self) -> &str {
        if self.place.is_empty() { self.key.as_str() } else { &self.place }
    }
}
