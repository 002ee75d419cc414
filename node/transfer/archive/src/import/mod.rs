//! `zot import`: compares an archive with the registry (`plan`, `tags`), and pushes what the
//! registry lacks (`blobs`, `manifests`).
//!
//! Every step is an ordinary push, and an import keeps no state of its own. So it continues after an
//! interruption by skipping what the registry has, and a second import finds nothing to do.

mod blobs;
mod manifests;
mod plan;
mod tags;

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering},
};

use futures::{StreamExt as _, channel::mpsc, future::ready};
use serde::{Deserialize, Serialize};

use self::{blobs::BlobTransfer, manifests::ManifestImporter, plan::ImportPlan};
use crate::{ArchiveError, ArchiveProgress, ArchiveReader, RegistryAccess, Result};
pub use tags::KeptTag;

/// The choices of an import.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ImportOptions {
    /// Whether tags move that clients or newer archives have set.
    pub replaces_tags: bool,
    /// Whether the whole archive is checked, nothing is changed, and the result says what would be.
    pub is_dry_run: bool,
}

/// The result of an import.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedImport {
    /// When the archive was exported, in RFC 3339.
    pub created: String,
    /// The time of the export, or the date, that the archive builds on.
    pub since: Option<String>,
    /// Whether the archive has a signature.
    pub is_signed: bool,
    /// The new tags, with their repositories.
    pub created_tags: Vec<String>,
    /// The tags that pointed to other images before.
    pub moved_tags: Vec<String>,
    /// The number of tags that were as in the archive already.
    pub unchanged_tags: usize,
    /// The tags that stay, although the archive has other images for them.
    pub kept_tags: Vec<KeptTag>,
    /// The tags and pinned images of earlier archives that the registry lacks.
    pub absent_earlier_tags: Vec<String>,
    /// The number of new manifests.
    pub manifests: usize,
    /// The number of blobs that were taken from the archive.
    pub blobs: usize,
    /// Their bytes.
    pub bytes: u64,
    /// The images that were not imported.
    pub failures: Vec<FailedImage>,
}

/// An image that was not imported.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedImage {
    /// The repository, with a tag or a digest.
    pub image: String,
    /// The reason.
    pub reason: String,
    /// The digests that it needs, and that neither the archive nor the registry has.
    pub missing: Vec<String>,
}

/// Adds what the registry lacks from an archive.
///
/// # Errors
/// The archive cannot be read to its end, or the registry fails. The images before that stay.
pub async fn import(
    access: &RegistryAccess,
    mut archive: ArchiveReader,
    ImportOptions { replaces_tags, is_dry_run }: ImportOptions,
    progress: ArchiveProgress<'_>,
) -> Result<FinishedImport> {
    let manifests = archive.read_manifests()?;
    let ArchiveReader { list, is_signed, entries, .. } = archive;
    let access = &access.as_user(&tags::user(list.created));
    let ImportPlan { steps, wanted, kept, absent_earlier_tags } =
        ImportPlan::new(access, &list, &manifests, replaces_tags, progress).await?;
    let finished = FinishedImport {
        created: list.created.to_string(),
        since: list.since.map(|time| time.to_string()),
        is_signed,
        kept_tags: kept,
        absent_earlier_tags,
        ..FinishedImport::default()
    };
    let created = list.created;
    let mut importer =
        ManifestImporter { access, created, is_dry_run, failed: HashMap::new(), finished };
    let (read, all) = (AtomicU64::new(0), list.blobs.iter().map(|blob| blob.size).sum());
    let advance = |bytes| {
        progress("reading the archive", read.fetch_add(bytes, Ordering::Relaxed) + bytes, all);
    };
    let transfer =
        BlobTransfer { access, blobs: &list.blobs, wanted: &wanted, is_dry_run, advance: &advance };
    // Blobs go on while a manifest is pushed. At most one outcome for each of them waits.
    let (sender, mut outcomes) = mpsc::unbounded();
    let storing = transfer.run(entries).for_each(move |outcome| {
        sender.unbounded_send(outcome).ok();
        ready(())
    });
    let pushing = async {
        let mut steps = steps.iter().peekable();
        for done in 0..=list.blobs.len() {
            while let Some(step) = steps.next_if(|step| step.after_blobs <= done) {
                importer.import(step).await?;
            }
            // After the last blob, this waits for the check of the archive's end.
            let outcome = outcomes.next().await.transpose()?;
            let Some((blob, wanted)) = list.blobs.get(done).zip(wanted.get(done)) else { break };
            let failures = outcome.ok_or_else(ended_early)?;
            if failures.len() < wanted.len() {
                importer.finished.blobs += 1;
                importer.finished.bytes += blob.size;
            }
            let failures = failures.into_iter().map(|(name, why)| ((name, blob.digest), why));
            importer.failed.extend(failures);
        }
        Ok(())
    };
    let storing = async {
        storing.await;
        Ok::<(), ArchiveError>(())
    };
    tokio::try_join!(storing, pushing)?;
    Ok(importer.finished)
}

fn ended_early() -> ArchiveError {
    ArchiveError::Refused("reading the archive ended early; run the command again".to_owned())
}
