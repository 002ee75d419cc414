//! Carries the queries for images in use between sites.

use std::sync::Arc;

use zot_image_use::{OtherSites, SiteUse, UseQuery, UseTracker};
use zot_macros::boxed;
use zot_oci::RepositoryName;

use super::{
    Replicator,
    message::{SiteRequest, SiteResult},
};

impl Replicator {
    /// Lets a tracker query the other sites, and respond to them.
    pub fn share_use(self: &Arc<Self>, tracker: &Arc<UseTracker>) {
        self.tracker.get_or_init(|| Arc::clone(tracker));
        if !self.sites.is_empty() {
            tracker.connect(Arc::<Self>::downgrade(self));
        }
    }
}

#[boxed]
impl OtherSites for Replicator {
    fn own_name(&self) -> &str {
        &self.name
    }

    fn names(&self, repository: Option<&RepositoryName>) -> Vec<String> {
        let peers = self.sites.iter().map(|site| &site.peer);
        let sharing = peers.filter(|peer| repository.is_none_or(|name| peer.selection.has(name)));
        sharing.map(|peer| peer.name.clone()).collect()
    }

    fn is_connected(&self, site: &str) -> bool {
        self.sites.iter().any(|it| it.peer.name == site && it.is_connected())
    }

    fn note_silence(&self, site: &str, repository: &RepositoryName) {
        self.sites
            .iter()
            .filter(|it| it.peer.name == site)
            .for_each(|it| it.note_silence(repository));
    }

    async fn query(
        &self,
        site: &str,
        repository: &RepositoryName,
        query: UseQuery,
    ) -> Option<SiteUse> {
        let other = self.sites.iter().find(|it| it.peer.name == site)?;
        match self.exchange(other, repository, SiteRequest::Use(query)).await {
            Ok(SiteResult::Use(found)) => Some(found),
            result => {
                tracing::debug!(site, %repository, ?result, "could not query a site for images in use");
                None
            }
        }
    }
}
