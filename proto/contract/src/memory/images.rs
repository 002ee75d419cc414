//! Descriptions of images, in memory. Pushes and pulls are not remembered.

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::{
    MemoryRegistry, MemoryRepository,
    catalog::{after, cut},
};
use crate::{
    CallContext, DESCRIBED_BYTES_MAX, DESCRIBED_INDEXES_MAX, DESCRIBED_MAX,
    DESCRIBED_REFERRERS_MAX, DescribedImage, Images, ListPage, PageRequest, PastTag, Result,
    TaggedImage, described_referrer,
};

#[boxed]
impl Images for MemoryRegistry {
    async fn list_images(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        let state = self.state.lock();
        let MemoryRepository { tags, manifests, .. } = state.repository(repository)?;
        if page.by_digest {
            let start: Option<Digest> = page.after.as_ref().and_then(|after| after.parse().ok());
            let later = manifests.keys().filter(|digest| Some(**digest) > start);
            let ListPage { entries, more } = cut(later, page);
            let image = |digest| TaggedImage::new(Tag::of_digest(&digest), digest);
            return Ok(ListPage { entries: entries.into_iter().map(image).collect(), more });
        }
        let ListPage { entries, more } = cut(after(tags, page).map(|(tag, _)| tag), page);
        let image = |tag| tags.get(&tag).copied().map(|digest| TaggedImage::new(tag, digest));
        Ok(ListPage { entries: entries.into_iter().filter_map(image).collect(), more })
    }

    async fn list_past_tags(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        _: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        self.state.lock().repository(repository).map(|_| Vec::new())
    }

    async fn find_scans(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        digests: &[Digest],
        _: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        let state = self.state.lock();
        Ok(digests.iter().map(|digest| state.scans.get(digest).cloned()).collect())
    }

    async fn describe_images(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        let state = self.state.lock();
        let held = state.repositories.get(repository);
        Ok(digests.iter().take(DESCRIBED_MAX).map(|digest| held?.described(digest)).collect())
    }
}

impl MemoryRegistry {
    /// Notes the result of a scan of a manifest, packed by `zot_findings`.
    pub fn note_scan(&self, manifest: Digest, packed: Bytes) {
        self.state.lock().scans.insert(manifest, packed);
    }
}

impl MemoryRepository {
    fn described(&self, digest: &Digest) -> Option<DescribedImage> {
        let held =
            self.manifests.get(digest).filter(|held| held.bytes.len() <= DESCRIBED_BYTES_MAX)?;
        let config = held
            .content
            .config()
            .and_then(|config| self.blobs.get(&config.digest))
            .filter(|bytes| bytes.len() <= DESCRIBED_BYTES_MAX);
        let refers = |held: &super::MemoryManifest| {
            held.content.subject.as_ref().is_some_and(|found| found.digest == *digest)
        };
        let mut referrers: Vec<_> = self
            .manifests
            .iter()
            .filter(|(_, held)| refers(held))
            .take(DESCRIBED_REFERRERS_MAX)
            .collect();
        referrers.sort_by_key(|(_, held)| held.push);
        let lists = |held: &super::MemoryManifest| {
            held.content.children.iter().any(|child| child.digest == *digest)
        };
        let indexes =
            self.manifests.iter().filter(|(_, held)| lists(held)).take(DESCRIBED_INDEXES_MAX);
        Some(DescribedImage {
            media_type: held.media_type.clone(),
            manifest: held.bytes.clone(),
            config: config.cloned().unwrap_or_else(Bytes::new),
            referrers: referrers
                .into_iter()
                .map(|(digest, held)| described_referrer(held.describe(*digest)))
                .collect(),
            indexes: indexes.map(|(digest, _)| *digest).collect(),
            index_deleted_unix_ms: 0,
        })
    }
}
