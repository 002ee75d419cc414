//! Manifests in memory: those that were passed on and are not stored yet, because their blobs are
//! still being fetched, and the last indexes.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;
use zot_contract::StoredManifest;
use zot_oci::{Digest, Manifest, RepositoryName};

/// How many manifests are remembered, and how many bytes. One that was forgotten is fetched again.
const MANIFESTS_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
const BYTES_MAX: u64 = 64 << 20;
/// The most manifests that are searched for one of their parts. A client pulls it right after them.
const SEARCHED_MAX: usize = 16;

/// The manifests by repository and digest.
#[derive(Debug)]
pub(crate) struct UpstreamManifestCache(Mutex<CachedManifests>);

#[derive(Debug)]
struct CachedManifests {
    manifests: LruCache<(RepositoryName, Digest), StoredManifest>,
    bytes: u64,
}

impl Default for UpstreamManifestCache {
    fn default() -> Self {
        Self(Mutex::new(CachedManifests { manifests: LruCache::sparse(MANIFESTS_MAX), bytes: 0 }))
    }
}

impl UpstreamManifestCache {
    /// Remembers a manifest.
    pub(crate) fn add(&self, repository: &RepositoryName, manifest: &StoredManifest) {
        let passed = &mut *self.0.lock();
        passed.bytes += manifest.info.size;
        let replaced =
            passed.manifests.push((repository.clone(), manifest.info.digest), manifest.clone());
        passed.bytes -= replaced.map_or(0, |(_, manifest)| manifest.info.size);
        while passed.bytes > BYTES_MAX
            && let Some((_, oldest)) = passed.manifests.pop_lru()
        {
            passed.bytes -= oldest.info.size;
        }
    }

    /// The manifest of this digest.
    pub(crate) fn get(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<StoredManifest> {
        self.0.lock().manifests.get(&(repository.clone(), *digest)).cloned()
    }

    /// Returns the last index of a repository that lists a manifest.
    pub(crate) fn index_of(&self, repository: &RepositoryName, digest: &Digest) -> Option<Digest> {
        let of_repository = |((name, _), index): (&(RepositoryName, Digest), &StoredManifest)| {
            (name == repository).then(|| index.clone())
        };
        let last: Vec<StoredManifest> =
            self.0.lock().manifests.iter().filter_map(of_repository).take(SEARCHED_MAX).collect();
        let lists = |index: &&StoredManifest| {
            let parsed = Manifest::parse_served(&index.info.media_type, &index.bytes);
            parsed.is_ok_and(|parsed| parsed.children.iter().any(|child| child.digest == *digest))
        };
        last.iter().find(lists).map(|index| index.info.digest)
    }

    /// Whether one of the last manifests of a repository has a blob.
    pub(crate) fn has_blob(&self, repository: &RepositoryName, digest: &Digest) -> bool {
        let of_repository =
            |((name, _), manifest): (&(RepositoryName, Digest), &StoredManifest)| {
                (name == repository).then(|| manifest.clone())
            };
        let last: Vec<StoredManifest> =
            self.0.lock().manifests.iter().filter_map(of_repository).take(SEARCHED_MAX).collect();
        last.iter().any(|manifest| {
            let parsed = Manifest::parse_served(&manifest.info.media_type, &manifest.bytes);
            parsed.is_ok_and(|parsed| parsed.blobs.iter().any(|blob| blob.digest == *digest))
        })
    }

    /// Forgets a manifest that is stored.
    pub(crate) fn remove(&self, repository: &RepositoryName, digest: &Digest) {
        let passed = &mut *self.0.lock();
        if let Some(manifest) = passed.manifests.pop(&(repository.clone(), *digest)) {
            passed.bytes -= manifest.info.size;
        }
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
        assert_eq!(passing.0.lock().bytes, bytes);
    }
}
