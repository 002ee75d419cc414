//! What maintenance has to know of the images that workloads run. `zot-image-use` provides it.

use std::{
    collections::{HashMap, HashSet},
    fmt::Debug,
    sync::Arc,
};

use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::Result;
use zot_timing::readable;

use crate::rules::TagDecision;

/// Begins the reason for keeping an image that is in use.
const IN_USE: &str = "in use";

/// A tag or a manifest that the rules would remove now.
#[derive(Debug, Clone)]
pub struct ProposedRemoval {
    /// The tag, or the digest.
    pub reference: ManifestReference,
    /// The manifest.
    pub digest: Digest,
    /// Changes with each push. For a manifest, it is the version of the row that will be removed.
    pub version: u64,
}

/// The manifests of a repository that are in use.
#[derive(Debug)]
pub struct UsedManifests {
    /// The numbers of their workloads; zero in the grace period.
    pub workloads: HashMap<Digest, u64>,
    /// A replication site that may use others, and does not respond. No removal is approved then.
    pub unreachable_site: Option<String>,
}

/// The images of one store that workloads use.
#[boxed]
pub trait ImageUsage: Debug + Send + Sync {
    /// Returns the handle for one run of retention and garbage collection.
    async fn begin_run(&self) -> Result<Arc<dyn ImageUsage>>;

    /// Ends a complete run over the repositories that it `owns`. What it has not proposed is no
    /// candidate any more. Returns the number of removals that wait for reports.
    async fn end_run(
        &self,
        owns: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
    ) -> Result<usize>;

    /// Whether any source exists. If none does, every removal is approved.
    async fn has_sources(&self) -> Result<bool>;

    /// Returns the manifests in use at all sites.
    async fn used_manifests(&self, name: &RepositoryName) -> Result<UsedManifests>;

    /// Returns the removals that may happen now. The others have to be proposed in every run.
    async fn approve(
        &self,
        name: &RepositoryName,
        proposed: Vec<ProposedRemoval>,
    ) -> Result<HashSet<ManifestReference>>;

    /// Notes that a full cache evicts manifests, whose removal cannot wait for reports. Each comes
    /// with whether it is in use.
    async fn note_evicted(
        &self,
        name: &RepositoryName,
        manifests: Vec<(Digest, bool)>,
    ) -> Result<()>;
}

impl TagDecision {
    /// Whether the image stays only because it is in use.
    pub fn is_in_use(&self) -> bool {
        self.keeps && self.reason.starts_with(IN_USE)
    }
}

/// Changes the decisions to remove images that are in use.
pub(crate) async fn keep_used(
    usage: Option<&dyn ImageUsage>,
    name: &RepositoryName,
    decisions: &mut [TagDecision],
) -> Result<()> {
    let Some(usage) = usage.filter(|_| decisions.iter().any(|it| !it.keeps)) else { return Ok(()) };
    let used = usage.used_manifests(name).await?;
    for decision in decisions.iter_mut().filter(|it| !it.keeps) {
        decision.reason = match used.workloads.get(&decision.digest) {
            None => {
                // It stays a removal, so that holds measure the rules and not the outage.
                if let Some(site) = &used.unreachable_site {
                    decision.reason +=
                        &format!(" (paused: the site {site} may use it, and does not respond)");
                }
                continue;
            }
            Some(0) => format!("{IN_USE} within the grace period"),
            Some(count) => format!("{IN_USE} by {}", readable::count(*count as usize, "workload")),
        };
        (decision.keeps, decision.needs_confirmation) = (true, false);
    }
    Ok(())
}

/// Returns those decisions to remove tags that may be carried out now.
pub(crate) async fn approved_tags(
    usage: Option<&dyn ImageUsage>,
    name: &RepositoryName,
    mut decisions: Vec<TagDecision>,
) -> Result<Vec<TagDecision>> {
    let Some(usage) = usage else { return Ok(decisions) };
    let reference = |it: &TagDecision| it.tag.clone().map_or(it.digest.into(), Into::into);
    let propose = |it: &TagDecision| {
        let digest = it.digest.value().first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        let version = digest ^ it.pushed_unix_ms;
        ProposedRemoval { reference: reference(it), digest: it.digest, version }
    };
    let approved = usage.approve(name, decisions.iter().map(propose).collect()).await?;
    decisions.retain(|it| approved.contains(&reference(it)));
    Ok(decisions)
}
