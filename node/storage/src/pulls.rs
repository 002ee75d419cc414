//! Pull statistics: how often and when each tag and manifest was pulled.
//!
//! A `GET` of a manifest is a pull. A `HEAD` is not, but one by a container runtime is a *use*, which
//! keeps the image as a pull does. Requests count in memory and wait for nothing.
//! Every few seconds, a task adds the counts to rows, and a crash loses those since then. Several
//! members may count pulls of one image: each adds to the row that it read, and starts over if the
//! row has changed.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use zot_contract::{CallSubject, StoredManifest};
use zot_macros::boxed;
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName, Tag};
use zot_ports::metadata::{MetadataStore, RowKey, retry_conflicts};
use zot_runtime::telemetry::chain;

use crate::{
    ContentStore, Result,
    tables::{PullsTable, image_key, rows::PullsRow},
};

/// Maps in memory. A request uses one that no other thread is using.
const MAPS: usize = 16;

/// The most tags and manifests in one map: 15 MiB for all of them. Pulls of further ones are not
/// counted until the map is written to rows.
const COUNTED_MAX: usize = 3584;

/// The pause between two writes. A remote store charges for each row, and an image that is pulled
/// all the time costs two rows each time.
const SAVE_EVERY: Duration = Duration::from_secs(5);

/// The longest pause. Writing takes at most a twentieth of the time, as long as this allows it.
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(30);

/// The most rows in one transaction, so that pushes do not wait for long.
const ROWS_AT_A_TIME: usize = 250;

/// Rows read at a time.
const PAGE: usize = 1000;

/// How often and when a tag or a manifest was pulled.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct PullStatistics {
    /// The number of pulls.
    pub count: u64,
    /// The last one, in milliseconds since the Unix epoch.
    pub last_unix_ms: u64,
    /// The user who made it, if it had one.
    pub last_by: Option<Arc<str>>,
    /// The last use that was no pull; zero if there was none.
    pub used_unix_ms: u64,
    /// Uses up to this time do not keep a cached image without a tag.
    pub released_unix_ms: u64,
}

impl PullStatistics {
    /// The last pull or other use, in milliseconds since the Unix epoch.
    pub fn last_use(&self) -> Option<u64> {
        Some(self.last_unix_ms.max(self.used_unix_ms)).filter(|last| *last > 0)
    }

    /// The same, unless the image was released since.
    pub fn last_use_since_release(&self) -> Option<u64> {
        self.last_use().filter(|last| *last > self.released_unix_ms)
    }

    fn add(&mut self, other: Self) {
        self.used_unix_ms = self.used_unix_ms.max(other.used_unix_ms);
        self.released_unix_ms = self.released_unix_ms.max(other.released_unix_ms);
        self.count = self.count.saturating_add(other.count);
        if other.last_unix_ms >= self.last_unix_ms {
            (self.last_unix_ms, self.last_by) = (other.last_unix_ms, other.last_by);
        }
    }

    fn row(self) -> PullsRow {
        let last_by = self.last_by.as_deref().unwrap_or_default().to_owned();
        let Self { count, last_unix_ms, used_unix_ms, released_unix_ms, .. } = self;
        PullsRow { count, last_unix_ms, last_by, used_unix_ms, released_unix_ms }
    }
}

impl From<PullsRow> for PullStatistics {
    fn from(row: PullsRow) -> Self {
        let PullsRow { count, last_unix_ms, last_by, used_unix_ms, released_unix_ms } = row;
        let last_by = Some(last_by).filter(|name| !name.is_empty()).map(Arc::from);
        Self { count, last_unix_ms, last_by, used_unix_ms, released_unix_ms }
    }
}

/// A tag or a manifest of a repository.
type Pulled = (RepositoryName, ManifestReference);

/// Pulls that are not in rows yet.
#[derive(Debug, Default)]
struct PullCounts {
    maps: [Mutex<HashMap<Pulled, PullStatistics>>; MAPS],
    /// Pulls that are being written. They stay here until the store has acknowledged them.
    unsaved: tokio::sync::Mutex<HashMap<Pulled, PullStatistics>>,
    /// Pulls for which there was no room.
    uncounted: AtomicU64,
}

impl PullCounts {
    /// Counts one pull of a manifest and of the tag that led to it. If another thread is using the
    /// `first` map, takes the next one.
    fn count(&self, first: usize, pulled: impl Iterator<Item = Pulled>, pull: &PullStatistics) {
        let (before, from) = self.maps.split_at(first % MAPS);
        let Some(mut map) = from.iter().chain(before).find_map(Mutex::try_lock) else {
            self.uncounted.fetch_add(1, Ordering::Relaxed);
            return;
        };
        for pulled in pulled {
            if map.len() < COUNTED_MAX || map.contains_key(&pulled) {
                map.entry(pulled).or_default().add(pull.clone());
            } else {
                self.uncounted.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Moves counted pulls to the unsaved ones, as far as there is room.
    fn gather(&self, unsaved: &mut HashMap<Pulled, PullStatistics>) {
        for map in &self.maps {
            if unsaved.len() >= MAPS * COUNTED_MAX {
                return;
            }
            let counted = std::mem::take(&mut *map.lock());
            counted
                .into_iter()
                .for_each(|(pulled, pulls)| unsaved.entry(pulled).or_default().add(pulls));
        }
    }

    /// Adds what this process has counted to the rows.
    async fn save(&self, metadata: &dyn MetadataStore) -> Result<()> {
        let mut unsaved = self.unsaved.lock().await;
        self.gather(&mut unsaved);
        while !unsaved.is_empty() {
            let some = unsaved.iter().take(ROWS_AT_A_TIME.min(metadata.changes_max()));
            let some: Vec<(Pulled, PullStatistics)> =
                some.map(|(pulled, pulls)| (pulled.clone(), pulls.clone())).collect();
            retry_conflicts(|| add_pulls(metadata, &some)).await?;
            for (pulled, _) in &some {
                unsaved.remove(pulled);
            }
        }
        Ok(())
    }
}

/// Counts the pulls of a store. Clones share the counts.
#[derive(Debug, Clone)]
pub struct PullLog {
    pub(crate) content: ContentStore,
    counts: Arc<PullCounts>,
}

impl PullLog {
    pub(crate) fn new(content: ContentStore) -> Self {
        Self { content, counts: Arc::default() }
    }

    /// Counts pulls of a manifest without a subject, for its digest and for the tag that the
    /// client used. Signatures under cosign's tags are no images.
    pub(crate) fn count_pulls(
        &self,
        subject: &CallSubject,
        repository: &RepositoryName,
        reference: &ManifestReference,
        StoredManifest { info, bytes }: &StoredManifest,
        count: u64,
    ) {
        let (tag, digest) = (
            if let ManifestReference::Tag(tag) = reference { Some(tag) } else { None },
            &info.digest,
        );
        let is_attached = |tag: &Tag| {
            Manifest::parse_served(&info.media_type, bytes)
                .is_ok_and(|manifest| manifest.attached_to(digest, tag).is_some())
        };
        if tag.filter(|tag| tag.digest_in_name().is_some()).is_some_and(is_attached) {
            return;
        }
        let pulled = tag
            .cloned()
            .map(ManifestReference::Tag)
            .into_iter()
            .chain([ManifestReference::Digest(*digest)]);
        let first = digest.value().first().copied().map_or(0, usize::from);
        let last_by = match subject {
            CallSubject::Anonymous => None,
            CallSubject::User(name) => Some(Arc::clone(name)),
        };
        let last_unix_ms = self.content.wall.unix_ms();
        let pull = PullStatistics { count, last_unix_ms, last_by, ..PullStatistics::default() };
        self.counts.count(first, pulled.map(|reference| (repository.clone(), reference)), &pull);
    }

    /// Notes a use of a manifest that is no pull. The last use of a tag includes that of its
    /// manifest.
    pub(crate) fn note_use(&self, repository: &RepositoryName, digest: &Digest) {
        let used_unix_ms = self.content.wall.unix_ms();
        let first = digest.value().first().copied().map_or(0, usize::from);
        let used = std::iter::once((repository.clone(), (*digest).into()));
        self.counts.count(
            first,
            used,
            &PullStatistics { used_unix_ms, ..PullStatistics::default() },
        );
    }

    /// Writes pull statistics every few seconds, until the future is dropped.
    #[boxed]
    pub async fn keep_saving_pulls(&self) {
        let (mut pause, mut is_failing) = (SAVE_EVERY, false);
        loop {
            sleep(pause).await;
            let begun = Instant::now();
            let saved = self.save_pulls().await;
            pause = (begun.elapsed() * 20).clamp(SAVE_EVERY, SAVE_PAUSE_MAX);
            if let Err(error) = saved.as_ref().map_err(|error| chain(error).to_string())
                && !is_failing
            {
                tracing::warn!(%error, "could not write pull statistics: they stay in memory until the metadata store accepts them");
            }
            is_failing = saved.is_err();
            let uncounted = self.counts.uncounted.swap(0, Ordering::Relaxed);
            if uncounted > 0 {
                tracing::warn!(
                    uncounted,
                    "some pulls are missing from the statistics, because clients pulled too many images at once"
                );
            }
        }
    }

    /// Writes the pulls that this process has counted.
    pub async fn save_pulls(&self) -> Result<()> {
        self.counts.save(self.content.metadata.as_ref()).await
    }

    /// Returns the pulls of a repository's tags and manifests. It takes some seconds until a pull
    /// is among them.
    pub async fn pulls(
        &self,
        repository: &RepositoryName,
    ) -> Result<HashMap<ManifestReference, PullStatistics>> {
        let rows =
            self.content.metadata.rows(PullsTable::in_repository(repository), PAGE).all().await?;
        Ok(rows.into_iter().map(|((_, reference), row)| (reference, row.value.into())).collect())
    }

    /// Returns when any of these tags and manifests was used last, as far as that is in rows.
    pub async fn last_pull(
        &self,
        repository: &RepositoryName,
        references: &[ManifestReference],
    ) -> Result<Option<u64>> {
        let rows = self
            .content
            .metadata
            .read_many(references.iter().map(|reference| PullsTable::key(repository, reference)))
            .await?;
        Ok(rows.into_iter().filter_map(|row| PullStatistics::from(row?.value).last_use()).max())
    }

    /// Returns the last use of a manifest, unless it was released since.
    pub(crate) async fn last_use_since_release(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<u64>> {
        let row =
            self.content.metadata.value(PullsTable::key(repository, &(*digest).into())).await?;
        Ok(row.and_then(|row| PullStatistics::from(row).last_use_since_release()))
    }

    /// Notes that uses of a manifest up to a time no longer keep it.
    pub(crate) async fn note_release(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        released_unix_ms: u64,
    ) -> Result<()> {
        let released = PullStatistics { released_unix_ms, ..PullStatistics::default() };
        let change = [((repository.clone(), (*digest).into()), released)];
        retry_conflicts(|| add_pulls(self.content.metadata.as_ref(), &change)).await
    }
}

/// Adds pulls to their rows. Returns `false` after a conflict.
async fn add_pulls(
    metadata: &dyn MetadataStore,
    some: &[(Pulled, PullStatistics)],
) -> Result<bool> {
    let key = |(name, reference): &Pulled| PullsTable::key(name, reference);
    let rows = metadata.read_many(some.iter().map(|(pulled, _)| key(pulled))).await?;
    let mut sums = Vec::new();
    let mut first = Vec::new();
    for ((pulled, pulls), row) in some.iter().zip(rows) {
        let Some(row) = row else {
            first.push((pulled, pulls));
            continue;
        };
        let mut sum = PullStatistics::from(row.value.clone());
        sum.add(pulls.clone());
        sums.push(row.replace(&sum.row()));
    }
    // Garbage collection may have removed the image since, together with its statistics.
    let images: Vec<RowKey> =
        first.iter().map(|((name, reference), _)| image_key(name, reference)).collect();
    let images = if images.is_empty() { Vec::new() } else { metadata.get_many(&images).await? };
    for ((pulled, pulls), _) in first.into_iter().zip(images).filter(|(_, image)| image.is_some()) {
        sums.push(key(pulled).create(&pulls.clone().row()));
    }
    Ok(sums.is_empty() || metadata.apply(sums).await?)
}
