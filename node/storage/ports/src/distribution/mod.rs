//! The port for Distribution's storage, and the paths in it. All are relative to its
//! `rootdirectory`.
//!
//! ```text
//! scheduler-state.json                                   exists if the registry was a cache
//! docker/registry/lockfiles/database-in-use              exists if GitLab keeps the tags in its database
//! docker/registry/v2/blobs/<algorithm>/<hh>/<hex>/data   the bytes of a layer, config or manifest
//! docker/registry/v2/repositories/<name>/
//!     _layers/<algorithm>/<hex>/link                     the repository has this blob
//!     _manifests/revisions/<algorithm>/<hex>/link        the repository has this manifest
//!     _manifests/tags/<tag>/current/link                 the manifest of a tag
//! ```
//!
//! A link contains a digest, which names the bytes.

mod state;

pub use state::{AdoptionState, TreeOwnership};

use std::fmt::Debug;

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};

use crate::{BlobKey, Result};

/// The directory of all repositories.
pub const REPOSITORIES: &str = "docker/registry/v2/repositories";
/// The directory of all bytes.
pub const BLOBS: &str = "docker/registry/v2/blobs";
/// The directories that make their parent a repository.
pub const REPOSITORY_PARTS: [&str; 3] = ["_layers", "_manifests", "_uploads"];
/// The file that only the storage of a pull-through cache has.
pub const CACHE_SIGN: &str = "scheduler-state.json";
/// The file that says that GitLab's registry keeps its tags in a database.
pub const GITLAB_SIGN: &str = "docker/registry/lockfiles/database-in-use";

/// The directory of the adoption's notes, in this registry's part of the store.
pub const NOTES: &str = "_zot/distribution";

/// The size of a link with a SHA-256 digest, in bytes.
pub const SHA256_LINK_BYTES: u64 = 71;

/// A file of the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TreeFile {
    /// Its path below the listed directory; empty in the result of [`DistributionTree::stat`].
    pub path: String,
    /// Its size in bytes.
    pub size: u64,
    /// When it was last written, in milliseconds since the Unix epoch.
    pub modified_unix_ms: u64,
    /// Whether it is a regular file that is reached without a symbolic link.
    pub is_regular: bool,
}

/// Distribution's storage in a directory or bucket, and the notes that this registry keeps about it.
///
/// # Contract
/// - Only the two methods that remove change the tree.
/// - A failure is an error, never an absent file or a shorter list.
/// - Results are in the order of the arguments.
#[boxed]
pub trait DistributionTree: Debug + Send + Sync {
    /// Returns the location of the tree, for people.
    fn location(&self) -> String;

    /// Whether files are on a disk, where reading them is cheap and the store has its own link to
    /// each blob.
    fn is_local(&self) -> bool;

    /// Lists the names of all repositories, including invalid ones. Stops after at least `limit`.
    async fn repositories(&self, limit: usize) -> Result<Vec<String>>;

    /// Lists the files below the entries of a directory whose names begin with `start`. May leave out
    /// the earlier values of tags.
    async fn list(&self, directory: &str, start: &str) -> Result<Vec<TreeFile>>;

    /// Describes files, as far as they exist.
    async fn stat(&self, paths: Vec<String>) -> Result<Vec<Option<TreeFile>>>;

    /// Reads the first `bytes_max` bytes of regular files, as far as they exist.
    async fn read(&self, paths: Vec<String>, bytes_max: u64) -> Result<Vec<Option<Bytes>>>;

    /// Computes the digests of regular files, as far as they exist.
    async fn hash(&self, files: Vec<(String, DigestAlgorithm)>) -> Result<Vec<Option<Digest>>>;

    /// Turns files into blobs of the store without copying them. Returns their places, which are
    /// empty for bytes under their key.
    async fn keep(&self, files: Vec<(String, BlobKey)>) -> Result<Vec<String>>;

    /// Makes the effects of [`Self::keep`] durable.
    async fn sync(&self) -> Result<()>;

    /// Removes files.
    async fn remove_files(&self, paths: Vec<String>) -> Result<()>;

    /// Removes a directory with everything below it.
    async fn remove_directory(&self, directory: &str) -> Result<()>;

    /// Reads a note below [`NOTES`].
    async fn note(&self, name: &str) -> Result<Option<Bytes>>;

    /// Replaces notes, durably.
    async fn set_notes(&self, notes: Vec<(String, Bytes)>) -> Result<()>;
}

/// Whether the image layout of a repository would be inside the tree.
pub fn is_inside_tree(name: &RepositoryName) -> bool {
    let rest = name.as_str().strip_prefix("docker/registry/v2");
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the path of the bytes with a digest.
pub fn data_path(digest: &Digest) -> String {
    let hex = digest.hex();
    format!("{BLOBS}/{}/{}/{hex}/data", digest.algorithm(), hex.split_at(2).0)
}

/// Returns the digest of the bytes at a path that ends like one of [`data_path`].
pub fn digest_of_data(path: &str) -> Option<Digest> {
    let mut parts = path.strip_suffix("/data")?.rsplit('/');
    let (hex, first, algorithm) = (parts.next()?, parts.next()?, parts.next()?);
    let digest = format!("{algorithm}:{hex}").parse().ok();
    digest.filter(|_| first.len() == 2 && hex.starts_with(first))
}

/// Returns the digest in `<algorithm>/<hex>/link`.
pub fn digest_of_link_path(path: &str) -> Option<Digest> {
    let (algorithm, hex) = path.strip_suffix("/link")?.split_once('/')?;
    format!("{algorithm}:{hex}").parse().ok()
}

/// Returns the digest in a link.
pub fn parse_link(content: &[u8]) -> Option<Digest> {
    std::str::from_utf8(content).ok()?.parse().ok()
}

/// Returns a quarter of the size of a digest, for large sets.
pub fn fingerprint(digest: &Digest) -> u128 {
    let first = digest.value().first_chunk().map_or(0, |first| u128::from_le_bytes(*first));
    first ^ digest.algorithm() as u128
}

/// Returns the parts in which to list all bytes, as directories and beginnings of names.
pub fn blob_shards() -> Vec<(String, String)> {
    let sha256 = (0..16).map(|digit| (format!("{BLOBS}/sha256"), format!("{digit:x}")));
    let others = ["sha384", "sha512"].map(|name| (format!("{BLOBS}/{name}"), String::new()));
    sha256.chain(others).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Texts that resemble paths and links.
    const NEARLY: &str = "(\\.\\./|/)?(sha256|sha512|md5)?[/:]?([0-9a-f]{2}/)?[0-9a-fA-F]{0,2}([0-9a-f]{64})?(/data|/link|\n)?";

    proptest! {
        #[test]
        fn the_path_of_bytes_names_their_digest(bytes: Vec<u8>, algorithm in 0..DigestAlgorithm::ALL.len()) {
            let digest = Digest::of(DigestAlgorithm::ALL[algorithm], &bytes);
            prop_assert_eq!(digest_of_data(&data_path(&digest)), Some(digest));
            prop_assert_eq!(parse_link(digest.to_string().as_bytes()), Some(digest));
        }

        #[test]
        fn no_link_leads_out_of_the_blobs(text in prop_oneof![NEARLY, any::<String>()]) {
            let found = [parse_link(text.as_bytes()), digest_of_link_path(&text), digest_of_data(&text)];
            for path in found.iter().flatten().map(data_path) {
                prop_assert!(path.starts_with(BLOBS) && !path.contains('.'), "{path}");
            }
        }
    }
}
