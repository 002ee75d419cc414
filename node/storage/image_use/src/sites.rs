//! The use at other replication sites. Reports are not replicated: a site queries the others before it
//! removes something, and only remembers which of them have sources.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::Result;
use zot_storage::tables::{
    UsingSiteTable,
    rows::{ImageUseField, ImageUseRow},
};

use crate::{
    LARGE_ROWS, SMALL_ROWS, UseTracker,
    entries::{ImageKey, field_of, key_of},
    sources::ReportProgress,
    tally::reports_for,
};

/// How long to wait for a site that is not known to have sources.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

/// The replication sites that this one is connected to.
#[boxed]
pub trait OtherSites: Send + Sync {
    /// Returns the name of this site.
    fn own_name(&self) -> &str;

    /// Returns the names of the sites that share a repository, or of all.
    fn names(&self, repository: Option<&RepositoryName>) -> Vec<String>;

    /// Whether a site responded to the last message.
    fn is_connected(&self, site: &str) -> bool;

    /// Notes that a site did not respond in time, so that the next client does not wait for it.
    fn note_silence(&self, site: &str, repository: &RepositoryName);

    /// Returns the result of [`UseTracker::serve_site`] at a site; nothing after a failure.
    async fn query(
        &self,
        site: &str,
        repository: &RepositoryName,
        query: UseQuery,
    ) -> Option<SiteUse>;
}

/// A site's request for the use of a repository.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UseQuery {
    /// The sites that have it already. The recipient passes it on to its others.
    visited: Vec<String>,
    /// Whether it also goes to sites that are not known to have sources.
    discovers: bool,
}

/// The use of a repository at some sites. It names no source and no workload.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteUse {
    /// Whether they have sources, for any repository.
    has_sources: bool,
    /// One of them that has sources and did not respond.
    pub(crate) unreachable: Option<String>,
    pub(crate) progress: Vec<ReportProgress>,
    /// The images with the numbers of their workloads.
    images: Vec<(ImageKey, u32)>,
}

impl SiteUse {
    /// Returns the images as if one source had reported them.
    pub(crate) fn to_row(&self) -> ImageUseRow {
        let field =
            |(key, count): &(ImageKey, u32)| ImageUseField { unnamed: *count, ..field_of(key) };
        ImageUseRow { images: self.images.iter().map(field).collect(), workloads: Vec::new() }
    }
}

impl UseTracker {
    /// Protects the images that are in use at these sites too.
    pub fn connect(&self, sites: Weak<dyn OtherSites>) {
        self.sites.get_or_init(|| sites);
    }

    fn other_sites(&self) -> Option<Arc<dyn OtherSites>> {
        self.sites.get()?.upgrade()
    }

    /// Responds to another site. It learns nothing of a repository that is not shared with it.
    #[boxed]
    pub async fn serve_site(
        &self,
        shared: Option<&RepositoryName>,
        query: UseQuery,
    ) -> Result<SiteUse> {
        let visited = query.visited.clone();
        let mut found = SiteUse::default();
        if let Some(name) = shared {
            found = self.query_sites(name, query).await?;
            found.progress.extend(self.progress(name).await?);
            let (mut images, grace) = (BTreeMap::<_, u32>::new(), self.grace());
            let mut rows = self.rows().rows(reports_for(name), LARGE_ROWS);
            while let Some((_, row)) = rows.next().await? {
                for image in row.images.iter().filter(|image| grace.keeps(image)) {
                    let count = images.entry(key_of(image)?).or_default();
                    *count = count.saturating_add(image.named.len() as u32 + image.unnamed);
                }
            }
            found.images.extend(images);
        }
        found.has_sources = self.has_own_sources().await?
            || self.sites_with_sources().await?.iter().any(|site| !visited.contains(site));
        Ok(found)
    }

    /// Returns the configured sites that had sources when they responded last.
    pub(crate) async fn sites_with_sources(&self) -> Result<Vec<String>> {
        let Some(sites) = self.other_sites() else { return Ok(Vec::new()) };
        let known =
            self.rows().ids(UsingSiteTable::starting_with("", None), SMALL_ROWS).all().await?;
        Ok(sites.names(None).into_iter().filter(|site| known.contains(site)).collect())
    }

    /// Returns the use at the sites that have sources. It also finds new ones if it `discovers`.
    pub(crate) async fn use_elsewhere(
        &self,
        name: &RepositoryName,
        discovers: bool,
    ) -> Result<SiteUse> {
        self.query_sites(name, UseQuery { visited: Vec::new(), discovers }).await
    }

    #[boxed]
    async fn query_sites(&self, name: &RepositoryName, mut query: UseQuery) -> Result<SiteUse> {
        let mut all = SiteUse::default();
        let Some(sites) = self.other_sites() else { return Ok(all) };
        let known = self.sites_with_sources().await?;
        let mut names = sites.names(Some(name));
        names.retain(|site| !query.visited.contains(site));
        names.retain(|site| known.contains(site) || query.discovers && sites.is_connected(site));
        query.visited.extend(names.iter().cloned().chain([sites.own_name().to_owned()]));
        let mut queries = Vec::new();
        for site in &names {
            let (sites, query, is_known) = (&*sites, query.clone(), known.contains(site));
            queries.push(async move {
                // Otherwise a run would wait for a timeout in every repository.
                let is_tried = query.discovers || sites.is_connected(site);
                if is_tried { fetch(sites, site, name, query, is_known).await } else { None }
            });
        }
        for (site, response) in names.iter().zip(join_all(queries).await) {
            let Some(response) = response else {
                all.unreachable = all.unreachable.or(known.contains(site).then(|| site.clone()));
                continue;
            };
            if response.has_sources && !known.contains(site) {
                self.rows().apply([UsingSiteTable::key(site).put(&())]).await?;
            }
            all.unreachable = all.unreachable.or(response.unreachable);
            all.progress.extend(response.progress);
            all.images.extend(response.images);
        }
        Ok(all)
    }

    /// Finds out which sites have sources. Every message needs a repository, so this takes one of a
    /// store's for each site.
    pub(crate) async fn discover_sites(&self, store: &zot_storage::ContentStore) -> Result<()> {
        let Some(sites) = self.other_sites() else { return Ok(()) };
        let known = self.sites_with_sources().await?;
        let repositories = store.repository_names().await?;
        let query = UseQuery { visited: vec![sites.own_name().to_owned()], discovers: true };
        let names = sites.names(None);
        let (mut asked, mut queries) = (Vec::new(), Vec::new());
        // Replication probes a site that did not respond, so no run has to wait for it.
        for site in names.iter().filter(|it| known.contains(it) || sites.is_connected(it)) {
            let shared = repositories.iter().find(|name| sites.names(Some(name)).contains(site));
            let Some(name) = shared else { continue };
            asked.push(site);
            queries.push(sites.query(site, name, query.clone()));
        }
        for (site, response) in asked.into_iter().zip(join_all(queries).await) {
            let is_known = known.contains(site);
            if response.is_some_and(|response| response.has_sources != is_known) {
                let key = UsingSiteTable::key(site);
                self.rows().apply([if is_known { key.delete() } else { key.put(&()) }]).await?;
            }
        }
        Ok(())
    }
}

async fn fetch(
    sites: &dyn OtherSites,
    site: &str,
    name: &RepositoryName,
    query: UseQuery,
    is_patient: bool,
) -> Option<SiteUse> {
    let response = sites.query(site, name, query);
    if is_patient {
        response.await
    } else {
        timeout(DISCOVERY_TIMEOUT, response)
            .await
            .inspect_err(|_| sites.note_silence(site, name))
            .ok()?
    }
}
