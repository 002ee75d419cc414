//! Reads signatures from a registry.

use futures::{StreamExt as _, TryStreamExt as _};
use zot_contract::{
    CallContext, DESCRIBED_REFERRERS_MAX, DescribedImage, PAGE_ENTRIES_MAX, PageRequest, Registry,
    RegistryError, Result, described_referrer, list_pages,
};
use zot_oci::{Descriptor, Digest, Manifest, ManifestReference, RepositoryName, Tag};

use crate::{
    SignatureRejection, SignerVerdict, SigningTool, TrustedSigner,
    cosign::{BUNDLE, PAYLOAD, SIGNATURE},
    keyless::SigningMaterial,
    keyring::{SignatureKeyring, StoredSignature},
    notation::{COSE, JWS},
    statement::ENVELOPE,
};

/// The largest signature that is read, in bytes.
const SIGNATURE_BYTES_MAX: u64 = 1 << 20;

/// The maximum number of signatures of one manifest that are read. cosign's older releases put all
/// signatures of an image into one, the newest last.
const LAYERS_MAX: usize = 50;

/// The maximum number of result pages of an image's referrers that are searched for signatures:
/// 160,000 referrers, or 64 MiB of them.
const PAGES_MAX: usize = 16;

/// The maximum number of signatures that are added to a description.
const ADDED_MAX: usize = 1000;

/// A repository from which signatures are read.
#[derive(Clone, Copy)]
pub struct SignedRepository<'a> {
    /// The registry.
    pub registry: &'a dyn Registry,
    /// The context of the calls.
    pub cx: &'a CallContext,
    /// The name of the repository.
    pub name: &'a RepositoryName,
}

/// The result of verifying the signatures in one manifest.
#[derive(Debug, Default)]
pub(crate) struct VerifiedSignatures {
    pub(crate) signers: Vec<TrustedSigner>,
    /// Why the other signatures do not count.
    pub(crate) rejection: SignatureRejection,
}

/// Returns the described referrers of an image, with those signatures for which the description had
/// no room.
///
/// # Errors
/// The registry does not respond.
pub async fn with_all_signatures(
    registry: &dyn Registry,
    cx: &CallContext,
    repository: &RepositoryName,
    image: &Digest,
    mut referrers: Vec<Descriptor>,
) -> Result<Vec<Descriptor>> {
    let last = referrers.last().filter(|_| referrers.len() >= DESCRIBED_REFERRERS_MAX);
    let Some(after) = last.map(|last| last.digest) else { return Ok(referrers) };
    let first = PageRequest { after: Some(after), ..PageRequest::first(PAGE_ENTRIES_MAX) };
    let fetch = |page| async move { registry.list_referrers(cx, repository, image, &page).await };
    let mut pages = list_pages(first, fetch).take(PAGES_MAX);
    while let room @ 1.. = (DESCRIBED_REFERRERS_MAX + ADDED_MAX).saturating_sub(referrers.len())
        && let Some(page) = pages.try_next().await?
    {
        let signatures = page.into_iter().filter(|referrer| SigningTool::of(referrer).is_some());
        referrers.extend(signatures.take(room).map(described_referrer));
    }
    Ok(referrers)
}

impl SignedRepository<'_> {
    /// Describes a manifest, if the repository has it and it is not too large. Unlike
    /// `get_manifest`, this does not count as a pull.
    pub(crate) async fn describe(&self, manifest: Digest) -> Result<Option<DescribedImage>> {
        Ok(self
            .registry
            .describe_images(self.cx, self.name, &[manifest])
            .await?
            .into_iter()
            .next()
            .flatten())
    }

    /// Returns the manifest here that cosign's older releases have tagged with the name of an
    /// image.
    pub(crate) async fn tagged_here(
        &self,
        image: &Digest,
        content: TaggedContent,
    ) -> Result<Option<Digest>> {
        let Some(tag) = content.tag(image) else { return Ok(None) };
        // A cache looks single tags up at the upstream, but lists only its own. This tag is the
        // first one after its own beginning.
        let beginning = tag.as_str().get(..tag.as_str().len() - 1).unwrap_or_default();
        let page = PageRequest::after(beginning, 1);
        match self.registry.list_images(self.cx, self.name, &page).await {
            Ok(page) => Ok(page
                .entries
                .into_iter()
                .find(|found| found.tag == tag)
                .map(|found| found.digest)),
            Err(RegistryError::NameUnknown { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Does the same here and at upstreams.
    pub(crate) async fn tagged(
        &self,
        image: &Digest,
        content: TaggedContent,
    ) -> Result<Option<Digest>> {
        let Some(tag) = content.tag(image) else { return Ok(None) };
        match self.registry.stat_manifest(self.cx, self.name, &ManifestReference::Tag(tag)).await {
            Ok(info) => Ok(Some(info.digest)),
            Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the referrers of an image, here and at upstreams.
    pub(crate) async fn referrers(&self, image: &Digest) -> Result<Vec<Descriptor>> {
        Ok(self
            .registry
            .list_referrers(self.cx, self.name, image, &PageRequest::first(PAGE_ENTRIES_MAX))
            .await?
            .entries)
    }

    /// Reads a manifest that belongs to an image, unless it is malformed. A cache fetches and keeps
    /// one that only an upstream has.
    pub(crate) async fn manifest(&self, digest: Digest) -> Result<Option<Manifest>> {
        let (media_type, bytes) = match self.describe(digest).await? {
            Some(described) => (described.media_type, described.manifest),
            None => {
                let fetched =
                    self.registry.get_manifest(self.cx, self.name, &digest.into()).await?;
                (fetched.info.media_type, fetched.bytes)
            }
        };
        Ok(Manifest::parse_served(&media_type, &bytes).ok())
    }

    /// Reads and verifies the signatures in a manifest.
    pub(crate) async fn signers(
        &self,
        keyring: &SignatureKeyring,
        image: &Digest,
        signature: Digest,
    ) -> Result<VerifiedSignatures> {
        let mut verified = VerifiedSignatures::default();
        let Some(manifest) = self.manifest(signature).await? else { return Ok(verified) };
        let layers = manifest.blobs.iter().skip(usize::from(manifest.has_config)).rev();
        let is_signature = |layer: &&Descriptor| {
            [PAYLOAD, BUNDLE, ENVELOPE, JWS, COSE].contains(&layer.media_type.as_str())
        };
        let mut last: Option<(Digest, Vec<u8>)> = None;
        for layer in layers.filter(is_signature).take(LAYERS_MAX) {
            // Signatures of one image mostly have the same payload.
            if last.as_ref().is_none_or(|(digest, _)| *digest != layer.digest) {
                last =
                    self.read(layer, SIGNATURE_BYTES_MAX).await?.map(|read| (layer.digest, read));
            }
            let read = last.as_ref().filter(|(digest, _)| *digest == layer.digest);
            match read.map(|(_, bytes)| verify_layer(keyring, layer, bytes, image)) {
                Some(Ok(signer)) if !verified.signers.contains(&signer) => {
                    verified.signers.push(signer);
                }
                Some(Err(rejection)) => verified.rejection.merge(rejection),
                _ => {}
            }
        }
        Ok(verified)
    }

    /// Reads a blob, unless it is too large.
    pub(crate) async fn read(&self, blob: &Descriptor, bytes_max: u64) -> Result<Option<Vec<u8>>> {
        if blob.size > bytes_max {
            return Ok(None);
        }
        let mut pieces =
            self.registry.read_blob(self.cx, self.name, &blob.digest, None).await?.in_memory();
        let mut bytes = Vec::new();
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend_from_slice(&piece);
            // Manifests of upstreams may state a wrong size.
            if bytes.len() as u64 > bytes_max {
                return Ok(None);
            }
        }
        Ok(Some(bytes))
    }
}

/// Returns the trusted signer of the signature in a layer.
fn verify_layer(
    keyring: &SignatureKeyring,
    layer: &Descriptor,
    bytes: &[u8],
    image: &Digest,
) -> SignerVerdict {
    let material = || SigningMaterial::of_annotations(&layer.annotations);
    let stored = match layer.media_type.as_str() {
        PAYLOAD => {
            let signature =
                layer.annotations.get(SIGNATURE).ok_or(SignatureRejection::Untrusted)?;
            let with_key = keyring.verify(&StoredSignature::Payload(bytes, signature), image);
            return with_key.or_else(|rejection| {
                let material = material().ok_or(rejection)?;
                let certified = StoredSignature::CertifiedPayload(bytes, signature, &material);
                keyring.verify(&certified, image)
            });
        }
        BUNDLE => StoredSignature::Bundle(bytes),
        ENVELOPE => {
            let material = material();
            return keyring.verify(&StoredSignature::Statement(bytes, material.as_ref()), image);
        }
        media_type => StoredSignature::Envelope(bytes, media_type),
    };
    keyring.verify(&stored, image)
}

/// The content of a manifest that cosign's older releases tag with the name of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TaggedContent {
    Signatures,
    Statements,
}

impl TaggedContent {
    fn tag(self, image: &Digest) -> Option<Tag> {
        let end = match self {
            Self::Signatures => "sig",
            Self::Statements => "att",
        };
        format!("{}-{}.{end}", image.algorithm(), image.hex()).parse().ok()
    }
}
