//! The final comparison: lists the tree again, and looks up every tag and manifest in the rows.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_graph::{FindingKind, MigrationReport};
use zot_oci::RepositoryName;
use zot_ports::{
    BlobKey, Result,
    distribution::{data_path, digest_of_data, fingerprint},
    metadata::{RowKey, RowKind},
};
use zot_storage::{Engine, tables::rows::BlobRow};

use super::{
    images::TreeBlob,
    listing::TreeRepository,
    pass::{AdoptionPass, REPOSITORIES_AT_A_TIME},
    sizes::TreeBytes,
};

const CHANGED: &str = "Distribution has changed it since it was read; run the command again";

/// Compares the tree with the rows after a pass. Leaves out what the pass has reported.
pub(super) async fn compare(pass: &AdoptionPass<'_>, engine: &Engine) -> Result<MigrationReport> {
    let names = pass.names(&mut MigrationReport::default()).await?;
    let mut report = MigrationReport::default();
    let mut done = 0;
    let all = names.len() as u64;
    let comparing = stream::iter(names).map(|name| compare_repository(pass, engine, name));
    let mut comparing = comparing.buffer_unordered(REPOSITORIES_AT_A_TIME);
    while let Some(compared) = comparing.try_next().await? {
        report.merge(compared);
        done += 1;
        (pass.cx.progress)("comparing all tags and digests", done, all);
    }
    check_bytes(pass, engine, &mut report).await?;
    Ok(report)
}

/// Checks that adopted blobs still have their bytes. On a disk, restores the store's hard links, so
/// that a release never removes the last one.
async fn check_bytes(
    pass: &AdoptionPass<'_>,
    engine: &Engine,
    report: &mut MigrationReport,
) -> Result<()> {
    (pass.cx.progress)("checking the blobs", 0, 0);
    let tree = pass.tree;
    let mut after = None;
    loop {
        let (rows, next) = engine.content.metadata.walk(RowKind::Blobs, after.as_ref()).await?;
        let (mut blobs, mut stored) = (Vec::new(), Vec::new());
        for (key, row) in rows {
            let RowKey::Blob(digest) = key else { continue };
            let blob: BlobRow = row.read(&key)?;
            let stored_as =
                if tree.is_local() { Some(digest) } else { digest_of_data(&blob.place) };
            if let Some(stored_as) = stored_as
                && blob.address(&digest).is_some()
                && !blob.damaged
            {
                blobs.push(TreeBlob { digest, stored_as, size: blob.size });
                stored.push(stored_as);
            }
        }
        let sizes = pass.sizes.get(tree, &stored).await?;
        let mut files = Vec::new();
        for (blob, bytes) in blobs.into_iter().zip(sizes) {
            if bytes == TreeBytes::Size(blob.size) {
                files.push((data_path(&blob.stored_as), BlobKey::shared(&blob.digest)));
            } else if !tree.is_local() {
                let detail = "its object is gone or has changed, perhaps by Distribution's garbage collection: `zot scrub` names the images to push again";
                report.note(FindingKind::Failed, blob.digest, detail);
            }
        }
        tree.keep(files).await?;
        after = next;
        if after.is_none() {
            return tree.sync().await;
        }
    }
}

async fn compare_repository(
    pass: &AdoptionPass<'_>,
    engine: &Engine,
    name: RepositoryName,
) -> Result<MigrationReport> {
    let mut report = MigrationReport::default();
    let adopted = pass.adopted(&name).await?;
    let found =
        TreeRepository::read(pass.tree, &name, &adopted, &mut MigrationReport::default()).await?;
    engine.layouts.compare_layout(&name).await;
    let manifests = engine.content.manifest_digests(&name).await?;
    let tags = BTreeMap::from_iter(engine.content.tags(&name).await?);
    let rejected = pass.rejected.lock();
    for (tag, link) in &found.tags {
        let was_adopted = adopted.tags.get(tag).is_some_and(|known| known.digest == link.target);
        let (kind, detail) = match tags.get(tag) {
            Some(here) if *here == link.target && manifests.contains(here) => {
                report.equal_tags += 1;
                continue;
            }
            Some(here) if was_adopted && *here != link.target => {
                (FindingKind::ChangedHere, format!("it stays at {here}, not {}", link.target))
            }
            None if was_adopted => (FindingKind::DeletedHere, "it stays deleted".to_owned()),
            _ if rejected.contains(&fingerprint(&link.target)) => continue,
            _ => (FindingKind::Different, CHANGED.to_owned()),
        };
        report.note(kind, format_args!("{name}:{tag}"), detail);
    }
    for digest in found.manifests.keys() {
        if manifests.contains(digest) {
            report.equal_manifests += 1;
        } else if adopted.manifests.contains_key(digest) {
            report.note(
                FindingKind::DeletedHere,
                format_args!("{name}@{digest}"),
                "it stays deleted",
            );
        } else if !rejected.contains(&fingerprint(digest)) {
            report.note(FindingKind::Different, format_args!("{name}@{digest}"), CHANGED);
        }
    }
    Ok(report)
}
