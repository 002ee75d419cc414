//! Writes an image from any store to a directory, as an OCI image layout with nothing else in it.

use std::{collections::BTreeSet, io, path::Path};

use futures::TryStreamExt as _;
use serde_json::json;
use tokio::{
    fs::{self, File},
    io::AsyncWriteExt as _,
};
use zot_contract::{CallContext, DescribedImage, Registry, RegistryError};
use zot_oci::{Digest, Manifest, RepositoryName};

/// The layers that scanners can unpack, by the beginning of what follows the format's name.
const LAYERS: [&str; 3] = [
    "application/vnd.oci.image.layer.v1.tar",
    "application/vnd.docker.image.rootfs.diff.tar",
    "application/vnd.oci.image.layer.nondistributable.v1.tar",
];

/// How much free space a scan needs, in sizes of the image: scanners unpack a part of it.
const SPACE: u64 = 3;

/// An image cannot be given to a scanner.
#[derive(Debug, thiserror::Error)]
pub enum UnscannableImage {
    /// It is no image, or a scanner cannot read its layers.
    #[error("scanning is not supported for given media type: layer media type '{0}'")]
    Type(String),
    /// There is not enough space for it.
    #[error("a scan needs at least {needed} bytes of free space, and {free} are left")]
    Space {
        /// The needed bytes.
        needed: u64,
        /// The free bytes.
        free: u64,
    },
    /// The store does not respond.
    #[error("read the image")]
    Read(#[from] RegistryError),
    /// The files cannot be written.
    #[error("write the image for the scanner")]
    Write(#[from] io::Error),
}

/// Reads the manifest of an image with layers that scanners can unpack. Charts and attestations
/// have none.
pub fn scannable(image: &DescribedImage) -> Result<Manifest, UnscannableImage> {
    let manifest = Manifest::parse_served(&image.media_type, &image.manifest)
        .map_err(|_| UnscannableImage::Type(image.media_type.to_string()))?;
    check_layers(&manifest)?;
    Ok(manifest)
}

/// Whether a manifest has layers that scanners can unpack.
pub fn is_scannable(manifest: &Manifest) -> bool {
    check_layers(manifest).is_ok()
}

fn check_layers(manifest: &Manifest) -> Result<(), UnscannableImage> {
    let layers = manifest.blobs.iter().skip(usize::from(manifest.has_config));
    let strange = layers
        .clone()
        .find(|layer| !LAYERS.iter().any(|known| layer.media_type.starts_with(known)));
    if let Some(strange) = strange {
        return Err(UnscannableImage::Type(strange.media_type.clone()));
    }
    if layers.count() == 0 {
        return Err(UnscannableImage::Type(manifest.artifact_type.clone().unwrap_or_default()));
    }
    Ok(())
}

/// Writes the image `digest` to an empty directory.
pub async fn write(
    registry: &dyn Registry,
    cx: &CallContext,
    repository: &RepositoryName,
    digest: &Digest,
    image: &DescribedImage,
    directory: &Path,
) -> Result<(), UnscannableImage> {
    let manifest = scannable(image)?;
    let disk = rustix::fs::statvfs(directory).map_err(io::Error::from)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let file = |digest: &Digest| {
        directory.join("blobs").join(digest.algorithm().as_str()).join(digest.hex())
    };
    for digest in manifest.blobs.iter().map(|blob| &blob.digest).chain([digest]) {
        if let Some(folder) = file(digest).parent() {
            fs::create_dir_all(folder).await?;
        }
    }
    let blobs: BTreeSet<Digest> = manifest.blobs.iter().map(|blob| blob.digest).collect();
    let mut needed = 0_u64;
    for blob in &blobs {
        let body = registry.read_blob(cx, repository, blob, None).await?;
        // The stored size counts: the descriptor in an upstream's manifest may state any.
        needed = needed.saturating_add(body.size.saturating_mul(SPACE));
        if free < needed {
            return Err(UnscannableImage::Space { needed, free });
        }
        let mut pieces = body.in_memory();
        let mut file = File::create(file(blob)).await?;
        while let Some(piece) = pieces.try_next().await? {
            file.write_all(&piece).await?;
        }
        file.flush().await?;
    }
    fs::write(file(digest), &image.manifest).await?;
    let described = json!({ "mediaType": image.media_type.as_str(), "digest": digest.to_string(), "size": image.manifest.len() });
    fs::write(
        directory.join("index.json"),
        json!({ "schemaVersion": 2, "manifests": [described] }).to_string(),
    )
    .await?;
    Ok(fs::write(directory.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#).await?)
}
