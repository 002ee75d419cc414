//! Whether an image is signed (`onlySigned`). Whose signature it is does not matter: clients verify
//! that.

use std::num::NonZeroUsize;

use lru::LruCache;
use parking_lot::Mutex;
use zot_contract::StoredManifest;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag};
use zot_registry_client::RequestDeadlines;

use crate::{failure::UpstreamFailure, upstream::UpstreamRepository};

/// The endings of the tags under which older releases of cosign store signatures, attestations and
/// SBOMs.
const ATTACHED: [&str; 3] = [".sig", ".att", ".sbom"];
/// How many manifests of signed indexes are remembered. One that was forgotten needs a signature of
/// its own until its index is pulled again.
const COVERED_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// The manifests that a signed index lists. They mostly have no signatures of their own.
#[derive(Debug)]
pub(crate) struct SignedIndexManifests(Mutex<LruCache<(RepositoryName, Digest), ()>>);

impl Default for SignedIndexManifests {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(COVERED_MAX)))
    }
}

impl SignedIndexManifests {
    /// Remembers what an index lists that clients may have.
    pub(crate) fn note(&self, repository: &RepositoryName, index: &StoredManifest) {
        let Ok(parsed) = Manifest::parse_served(&index.info.media_type, &index.bytes) else {
            return;
        };
        let mut covered = self.0.lock();
        for child in parsed.children {
            covered.put((repository.clone(), child.digest), ());
        }
    }

    /// Whether clients may have a manifest that `source` serves under this reference.
    pub(crate) async fn permit(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        manifest: &StoredManifest,
        deadlines: RequestDeadlines,
    ) -> Result<bool, UpstreamFailure> {
        let digest = &manifest.info.digest;
        let tag = if let ManifestReference::Tag(tag) = reference { Some(tag) } else { None };
        let belongs_to_another = Manifest::parse_served(&manifest.info.media_type, &manifest.bytes)
            .is_ok_and(|parsed| {
                parsed.subject.is_some()
                    || tag.is_some_and(|tag| parsed.attached_to(digest, tag).is_some())
            });
        if belongs_to_another || self.0.lock().contains(&(repository.clone(), *digest)) {
            return Ok(true);
        }
        Ok(has_signature_tag(source, digest, deadlines).await?
            || source.remote.lists_signature(digest, deadlines).await?)
    }
}

/// Whether a manifest has a signature under cosign's tag. Another image may have that tag.
pub(crate) async fn has_signature_tag(
    source: &UpstreamRepository,
    digest: &Digest,
    deadlines: RequestDeadlines,
) -> Result<bool, UpstreamFailure> {
    let Some(tag) = signature_tag(digest) else { return Ok(false) };
    match source.manifest(&tag.clone().into(), deadlines).await {
        Ok(StoredManifest { info, bytes }) => {
            let found = Manifest::parse_served(&info.media_type, &bytes);
            Ok(found.is_ok_and(|signature| signature.attached_to(&info.digest, &tag).is_some()))
        }
        Err(UpstreamFailure::Absent) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// The tag under which older releases of cosign store the signature of a manifest.
fn signature_tag(digest: &Digest) -> Option<Tag> {
    format!("{}.sig", digest.to_string().replace(':', "-")).parse().ok()
}

/// Returns the tags of cosign that belong to the image of `tag`. Asks for each of them, because
/// some registries refuse to list their tags.
pub(crate) async fn attached_tags(
    source: &UpstreamRepository,
    tag: &Tag,
) -> Result<Vec<Tag>, UpstreamFailure> {
    let image = ManifestReference::Tag(tag.clone());
    let digest = match source.remote.digest(&image, RequestDeadlines::scheduled()).await? {
        Some(digest) => digest,
        None => source.manifest(&image, RequestDeadlines::scheduled()).await?.info.digest,
    };
    let mut attached = Vec::new();
    for ending in ATTACHED {
        let Ok(tag) = format!("{}{ending}", digest.to_string().replace(':', "-")).parse::<Tag>()
        else {
            continue;
        };
        match source
            .manifest(&ManifestReference::Tag(tag.clone()), RequestDeadlines::scheduled())
            .await
        {
            Ok(_) => attached.push(tag),
            Err(UpstreamFailure::Absent) => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(attached)
}
