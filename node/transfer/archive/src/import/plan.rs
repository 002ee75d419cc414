//! Compares an archive with the registry, before anything is changed.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_contract::TaggedImage;
use zot_oci::{Digest, Manifest, RepositoryName, Tag};

use super::tags::{KeptTag, TagChange};
use crate::{
    ArchiveError, ArchiveList, ArchiveProgress, RegistryAccess, Result, access::CALLS_AT_A_TIME,
    list::ListedManifest, needs::ManifestNeeds,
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
    /// The tags of earlier archives that the registry lacks.
    pub(super) absent_earlier_tags: Vec<String>,
}

/// The work for one manifest.
#[derive(Debug)]
pub(super) struct ManifestStep<'a> {
    pub(super) listed: &'a ListedManifest,
    pub(super) bytes: Bytes,
    pub(super) needs: ManifestNeeds,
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
                let change = TagChange::decide(here, &listed.digest, list.created, replaces_tags);
                let stays = here.filter(|_| change == TagChange::Keep);
                kept.extend(stays.map(|here| KeptTag::of(&listed.repository, here)));
                step.tags.push((tag, change));
            }
            steps.push(step);
        }
        let mut plan = Self {
            steps: without_kept(steps),
            wanted: vec![Vec::new(); list.blobs.len()],
            kept,
            absent_earlier_tags: absent_earlier_tags(list, &current),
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
            blobs.extend(step.needs.all_blobs().map(|blob| (name, *blob)));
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
            for blob in step.needs.all_blobs().filter(|blob| !blobs.contains(&(name, **blob))) {
                match (places.get(blob), base.get(blob)) {
                    (Some(place), _) => from_archive.push(*place),
                    (None, Some(holder)) if elsewhere.contains(&(*holder, *blob)) => {
                        step.borrowed.push((*holder, *blob));
                    }
                    (None, None) if step.needs.optional.contains(blob) => {}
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
        let manifest = Manifest::parse_served(&listed.media_type, &bytes).map_err(|_| {
            ArchiveError::Refused(format!(
                "the archive has no valid manifest for {}",
                listed.name()
            ))
        })?;
        Ok(Self {
            listed,
            bytes,
            needs: ManifestNeeds::of(&manifest),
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
        self.needs.children.iter().chain(&self.needs.subject)
    }
}

/// Removes the manifests that only kept tags lead to. Without a tag, garbage collection would
/// remove them, and each import would import them again.
fn without_kept(steps: Vec<ManifestStep<'_>>) -> Vec<ManifestStep<'_>> {
    let listed: HashSet<RepositoryContent<'_>> = steps.iter().map(ManifestStep::key).collect();
    let mut belonging: HashMap<RepositoryContent<'_>, Vec<RepositoryContent<'_>>> = HashMap::new();
    for step in &steps {
        let (name, _) = step.key();
        let children = step.needs.children.iter().map(|child| (name, *child));
        belonging.entry(step.key()).or_default().extend(children);
        if let Some(subject) = step.needs.subject.filter(|of| listed.contains(&(name, *of))) {
            belonging.entry((name, subject)).or_default().push(step.key());
        }
    }
    let dependent: HashSet<_> = belonging.values().flatten().collect();
    let is_root = |step: &&ManifestStep<'_>| {
        step.tags.iter().any(|(_, change)| *change != TagChange::Keep)
            || step.tags.is_empty() && !dependent.contains(&step.key())
    };
    let mut next: Vec<_> = steps.iter().filter(is_root).map(ManifestStep::key).collect();
    let mut needed = HashSet::new();
    while let Some(key) = next.pop() {
        if needed.insert(key) {
            next.extend(belonging.get(&key).into_iter().flatten());
        }
    }
    steps.into_iter().filter(|step| needed.contains(&step.key())).collect()
}

async fn current_tags(access: &RegistryAccess, list: &ArchiveList) -> Result<CurrentTags> {
    let listed = list.manifests.iter().map(|manifest| manifest.repository.clone());
    let earlier = list.delivered.keys().filter_map(|name| name.parse().ok());
    let reading = stream::iter(listed.chain(earlier).collect::<BTreeSet<RepositoryName>>());
    let reading = reading.map(|name| async move {
        let tags = access.tags(&name).await;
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

fn absent_earlier_tags(list: &ArchiveList, current: &CurrentTags) -> Vec<String> {
    let listed: HashSet<(&RepositoryName, &Tag)> = (list.manifests.iter())
        .flat_map(|manifest| manifest.tags.iter().map(|tag| (&manifest.repository, tag)))
        .collect();
    let mut absent = Vec::new();
    for (name, tags) in &list.delivered {
        let Some((name, here)) = current.get_key_value(name.as_str()) else { continue };
        let tags = tags.keys().filter_map(|tag| tag.parse::<Tag>().ok());
        let tags = tags.filter(|tag| !here.contains_key(tag) && !listed.contains(&(name, tag)));
        absent.extend(tags.map(|tag| format!("{name}:{tag}")));
    }
    absent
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
    let (mut answers, mut found) = (asking.buffer_unordered(CALLS_AT_A_TIME), HashSet::new());
    for done in 1..=all {
        found.extend(answers.try_next().await?.flatten());
        progress(doing, done, all);
    }
    Ok(found)
}
