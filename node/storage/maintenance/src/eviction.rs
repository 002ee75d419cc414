//! Keeps the pull-through cache within its size (`extensions.sync.cacheSize`) by evicting the least
//! recently pulled images. Those in use go last.
//!
//! Copied bytes are counted like those of quotas. Only if there are more than the
//! size, all manifests are read, to find out which blobs each image needs. Images that clients
//! pushed, and blobs that such images need, are neither counted nor evicted.
//!
//! A copy that clients get while a newer image waits (`cooldown`) counts, but is not evicted.
//!
//! Copies without a tag count too, as long as their last use keeps them ([`UntaggedCopies`]).
//!
//! An evicted image is treated like one that a client deletes: [garbage collection](super::collect)
//! removes its content after `gcDelay`. Until then the copies may take more space.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::{Result, metadata::TableRow};
use zot_runtime::telemetry::AUDITED;
use zot_storage::{
    CacheSize, ContentStore, Cooldowns, Engine, ImageLayouts, ImmutableTags, PullLog,
    PullStatistics, Quotas, UntaggedCopies,
    tables::{ManifestTable, TagTable, rows::ImageOrigin},
};

use crate::{
    rules::TagDecision,
    tag_removal::{TagRemover, tag_pulled_at},
    usage::ImageUsage,
};

/// Rows read at a time. Those of manifests may have 16 KiB each.
const PAGE: usize = 1000;
const MANIFESTS_AT_A_TIME: usize = 500;

/// The percentage of the size that is free afterwards, so that not every new image makes another
/// one go.
const FREE_PERCENT: u64 = 10;

/// The user in the history of a tag that was removed.
const REMOVED_BY: &str = "extensions.sync.cacheSize";

const REASON: &str = "the cache is full";

/// The removed copies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TrimmedCopies {
    /// Removed tags, and evicted images that had none.
    pub tags: usize,
    /// The bytes that only they needed.
    pub bytes: u64,
}

/// All images of a store, as far as their space matters. It has some 400 bytes for each image.
#[derive(Debug, Default)]
struct ImageInventory {
    /// The number of each blob in the lists below.
    numbers: HashMap<Digest, usize>,
    sizes: Vec<u64>,
    /// How many copied images need each blob.
    needed: Vec<u32>,
    /// Whether an image that was not copied needs each blob.
    is_pinned: Vec<bool>,
    copies: Vec<CopiedImage>,
}

#[derive(Debug)]
struct CopiedImage {
    decision: TagDecision,
    last_used_unix_ms: u64,
    is_in_use: bool,
    /// Its own manifest, and those of its platforms.
    manifests: Vec<Digest>,
    blobs: Vec<usize>,
}

/// The manifests of a repository.
type Manifests = HashMap<Digest, ManifestDependencies>;

/// The content that a manifest needs.
#[derive(Debug, Clone, Default)]
struct ManifestDependencies {
    /// Its blobs, with their sizes.
    blobs: Vec<(Digest, u64)>,
    /// The manifests that it lists.
    children: Vec<Digest>,
    /// Whether it may belong to the image that its tag names.
    is_attachment: bool,
    /// Whether it comes from an upstream.
    is_copied: bool,
}

/// Evicts images from the pull-through cache.
#[derive(Debug, Clone)]
pub struct CacheEviction {
    content: ContentStore,
    pulls: Arc<PullLog>,
    layouts: Arc<ImageLayouts>,
    quotas: Arc<Quotas>,
    cache_size: Arc<CacheSize>,
    immutable_tags: Arc<ImmutableTags>,
    cooldowns: Cooldowns,
    untagged_copies: UntaggedCopies,
    tags: TagRemover,
    usage: Option<Arc<dyn ImageUsage>>,
}

impl CacheEviction {
    /// Works on the store of an engine that has all its options.
    pub fn new(engine: &Engine) -> Self {
        Self {
            content: engine.content.clone(),
            pulls: engine.pulls.clone(),
            layouts: engine.layouts.clone(),
            quotas: engine.quotas.clone(),
            cache_size: engine.cache_size.clone(),
            immutable_tags: engine.immutable_tags.clone(),
            cooldowns: engine.cooldowns(),
            untagged_copies: engine.untagged_copies(),
            tags: TagRemover::new(engine),
            usage: None,
        }
    }

    /// Evicts the images that workloads use only after all others.
    #[must_use]
    pub fn with_usage(self, usage: Option<Arc<dyn ImageUsage>>) -> Self {
        Self { usage, ..self }
    }

    /// Removes copied images until the rest fits into the size, if there is one. Call it now and
    /// then; mostly it reads one row.
    ///
    /// It removes nothing without [`zot_storage::Engine::with_collection`], nor until a
    /// [sweep](crate::Sweeper::sweep) has completed a store of an older release.
    #[boxed]
    pub async fn trim_copies(&self) -> Result<TrimmedCopies> {
        let Some(copies) = self.cache_size.copies.load_full() else {
            return Ok(TrimmedCopies::default());
        };
        let Some((counter, limit)) = copies.only() else { return Ok(TrimmedCopies::default()) };
        let is_within = copies
            .used(counter, self.content.metadata.as_ref())
            .await
            .is_some_and(|used| used <= limit);
        if is_within || self.content.kept_for.is_none() || !self.layouts.is_indexed().await? {
            return Ok(TrimmedCopies::default());
        }
        let before = counter.stored(self.content.metadata.as_ref()).await?.0;
        // If this fails, the order lacks the last seconds.
        self.pulls.save_pulls().await.ok();
        let (used, oldest) = self.inventory().await?.oldest(limit);
        let mut trimmed = TrimmedCopies::default();
        for (repository, images, bytes) in oldest {
            let removed = self.evict(&repository, &images).await?;
            trimmed.tags += removed;
            // One that was pulled meanwhile stays. The next count finds that.
            trimmed.bytes += if removed == images.len() { bytes } else { 0 };
        }
        self.quotas.correct(counter, before, used - trimmed.bytes).await?;
        Ok(trimmed)
    }

    /// Evicts images of a repository. Returns how many.
    async fn evict(&self, name: &RepositoryName, images: &[CopiedImage]) -> Result<usize> {
        let (tags, untagged): (Vec<_>, Vec<_>) = images
            .iter()
            .map(|image| image.decision.clone())
            .partition(|decision| decision.tag.is_some());
        for TagDecision { digest, pulled_unix_ms, .. } in &untagged {
            self.untagged_copies
                .evict_copy(name, digest, pulled_unix_ms.unwrap_or_default())
                .await?;
            tracing::info!(target: AUDITED, module = "retention", repository = %name, %digest, decision = "delete", reason = REASON, "evicted a cached image without a tag");
        }
        let removed = self.tags.remove_tags(REMOVED_BY, name, &tags).await?;
        if let Some(usage) = &self.usage {
            let all = images
                .iter()
                .flat_map(|it| it.manifests.iter().map(|digest| (*digest, it.is_in_use)))
                .collect();
            usage.note_evicted(name, all).await?;
        }
        Ok(untagged.len() + removed)
    }

    async fn inventory(&self) -> Result<ImageInventory> {
        let mut inventory = ImageInventory::default();
        for name in self.content.repository_names().await? {
            let first = inventory.copies.len();
            self.take_inventory(&name, &mut inventory).await?;
            if let Some(usage) = self.usage.as_ref().filter(|_| inventory.copies.len() > first) {
                mark_used(
                    &mut inventory.copies[first..],
                    &usage.used_manifests(&name).await?.workloads,
                );
            }
        }
        Ok(inventory)
    }

    /// Adds the tags of a repository.
    async fn take_inventory(
        &self,
        name: &RepositoryName,
        inventory: &mut ImageInventory,
    ) -> Result<()> {
        let manifests = self.manifests_with_needs(name).await?;
        let pulls = self.pulls.pulls(name).await?;
        let mut tags = Vec::new();
        let mut rows = self.content.metadata.rows(TagTable::in_repository(name), PAGE);
        while let Some(((_, tag), TableRow { value: tagged, .. })) = rows.next().await? {
            let digest = tagged.target()?;
            let (all, blobs) = reached(&manifests, digest);
            let pulled =
                all.iter().chain([&digest]).filter_map(|digest| pulls.get(&(*digest).into()));
            let pulled = pulled
                .chain(pulls.get(&tag.clone().into()))
                .filter_map(PullStatistics::last_use)
                .max();
            tags.push((tag, digest, tagged, pulled, all, blobs));
        }
        // Signatures go with their image.
        let used: HashMap<Digest, u64> = tags
            .iter()
            .flat_map(|(.., tagged, pulled, all, _)| {
                all.iter().map(|digest| (*digest, tagged.stored_unix_ms().max(pulled.unwrap_or(0))))
            })
            .collect();
        inventory.add_untagged(name, &manifests, &pulls, &used);
        let former = self.cooldowns.former_tags(name).await?;
        for (tag, digest, tagged, _, all, blobs) in tags {
            let blobs: Vec<usize> =
                blobs.into_iter().map(|(blob, size)| inventory.number(blob, size)).collect();
            if tagged.provenance() != ImageOrigin::Copied {
                inventory.pin(blobs);
                continue;
            }
            if former.contains(&tag)
                || self.immutable_tags.tag_protection(name, &tag, &digest).await?.prevents_delete
            {
                inventory.hold(&blobs);
                continue;
            }
            let own = used.get(&digest).copied().unwrap_or(tagged.stored_unix_ms());
            let is_attachment = manifests.get(&digest).is_some_and(|needs| needs.is_attachment);
            let subject =
                tag.digest_in_name().filter(|subject| is_attachment && *subject != digest);
            let last_used_unix_ms =
                subject.and_then(|subject| used.get(&subject).copied()).unwrap_or(own);
            // The statistics that the removal compares are those of the tag itself.
            let pulled_unix_ms = tag_pulled_at(&pulls, &tag, digest);
            let decision = TagDecision {
                repository: name.clone(),
                tag: Some(tag),
                digest,
                keeps: false,
                reason: REASON.to_owned(),
                pushed_unix_ms: tagged.pushed_unix_ms,
                pulled_unix_ms,
                is_attached: subject.is_some(),
                needs_confirmation: false,
            };
            inventory.add(decision, last_used_unix_ms, all, blobs);
        }
        Ok(())
    }

    async fn manifests_with_needs(&self, name: &RepositoryName) -> Result<Manifests> {
        let mut manifests = Manifests::new();
        let mut rows =
            self.content.metadata.rows(ManifestTable::after(name, None), MANIFESTS_AT_A_TIME);
        while let Some(((_, digest), row)) = rows.next().await? {
            // One that cannot be read needs nothing that is known, so what it needs may count,
            // and its own tag may go.
            let Ok(parsed) = self.content.parsed_manifest(name, &digest, &row).await else {
                continue;
            };
            let blobs = parsed.blobs.iter().map(|blob| (blob.digest, blob.size)).collect();
            let children = parsed.children.iter().map(|child| child.digest).collect();
            let is_attachment = parsed.is_attachment();
            let is_copied = row.provenance() == ImageOrigin::Copied;
            let needs = ManifestDependencies { blobs, children, is_attachment, is_copied };
            manifests.insert(digest, needs);
        }
        Ok(manifests)
    }
}

/// Marks the copies of a repository that are in use, and their signatures.
fn mark_used(copies: &mut [CopiedImage], used: &HashMap<Digest, u64>) {
    let in_use = copies.iter().filter(|copy| used.contains_key(&copy.decision.digest));
    let parts: HashSet<Digest> =
        in_use.flat_map(|copy| &copy.manifests).chain(used.keys()).copied().collect();
    for CopiedImage { decision, is_in_use, .. } in copies {
        let subject = decision
            .tag
            .as_ref()
            .filter(|_| decision.is_attached)
            .and_then(|tag| tag.digest_in_name());
        *is_in_use = parts.contains(&subject.unwrap_or(decision.digest));
    }
}

/// Returns all manifests of an image, and their blobs with their sizes.
fn reached(manifests: &Manifests, top: Digest) -> (HashSet<Digest>, HashMap<Digest, u64>) {
    let mut all = HashSet::from([top]);
    let mut blobs = HashMap::new();
    let mut left = vec![top];
    while let Some(ManifestDependencies { blobs: needed, children, .. }) =
        left.pop().map(|digest| manifests.get(&digest).cloned().unwrap_or_default())
    {
        blobs.extend(needed);
        left.extend(children.into_iter().filter(|child| all.insert(*child)));
    }
    (all, blobs)
}

impl ImageInventory {
    fn number(&mut self, blob: Digest, size: u64) -> usize {
        let next = self.sizes.len();
        let number = *self.numbers.entry(blob).or_insert(next);
        if number == next {
            self.sizes.push(size);
            self.needed.push(0);
            self.is_pinned.push(false);
        }
        number
    }

    fn pin(&mut self, blobs: Vec<usize>) {
        blobs.into_iter().for_each(|blob| self.is_pinned[blob] = true);
    }

    /// Counts the blobs of a copy that has to stay.
    fn hold(&mut self, blobs: &[usize]) {
        blobs.iter().for_each(|blob| self.needed[*blob] += 1);
    }

    fn add(
        &mut self,
        decision: TagDecision,
        last_used_unix_ms: u64,
        all: HashSet<Digest>,
        blobs: Vec<usize>,
    ) {
        self.hold(&blobs);
        let manifests = all.into_iter().collect();
        self.copies.push(CopiedImage {
            decision,
            last_used_unix_ms,
            is_in_use: false,
            manifests,
            blobs,
        });
    }

    /// Adds the copies that their last use keeps, and that belong to no `tagged` image. An index
    /// stands for its platforms.
    fn add_untagged(
        &mut self,
        name: &RepositoryName,
        manifests: &Manifests,
        pulls: &HashMap<ManifestReference, PullStatistics>,
        tagged: &HashMap<Digest, u64>,
    ) {
        let last_use = |digest: &Digest| pulls.get(&(*digest).into())?.last_use_since_release();
        let kept = || {
            manifests.iter().filter(|&(digest, needs)| {
                needs.is_copied && !tagged.contains_key(digest) && last_use(digest).is_some()
            })
        };
        let listed: HashSet<&Digest> = kept().flat_map(|(_, needs)| &needs.children).collect();
        for (digest, _) in kept().filter(|&(digest, _)| !listed.contains(digest)) {
            let (all, blobs) = reached(manifests, *digest);
            let pulled_unix_ms = all.iter().filter_map(last_use).max();
            let decision = TagDecision {
                repository: name.clone(),
                tag: None,
                digest: *digest,
                keeps: false,
                reason: REASON.to_owned(),
                pushed_unix_ms: 0,
                pulled_unix_ms,
                is_attached: false,
                needs_confirmation: false,
            };
            let blobs = blobs.into_iter().map(|(blob, size)| self.number(blob, size)).collect();
            let last_used_unix_ms = pulled_unix_ms.unwrap_or_default();
            self.add(decision, last_used_unix_ms, all, blobs);
        }
    }

    /// Returns the bytes that copies use, and those that have to go: by repository, with the bytes
    /// that become free.
    fn oldest(mut self, limit: u64) -> (u64, Vec<(RepositoryName, Vec<CopiedImage>, u64)>) {
        let blobs = 0..self.sizes.len();
        let used = blobs
            .filter(|blob| self.needed[*blob] > 0 && !self.is_pinned[*blob])
            .map(|blob| self.sizes[blob])
            .sum();
        let mut left: u64 = used;
        let target = if used > limit { limit - limit / 100 * FREE_PERCENT } else { u64::MAX };
        self.copies.sort_by_key(|copy| (copy.is_in_use, copy.last_used_unix_ms));
        let mut oldest: Vec<(RepositoryName, Vec<CopiedImage>, u64)> = Vec::new();
        for image in self.copies {
            if left <= target {
                break;
            }
            let mut freed = 0;
            for &blob in &image.blobs {
                self.needed[blob] -= 1;
                freed += if self.needed[blob] == 0 && !self.is_pinned[blob] {
                    self.sizes[blob]
                } else {
                    0
                };
            }
            left -= freed;
            match oldest
                .iter_mut()
                .rev()
                .take(1)
                .find(|(repository, ..)| *repository == image.decision.repository)
            {
                Some((_, images, bytes)) => {
                    images.push(image);
                    *bytes += freed;
                }
                None => oldest.push((image.decision.repository.clone(), vec![image], freed)),
            }
        }
        (used, oldest)
    }
}
