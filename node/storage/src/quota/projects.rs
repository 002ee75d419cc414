//! The usage of projects. Each project is counted, with or without a limit.

use std::collections::HashSet;

use tokio::time::sleep;
use zot_contract::{QuotaKind, QuotaStatus};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::metadata::TableRow;

use super::{
    Quotas,
    space_change::GATHERED_FOR,
    usage::{MANIFESTS_KEY_PREFIX, QuotaCounters},
};
use crate::{
    Result,
    tables::{LinkTable, RepositoryTable, UsageTable, rows::BytesLocation},
};

/// Rows that are read at a time.
const PAGE: usize = 1000;

impl Quotas {
    /// Returns the quotas of a repository with their usage, that of its project first.
    #[boxed]
    pub(crate) async fn quota_statuses(
        &self,
        repository: &RepositoryName,
    ) -> Result<Vec<QuotaStatus>> {
        let Some(quotas) = self.counters.load_full() else { return Ok(Vec::new()) };
        let mut statuses = Vec::new();
        for (_, counter) in quotas.counters_of(repository) {
            let manifests = counter.manifests.as_deref();
            let manifest_bytes = match manifests {
                Some(manifests) => quotas.used(manifests, self.content.metadata.as_ref()).await,
                None => None,
            };
            statuses.push(QuotaStatus {
                kind: if counter.project.is_some() { QuotaKind::Project } else { QuotaKind::Group },
                name: counter.project.as_ref().unwrap_or(&counter.quota.name).clone(),
                limit_bytes: counter.is_limited().then_some(counter.quota.limit),
                used_bytes: quotas.used(counter, self.content.metadata.as_ref()).await,
                manifest_limit_bytes: manifests.map(|it| it.quota.limit),
                manifest_bytes,
            });
        }
        if let Some(sizes) = &quotas.repository_sizes {
            statuses.push(QuotaStatus {
                kind: QuotaKind::Repository,
                name: repository.to_string(),
                limit_bytes: Some(sizes.limit),
                used_bytes: Some(sizes.used(self.content.metadata.as_ref(), repository, 0).await?),
                manifest_limit_bytes: None,
                manifest_bytes: None,
            });
        }
        Ok(statuses)
    }

    /// Counts the content of the projects that were never counted. Unlike
    /// [`Self::recount_quotas`], it reads only their repositories.
    #[boxed]
    pub async fn count_new_projects(&self) -> Result<()> {
        let Some(quotas) = self.counters.load_full() else { return Ok(()) };
        let projects: Vec<_> =
            quotas.all_counters().into_iter().filter(|it| it.project.is_some()).collect();
        let rows = self
            .content
            .metadata
            .read_many(projects.iter().map(|counter| counter.row_key()))
            .await?;
        let is_new = |usage: Option<TableRow<UsageTable>>| {
            usage.is_none_or(|usage| usage.counted_unix_ms == 0)
        };
        let new: Vec<_> = projects
            .into_iter()
            .zip(rows)
            .filter_map(|(counter, usage)| is_new(usage).then_some(counter))
            .collect();
        if new.is_empty() {
            return Ok(());
        }
        // By then, the other processes know the projects, and count their own changes.
        sleep(GATHERED_FOR).await;
        self.save_usage().await?;
        let mut counts = Vec::with_capacity(new.len());
        for counter in new {
            let before = counter.stored(self.content.metadata.as_ref()).await?.0;
            let name = counter.project.as_deref().unwrap_or_default();
            // The count misses repositories that have blobs and no manifest yet.
            let counted = self.count_project(&quotas, &counter.key, name).await?.max(before.used());
            counts.push((counter, before, counted));
        }
        // By then, all processes have stored what they gathered during the count.
        sleep(2 * GATHERED_FOR).await;
        self.save_usage().await?;
        for (counter, before, counted) in counts {
            self.correct(counter, before, counted).await?;
        }
        Ok(())
    }

    /// Sums the blobs or the manifests of the project `name`, depending on the key of the counter.
    async fn count_project(
        &self,
        quotas: &QuotaCounters,
        counter: &str,
        name: &str,
    ) -> Result<u64> {
        let mut repositories = self.repositories_below(name).await?;
        repositories.extend(name.parse::<RepositoryName>().ok());
        let manifests_of = counter.strip_prefix(MANIFESTS_KEY_PREFIX);
        repositories
            .retain(|repository| quotas.counts(manifests_of.unwrap_or(counter), repository));
        let (mut shared, mut bytes) = (HashSet::new(), 0_u64);
        for repository in repositories {
            if manifests_of.is_some() {
                bytes = bytes.saturating_add(self.manifest_bytes(&repository).await?);
                continue;
            }
            let mut links = self.content.metadata.rows(LinkTable::in_repository(&repository), PAGE);
            while let Some(((_, digest), link)) = links.next().await? {
                if link.location() == BytesLocation::Own || shared.insert(digest) {
                    bytes = bytes.saturating_add(link.size);
                }
            }
        }
        Ok(bytes)
    }

    async fn repositories_below(&self, name: &str) -> Result<Vec<RepositoryName>> {
        let prefix = format!("{name}/");
        let mut found = Vec::new();
        let mut names =
            self.content.metadata.ids(RepositoryTable::after(Some(prefix.clone())), PAGE);
        while let Some(name) = names.next().await?
            && name.as_str().starts_with(&prefix)
        {
            found.push(name);
        }
        Ok(found)
    }
}
