//! Manifests in memory: those that were passed on and are not stored yet, because their blobs are
//! still being fetched, and the last indexes.

use parking_lot::Mutex;
use zot_contract::StoredManifest;
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_timing::SizedCache;

/// The memory for manifests: enough for 16 of the largest. One that was forgotten is fetched again.
const BYTES_MAX: usize = 65 << 20;
/// The least that a manifest counts for. It limits their number, because a search visits all.
const MANIFEST_BYTES_MIN: usize = 16 << 10;
/// The most manifests that are searched for one of their parts. A client pulls it right after them.
const SEARCHED_MAX: usize = 16;

/// The manifests by repository and digest.
#[derive(Debug)]
pub(crate) struct UpstreamManifestCache(
    Mutex<SizedCache<(RepositoryName, Digest), StoredManifest>>,
);

impl Default for UpstreamManifestCache {
    fn default() -> Self {
        Self(Mutex::new(SizedCache::new(BYTES_MAX)))
    }
}

impl UpstreamManifestCache {
    /// Remembers a manifest.
    pub(crate) fn add(&self, repository: &RepositoryName, manifest: &StoredManifest) {
        let bytes = manifest.bytes.len().max(MANIFEST_BYTES_MIN);
        self.0.lock().insert((repository.clone(), manifest.info.digest), manifest.clone(), bytes);
    }

    /// The manifest of this digest.
    pub(crate) fn get(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<StoredManifest> {
        self.0.lock().get_mut(&(repository.clone(), *digest)).cloned()
    }

    /// Returns the last index of a repository that lists a manifest.
    pub(crate) fn index_of(&self, repository: &RepositoryName, digest: &Digest) -> Option<Digest> {
        self.find(repository, |index| index.children.iter().any(|child| child.digest == *digest))
    }

    /// Whether one of the last manifests of a repository has a blob.
    pub(crate) fn has_blob(&self, repository: &RepositoryName, digest: &Digest) -> bool {
        self.find(repository, |image| image.blobs.iter().any(|blob| blob.digest == *digest))
            .is_some()
    }

    /// Searches the last manifests of a repository. Parses them without the lock.
    fn find(
        &self,
        repository: &RepositoryName,
        is_wanted: impl Fn(&Manifest) -> bool,
    ) -> Option<Digest> {
        let last: Vec<StoredManifest> = self
            .0
            .lock()
            .iter()
            .filter(|((name, _), _)| name == repository)
            .take(SEARCHED_MAX)
            .map(|(_, manifest)| manifest.clone())
            .collect();
        let found = last.iter().find(|StoredManifest { info, bytes }| {
            Manifest::parse_served(&info.media_type, bytes).is_ok_and(|parsed| is_wanted(&parsed))
        });
        found.map(|manifest| manifest.info.digest)
    }

    /// Forgets a manifest that is stored.
    pub(crate) fn remove(&self, repository: &RepositoryName, digest: &Digest) {
        self.0.lock().remove(&(repository.clone(), *digest));
    }
}

#[cfg(test)]
mod tests {
    use zot_contract::ManifestInfo;
    use zot_oci::media_types::OCI_MANIFEST;

    use super::*;

    fn manifest(number: u8, size: usize) -> StoredManifest {
        let bytes = vec![number; size];
        let info = ManifestInfo {
            digest: Digest::sha256(&bytes),
            media_type: OCI_MANIFEST,
            size: size as u64,
            modified_unix_ms: None,
            is_pushed: false,
            listed_by: None,
            warning: None,
        };
        StoredManifest { info, bytes: bytes.into() }
    }

    #[test]
    fn a_manifest_is_known_in_its_own_repository_until_it_is_stored() {
        let (passing, one, other) =
            (UpstreamManifestCache::default(), "one".parse().unwrap(), "other".parse().unwrap());
        let manifest = manifest(1, 10);
        passing.add(&one, &manifest);
        assert_eq!(passing.get(&one, &manifest.info.digest), Some(manifest.clone()));
        assert_eq!(passing.get(&other, &manifest.info.digest), None);
        passing.remove(&one, &manifest.info.digest);
        assert_eq!(passing.get(&one, &manifest.info.digest), None);
    }

    #[test]
    fn the_oldest_make_room() {
        let (passing, repository) = (UpstreamManifestCache::default(), "one".parse().unwrap());
        let manifests: Vec<_> = (0..20).map(|number| manifest(number, 4 << 20)).collect();
        for _ in 0..2 {
            manifests.iter().for_each(|manifest| passing.add(&repository, manifest));
        }
        let known = manifests
            .iter()
            .filter(|manifest| passing.get(&repository, &manifest.info.digest).is_some())
            .count();
        assert_eq!(known, 16);
        let bytes: u64 = manifests[4..].iter().map(|manifest| manifest.info.size).sum();
        assert_eq!(passing.0.lock().iter().map(|(_, it)| it.info.size).sum::<u64>(), bytes);
    }
}
