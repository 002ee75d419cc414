//! All keys in the bucket.
//!
//! ```text
//! <prefix>_uploaded/<upload>/<nonce>              a blob, under a name that its upload chose; its rows say which. Or the beginning of
//!                                                 an unfinished upload, which becomes the blob if nothing follows
//! <prefix>_own/<repository>/<algorithm>/<hex>     bytes that belong to one repository and were stored at once
//! <prefix>_tails/<upload>/<nonce>                 further bytes of an unfinished upload that do not fill a part yet
//! <prefix>_zot/store.json                         which metadata belong to the bucket
//! <prefix>_zot/holder.json                        the process that has them on its own disk
//! <prefix>_zot/has-projects                       says that the metadata has had projects
//! <prefix>_zot/projects/<marker>                  says that a project exists
//! <prefix>_zot/distribution/                      notes on what was adopted of Distribution's storage
//! <prefix>_zot/writers/<process>                  the heartbeat of a process that has them in a database
//! <prefix>_zot/writers/last-start.json            the last start of such a process
//! <prefix><repository>/oci-layout, index.json     the repository as an OCI image layout: its manifests and tags
//! <prefix><repository>/blobs/<algorithm>/<hex>    its manifests and other small content
//! <prefix><repository>/_pointers/<algorithm>/<hex>.<size>
//!                                                 for larger content, the name of the object that has the bytes
//! <prefix><repository>/_kept/<algorithm>/<hex>    marks content of a layout that rows refer to, in a bucket that zot wrote
//! <prefix><repository>/.index.json.zot            the original index, if not all of it could be read into rows
//! ```
//!
//! The prefix is the configured root directory, where zot keeps its layouts too. No component of a
//! repository name starts with `_`, so nothing here collides.

use uuid::Uuid;
use zot_contract::UploadId;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{BlobAddress, BlobKey, layouts::FOUND_INDEX_FILE};

/// The start of names of bytes that belong to one repository.
const OWN: &str = "_own/";
/// The start of blobs' names.
const UPLOADED: &str = "_uploaded/";
/// The start of names of the unfinished ends of uploads.
const TAILS: &str = "_tails/";

/// The start of places in Distribution's storage. The whole key follows, which may be outside the prefix.
const ADOPTED: &str = "_distribution/";

/// The start of names of heartbeats.
pub(crate) const WRITERS: &str = "_zot/writers/";

/// The names from the first to the second belong to no repository: they begin with `_`, which no
/// repository's name does.
pub(crate) const NO_REPOSITORIES: [&str; 2] = ["_", "`"];

/// The parts of names that separate a repository from its content, pointers, marks and index.
const CONTENTS: &str = "/blobs/";
const POINTERS: &str = "/_pointers/";
const KEPT: &str = "/_kept/";
const INDEX: &str = "/index.json";

/// Creates keys with one prefix.
#[derive(Debug, Clone)]
pub(crate) struct BucketKeys {
    prefix: String,
}

impl BucketKeys {
    /// The prefix is empty or ends with a slash.
    pub(crate) fn new(prefix: String) -> Self {
        Self { prefix }
    }

    /// Returns the key of a name: that of a blob, a place, or a tail.
    pub(crate) fn of(&self, name: &str) -> String {
        name.strip_prefix(ADOPTED).map_or_else(|| format!("{}{name}", self.prefix), str::to_owned)
    }

    pub(crate) fn blob(&self, key: &BlobKey) -> String {
        self.of(key.as_str())
    }

    pub(crate) fn at(&self, address: &BlobAddress) -> String {
        self.of(address.as_str())
    }

    /// Returns the prefix of blobs' keys.
    pub(crate) fn uploaded(&self) -> String {
        self.of(UPLOADED)
    }

    /// Returns the prefix of keys of bytes that belong to one repository.
    pub(crate) fn own(&self) -> String {
        self.of(OWN)
    }

    /// Returns the prefix of tails' keys.
    pub(crate) fn tails(&self) -> String {
        self.of(TAILS)
    }

    /// Returns the prefix of all keys.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the name in a key.
    pub(crate) fn name<'a>(&self, key: &'a str) -> Option<&'a str> {
        key.strip_prefix(&self.prefix)
    }

    /// Returns the upload that the key of a tail or a blob belongs to.
    pub(crate) fn upload(&self, key: &str) -> Option<UploadId> {
        let name = self.name(key)?;
        let rest = name.strip_prefix(UPLOADED).or_else(|| name.strip_prefix(TAILS))?;
        rest.split('/').next()?.parse().ok()
    }
}

/// Returns the prefix of all keys below a root directory.
#[must_use]
pub fn prefix_of(root_directory: &str) -> String {
    let root = root_directory.trim_matches('/');
    if root.is_empty() { String::new() } else { format!("{root}/") }
}

/// Creates a place for a blob. It is unique, so another process that continues the same upload
/// cannot write there.
pub(crate) fn place(upload: UploadId) -> String {
    format!("{UPLOADED}{upload}/{}", Uuid::new_v4().simple())
}

/// Returns whether a name is a place. Rows may refer to the object there.
pub(crate) fn is_place(name: &str) -> bool {
    name.starts_with(UPLOADED)
}

/// Returns the place of an object in Distribution's storage.
pub(crate) fn adopted(key: &str) -> String {
    format!("{ADOPTED}{key}")
}

/// Returns whether a name is a place in Distribution's storage.
pub(crate) fn is_adopted(name: &str) -> bool {
    name.starts_with(ADOPTED)
}

/// Returns whether a name is that of bytes that belong to one repository.
pub(crate) fn is_own(name: &str) -> bool {
    let parts = name
        .strip_prefix(OWN)
        .and_then(|rest| rest.rsplitn(3, '/').collect::<Vec<_>>().try_into().ok());
    parts.is_some_and(|[hex, algorithm, repository]: [&str; 3]| {
        repository.parse::<RepositoryName>().is_ok()
            && digest(&format!("{algorithm}/{hex}")).is_some()
    })
}

/// Creates a name for further bytes of an upload. It is written only once.
pub(crate) fn tail(upload: UploadId) -> String {
    format!("{TAILS}{upload}/{}", Uuid::new_v4().simple())
}

/// Returns the prefixes of the names of one upload's tails and of its places.
pub(crate) fn of_upload(upload: UploadId) -> [String; 2] {
    [format!("{TAILS}{upload}/"), format!("{UPLOADED}{upload}/")]
}

/// Returns the name of the marker file of a repository's layout.
pub(crate) fn marker(repository: &RepositoryName) -> String {
    format!("{repository}/oci-layout")
}

/// Returns the name of the index of a repository's layout.
pub(crate) fn index(repository: &RepositoryName) -> String {
    format!("{repository}{INDEX}")
}

/// Returns the name for the original index of a repository's layout.
pub(crate) fn found_index(repository: &RepositoryName) -> String {
    format!("{repository}/{FOUND_INDEX_FILE}")
}

/// Returns the name of content in a repository's layout.
pub(crate) fn content(repository: &RepositoryName, digest: &Digest) -> String {
    format!("{}{}/{}", contents(repository), digest.algorithm(), digest.hex())
}

/// Returns the prefix of all content of a repository's layout.
pub(crate) fn contents(repository: &RepositoryName) -> String {
    format!("{repository}{CONTENTS}")
}

/// Returns the name of a pointer: an object that says where content outside the layout is.
pub(crate) fn pointer(repository: &RepositoryName, digest: &Digest, size: u64) -> String {
    format!("{}{}/{}.{size}", pointers(repository), digest.algorithm(), digest.hex())
}

/// Returns the prefix of the pointers to content of a repository.
pub(crate) fn pointers_to(repository: &RepositoryName, digest: &Digest) -> String {
    format!("{}{}/{}.", pointers(repository), digest.algorithm(), digest.hex())
}

/// Returns the name of the mark that protects content of a layout from removal, given the content's
/// name.
pub(crate) fn kept(content: &str) -> Option<String> {
    let (repository, rest) = content.rsplit_once(CONTENTS).filter(|_| !is_adopted(content))?;
    Some(format!("{repository}{KEPT}{rest}"))
}

/// Returns the prefix of all pointers of a repository.
pub(crate) fn pointers(repository: &RepositoryName) -> String {
    format!("{repository}{POINTERS}")
}

/// Returns the repository whose index has this name.
pub(crate) fn repository_of_index(name: &str) -> Option<RepositoryName> {
    name.strip_suffix(INDEX)?.parse().ok()
}

/// Returns the digest of content in any repository's layout, given its name.
pub(crate) fn digest_of_content(name: &str) -> Option<Digest> {
    let (_, rest) = name.rsplit_once(CONTENTS)?;
    digest(rest)
}

/// Returns the digest and the size that the name of a pointer contains.
pub(crate) fn digest_of_pointer(name: &str) -> Option<(Digest, u64)> {
    let (_, rest) = name.rsplit_once(POINTERS)?;
    let (rest, size) = rest.split_once('.')?;
    Some((digest(rest)?, size.parse().ok()?))
}

fn digest(path: &str) -> Option<Digest> {
    let (algorithm, hex) = path.split_once('/')?;
    format!("{algorithm}:{hex}").parse().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use zot_oci::DigestAlgorithm;

    use super::*;

    #[test]
    fn a_root_directory_is_a_prefix_without_a_slash_at_its_start() {
        for root in ["/zot", "zot", "zot/", "/zot/"] {
            assert_eq!(prefix_of(root), "zot/");
        }
        assert_eq!(prefix_of("/a/b"), "a/b/");
        for root in ["", "/"] {
            assert_eq!(prefix_of(root), "");
        }
    }

    #[test]
    fn blobs_are_under_their_key_or_at_their_place() {
        let (keys, digest) = (BucketKeys::new("r/".to_owned()), Digest::sha256(b"x"));
        let key = BlobKey::shared(&digest);
        assert_eq!(keys.blob(&key), format!("r/{}", key.as_str()));
        assert_eq!(keys.at(&key.clone().into()), keys.blob(&key));
        let place = place(UploadId::random());
        assert_eq!(keys.at(&BlobAddress { key, place: place.clone() }), format!("r/{place}"));
    }

    #[test]
    fn keys_of_one_repository_are_known() {
        let digest = Digest::sha256(b"x");
        for repository in ["a", "a/b/c"] {
            assert!(is_own(BlobKey::own(&repository.parse().unwrap(), &digest).as_str()));
        }
        for name in [
            BlobKey::shared(&digest).as_str(),
            "_own/a",
            "_own/a/sha256/0",
            "_own/sha256/0",
            "_own//sha256/",
        ] {
            assert!(!is_own(name), "{name}");
        }
    }

    #[test]
    fn the_upload_id_is_parsed_from_its_object_keys() {
        let (keys, upload) = (BucketKeys::new("r/".to_owned()), UploadId::random());
        for name in [place(upload), tail(upload)] {
            assert_eq!(keys.upload(&keys.of(&name)), Some(upload));
            assert!(of_upload(upload).iter().any(|prefix| name.starts_with(prefix)));
            assert_eq!(keys.upload(&name), None);
        }
        assert_eq!(keys.upload("r/_uploaded/else/1"), None);
        assert_ne!(place(upload), place(upload));
        assert!(is_place(&place(upload)) && !is_place(&tail(upload)));
    }

    #[test]
    fn repository_and_digest_are_parsed_from_layout_object_names() {
        let (repository, digest) =
            ("a/blobs/b".parse().unwrap(), Digest::of(DigestAlgorithm::Sha512, b"x"));
        assert_eq!(repository_of_index(&index(&repository)), Some(repository.clone()));
        assert_eq!(digest_of_content(&content(&repository, &digest)), Some(digest));
        assert_eq!(digest_of_pointer(&pointer(&repository, &digest, 7)), Some((digest, 7)));
        assert!(pointer(&repository, &digest, 7).starts_with(&pointers_to(&repository, &digest)));
        assert_eq!(kept("a/blobs/b/blobs/sha256/00"), Some("a/blobs/b/_kept/sha256/00".to_owned()));
        for name in ["index.json", "_own/a/index.json", "a/_b/index.json", "A/index.json"] {
            assert_eq!(repository_of_index(name), None, "{name}");
        }
        assert_eq!(digest_of_content(&pointer(&repository, &digest, 7)), None);
        assert_eq!(digest_of_content("a/blobs/sha256/abc"), None);
        assert_eq!(digest_of_content(&format!("a/blobs/{digest}")), None);
        assert_eq!(digest_of_pointer(&content(&repository, &digest)), None);
    }

    /// Repository names, including those that contain words with a meaning in keys.
    const REPOSITORY: &str =
        "(a|blobs|sha256|[a-z0-9]{1,4}(-[a-z0-9]{1,3})?)(/(blobs|kept|[a-z0-9]{1,4})){0,3}";
    /// Names that resemble those of layouts, uploads or bytes of one repository.
    const NEARLY: &str = "(r/)?(_own/|_uploaded/|_tails/)?[a-zA/_.]{0,6}(/blobs/|/_pointers/|/_kept/|/index.json)?(sha256[/:])?[0-9a-fA-F]{0,3}([0-9a-f]{64})?[./+0-9-]{0,4}";

    fn any_digest() -> impl Strategy<Value = Digest> {
        let algorithms = prop::sample::select(vec![
            DigestAlgorithm::Sha256,
            DigestAlgorithm::Sha384,
            DigestAlgorithm::Sha512,
            DigestAlgorithm::Blake3,
        ]);
        (algorithms, any::<[u8; 8]>()).prop_map(|(algorithm, bytes)| Digest::of(algorithm, &bytes))
    }

    proptest! {
        #[test]
        fn object_names_round_trip_repository_digest_and_size(repository in REPOSITORY, digest in any_digest(), size: u64, root in "/?(z(/y)?)?/?") {
            let (keys, repository) = (BucketKeys::new(prefix_of(&root)), repository.parse().unwrap());
            let names = [index(&repository), content(&repository, &digest), pointer(&repository, &digest, size)];
            for name in &names {
                let key = keys.of(name);
                prop_assert_eq!(keys.name(&key), Some(&**name));
            }
            let [index, content, pointer] = names;
            prop_assert_eq!(repository_of_index(&index), Some(repository.clone()));
            prop_assert_eq!((digest_of_content(&content), digest_of_pointer(&content)), (Some(digest), None));
            prop_assert_eq!((digest_of_content(&pointer), digest_of_pointer(&pointer)), (None, Some((digest, size))));
            prop_assert!(pointer.starts_with(&pointers_to(&repository, &digest)) && content.starts_with(&contents(&repository)));
            prop_assert_eq!(kept(&content), Some(format!("{repository}/_kept/{}/{}", digest.algorithm(), digest.hex())));
            prop_assert!(is_own(BlobKey::own(&repository, &digest).as_str()) && !is_own(BlobKey::shared(&digest).as_str()));
        }

        #[test]
        fn any_name_is_read_or_passed_over(name in prop_oneof![NEARLY, any::<String>()]) {
            let keys = BucketKeys::new("r/".to_owned());
            prop_assert_eq!(keys.name(&name).map(|name| keys.of(name)), Some(name.clone()).filter(|name| name.starts_with("r/")));
            if let Some(repository) = repository_of_index(&name) {
                prop_assert_eq!(index(&repository), name.clone());
            }
            if let Some(digest) = digest_of_content(&name) {
                prop_assert!(name.ends_with(&format!("/blobs/{}/{}", digest.algorithm(), digest.hex())), "{name}");
            }
            if let Some((digest, _)) = digest_of_pointer(&name) {
                prop_assert!(name.contains(&format!("/_pointers/{}/{}.", digest.algorithm(), digest.hex())), "{name}");
            }
            if let Some(mark) = kept(&name) {
                prop_assert_eq!(digest_of_content(&mark), None);
            }
            prop_assert!(!is_own(&name) || !is_place(&name));
            let _ = keys.upload(&name);
        }
    }
}
