//! Provenance that BuildKit puts into an index, beside the images. It has no signature of its own:
//! that of the index covers it.

use zot_contract::{RegistryError, Result};
use zot_oci::{Descriptor, Digest, Manifest};

use crate::{
    Provenance, TrustedSigner, WantedProvenance, WantedSigner,
    reading::SignedRepository,
    statement::{STATEMENT, said},
};

/// The annotations of an entry in the index: what it is, and the image that it is about.
const KIND: &str = "vnd.docker.reference.type";
const ATTESTATION: &str = "attestation-manifest";
const IMAGE: &str = "vnd.docker.reference.digest";

/// The maximum number of statements about an image that are read, and the largest one, in bytes.
/// They may hold whole Dockerfiles.
const STATEMENTS_MAX: usize = 8;
const STATEMENT_BYTES_MAX: u64 = 4 << 20;

/// Whether an entry of an index holds statements about an image, and is no image itself.
pub fn is_attestation(entry: &Descriptor) -> bool {
    entry.annotations.get(KIND).is_some_and(|kind| kind == ATTESTATION)
}

impl SignedRepository<'_> {
    /// Whether an index lists images, and has the `wanted` provenance of each. The caller has
    /// verified that `signer` signed the index.
    ///
    /// # Errors
    /// The registry does not respond.
    pub async fn has_provenance_of_all(
        &self,
        index: &Manifest,
        signer: &TrustedSigner,
        wanted: &WantedSigner,
    ) -> Result<bool> {
        let wanted = wanted.provenance.iter().filter(|wanted| wanted.agrees_with(signer));
        let wanted: Vec<WantedProvenance> = wanted.cloned().collect();
        let mut has_images = false;
        for image in index.children.iter().filter(|entry| !is_attestation(entry)) {
            if self.wanted_provenance_in(index, &image.digest, &wanted).await?.is_none() {
                return Ok(false);
            }
            has_images = true;
        }
        Ok(has_images)
    }

    /// Returns the `wanted` provenance of an image, if an index has it.
    pub(crate) async fn wanted_provenance_in(
        &self,
        index: &Manifest,
        image: &Digest,
        wanted: &[WantedProvenance],
    ) -> Result<Option<Provenance>> {
        let is_about_image = |entry: &&Descriptor| {
            is_attestation(entry) && entry.annotations.get(IMAGE) == Some(&image.to_string())
        };
        let mut found = Vec::<Provenance>::new();
        for entry in index.children.iter().filter(is_about_image).take(STATEMENTS_MAX) {
            let statements = match self.manifest(entry.digest).await {
                Ok(manifest) => manifest.map(|manifest| manifest.blobs).unwrap_or_default(),
                Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                    continue;
                }
                Err(error) => return Err(error),
            };
            let statements = statements.iter().filter(|layer| layer.media_type == STATEMENT);
            for statement in statements.take(STATEMENTS_MAX) {
                let bytes = self.read(statement, STATEMENT_BYTES_MAX).await?;
                found.extend(bytes.and_then(|bytes| said(&bytes, image)).flatten());
            }
        }
        Ok(found.into_iter().find(|found| wanted.iter().any(|wanted| wanted.is(found))))
    }
}
