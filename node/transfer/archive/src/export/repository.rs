//! Decides which images of a repository are exported, and reads their manifests.

use std::collections::{BTreeSet, HashMap, HashSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_contract::{RegistryError, Result, TaggedImage};
use zot_graph::{
    GraphManifest, GraphOptions, GraphSource, ImageGraph, OmissionReason, OmittedContent,
    walk_graph,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, ManifestReference, RepositoryName, Tag};

use super::{LeftOutContent, selection::ChosenImages};
use crate::{
    ArchiveError, RegistryAccess,
    access::{CALLS_AT_A_TIME, is_manifest},
};

/// The chosen images of a repository.
#[derive(Debug)]
pub(super) struct ExportedRepository {
    pub(super) name: RepositoryName,
    /// Whether all its images are chosen.
    pub(super) is_whole: bool,
    /// The images by tag or by digest, in the order of their pushes. They include the tags under
    /// which cosign keeps their signatures.
    pub(super) images: Vec<(ManifestReference, TaggedImage)>,
    /// All manifests that the registry lists.
    pub(super) stored: HashMap<Digest, TaggedImage>,
    /// The tags that were deleted meanwhile, or whose manifests are lost.
    pub(super) lost: Vec<Tag>,
    pub(super) left_out: BTreeSet<LeftOutContent>,
    /// The manifests of each image, in the order of a copy.
    graphs: HashMap<Digest, Vec<Digest>>,
    /// The optional blobs of these manifests are those that the repository has.
    manifests: HashMap<Digest, GraphManifest>,
}

/// A repository as the source of a walk.
struct StoredRepository<'a> {
    access: &'a RegistryAccess,
    name: RepositoryName,
    /// The tags that are not chosen, by the digest in their name.
    attached: HashMap<Digest, Vec<TaggedImage>>,
}

impl ExportedRepository {
    pub(super) async fn read(
        access: &RegistryAccess,
        name: RepositoryName,
        ChosenImages { is_whole, references }: ChosenImages,
    ) -> crate::Result<Self> {
        let failed = |error| ArchiveError::registry(format!("read the repository {name}"), error);
        let absent = |what: String| ArchiveError::Refused(format!("the registry has no {what}"));
        let tags = access.images(&name, false).await.map_err(failed)?;
        let tags = tags.ok_or_else(|| absent(format!("repository {name}")))?;
        let mut source = StoredRepository { access, name: name.clone(), attached: HashMap::new() };
        let mut images = Vec::new();
        for image in tags {
            let reference = image.tag.clone().into();
            if is_whole || references.contains(&reference) {
                images.push((reference, image));
            } else if let Some(subject) = image.tag.digest_in_name() {
                source.attached.entry(subject).or_default().push(image);
            }
        }
        let mut repository = Self {
            name: name.clone(),
            is_whole,
            images,
            stored: HashMap::new(),
            lost: Vec::new(),
            left_out: BTreeSet::new(),
            graphs: HashMap::new(),
            manifests: HashMap::new(),
        };
        repository.read_images(&source, &references).await.map_err(failed)?;
        for reference in &references {
            let is_found = repository.images.iter().any(|(found, _)| found == reference);
            match reference {
                ManifestReference::Tag(tag) if !is_found && !repository.lost.contains(tag) => {
                    return Err(absent(format!("image {name}:{tag}")));
                }
                ManifestReference::Digest(digest) if !is_found => {
                    return Err(absent(format!("image {name}@{digest}")));
                }
                _ => {}
            }
        }
        Ok(repository)
    }

    async fn read_images(
        &mut self,
        source: &StoredRepository<'_>,
        references: &[ManifestReference],
    ) -> Result<()> {
        let stored = source.access.images(&self.name, true).await?.unwrap_or_default();
        if stored.iter().all(is_manifest) {
            self.stored = stored.into_iter().map(|image| (image.digest, image)).collect();
        } else if self.is_whole {
            self.leave_out("*", "the registry runs an earlier release, which does not list untagged images; name them");
        }
        for reference in references {
            if let ManifestReference::Digest(digest) = reference {
                self.pin(*digest);
            }
        }
        self.read_graphs(source).await?;
        // The walks have found the tags of signatures.
        let attached = source.attached.iter().filter(|(of, _)| self.manifests.contains_key(of));
        let attached = attached.flat_map(|(_, tags)| tags);
        self.images.extend(attached.map(|image| (image.tag.clone().into(), image.clone())));
        if self.is_whole {
            self.pin_untagged(source).await?;
        }
        self.read_graphs(source).await?;
        let is_lost = |(_, image): &mut (_, TaggedImage)| !self.graphs.contains_key(&image.digest);
        for (reference, _) in self.images.extract_if(.., is_lost).collect::<Vec<_>>() {
            match reference {
                ManifestReference::Tag(tag) => self.lost.push(tag),
                ManifestReference::Digest(digest) => self.leave_out(digest, "it was just removed"),
            }
        }
        self.images.sort_by_key(|(reference, image)| (image.pushed_unix_ms, reference.to_string()));
        self.images.dedup_by(|one, other| one.0 == other.0);
        Ok(())
    }

    /// Reads the graphs of the images that have none yet.
    async fn read_graphs(&mut self, source: &StoredRepository<'_>) -> Result<()> {
        let roots = self.images.iter().map(|(_, image)| image.digest);
        let roots: HashSet<Digest> = roots.filter(|root| !self.graphs.contains_key(root)).collect();
        let reading = stream::iter(roots)
            .map(|root| async move { source.graph(root).await.map(|graph| (root, graph)) });
        let mut reading = reading.buffer_unordered(CALLS_AT_A_TIME);
        while let Some((root, graph)) = reading.try_next().await? {
            let Some(ImageGraph { manifests, omitted }) = graph else { continue };
            self.graphs.insert(root, manifests.iter().map(|manifest| manifest.digest).collect());
            self.manifests
                .extend(manifests.into_iter().map(|manifest| (manifest.digest, manifest)));
            for OmittedContent { digest, parent, .. } in omitted {
                self.leave_out(
                    digest,
                    &format!("it belongs to {parent}, but the registry does not store it"),
                );
            }
        }
        Ok(())
    }

    /// Adds the untagged images that belong to no other image. One that lost its tag or its index
    /// is usually garbage, or was withdrawn, unless clients have pulled it since.
    async fn pin_untagged(&mut self, source: &StoredRepository<'_>) -> Result<()> {
        let access = source.access;
        let (mut roots, mut others, mut damaged) = (Vec::new(), Vec::new(), Vec::new());
        for (digest, image) in &self.stored {
            if image.is_pinned {
                roots.push(*digest);
            } else if !self.manifests.contains_key(digest) {
                others.push(*digest);
            }
        }
        let mut untagged = Vec::new();
        let take = |digest, described: Option<zot_contract::DescribedImage>| {
            let manifest = described.and_then(|found| {
                let manifest = GraphManifest::new(digest, found.media_type, found.manifest).ok()?;
                Some((manifest.needs, found.indexes, found.index_deleted_unix_ms))
            });
            let Some((needs, indexes, index_deleted)) = manifest else {
                return damaged.push(digest);
            };
            let is_child = |subject| needs.children.iter().any(|child| child.digest == subject);
            let is_attached =
                needs.subject.is_some_and(|of| self.stored.contains_key(&of) && !is_child(of));
            if indexes.is_empty() && !is_attached {
                untagged.push((digest, index_deleted));
            }
        };
        access.describe(&self.name, &others, take).await?;
        let past =
            if untagged.is_empty() { Vec::new() } else { access.past_tags(&self.name).await? };
        for (digest, index_deleted) in untagged {
            let pulled = self.stored.get(&digest).map_or(0, |image| image.pulled_unix_ms);
            let last = past.iter().find(|past| past.digest == digest);
            if let Some(last) = last.filter(|last| pulled <= last.replaced_unix_ms) {
                self.leave_out(digest, &format!("it lost its tag {}, and no client has pulled it since; name it to export it", last.tag));
            } else if index_deleted > 0 && pulled <= index_deleted {
                self.leave_out(digest, "its index was deleted, and no client has pulled it since; name it to export it");
            } else if source.is_damaged(digest).await? {
                damaged.push(digest);
            } else {
                roots.push(digest);
            }
        }
        for digest in damaged {
            self.leave_out(
                digest,
                "it has no tag, and is damaged or very large; name it to export it",
            );
        }
        roots.into_iter().for_each(|digest| self.pin(digest));
        Ok(())
    }

    fn pin(&mut self, digest: Digest) {
        let unknown = || TaggedImage::new(Tag::of_digest(&digest), digest);
        self.images
            .push((digest.into(), self.stored.get(&digest).cloned().unwrap_or_else(unknown)));
    }

    fn leave_out(&mut self, digest: impl std::fmt::Display, reason: &str) {
        let content = format!("{}@{digest}", self.name);
        self.left_out.insert(LeftOutContent { content, reason: reason.to_owned() });
    }

    /// Returns the manifests of an image: those that it lists, itself, and then its attachments.
    pub(super) fn graph(&self, root: Digest) -> impl Iterator<Item = &GraphManifest> {
        self.graphs.get(&root).into_iter().flatten().filter_map(|digest| self.manifests.get(digest))
    }

    /// Returns the number of indexes that list a manifest which the repository lacks.
    pub(super) fn sparse_indexes(&self) -> usize {
        let is_absent = |child: &Descriptor| !self.manifests.contains_key(&child.digest);
        self.manifests.values().filter(|index| index.needs.children.iter().any(is_absent)).count()
    }
}

async fn has_blobs(
    access: &RegistryAccess,
    name: &RepositoryName,
    blobs: &[Descriptor],
) -> Result<bool> {
    let sizes = stream::iter(blobs).map(|blob| access.blob_size(name, &blob.digest));
    sizes.buffer_unordered(CALLS_AT_A_TIME).try_all(async |size| size.is_some()).await
}

impl StoredRepository<'_> {
    /// Returns whether a manifest of an image's graph cannot be read, or lacks a blob.
    async fn is_damaged(&self, root: Digest) -> Result<bool> {
        let graph = match self.graph(root).await {
            Err(
                RegistryError::Internal(_)
                | RegistryError::DigestMismatch { .. }
                | RegistryError::ManifestInvalid { .. },
            ) => return Ok(true),
            graph => graph?.unwrap_or_default(),
        };
        for manifest in &graph.manifests {
            if !has_blobs(self.access, &self.name, &manifest.needs.blobs).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the graph of an image, if the repository has it.
    async fn graph(&self, root: Digest) -> Result<Option<ImageGraph>> {
        let Some(root) = self.access.manifest(&self.name, root).await? else { return Ok(None) };
        let mut graph = walk_graph(self, vec![root], GraphOptions::default().unlimited()).await?;
        for GraphManifest { digest: parent, needs, .. } in &mut graph.manifests {
            for blob in std::mem::take(&mut needs.optional) {
                if self.access.blob_size(&self.name, &blob.digest).await?.is_some() {
                    needs.optional.push(blob);
                } else {
                    let (digest, parent, reason) =
                        (blob.digest, *parent, OmissionReason::AbsentBlob);
                    graph.omitted.push(OmittedContent { digest, parent, reason });
                }
            }
        }
        Ok(Some(graph))
    }
}

#[boxed]
impl GraphSource for StoredRepository<'_> {
    type Error = RegistryError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>> {
        self.access.manifest(&self.name, listed.digest).await
    }

    async fn referrers(&self, subject: &Digest) -> Result<Vec<Descriptor>> {
        self.access.referrers(&self.name, subject).await
    }

    async fn tagged_attachments(&self, subject: &Digest) -> Result<Vec<GraphManifest>> {
        let mut found = Vec::new();
        for image in self.attached.get(subject).map(Vec::as_slice).unwrap_or_default() {
            let manifest = self.access.manifest(&self.name, image.digest).await?;
            found.extend(manifest.map(|manifest| manifest.tagged(image.tag.clone())));
        }
        Ok(found)
    }
}
