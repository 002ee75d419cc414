//! Compares an archive with the registry, before anything is changed.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_contract::{RegistryError, TaggedImage};
use zot_graph::{GraphManifest, ManifestSet};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use super::tags::{KeptTag, TagChange};
use crate::{
    ArchiveError, ArchiveList, ArchiveProgress, RegistryAccess, Result, access::CALLS_AT_A_TIME,
    list::ListedManifest,
};

/// Content of a repository.
pub(super) type RepositoryContent<'a> = (&'a RepositoryName, Digest);

/// The tags of the registry, by repository.
type CurrentTags = HashMap<RepositoryName, HashMap<Tag, TaggedImage>>;

/// The work of an import.
#[derive(Debug)]
pub(super) struct ImportPlan<'a> {
    /// The manifests in the order of the list, without those that only kept tags need.
    pub(super) steps: Vec<ManifestStep<'a>>,
    /// The repositories that lack each blob of the archive.
    pub(super) wanted: Vec<Vec<&'a RepositoryName>>,
    pub(super) kept: Vec<KeptTag>,
    /// The tags and pinned images of earlier archives that the registry lacks.
    pub(super) absent_earlier_tags: Vec<String>,
}

/// The work for one manifest.
#[derive(Debug)]
pub(super) struct ManifestStep<'a> {
    pub(super) listed: &'a ListedManifest,
    pub(super) manifest: GraphManifest,
    pub(super) tags: Vec<(&'a Tag, TagChange)>,
    pub(super) is_there: bool,
    /// The blobs of the base that another repository has.
    pub(super) borrowed: Vec<RepositoryContent<'a>>,
    /// The content of the base that the registry lacks.
    pub(super) missing: BTreeSet<Digest>,
    /// The number of the archive's blobs after which it has all of its own.
    pub(super) after_blobs: usize,
}

impl<'a> ImportPlan<'a> {
    pub(super) async fn new(
        access: &RegistryAccess,
        list: &'a ArchiveList,
        manifests: &HashMap<Digest, Bytes>,
        replaces_tags: bool,
        progress: ArchiveProgress<'_>,
    ) -> Result<Self> {
        let current = current_tags(access, list).await?;
        let (mut steps, mut kept) = (Vec::new(), Vec::new());
        for listed in &list.manifests {
            let mut step = ManifestStep::new(listed, manifests)?;
            for tag in &listed.tags {
                let here = current.get(&listed.repository).and_then(|tags| tags.get(tag));
                let pushed = listed.tags_pushed.get(tag.as_str()).copied();
                let change =
                    TagChange::decide(here, &listed.digest, pushed, list.created, replaces_tags);
                let stays = here.filter(|_| change == TagChange::Keep);
                kept.extend(stays.map(|here| KeptTag::of(&listed.repository, here)));
                step.tags.push((tag, change));
            }
            steps.push(step);
        }
        let mut plan = Self {
            steps: without_kept(steps).await?,
            wanted: vec![Vec::new(); list.blobs.len()],
            kept,
            absent_earlier_tags: absent_earlier_images(access, list, &current, progress).await?,
        };
        plan.compare(access, list, progress).await?;
        Ok(plan)
    }

    /// Finds the content that the registry has, and a source for the rest.
    async fn compare(
        &mut self,
        access: &RegistryAccess,
        list: &'a ArchiveList,
        progress: ArchiveProgress<'_>,
    ) -> Result<()> {
        let places: HashMap<Digest, usize> =
            list.blobs.iter().enumerate().map(|(place, blob)| (blob.digest, place)).collect();
        let base: HashMap<Digest, &RepositoryName> =
            list.base.iter().map(|base| (base.digest, &base.repository)).collect();
        let listed: HashSet<RepositoryContent<'_>> =
            self.steps.iter().map(ManifestStep::key).collect();
        let (mut manifests, mut blobs) = (listed.clone(), HashSet::new());
        for step in &self.steps {
            let name = &step.listed.repository;
            let others = step.other_manifests().filter(|other| base.contains_key(other));
            manifests.extend(others.map(|other| (name, *other)));
            blobs.extend(step.blobs().map(|blob| (name, *blob)));
        }
        let manifests = present(access, manifests, true, progress).await?;
        let asked = blobs.clone();
        let blobs = present(access, blobs, false, progress).await?;
        let elsewhere =
            asked.difference(&blobs).filter_map(|(_, blob)| Some((*base.get(blob)?, *blob)));
        let elsewhere = present(access, elsewhere.collect(), false, progress).await?;
        for step in &mut self.steps {
            let name = &step.listed.repository;
            step.is_there = manifests.contains(&step.key());
            let is_missing = |other: &Digest| {
                let key = (name, *other);
                base.contains_key(other) && !listed.contains(&key) && !manifests.contains(&key)
            };
            step.missing = step.other_manifests().copied().filter(is_missing).collect();
            let mut from_archive = Vec::new();
            let needed = step.manifest.needs.all_blobs().map(|blob| &blob.digest);
            for blob in needed.filter(|blob| !blobs.contains(&(name, **blob))) {
                match (places.get(blob), base.get(blob)) {
                    (Some(place), _) => from_archive.push(*place),
                    (None, Some(holder)) if elsewhere.contains(&(*holder, *blob)) => {
                        step.borrowed.push((*holder, *blob));
                    }
                    (None, None)
                        if step.manifest.needs.blobs.iter().all(|it| it.digest != *blob) => {}
                    (None, _) => step.missing.extend([*blob]),
                }
            }
            for place in from_archive.into_iter().filter(|_| step.missing.is_empty()) {
                step.after_blobs = step.after_blobs.max(place + 1);
                // The manifests of a repository follow each other.
                if self.wanted[place].last() != Some(&name) {
                    self.wanted[place].push(name);
                }
            }
        }
        Ok(())
    }
}

impl<'a> ManifestStep<'a> {
    fn new(listed: &'a ListedManifest, manifests: &HashMap<Digest, Bytes>) -> Result<Self> {
        let bytes = manifests.get(&listed.digest).cloned().unwrap_or_default();
        let manifest = GraphManifest::new(listed.digest, listed.media_type.clone(), bytes)
            .map_err(|_| {
                ArchiveError::Refused(format!(
                    "the archive has no valid manifest for {}",
                    listed.name()
                ))
            })?;
        Ok(Self {
            listed,
            manifest,
            tags: Vec::new(),
            is_there: false,
            borrowed: Vec::new(),
            missing: BTreeSet::new(),
            after_blobs: 0,
        })
    }

    pub(super) fn key(&self) -> RepositoryContent<'a> {
        (&self.listed.repository, self.listed.digest)
    }

    /// Returns the manifests that it lists, and its subject.
    pub(super) fn other_manifests(&self) -> impl Iterator<Item = &Digest> {
        let needs = &self.manifest.needs;
        needs.children.iter().map(|child| &child.digest).chain(&needs.subject)
    }

    pub(super) fn blobs(&self) -> impl Iterator<Item = &Digest> {
        self.manifest.needs.all_blobs().map(|blob| &blob.digest)
    }

    /// Returns whether it has tags, and the import writes none of them.
    fn is_kept(&self) -> bool {
        !self.tags.is_empty() && self.tags.iter().all(|(_, change)| *change == TagChange::Keep)
    }
}

/// Removes the manifests that only kept tags lead to. Without a tag, garbage collection would
/// remove them, and each import would import them again.
async fn without_kept(mut steps: Vec<ManifestStep<'_>>) -> Result<Vec<ManifestStep<'_>>> {
    let kept = steps.iter().filter(|step| step.is_kept()).map(|step| step.key().0);
    for name in kept.collect::<BTreeSet<_>>() {
        let failed = |error| {
            ArchiveError::registry(format!("plan the import of {name}"), RegistryError::from(error))
        };
        let own: Vec<_> = steps.iter().filter(|step| step.key().0 == name).collect();
        let set: ManifestSet = own.iter().map(|step| step.manifest.clone()).collect();
        let kept = own.iter().filter(|step| step.is_kept()).map(|step| step.listed.digest);
        let of_kept = set.reachable(kept.collect()).await.map_err(failed)?;
        let roots = own.iter().filter(|step| {
            let is_written = !step.tags.is_empty() && !step.is_kept();
            is_written || step.listed.pinned || !of_kept.contains(&step.listed.digest)
        });
        let needed =
            set.reachable(roots.map(|step| step.listed.digest).collect()).await.map_err(failed)?;
        steps.retain(|step| step.key().0 != name || needed.contains(&step.listed.digest));
    }
    Ok(steps)
}

async fn current_tags(access: &RegistryAccess, list: &ArchiveList) -> Result<CurrentTags> {
    let listed = list.manifests.iter().map(|manifest| manifest.repository.clone());
    let earlier = list.delivered.keys().filter_map(|name| name.parse().ok());
    let reading = stream::iter(listed.chain(earlier).collect::<BTreeSet<RepositoryName>>());
    let reading = reading.map(|name| async move {
        let tags = access.images(&name, false).await;
        let tags = tags
            .map_err(|error| ArchiveError::registry(format!("list the tags of {name}"), error))?;
        Ok((
            name,
            tags.into_iter()
                .flatten()
                .map(|image| (image.tag.clone(), image))
                .collect::<HashMap<_, _>>(),
        ))
    });
    reading.buffer_unordered(CALLS_AT_A_TIME).try_collect().await
}

async fn absent_earlier_images(
    access: &RegistryAccess,
    list: &ArchiveList,
    current: &CurrentTags,
    progress: ArchiveProgress<'_>,
) -> Result<Vec<String>> {
    let mut listed = HashSet::new();
    for ListedManifest { repository, tags, digest, .. } in &list.manifests {
        let references = tags.iter().cloned().map(Into::into).chain([(*digest).into()]);
        listed.extend(references.map(|reference: ManifestReference| (repository, reference)));
    }
    let (mut absent, mut pinned) = (Vec::new(), BTreeSet::new());
    for (name, images) in &list.delivered {
        let Some((name, here)) = current.get_key_value(name.as_str()) else { continue };
        for reference in images.keys().filter_map(|text| text.parse::<ManifestReference>().ok()) {
            match &reference {
                _ if listed.contains(&(name, reference.clone())) => {}
                ManifestReference::Tag(tag) if here.contains_key(tag) => {}
                ManifestReference::Tag(tag) => absent.push(format!("{name}:{tag}")),
                ManifestReference::Digest(digest) => pinned.extend([(name, *digest)]),
            }
        }
    }
    let found = present(access, pinned.iter().copied().collect(), true, progress).await?;
    let lacking = pinned.into_iter().filter(|image| !found.contains(image));
    absent.extend(lacking.map(|(name, digest)| format!("{name}@{digest}")));
    Ok(absent)
}

/// Returns those of the manifests, or of the blobs, that the registry has.
async fn present<'a>(
    access: &RegistryAccess,
    asked: HashSet<RepositoryContent<'a>>,
    are_manifests: bool,
    progress: ArchiveProgress<'_>,
) -> Result<HashSet<RepositoryContent<'a>>> {
    let doing = if are_manifests { "looking for manifests" } else { "looking for blobs" };
    let all = asked.len() as u64;
    let asking = stream::iter(asked).map(|(name, digest)| async move {
        let is_there = if are_manifests {
            access.resolve(name, digest.into()).await.map(|found| found.is_some())
        } else {
            access.blob_size(name, &digest).await.map(|found| found.is_some())
        };
        let failed = |error| ArchiveError::registry(format!("look for {digest} in {name}"), error);
        is_there.map(|is_there| is_there.then_some((name, digest))).map_err(failed)
    });
    let (mut responses, mut found) = (asking.buffer_unordered(CALLS_AT_A_TIME), HashSet::new());
    for done in 1..=all {
        found.extend(responses.try_next().await?.flatten());
        progress(doing, done, all);
    }
    Ok(found)
}
