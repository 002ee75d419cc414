//! One pass over the tree: adopts what is new since the last one.

use std::{
    collections::{BTreeMap, HashSet},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use zot_graph::{FindingKind, MigrationReport};
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    Error, Result,
    distribution::{
        AdoptionState, CACHE_SIGN, DistributionTree, GITLAB_SIGN, data_path, fingerprint,
        is_inside_tree,
    },
};
use zot_storage::{Engine, tables::rows::ImageOrigin};
use zot_timing::unix_ms;

use super::{
    deletions::follow_deletions,
    images::{ImageReader, MANIFEST_BYTES_MAX, TreeImage, WantedManifest, WantedTag},
    listing::{LayerLinks, TreeRepository},
    notes::{AdoptedContent, AdoptedManifest, AdoptedTag},
    sizes::{TreeBytes, TreeSizes},
    writer::AdoptionWriter,
};

/// Repositories that are read at a time. The links of each are in memory.
pub(super) const REPOSITORIES_AT_A_TIME: usize = 8;

/// Manifests that are read and written together, unless they are large.
const MANIFESTS_AT_A_TIME: usize = 250;

/// How often the notes of finished repositories are written. A pass that is killed repeats the rest.
const NOTES_EVERY: Duration = Duration::from_secs(5);

/// A link that is younger than this may change again without getting another time, in milliseconds.
const SETTLED_AFTER_MS: u64 = 60_000;

/// The units of progress for one repository.
const STEPS: u64 = 1000;

/// The caller's part in a pass.
#[derive(Clone, Copy)]
pub struct AdoptionContext<'a> {
    /// Whether requests for a repository reach this store.
    pub serves: &'a (dyn Fn(&RepositoryName) -> bool + Send + Sync),
    /// Takes the current step, its finished part, and its whole in the same unit.
    pub progress: &'a (dyn Fn(&'static str, u64, u64) + Send + Sync),
}

/// A pass in progress.
pub(super) struct AdoptionPass<'a> {
    pub(super) tree: &'a dyn DistributionTree,
    /// Absent in a dry run.
    engine: Option<&'a Engine>,
    pub(super) cx: AdoptionContext<'a>,
    /// The state with the number of this pass, and the lineage of the rows.
    pub(super) state: AdoptionState,
    is_cache: bool,
    pub(super) sizes: TreeSizes,
    begun_unix_ms: u64,
    /// The manifests that were reported instead of adopted.
    pub(super) rejected: Mutex<HashSet<u128>>,
    done: AtomicU64,
    all: AtomicU64,
}

/// The result for one repository, with its note if that has changed.
type RepositoryOutcome = (MigrationReport, Option<(String, Bytes)>);

impl<'a> AdoptionPass<'a> {
    /// Prepares a pass. Fails if the tree does not know its own tags.
    pub(super) async fn new(
        tree: &'a dyn DistributionTree,
        engine: Option<&'a Engine>,
        cx: AdoptionContext<'a>,
        state: AdoptionState,
    ) -> Result<Self> {
        let signs = tree.stat(vec![GITLAB_SIGN.to_owned(), CACHE_SIGN.to_owned()]).await?;
        let has =
            |at: usize| signs.get(at).is_some_and(|it| it.as_ref().is_some_and(|it| it.is_regular));
        if has(0) {
            return Err(Error::remote(
                format!("adopt Distribution's storage in `{}`", tree.location()),
                format!(
                    "GitLab keeps the tags of this registry in its database (`{GITLAB_SIGN}` exists), so those in the storage are stale or absent: \
                     set `storage.adoptDistribution` to false or use other storage, and copy the images with `zot migrate --from URL`"
                ),
            ));
        }
        Ok(Self {
            tree,
            engine,
            cx,
            is_cache: has(1),
            sizes: TreeSizes::new(state.ended == 0),
            state,
            begun_unix_ms: unix_ms(SystemTime::now()),
            rejected: Mutex::default(),
            done: AtomicU64::new(0),
            all: AtomicU64::new(0),
        })
    }

    /// Lists the repositories that can be adopted, and reports the others.
    pub(super) async fn names(&self, report: &mut MigrationReport) -> Result<Vec<RepositoryName>> {
        let mut names = Vec::new();
        for name in self.tree.repositories(usize::MAX).await? {
            match name.parse::<RepositoryName>() {
                Ok(name) if is_inside_tree(&name) => {
                    report.note(
                        FindingKind::InvalidName,
                        name,
                        "names below `docker/registry/v2` are reserved",
                    );
                }
                Ok(name) if (self.cx.serves)(&name) => names.push(name),
                Ok(_) => {
                    let detail = "`storage.subPaths` routes this repository to another store";
                    report.note(FindingKind::Failed, name, detail);
                }
                Err(error) => report.note(FindingKind::InvalidName, name, error),
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Until this registry serves the images, Distribution decides which exist.
    fn follows_deletions(&self) -> bool {
        !self.state.is_served && self.state.begun > 1
    }

    pub(super) async fn run(&self) -> Result<MigrationReport> {
        let mut report =
            MigrationReport { sources: vec![self.tree.location()], ..Default::default() };
        (self.cx.progress)("listing Distribution's repositories", 0, 0);
        let mut names = self.names(&mut report).await?;
        if let Some(engine) = self.engine.filter(|_| self.follows_deletions() && !names.is_empty())
        {
            // Distribution has no other way to delete a repository than to remove its directory.
            names.extend(engine.content.repository_names().await?);
            names.sort_unstable();
            names.dedup();
        } else if let Some(engine) = self.engine.filter(|_| self.state.is_served) {
            self.warn_of_removed(engine, &names).await?;
        }
        self.all.store(names.len() as u64 * STEPS, Ordering::Relaxed);
        let mut outcomes = stream::iter(names)
            .map(|name| self.repository(name))
            .buffer_unordered(REPOSITORIES_AT_A_TIME);
        let mut notes = Vec::new();
        let mut noted = Instant::now();
        while let Some((found, note)) = outcomes.try_next().await? {
            report.merge(found);
            notes.extend(note);
            if noted.elapsed() >= NOTES_EVERY {
                self.write_notes(std::mem::take(&mut notes)).await?;
                noted = Instant::now();
            }
        }
        self.write_notes(notes).await?;
        Ok(report)
    }

    /// Logs the adopted repositories that are still served although the tree lacks them. They stay,
    /// because a volume that is mounted in part looks the same. `listed` is sorted.
    async fn warn_of_removed(&self, engine: &Engine, listed: &[RepositoryName]) -> Result<()> {
        // In a bucket, each repository that was created here would cost a request.
        if !self.tree.is_local() {
            return Ok(());
        }
        for name in engine.content.repository_names().await? {
            if listed.binary_search(&name).is_err()
                && !self.adopted(&name).await?.manifests.is_empty()
            {
                tracing::warn!(
                    repository = %name,
                    "an adopted repository is gone from Distribution's storage, and is still served; to remove it, delete its manifests through the API"
                );
            }
        }
        Ok(())
    }

    async fn write_notes(&self, notes: Vec<(String, Bytes)>) -> Result<()> {
        let Some(engine) = self.engine.filter(|_| !notes.is_empty()) else { return Ok(()) };
        self.tree.sync().await?;
        self.tree.set_notes(notes).await?;
        engine.layouts.wake();
        Ok(())
    }

    fn advance(&self, steps: u64) {
        let done = self.done.fetch_add(steps, Ordering::Relaxed) + steps;
        (self.cx.progress)(
            "reading Distribution's storage",
            done,
            self.all.load(Ordering::Relaxed),
        );
    }

    pub(super) async fn adopted(&self, name: &RepositoryName) -> Result<AdoptedContent> {
        AdoptedContent::read(self.tree, name, self.state.lineage, self.state.projected).await
    }

    async fn repository(&self, name: RepositoryName) -> Result<RepositoryOutcome> {
        let mut report = MigrationReport::default();
        let mut adopted = self.adopted(&name).await?;
        let mut found = TreeRepository::read(self.tree, &name, &adopted, &mut report).await?;
        let tagged: HashSet<u128> = found.tags.values().map(|it| fingerprint(&it.target)).collect();
        report.repositories = (!found.manifests.is_empty()).into();
        report.tags = found.tags.len() as u64;
        report.untagged_manifests = (found.manifests.len() - tagged.len()) as u64;
        self.forget_pushed_again(&name, &found, &mut adopted).await?;
        let mut is_changed = self.update_times(&found, &mut adopted);
        let mut wanted = wanted_manifests(&found, &adopted);
        let mut steps = STEPS;
        if !wanted.is_empty() {
            if let Some(engine) = self.engine {
                engine.layouts.find_layout(&name).await?;
                engine.layouts.compare_layout(&name).await;
            }
            let layers = match found.layers.take() {
                Some(layers) => layers,
                None => LayerLinks::read(self.tree, &name, &mut report).await?,
            };
            let tree = self.tree;
            let sizes = &self.sizes;
            let is_cache = self.is_cache;
            let reader = ImageReader { tree, sizes, name: &name, layers: &layers, is_cache };
            while !wanted.is_empty() {
                let step = steps / wanted.len().div_ceil(MANIFESTS_AT_A_TIME) as u64;
                let some = wanted.split_off(wanted.len().saturating_sub(MANIFESTS_AT_A_TIME));
                is_changed |= self.adopt(&reader, some, &mut adopted, &mut report).await?;
                steps -= step;
                self.advance(step);
            }
        }
        if let Some(engine) = self.engine.filter(|_| self.follows_deletions()) {
            is_changed |=
                follow_deletions(engine, &name, &found, &mut adopted, &mut report).await?;
        }
        self.advance(steps);
        // The note of a large repository needs their memory.
        drop((found, wanted));
        Ok((report, is_changed.then(|| adopted.to_note(&name, self.state.lineage))))
    }

    /// Whether a later pass can recognize an unchanged link by this time.
    fn is_settled(&self, modified_unix_ms: u64) -> bool {
        modified_unix_ms > 0
            && modified_unix_ms.saturating_add(SETTLED_AFTER_MS) < self.begun_unix_ms
    }

    /// Forgets the tags that were changed here and that Distribution got again with their adopted
    /// image, so that the newer push wins. A copy of the tree renews the times of links too, but a
    /// push leaves the manifest's bytes as old as they were.
    async fn forget_pushed_again(
        &self,
        name: &RepositoryName,
        found: &TreeRepository,
        adopted: &mut AdoptedContent,
    ) -> Result<()> {
        let Some(engine) = self.engine else { return Ok(()) };
        for (tag, link) in &found.tags {
            let Some(known) = adopted.tags.get(tag).copied() else { continue };
            if known.digest != link.target
                || link.modified_unix_ms <= known.modified_unix_ms
                || engine.content.tagged_digest(name, tag).await? == Some(link.target)
            {
                continue;
            }
            let data = data_path(&link.target);
            let files = self.tree.list(data.trim_end_matches("/data"), "data").await?;
            if files.first().is_some_and(|file| file.modified_unix_ms <= known.modified_unix_ms) {
                adopted.tags.remove(tag);
            }
        }
        Ok(())
    }

    /// Notes the new times of tags that have not moved. Returns whether there are any.
    fn update_times(&self, found: &TreeRepository, adopted: &mut AdoptedContent) -> bool {
        let mut is_changed = false;
        for (tag, link) in &found.tags {
            if let Some(known) =
                adopted.tags.get_mut(tag).filter(|known| known.digest == link.target)
            {
                let modified_unix_ms = link.modified_unix_ms;
                let is_settled = self.is_settled(link.modified_unix_ms);
                let updated = AdoptedTag { modified_unix_ms, is_settled, ..*known };
                is_changed |= std::mem::replace(known, updated) != updated;
            }
        }
        is_changed
    }

    /// Adopts some manifests. Returns whether there were any valid ones.
    async fn adopt(
        &self,
        reader: &ImageReader<'_>,
        wanted: Vec<WantedManifest>,
        adopted: &mut AdoptedContent,
        report: &mut MigrationReport,
    ) -> Result<bool> {
        let stored: Vec<Digest> = wanted.iter().map(|it| it.link.target).collect();
        let sizes = self.sizes.get(self.tree, &stored).await?;
        let mut rejected: HashSet<u128> = wanted.iter().map(|it| fingerprint(&it.digest)).collect();
        for batch in batches(wanted, sizes) {
            let (images, blobs) = reader.read(batch, report).await?;
            if let Some(engine) = self.engine.filter(|_| !images.is_empty()) {
                let origin = if self.is_cache { ImageOrigin::Copied } else { ImageOrigin::Pushed };
                let pins = !self.state.are_untagged_released;
                let content = &engine.content;
                let tree = self.tree;
                let name = reader.name;
                AdoptionWriter {
                    content,
                    cache_size: &engine.cache_size,
                    manifest_writer: engine.manifest_writer(),
                    tree,
                    name,
                    origin,
                    pins,
                }
                .write(&images, &blobs, report)
                .await?;
            } else {
                for blob in blobs.iter().filter(|it| reader.layers.count_once(&it.digest)) {
                    report.added_blobs += 1;
                    report.added_bytes = report.added_bytes.saturating_add(blob.size);
                }
                for TreeImage { wanted, .. } in &images {
                    report.added_manifests += u64::from(!wanted.was_adopted);
                    report.added_tags += wanted.tags.len() as u64;
                }
            }
            let pass = self.state.begun;
            for TreeImage { wanted: WantedManifest { digest, tags, .. }, is_incomplete, .. } in
                images
            {
                rejected.remove(&fingerprint(&digest));
                let manifest = adopted.manifests.entry(digest);
                manifest.or_insert(AdoptedManifest { pass, is_incomplete }).is_incomplete =
                    is_incomplete;
                for WantedTag { tag, modified_unix_ms, .. } in tags {
                    let is_settled = self.is_settled(modified_unix_ms);
                    adopted
                        .tags
                        .insert(tag, AdoptedTag { pass, digest, modified_unix_ms, is_settled });
                }
            }
        }
        let has_valid = rejected.len() < stored.len();
        self.rejected.lock().extend(rejected);
        Ok(has_valid)
    }
}

/// Returns the manifests that are new or incomplete, or that have new tags. The untagged ones come
/// last and are adopted first, so that no tag points to an index without its platforms.
fn wanted_manifests(found: &TreeRepository, adopted: &AdoptedContent) -> Vec<WantedManifest> {
    let mut tags: BTreeMap<Digest, Vec<WantedTag>> = BTreeMap::new();
    for (tag, link) in &found.tags {
        let adopted = adopted.tags.get(tag).map(|known| known.digest);
        if adopted != Some(link.target) {
            let wanted =
                WantedTag { tag: tag.clone(), modified_unix_ms: link.modified_unix_ms, adopted };
            tags.entry(link.target).or_insert_with(|| Vec::with_capacity(1)).push(wanted);
        }
    }
    let mut wanted = Vec::new();
    for (digest, link) in &found.manifests {
        let known = adopted.manifests.get(digest);
        let tags = tags.remove(digest).unwrap_or_default();
        if !tags.is_empty() || known.is_none_or(|known| known.is_incomplete) {
            wanted.push(WantedManifest {
                digest: *digest,
                link: *link,
                tags,
                was_adopted: known.is_some(),
            });
        }
    }
    wanted.sort_unstable_by_key(|manifest| (manifest.tags.is_empty(), manifest.digest));
    wanted
}

/// Divides manifests so that each batch has about as many bytes as the largest manifest, at most.
fn batches(
    wanted: Vec<WantedManifest>,
    sizes: Vec<TreeBytes>,
) -> Vec<Vec<(WantedManifest, TreeBytes)>> {
    let mut batches = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for (manifest, found) in wanted.into_iter().zip(sizes).rev() {
        if let TreeBytes::Size(size) = found {
            bytes += size.min(MANIFEST_BYTES_MAX);
        }
        batch.push((manifest, found));
        if bytes >= MANIFEST_BYTES_MAX {
            batches.push(std::mem::take(&mut batch));
            bytes = 0;
        }
    }
    batches.extend((!batch.is_empty()).then_some(batch));
    batches
}
