//! The cost of a link to a blob for the quota of its repository.

use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::RowCondition;
use zot_runtime::telemetry::chain;

use super::{Quotas, space_change::SpaceChange};
use crate::{
    Result,
    tables::{
        HolderTable, LinkTable,
        rows::{BytesLocation, LinkRow},
    },
};

/// Repositories with a blob that are read at a time.
const PAGE: usize = 1000;

/// The most result pages that a request reads. If so many repositories have a blob, one of the same
/// quota is likely to be among them.
const PAGES_MAX: usize = 16;

impl Quotas {
    /// The condition under which a link may be written, so that it is known whether the link is
    /// new. Only quotas need to know.
    pub(crate) async fn expected_link(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<RowCondition> {
        let is_counted = self.counters.load().as_ref().is_some_and(|quotas| {
            quotas.repository_sizes.is_some() || !quotas.counters_of(repository).is_empty()
        });
        if !is_counted {
            return Ok(RowCondition::Anything);
        }
        Ok(if self.content.metadata.exists(LinkTable::key(repository, digest)).await? {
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
    pub async fn count_removed(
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
        let Some(quotas) = self.counters.load_full() else { return };
        if let Some(sizes) = &quotas.repository_sizes {
            sizes.change(repository, change);
        }
        let is_shared = link.location() != BytesLocation::Own;
        for (_, counter) in quotas.counters_of(repository) {
            match if is_shared {
                self.is_in_quota(&counter.key, digest, Some(repository)).await
            } else {
                Ok(false)
            } {
                Ok(true) => {}
                Ok(false) => {
                    counter.note_repository(repository);
                    quotas.gather(counter, change);
                }
                Err(error) => {
                    tracing::debug!(%repository, %digest, error = %chain(&error), "could not count a blob; the next recount of quotas will");
                }
            }
        }
    }

    /// Whether a repository of a quota has a shared blob, not counting the repository `besides`.
    pub(super) async fn is_in_quota(
        &self,
        counter: &str,
        digest: &Digest,
        besides: Option<&RepositoryName>,
    ) -> Result<bool> {
        let Some(quotas) = self.counters.load_full() else { return Ok(false) };
        let mut holders = self.content.metadata.ids(HolderTable::of_blob(digest), PAGE);
        for _ in 0..PAGES_MAX * PAGE {
            let Some((_, name)) = holders.next().await? else { return Ok(false) };
            if besides != Some(&name) && quotas.counts(counter, &name) {
                return Ok(true);
            }
        }
        Ok(true)
    }
}
