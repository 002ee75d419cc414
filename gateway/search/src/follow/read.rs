//! Reads repositories and users into the index.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use zot_contract::{
    DESCRIBED_MAX, PageRequest, RegistryError, Result, TaggedImage, UserName, list_all,
};
use zot_oci::{Digest, RepositoryName};
use zot_trust::{candidates, with_all_signatures};

use super::{
    queue::{IndexingOutcome, IndexingTask},
    stale_subjects::StaleSubjects,
};
use crate::{
    ImageSearch, RegistryCallScope, SearchedRegistry,
    index::{IndexedRepository, RepositoryManifest, SearchIndex},
    manifest_facts::ManifestFacts,
    scans::ManifestFindings,
};

/// The deepest nesting of indexes that is searched. Real images have one.
const DEPTH_MAX: usize = 3;

/// The result of a task, with the tasks that follow from it.
#[derive(Debug)]
pub(super) struct IndexingTaskResult {
    pub(super) outcome: IndexingOutcome,
    /// The first reason why something could not be read.
    pub(super) error: Option<RegistryError>,
    pub(super) further: Vec<IndexingTask>,
}

/// The parts of a repository that could not be read.
#[derive(Debug)]
struct UnreadableManifests {
    /// Whether they are left out. Otherwise the repository counts as unreadable.
    are_left_out: bool,
    /// The first reason.
    error: Option<RegistryError>,
    /// The manifests to describe anew.
    manifests: BTreeSet<Digest>,
}

impl UnreadableManifests {
    /// Returns a part that was read; nothing if it is left out.
    fn part<T>(&mut self, read: Result<T>) -> Result<Option<T>> {
        match read {
            Ok(part) => Ok(Some(part)),
            Err(error)
                if self.are_left_out && !matches!(error, RegistryError::NameUnknown { .. }) =>
            {
                self.error.get_or_insert(error);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

impl ImageSearch {
    /// Does a task. If it `leaves_out` parts of a repository that cannot be read, the others are in
    /// the index afterwards.
    pub(super) async fn read(
        self: &Arc<Self>,
        task: &IndexingTask,
        leaves_out: bool,
    ) -> IndexingTaskResult {
        let mut flaws = UnreadableManifests {
            are_left_out: leaves_out,
            error: None,
            manifests: BTreeSet::new(),
        };
        match self.try_read(task, &mut flaws).await {
            Ok(further) => {
                let outcome = if flaws.error.is_some() {
                    IndexingOutcome::Partly(flaws.manifests)
                } else {
                    IndexingOutcome::Whole
                };
                IndexingTaskResult { outcome, error: flaws.error, further }
            }
            Err(error) => IndexingTaskResult {
                outcome: IndexingOutcome::Failed,
                error: Some(error),
                further: Vec::new(),
            },
        }
    }

    async fn try_read(
        self: &Arc<Self>,
        task: &IndexingTask,
        flaws: &mut UnreadableManifests,
    ) -> Result<Vec<IndexingTask>> {
        match task {
            IndexingTask::Names(subjects) => self.read_names(subjects).await,
            IndexingTask::User(name) => {
                let found = self
                    .source
                    .registry
                    .find_user(&self.source.context(RegistryCallScope::Users), name)
                    .await?;
                let record = found.as_ref().map(|found| &found.record);
                self.stars.put(name, record);
                let keys = record.map(|record| &record.trusted_keys[..]).unwrap_or_default();
                let differ =
                    *name == UserName::of_trusted_keys() && self.source.trust.use_keys(keys);
                if differ { self.signed().await } else { Ok(Vec::new()) }
            }
            IndexingTask::Repository(name, subjects) => {
                let read = match self.read_repository(name, subjects, flaws).await {
                    Ok(repository) => Some(repository),
                    Err(RegistryError::NameUnknown { .. }) => None,
                    Err(error) => return Err(error),
                };
                let of = name.clone();
                let change = move |index: &mut SearchIndex| match read {
                    Some(repository) => index.put(&of, repository),
                    None => index.remove(&of),
                };
                let fitting = self.change(change).await?;
                Ok(fitting
                    .into_iter()
                    .map(|name| IndexingTask::Repository(name, StaleSubjects::none()))
                    .collect())
            }
        }
    }

    /// Lists all repositories and users. Repositories that are gone leave the index.
    async fn read_names(self: &Arc<Self>, subjects: &StaleSubjects) -> Result<Vec<IndexingTask>> {
        let source = &self.source;
        let names = list_all(|page| async move {
            let cx = source.context(RegistryCallScope::Catalog);
            source.registry.list_repositories(&cx, &page).await
        });
        let names: BTreeSet<RepositoryName> = names.await?.into_iter().collect();
        let users = list_all(|page| async move {
            source.registry.list_users(&source.context(RegistryCallScope::Users), &page).await
        });
        let mut tasks: Vec<_> = users.await?.into_iter().map(IndexingTask::User).collect();
        let known: Vec<RepositoryName> =
            self.look_up(|index| index.repositories.keys().cloned().collect()).await?;
        // Those that are not listed may have been pushed a moment ago.
        let gone = known.into_iter().filter(|name| !names.contains(name));
        tasks.extend(gone.map(|name| IndexingTask::Repository(name, StaleSubjects::none())));
        tasks
            .extend(names.into_iter().map(|name| IndexingTask::Repository(name, subjects.clone())));
        Ok(tasks)
    }

    async fn read_repository(
        self: &Arc<Self>,
        name: &RepositoryName,
        subjects: &StaleSubjects,
        flaws: &mut UnreadableManifests,
    ) -> Result<IndexedRepository> {
        let mut images = self.read_tags(name).await?;
        let signatures = signature_tags(&images);
        let of = name.clone();
        let known = self
            .look_up(move |index| index.repositories.get(&of).cloned())
            .await?
            .unwrap_or_default();
        let (attachments, described) = self.find_attachments(name, &images, &known, flaws).await?;
        images.retain(|image| !is_attached(image, &attachments));
        let wanted = images.iter().map(|image| image.digest).collect();
        let mut manifests =
            self.read_manifests(name, wanted, described, (&known, subjects), flaws).await?;
        self.verify(name, &signatures, &mut manifests, flaws).await?;
        if self.source.are_scanned {
            let is_new =
                |digest: &Digest| subjects.has(digest) || !known.manifests.contains_key(digest);
            let new: Vec<Digest> =
                manifests.keys().filter(|digest| is_new(digest)).copied().collect();
            match flaws.part(self.find_scans(name, &new, false).await)? {
                Some(scans) => {
                    for (digest, packed) in scans {
                        let Some(found) = manifests.get(&digest) else { continue };
                        let findings = ManifestFindings::read(&packed);
                        let shared = findings.map(|findings| self.findings.share(findings));
                        found.summary.note_scan(shared);
                    }
                }
                None => flaws.manifests.extend(new),
            }
        }
        Ok(IndexedRepository { attachments, ..IndexedRepository::new(images, manifests) })
    }

    /// Reads the `wanted` manifests with those that they list, as far as they are neither
    /// `described` already nor `known`. `subjects` are the known ones that are described anew.
    async fn read_manifests(
        self: &Arc<Self>,
        name: &RepositoryName,
        mut wanted: BTreeSet<Digest>,
        mut described: HashMap<Digest, RepositoryManifest>,
        (known, subjects): (&IndexedRepository, &StaleSubjects),
        flaws: &mut UnreadableManifests,
    ) -> Result<HashMap<Digest, RepositoryManifest>> {
        let mut manifests: HashMap<Digest, RepositoryManifest> = HashMap::new();
        for _ in 0..=DEPTH_MAX {
            let mut unknown = Vec::new();
            for digest in std::mem::take(&mut wanted)
                .into_iter()
                .filter(|digest| !manifests.contains_key(digest))
                .collect::<Vec<_>>()
            {
                let is_current = |found: &&RepositoryManifest| {
                    // A gateway that deletes a referrer does not know its subject.
                    !subjects.has(&digest)
                        && !found.referrers.iter().any(|referrer| subjects.has(&referrer.digest))
                };
                let found = known.manifests.get(&digest).filter(is_current).cloned();
                match described.remove(&digest).or(found) {
                    Some(found) => {
                        wanted.extend(found.summary.children.iter().map(|child| child.digest));
                        manifests.insert(digest, found);
                    }
                    None => unknown.push(digest),
                }
            }
            for (digest, found) in self.describe(name, unknown, known, flaws).await? {
                wanted.extend(found.summary.children.iter().map(|child| child.digest));
                manifests.insert(digest, found);
            }
            if wanted.is_empty() {
                break;
            }
        }
        Ok(manifests)
    }

    /// Reads an image to which no tag points. Returns nothing if the repository does not have it.
    pub(crate) async fn read_untagged(
        self: &Arc<Self>,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<Option<IndexedRepository>> {
        let mut flaws =
            UnreadableManifests { are_left_out: false, error: None, manifests: BTreeSet::new() };
        let (wanted, none, known) = ([digest].into(), HashMap::new(), IndexedRepository::default());
        let mut manifests = self
            .read_manifests(name, wanted, none, (&known, &StaleSubjects::none()), &mut flaws)
            .await?;
        if !manifests.contains_key(&digest) {
            return Ok(None);
        }
        // The entry after this one is the tag of its signature, if cosign stored one.
        let before = PageRequest::after(&format!("{}-{}.sif", digest.algorithm(), digest.hex()), 1);
        let next = self
            .source
            .registry
            .list_images(&self.source.context(RegistryCallScope::Repository(name)), name, &before)
            .await?;
        self.verify(name, &signature_tags(&next.entries), &mut manifests, &mut flaws).await?;
        let tag = "untagged".parse().map_err(RegistryError::internal)?;
        let image = TaggedImage::new(tag, digest);
        let mut repository = IndexedRepository::new(vec![image], manifests);
        repository.is_of_untagged = true;
        repository.link_manifests();
        Ok(Some(repository))
    }

    /// Finds the manifests that belong to other images, as signatures under cosign's tags do.
    /// Returns the others that it had to describe for that.
    async fn find_attachments(
        self: &Arc<Self>,
        name: &RepositoryName,
        images: &[TaggedImage],
        known: &IndexedRepository,
        flaws: &mut UnreadableManifests,
    ) -> Result<(HashSet<Digest>, HashMap<Digest, RepositoryManifest>)> {
        let named: BTreeSet<Digest> = images
            .iter()
            .filter(|image| image.tag.digest_in_name().is_some())
            .map(|image| image.digest)
            .collect();
        let is_attachment = |digest: &Digest| {
            known.attachments.contains(digest)
                || known.manifests.get(digest).is_some_and(|found| found.summary.is_attachment)
        };
        let mut attachments: HashSet<Digest> =
            named.iter().filter(|digest| is_attachment(digest)).copied().collect();
        let is_known =
            |digest: &Digest| attachments.contains(digest) || known.manifests.contains_key(digest);
        let unknown = named.into_iter().filter(|digest| !is_known(digest)).collect();
        let mut described: HashMap<Digest, RepositoryManifest> =
            self.describe(name, unknown, known, flaws).await?.into_iter().collect();
        attachments.extend(
            described.extract_if(|_, found| found.summary.is_attachment).map(|(digest, _)| digest),
        );
        Ok((attachments, described))
    }

    /// Finds the signatures of manifests, and whether they are trusted. `tagged` has those of
    /// cosign's older releases.
    async fn verify(
        &self,
        name: &RepositoryName,
        tagged: &HashMap<Digest, Digest>,
        manifests: &mut HashMap<Digest, RepositoryManifest>,
        flaws: &mut UnreadableManifests,
    ) -> Result<()> {
        let SearchedRegistry { registry, trust, .. } = &self.source;
        for (digest, found) in manifests {
            let candidates = candidates(&found.referrers, tagged.get(digest).copied());
            if candidates.is_empty() {
                found.signatures = Arc::default();
                continue;
            }
            let cx = self.source.context(RegistryCallScope::Repository(name));
            let (signatures, read) =
                trust.signatures(&**registry, &cx, name, *digest, candidates).await;
            flaws.part(read)?;
            found.signatures = signatures.into();
        }
        Ok(())
    }

    /// The tasks that verify all signatures again.
    async fn signed(self: &Arc<Self>) -> Result<Vec<IndexingTask>> {
        let has_signatures = |repository: &IndexedRepository| {
            repository.manifests.values().any(|found| !found.signatures.is_empty())
        };
        let signed = move |index: &SearchIndex| -> Vec<RepositoryName> {
            index
                .repositories
                .iter()
                .filter(|(_, repository)| has_signatures(repository))
                .map(|(name, _)| name.clone())
                .collect()
        };
        Ok(self
            .look_up(signed)
            .await?
            .into_iter()
            .map(|name| IndexingTask::Repository(name, StaleSubjects::none()))
            .collect())
    }

    async fn read_tags(&self, name: &RepositoryName) -> Result<Vec<TaggedImage>> {
        let images = list_all(|page| async move {
            let cx = self.source.context(RegistryCallScope::Repository(name));
            self.source.registry.list_images(&cx, name, &page).await
        });
        images.await
    }

    /// Describes manifests. One that cannot be read, and is left out, stays as it was `known`.
    async fn describe(
        self: &Arc<Self>,
        name: &RepositoryName,
        digests: Vec<Digest>,
        known: &IndexedRepository,
        flaws: &mut UnreadableManifests,
    ) -> Result<Vec<(Digest, RepositoryManifest)>> {
        let SearchedRegistry { registry, .. } = &self.source;
        let (mut described, mut left) = (Vec::with_capacity(digests.len()), &digests[..]);
        while let Some(first) = left.first() {
            let some = left.get(..DESCRIBED_MAX).unwrap_or(left);
            let cx = self.source.context(RegistryCallScope::Repository(name));
            let Some(images) = flaws.part(registry.describe_images(&cx, name, some).await)? else {
                // The call fails if the first one cannot be read.
                flaws.manifests.insert(*first);
                described.extend(known.manifests.get(first).map(|found| (*first, found.clone())));
                left = left.get(1..).unwrap_or_default();
                continue;
            };
            left = left.get(images.len().max(1)..).unwrap_or_default();
            let images: Vec<_> = some
                .iter()
                .copied()
                .zip(images)
                .filter_map(|(digest, image)| Some((digest, image?)))
                .collect();
            // Several repositories may share an image.
            let shared: Vec<Digest> = images.iter().map(|(digest, _)| *digest).collect();
            let summaries = self
                .look_up(move |index| {
                    shared.iter().map(|digest| index.summary(digest).cloned()).collect::<Vec<_>>()
                })
                .await?;
            for ((digest, image), summary) in images.into_iter().zip(summaries) {
                let summary =
                    summary.unwrap_or_else(|| Arc::new(ManifestFacts::read(digest, &image)));
                let referrers =
                    with_all_signatures(&**registry, &cx, name, &digest, image.referrers.clone())
                        .await;
                let referrers = flaws.part(referrers)?.unwrap_or_else(|| {
                    flaws.manifests.insert(digest);
                    image.referrers
                });
                described.push((
                    digest,
                    RepositoryManifest {
                        summary,
                        referrers: referrers.into(),
                        signatures: Arc::default(),
                    },
                ));
            }
        }
        Ok(described)
    }
}

/// Whether an image belongs to the one that its tag names.
fn is_attached(image: &TaggedImage, attachments: &HashSet<Digest>) -> bool {
    attachments.contains(&image.digest)
        && image.tag.digest_in_name().is_some_and(|named| named != image.digest)
}

/// The signatures of cosign's older releases, whose tags name the image, by that image.
fn signature_tags(images: &[TaggedImage]) -> HashMap<Digest, Digest> {
    let tagged = images.iter().filter(|image| image.tag.as_str().ends_with(".sig"));
    tagged.filter_map(|image| Some((image.tag.digest_in_name()?, image.digest))).collect()
}
