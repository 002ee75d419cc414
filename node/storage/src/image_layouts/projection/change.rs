//! Finds the content that a layout needs for one changed manifest or blob, and adds it.

use zot_oci::{Digest, Manifest, MediaType, RepositoryName};
use zot_ports::{
    blobs::read_to_bytes,
    layouts::{LayoutChange, LayoutContent},
};
use zot_runtime::telemetry::chain;

use super::Projector;
use crate::{
    Error, Result,
    tables::{BlobTable, LinkTable},
};

impl Projector {
    /// Adds content to a layout, except what is lost or damaged in the store: that must not keep
    /// everything else out of the layout.
    pub(super) async fn add(
        &self,
        name: &RepositoryName,
        contents: Vec<LayoutContent>,
    ) -> Result<()> {
        let changes: Vec<LayoutChange> = contents.into_iter().map(LayoutChange::Add).collect();
        match self.layouts.apply(name, changes.clone()).await {
            Err(Error::Damaged { .. }) => {}
            applied => return applied,
        }
        for change in changes {
            match self.layouts.apply(name, vec![change]).await {
                Err(error @ Error::Damaged { .. }) => leave_out(name, &error),
                applied => applied?,
            }
        }
        Ok(())
    }
}

fn leave_out(name: &RepositoryName, error: &Error) {
    tracing::warn!(repository = %name, error = %chain(error), "left damaged content out of an image layout; push it again to repair it");
}

/// Returns a manifest and all blobs of the repository that it lists, or a single blob. Returns
/// nothing if the repository has neither, and no content if the manifest is damaged.
pub(super) async fn contents(
    projector: &Projector,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<Option<Vec<LayoutContent>>> {
    let Some(row) = projector.content.manifest_row(name, digest).await? else {
        let blobs = blobs(projector, name, &[*digest]).await?;
        return Ok(Some(blobs).filter(|blobs| !blobs.is_empty()));
    };

    let (bytes, content) = match row.address(name, digest) {
        None => (
            row.inline.clone(),
            LayoutContent::Inline { digest: *digest, bytes: row.inline.clone() },
        ),
        Some(at) => {
            let bytes = match read_to_bytes(projector.content.blobs.as_ref(), &at, row.size).await {
                Err(error @ Error::Damaged { .. }) => {
                    leave_out(name, &error);
                    return Ok(Some(Vec::new()));
                }
                bytes => bytes?,
            };
            (
                bytes.clone(),
                LayoutContent::Stored { digest: *digest, at, size: row.size, bytes: Some(bytes) },
            )
        }
    };
    let mut contents =
        blobs(projector, name, &listed(&row.info(*digest)?.media_type, &bytes)).await?;
    contents.push(content);
    Ok(Some(contents))
}

/// Everything in a manifest that may be a blob of the repository, including entries of indexes and
/// non-distributable layers: BuildKit stores its cache as an index of layers, and some clients push
/// non-distributable layers.
fn listed(media_type: &MediaType, bytes: &[u8]) -> Vec<Digest> {
    // It was parsed when it was pushed. If this release does not know its type, it has no blobs to
    // show.
    let Ok(manifest) = Manifest::parse_served(media_type, bytes) else { return Vec::new() };
    let listed = manifest.blobs.iter().chain(&manifest.non_distributable).chain(&manifest.children);
    listed.map(|entry| entry.digest).collect()
}

/// Returns those `digests` that are blobs of the repository, as content for its layout.
pub(super) async fn blobs(
    projector: &Projector,
    name: &RepositoryName,
    digests: &[Digest],
) -> Result<Vec<LayoutContent>> {
    let links = projector
        .content
        .metadata
        .read_many(digests.iter().map(|digest| LinkTable::key(name, digest)))
        .await?;
    let mut contents = Vec::with_capacity(digests.len() + 1);
    for (&digest, link) in digests.iter().zip(links) {
        let Some(link) = link else { continue };
        if let Some(at) = link.address(name, &digest) {
            contents.push(LayoutContent::Stored { digest, at, size: link.size, bytes: None });
        } else if let Some(blob) = projector.content.metadata.value(BlobTable::key(&digest)).await?
        {
            contents.push(LayoutContent::Inline { digest, bytes: blob.inline });
        }
    }
    Ok(contents)
}
