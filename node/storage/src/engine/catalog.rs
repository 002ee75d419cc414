//! Lists of repositories, tags and referrers. The rows are sorted, so each result page is one range
//! scan.

use zot_contract::{
    CallContext, Catalog, ListPage, PageRequest, ReferrersPage, RegistryError, Result,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};

use super::Engine;
use crate::metadata::{RowKey, RowRange};

/// The most referrers read at a time: at most 8 MiB of rows, and more than most images have.
const REFERRERS_AT_A_TIME: usize = 128;

#[boxed]
impl Catalog for Engine {
    async fn list_repositories(
        &self,
        _cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        let keys = self
            .page(&RowRange::Repositories(page.after.as_deref().map(str::to_owned)), page)
            .await?;
        Ok(entries(keys, page, |key| match key {
            RowKey::Repository(name) => Some(name),
            _ => None,
        }))
    }

    async fn list_tags(
        &self,
        _cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        let keys =
            self.content.in_rows_or_layout(repository, || self.tag_keys(repository, page)).await?;
        Ok(entries(keys, page, |key| match key {
            RowKey::Tag(_, tag) => Some(tag),
            _ => None,
        }))
    }

    async fn list_referrers(
        &self,
        _cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let mut gathered = ReferrersPage::new(page.entries_max);
        let range = RowRange::Referrers(repository.clone(), *subject, page.after);
        let rows_max = page.entries_max.saturating_add(1).min(REFERRERS_AT_A_TIME);
        let mut rows = self.content.metadata.scan_all(range, rows_max);
        while let Some((key, row)) = rows.next().await? {
            let entry = self.referrer(repository, &key, &row).await?;
            if entry.is_some_and(|entry| !gathered.take(entry)) {
                break;
            }
        }
        Ok(gathered.done())
    }
}

impl Engine {
    async fn tag_keys(
        &self,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<Vec<RowKey>> {
        let keys = self
            .page(
                &RowRange::Tags(repository.clone(), page.after.as_deref().map(str::to_owned)),
                page,
            )
            .await?;
        if keys.is_empty() && !self.repository_exists(repository).await? {
            return Err(RegistryError::NameUnknown { repository: repository.clone() });
        }
        Ok(keys)
    }

    /// Reads one row more than the result page holds, to see whether there is another page.
    pub(super) async fn page(
        &self,
        scan: &RowRange,
        page: &PageRequest,
    ) -> crate::Result<Vec<RowKey>> {
        self.content.metadata.keys(scan, page.entries_max.saturating_add(1)).await
    }
}

pub(super) fn entries<T>(
    keys: Vec<RowKey>,
    page: &PageRequest,
    entry: impl Fn(RowKey) -> Option<T>,
) -> ListPage<T> {
    let more = keys.len() > page.entries_max;
    let entries = keys.into_iter().take(page.entries_max).filter_map(entry).collect();
    ListPage { entries, more }
}
