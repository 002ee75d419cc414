//! Reads the manifests of the chosen images of a repository, with their signatures and SBOMs.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_contract::{RegistryError, TaggedImage};
use zot_oci::{Digest, Manifest, ManifestReference, MediaType, RepositoryName};

use super::selection::ChosenImages;
use crate::{ArchiveError, RegistryAccess, Result, access::CALLS_AT_A_TIME, needs::ManifestNeeds};

/// The chosen images of a repository.
#[derive(Debug)]
pub(super) struct ExportedRepository {
    pub(super) name: RepositoryName,
    /// Whether all its tags are chosen.
    pub(super) is_whole: bool,
    /// The chosen tags, and those under which cosign keeps signatures of their images.
    pub(super) tags: Vec<TaggedImage>,
    /// The images that are chosen by their digests.
    pub(super) untagged: Vec<Digest>,
    pub(super) manifests: HashMap<Digest, ExportedManifest>,
    /// The tags that were deleted meanwhile, or whose manifests are lost.
    pub(super) lost: Vec<TaggedImage>,
}

/// A manifest, with what belongs to it.
#[derive(Debug)]
pub(super) struct ExportedManifest {
    pub(super) media_type: MediaType,
    pub(super) bytes: Bytes,
    /// Its optional blobs are those that the repository has.
    pub(super) needs: ManifestNeeds,
    pub(super) referrers: Vec<Digest>,
}

impl ExportedRepository {
    pub(super) async fn read(
        access: &RegistryAccess,
        name: RepositoryName,
        chosen: ChosenImages,
    ) -> Result<Self> {
        let failed = |error| ArchiveError::registry(format!("read the repository {name}"), error);
        let absent = |what: String| ArchiveError::Refused(format!("the registry has no {what}"));
        let all = access.tags(&name).await.map_err(failed)?;
        let all = all.ok_or_else(|| absent(format!("repository {name}")))?;
        let mut untagged = Vec::new();
        for reference in &chosen.references {
            match reference {
                ManifestReference::Digest(digest) => untagged.push(*digest),
                ManifestReference::Tag(tag) if all.iter().any(|image| image.tag == *tag) => {}
                ManifestReference::Tag(tag) => return Err(absent(format!("image {name}:{tag}"))),
            }
        }
        let (mut tags, mut others): (Vec<_>, Vec<_>) = all.into_iter().partition(|image| {
            chosen.is_whole || chosen.references.contains(&image.tag.clone().into())
        });
        let mut next: BTreeSet<Digest> =
            tags.iter().map(|image| image.digest).chain(untagged.iter().copied()).collect();
        let (mut manifests, mut seen) = (HashMap::new(), HashSet::new());
        while !next.is_empty() {
            seen.extend(next.iter().copied());
            let found = read_all(access, &name, std::mem::take(&mut next)).await?;
            for (digest, manifest) in found {
                next.extend(manifest.needs.children.iter().chain(&manifest.referrers));
                manifests.insert(digest, manifest);
            }
            let is_attached = |image: &mut TaggedImage| {
                image.tag.digest_in_name().is_some_and(|of| manifests.contains_key(&of))
            };
            for attached in others.extract_if(.., is_attached) {
                next.insert(attached.digest);
                tags.push(attached);
            }
            next.retain(|digest| !seen.contains(digest));
        }
        if let Some(digest) = untagged.iter().find(|digest| !manifests.contains_key(digest)) {
            return Err(absent(format!("image {name}@{digest}")));
        }
        let (tags, lost) =
            tags.into_iter().partition(|image| manifests.contains_key(&image.digest));
        Ok(Self { name, is_whole: chosen.is_whole, tags, untagged, manifests, lost })
    }

    /// Returns these manifests with all that they list, each after those that it lists. With
    /// `has_referrers`, the referrers of an image follow it.
    pub(super) fn walk(
        &self,
        roots: impl IntoIterator<Item = Digest>,
        has_referrers: bool,
    ) -> Vec<(Digest, &ExportedManifest)> {
        let (mut roots, mut seen) = (VecDeque::from_iter(roots), HashSet::new());
        let (mut path, mut ordered) = (Vec::new(), Vec::new());
        while let Some((digest, is_ready)) =
            path.pop().or_else(|| Some((roots.pop_front()?, false)))
        {
            let Some(manifest) = self.manifests.get(&digest) else { continue };
            if is_ready {
                ordered.push((digest, manifest));
                let referrers = manifest.referrers.iter().filter(|_| has_referrers);
                referrers.for_each(|referrer| roots.push_front(*referrer));
            } else if seen.insert(digest) {
                path.push((digest, true));
                path.extend(manifest.needs.children.iter().rev().map(|child| (*child, false)));
            }
        }
        ordered
    }

    /// Returns the number of indexes that list a manifest which the repository lacks.
    pub(super) fn sparse_indexes(&self) -> usize {
        let is_absent = |child: &Digest| !self.manifests.contains_key(child);
        self.manifests.values().filter(|index| index.needs.children.iter().any(is_absent)).count()
    }
}

/// Reads those of the manifests that the repository has.
async fn read_all(
    access: &RegistryAccess,
    name: &RepositoryName,
    digests: BTreeSet<Digest>,
) -> Result<Vec<(Digest, ExportedManifest)>> {
    let reading = stream::iter(digests).map(|digest| async move {
        let found = read_one(access, name, digest).await;
        let found = found
            .map_err(|error| ArchiveError::registry(format!("read {name}@{digest}"), error))?;
        Ok(found.map(|manifest| (digest, manifest)))
    });
    let found: Result<Vec<_>> = reading.buffer_unordered(CALLS_AT_A_TIME).try_collect().await;
    Ok(found?.into_iter().flatten().collect())
}

async fn read_one(
    access: &RegistryAccess,
    name: &RepositoryName,
    digest: Digest,
) -> zot_contract::Result<Option<ExportedManifest>> {
    let Some(stored) = access.manifest(name, digest).await? else { return Ok(None) };
    let (media_type, bytes) = (stored.info.media_type, stored.bytes);
    let found = Digest::of(digest.algorithm(), &bytes);
    if found != digest {
        return Err(RegistryError::DigestMismatch { expected: digest, found });
    }
    let manifest = Manifest::parse_served(&media_type, &bytes)
        .map_err(|reason| RegistryError::ManifestInvalid { reason })?;
    let mut needs = ManifestNeeds::of(&manifest);
    for blob in std::mem::take(&mut needs.optional) {
        needs.optional.extend(access.blob_size(name, &blob).await?.map(|_| blob));
    }
    let referrers = access.referrers(name, &digest).await?;
    // A copy, because the bytes may keep the whole buffer of a connection in memory.
    let bytes = Bytes::copy_from_slice(&bytes);
    Ok(Some(ExportedManifest { media_type, bytes, needs, referrers }))
}
