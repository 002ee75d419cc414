//! Merges the lists of several stores, in order.

use bytes::Bytes;
use zot_contract::{
    CallContext, Catalog, DescribedImage, Images, ListPage, PageRequest, PastTag, Result,
    TaggedImage,
};
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};

use super::RoutedRegistry;

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl Catalog for RoutedRegistry {
    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        let mut pages = vec![self.default.list_repositories(cx, page).await?];
        for store in self.routes.values() {
            pages.push(store.list_repositories(cx, page).await?);
        }
        Ok(merge(pages, page.entries_max))
    }

    async fn list_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        self.store(repository).list_tags(cx, repository, page).await
    }

    async fn list_referrers(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        self.store(repository).list_referrers(cx, repository, subject, page).await
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait::async_trait]
impl Images for RoutedRegistry {
    async fn list_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<TaggedImage>> {
        self.store(repository).list_images(cx, repository, page).await
    }

    async fn list_past_tags(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: Option<&Tag>,
    ) -> Result<Vec<PastTag>> {
        self.store(repository).list_past_tags(cx, repository, tag).await
    }

    async fn find_scans(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
        whole: bool,
    ) -> Result<Vec<Option<Bytes>>> {
        self.store(repository).find_scans(cx, repository, digests, whole).await
    }

    async fn describe_images(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digests: &[Digest],
    ) -> Result<Vec<Option<DescribedImage>>> {
        self.store(repository).describe_images(cx, repository, digests).await
    }
}

/// The first `entries_max` entries of all result pages. Each page has that many entries of its
/// store, so none is missing.
fn merge(pages: Vec<ListPage<RepositoryName>>, entries_max: usize) -> ListPage<RepositoryName> {
    let more = pages.iter().any(|page| page.more);
    let mut entries: Vec<RepositoryName> =
        pages.into_iter().flat_map(|page| page.entries).collect();
    entries.sort_unstable();
    entries.dedup();
    let more = more || entries.len() > entries_max;
    entries.truncate(entries_max);
    ListPage { entries, more }
}
