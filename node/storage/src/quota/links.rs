//! The cost of a link to a blob for the quota of its repository.

use zot_oci::{Digest, RepositoryName};

use super::space_change::SpaceChange;
use crate::{
    ContentStore, Result,
    error::chain,
    metadata::{
        RowCondition, RowKey, RowRange,
        rows::{BytesLocation, LinkRow},
    },
};

/// Repositories with a blob that are read at a time.
const PAGE: usize = 1000;

/// The most result pages that a request reads. If so many repositories have a blob, one of the same
/// quota is likely to be among them.
const PAGES_MAX: usize = 16;

impl ContentStore {
    /// The condition under which a link may be written, so that it is known whether the link is
    /// new. Only quotas need to know.
    pub(crate) async fn expected_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<RowCondition> {
        let is_counted = self.quotas.load().as_ref().is_some_and(|quotas| {
            quotas.repository_sizes.is_some() || !quotas.of(repository).is_empty()
        });
        if !is_counted {
            return Ok(RowCondition::Anything);
        }
        Ok(if self.has_link(repository, digest).await? {
            RowCondition::Present
        } else {
            RowCondition::Absent
        })
    }

    /// Counts a link that was written under the condition `expected`.
    pub(crate) async fn count_added(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
        expected: RowCondition,
    ) {
        if expected == RowCondition::Absent {
            self.count(repository, digest, link, SpaceChange { added: link.size, removed: 0 })
                .await;
        }
    }

    /// Counts a link that was deleted.
    pub(crate) async fn count_removed(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
    ) {
        self.count(repository, digest, link, SpaceChange { added: 0, removed: link.size }).await;
    }

    /// Counts a change, unless another repository of the quota has the blob.
    async fn count(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        link: &LinkRow,
        change: SpaceChange,
    ) {
        let Some(quotas) = self.quotas.load_full() else { return };
        if let Some(sizes) = &quotas.repository_sizes {
            sizes.change(repository, change);
        }
        let is_shared = link.location() != BytesLocation::Own;
        for (_, counter) in quotas.of(repository) {
            match if is_shared {
                self.is_in_quota(&counter.key, digest, Some(repository)).await
            } else {
                Ok(false)
            } {
                Ok(true) => {}
                Ok(false) => quotas.gather(counter, change),
                Err(error) => {
                    tracing::debug!(%repository, %digest, error = %chain(&error), "could not count a blob; the next recount of quotas will");
                }
            }
        }
    }

    async fn has_link(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        Ok(self.metadata.get(&RowKey::Link(repository.clone(), *digest)).await?.is_some())
    }

    /// Whether a repository of a quota has a shared blob, not counting the repository `besides`.
    pub(super) async fn is_in_quota(
        &self,
        counter: &RowKey,
        digest: &Digest,
        besides: Option<&RepositoryName>,
    ) -> Result<bool> {
        let Some(quotas) = self.quotas.load_full() else { return Ok(false) };
        let mut after = None;
        for _ in 0..PAGES_MAX {
            let page = self.metadata.keys(&RowRange::Holders(*digest, after.take()), PAGE).await?;
            let is_full = page.len() == PAGE;
            for key in page {
                let RowKey::Holder(_, name) = key else { continue };
                if besides != Some(&name) && quotas.counts(counter, &name) {
                    return Ok(true);
                }
                after = Some(name);
            }
            if !is_full {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
