//! Reads image layouts into rows: after metadata was lost, when a directory that zot wrote is
//! adopted, and when another tool has changed layouts.

mod expected_blobs;
mod freshness;
mod layout_importer;
mod merge;
mod merged_rows;
mod newer;
mod past_value;
mod replay;
mod repository;
mod rows;
mod start;
mod unlisted;

use zot_ports::{drivers::Progress, layouts::LayoutStore};

use crate::Result;
use repository::RepositoryRebuild;

pub(crate) use freshness::IndexComparisonDepth;
pub(crate) use layout_importer::{LayoutImporter, RepositoryLocks, TakenOver};
pub(crate) use replay::JournaledImage;
pub(crate) use rows::{RebuildClaim, RebuildWriter};

/// The numbers of what a rebuild found.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct RebuildResult {
    /// Repositories.
    pub repositories: usize,
    /// Manifests.
    pub manifests: usize,
    /// Tags.
    pub tags: usize,
    /// Blobs, counted once for each repository that has them.
    pub blobs: usize,
    /// Manifests, tags and blobs that were skipped because they are missing or damaged. The log
    /// names each.
    pub damaged: usize,
}

/// Writes rows for everything in the image layouts.
pub(crate) async fn rebuild(
    layouts: &dyn LayoutStore,
    rows: &mut RebuildWriter<'_>,
    dedupe: bool,
    progress: Progress<'_>,
) -> Result<RebuildResult> {
    let names = rows.during(layouts.repositories()).await?;
    let mut rebuilt = RebuildResult::default();
    for (done, name) in names.iter().enumerate() {
        progress(done, names.len());
        rebuilt.add(RepositoryRebuild::new(layouts, name.clone(), dedupe, rows).read().await?);
    }
    rows.flush().await?;
    progress(names.len(), names.len());
    rows.during(layouts.sync()).await?;
    Ok(rebuilt)
}

impl RebuildResult {
    fn add(&mut self, other: Self) {
        self.repositories += other.repositories;
        self.manifests += other.manifests;
        self.tags += other.tags;
        self.blobs += other.blobs;
        self.damaged += other.damaged;
    }
}
