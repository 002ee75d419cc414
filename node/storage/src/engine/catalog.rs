//! Lists of repositories, tags and referrers. The rows are sorted, so each result page is one range
//! scan.

use zot_contract::{
    CallContext, Catalog, ListPage, PageRequest, ReferrersPage, RegistryError, Result,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};
use zot_ports::metadata::{Table, TableRange};

use super::Engine;
use crate::tables::{ReferrerTable, RepositoryTable, TagTable, rows::ReferrerRow};

/// The most referrers read at a time: at most 8 MiB of rows, and more than most images have.
const REFERRERS_AT_A_TIME: usize = 128;

#[boxed]
impl Catalog for Engine {
    async fn list_repositories(
        &self,
        _cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        Ok(self
            .list_page(
                RepositoryTable::after(page.after.as_deref().map(str::to_owned)),
                page,
                |name| name,
            )
            .await?)
    }

    async fn list_tags(
        &self,
        _cx: &CallContext,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        self.layouts.in_rows_or_layout(repository, || self.tag_page(repository, page)).await
    }

    async fn list_referrers(
        &self,
        _cx: &CallContext,
        repository: &RepositoryName,
        subject: &Digest,
        page: &PageRequest<Digest>,
    ) -> Result<ListPage<Descriptor>> {
        let mut gathered = ReferrersPage::new(page.entries_max);
        let range = ReferrerTable::after(repository, subject, page.after);
        let rows_max = page.entries_max.saturating_add(1).min(REFERRERS_AT_A_TIME);
        let mut rows = self.content.metadata.rows(range, rows_max);
        while let Some((_, row)) = rows.next().await? {
            let entry = self.referrer(repository, row.value).await?;
            if entry.is_some_and(|entry| !gathered.take(entry)) {
                break;
            }
        }
        Ok(gathered.done())
    }
}

impl Engine {
    async fn tag_page(
        &self,
        repository: &RepositoryName,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        let range = TagTable::after(repository, page.after.as_deref().map(str::to_owned));
        let tags = self.list_page(range, page, |(_, tag)| tag).await?;
        if tags.entries.is_empty()
            && !tags.more
            && !self.content.repository_exists(repository).await?
        {
            return Err(RegistryError::NameUnknown { repository: repository.clone() });
        }
        Ok(tags)
    }

    /// Reads one row more than the result page holds, to see whether there is another page.
    pub(super) async fn list_page<T: Table, E>(
        &self,
        range: TableRange<T>,
        page: &PageRequest,
        entry: fn(T::Id) -> E,
    ) -> crate::Result<ListPage<E>> {
        let ids =
            self.content.metadata.ids(range, page.entries_max.saturating_add(1)).page().await?;
        let more = ids.len() > page.entries_max;
        Ok(ListPage { entries: ids.into_iter().take(page.entries_max).map(entry).collect(), more })
    }

    /// Returns the entry of a row; nothing if its manifest was deleted meanwhile.
    async fn referrer(
        &self,
        repository: &RepositoryName,
        ReferrerRow { entry, abridged }: ReferrerRow,
    ) -> crate::Result<Option<Descriptor>> {
        if !abridged {
            return Ok(Some(entry));
        }
        let Some(row) = self.content.manifest_row(repository, &entry.digest).await? else {
            return Ok(None);
        };
        let manifest = self.content.parsed_manifest(repository, &entry.digest, &row).await?;
        Ok(Some(manifest.referrer_entry(entry.digest, &row.media_type, row.size)))
    }
}
