//! Finds the content that a layout needs for one changed manifest or blob, and adds it.

use zot_oci::{Digest, Manifest, MediaType, RepositoryName};

use super::Projector;
use crate::{
    Error, Result,
    blobs::read_to_bytes,
    error::chain,
    layouts::{LayoutChange, LayoutContent},
    metadata::{
        Row, RowKey,
        rows::{BlobRow, LinkRow, ManifestRow},
    },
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
    tracing::warn!(repository = %name, error = chain(error), "left damaged content out of an image layout; push it again to repair it");
}

/// Returns a manifest and all blobs of the repository that it lists, or a single blob. Returns
/// nothing if the repository has neither, and no content if the manifest is damaged.
pub(super) async fn contents(
    projector: &Projector,
    name: &RepositoryName,
    digest: &Digest,
) -> Result<Option<Vec<LayoutContent>>> {
    let key = RowKey::Manifest(name.clone(), *digest);
    let Some(row) = projector.metadata.get(&key).await? else {
        let blobs = blobs(projector, name, &[*digest]).await?;
        return Ok(Some(blobs).filter(|blobs| !blobs.is_empty()));
    };
    let row: ManifestRow = row.read(&key)?;
    let (bytes, content) = match row.address(name, digest) {
        None => (
            row.inline.clone(),
            LayoutContent::Inline { digest: *digest, bytes: row.inline.clone() },
        ),
        Some(at) => {
            let bytes = match read_to_bytes(projector.blobs.as_ref(), &at, row.size).await {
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
    let keys: Vec<RowKey> =
        digests.iter().map(|digest| RowKey::Link(name.clone(), *digest)).collect();
    let rows = projector.metadata.get_many(&keys).await?;
    let mut contents = Vec::with_capacity(digests.len() + 1);
    for ((digest, key), row) in digests.iter().zip(&keys).zip(rows) {
        if let Some(row) = row {
            contents.extend(blob(projector, name, *digest, key, &row).await?);
        }
    }
    Ok(contents)
}

async fn blob(
    projector: &Projector,
    name: &RepositoryName,
    digest: Digest,
    key: &RowKey,
    row: &Row,
) -> Result<Option<LayoutContent>> {
    let link: LinkRow = row.read(key)?;
    if let Some(at) = link.address(name, &digest) {
        return Ok(Some(LayoutContent::Stored { digest, at, size: link.size, bytes: None }));
    }
    let key = RowKey::Blob(digest);
    let Some(row) = projector.metadata.get(&key).await? else { return Ok(None) };
    Ok(Some(LayoutContent::Inline { digest, bytes: row.read::<BlobRow>(&key)?.inline }))
}
