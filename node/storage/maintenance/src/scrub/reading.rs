//! Reads and hashes stored bytes, with a rate limit.

use std::{
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::StreamExt;
use rustix::io::Errno;
use zot_oci::{Digest, DigestHasher, Manifest, RepositoryName};
use zot_ports::{Error, Result, blobs::in_memory, drivers::Progress, metadata::RowKey};
use zot_storage::tables::{LinkTable, ManifestTable, rows::ManifestRow};

use super::{
    Scrubber,
    stored_content::{StoredContent, StoredContentLocation},
};

/// The slowest and the fastest that content is read in the background, in bytes per second.
const BYTES_PER_SECOND: (u64, u64) = (8 << 20, 64 << 20);

/// A round takes this part of the time until the next one, so that it ends in time although the
/// store grows.
const SHARE_OF_TIME: u64 = 2;

/// The pause after a piece is at least this many times as long as reading it took. So a busy disk
/// or network is left to clients.
const PAUSE_FACTOR: u32 = 3;

/// The damage of stored bytes. Its text is that of zot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ContentDamage {
    /// The bytes are not there.
    Missing,
    /// There are other bytes than were stored.
    Different,
    /// The disk cannot read them.
    Unreadable,
}

impl fmt::Display for ContentDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Missing => "blob not found",
            Self::Different => "bad blob digest",
            Self::Unreadable => "blob cannot be read from the disk",
        })
    }
}

/// The result of checking some content.
#[derive(Debug, Clone, Copy)]
pub(super) enum ScrubFinding {
    Good,
    Damaged(ContentDamage),
    /// It is a manifest, and its repository lacks this blob.
    Lacks(Digest),
}

/// How fast content is read. Clones count together.
#[derive(Clone)]
pub(super) struct ScrubPace<'a> {
    /// No limit if there is none.
    bytes_per_second: Option<u64>,
    read: Arc<AtomicU64>,
    all: u64,
    progress: Progress<'a>,
}

impl<'a> ScrubPace<'a> {
    /// Reads `all` bytes well before the next round begins.
    pub(super) fn background(all: u64, every: Duration) -> Self {
        let (least, most) = BYTES_PER_SECOND;
        let needed = all.saturating_mul(SHARE_OF_TIME) / every.as_secs().max(1);
        Self {
            bytes_per_second: Some(needed.clamp(least, most)),
            read: Arc::default(),
            all,
            progress: &|_, _| {},
        }
    }

    /// Reads as fast as possible.
    pub(super) fn full(all: u64, progress: Progress<'a>) -> Self {
        Self { bytes_per_second: None, read: Arc::default(), all, progress }
    }

    /// Notes that reading some bytes took so long, and pauses if that was too fast.
    async fn note(&self, bytes: usize, took: Duration) {
        let read = self.read.fetch_add(bytes as u64, Ordering::Relaxed) + bytes as u64;
        (self.progress)(read as usize, self.all.max(read) as usize);
        if let Some(bytes_per_second) = self.bytes_per_second {
            let due = Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
            tokio::time::sleep(due.saturating_sub(took).max(took * PAUSE_FACTOR)).await;
        }
    }
}

impl Scrubber {
    /// Checks content. Damage is confirmed by a second reading, since the memory or the network may
    /// have been at fault.
    pub(super) async fn check(
        &self,
        stored: &StoredContent,
        pace: &ScrubPace<'_>,
    ) -> Result<ScrubFinding> {
        if self.flaw(stored, pace).await?.is_some()
            && let Some(flaw) = self.flaw(stored, pace).await?
        {
            return Ok(ScrubFinding::Damaged(flaw));
        }
        match &stored.key {
            RowKey::Manifest(name, digest) => Ok(self
                .lacking(name, digest)
                .await?
                .map_or(ScrubFinding::Good, ScrubFinding::Lacks)),
            _ => Ok(ScrubFinding::Good),
        }
    }

    /// The damage of stored bytes, if there is any. Fails if the store cannot tell.
    pub(super) async fn flaw(
        &self,
        stored: &StoredContent,
        pace: &ScrubPace<'_>,
    ) -> Result<Option<ContentDamage>> {
        let error = match self.hashed(stored, pace).await {
            Ok(found) => return Ok((found != stored.digest).then_some(ContentDamage::Different)),
            Err(error) => error,
        };
        match (&error, &stored.location) {
            (Error::Damaged { .. }, StoredContentLocation::Store(at)) => {
                Ok(Some(if self.content.blobs.size(at).await?.is_some() {
                    ContentDamage::Different
                } else {
                    ContentDamage::Missing
                }))
            }
            (Error::File { source, .. }, _) if source.kind() == io::ErrorKind::NotFound => {
                Ok(Some(ContentDamage::Missing))
            }
            (Error::File { source, .. }, _)
                if source.raw_os_error() == Some(Errno::IO.raw_os_error()) =>
            {
                Ok(Some(ContentDamage::Unreadable))
            }
            _ => Err(error),
        }
    }

    async fn hashed(&self, stored: &StoredContent, pace: &ScrubPace<'_>) -> Result<Digest> {
        let algorithm = stored.digest.algorithm();
        let at = match &stored.location {
            StoredContentLocation::Row(bytes) => return Ok(Digest::of(algorithm, bytes)),
            StoredContentLocation::Store(at) => at,
        };
        let mut hasher = DigestHasher::new(algorithm);
        if stored.size == 0 {
            let is_there = self.content.blobs.size(at).await? == Some(0);
            return if is_there {
                Ok(hasher.finish())
            } else {
                Err(Error::damaged(format!("blob {}", at.as_str()), "it should be empty"))
            };
        }
        let mut begun = Instant::now();
        let mut pieces = in_memory(self.content.blobs.read_original(at, stored.size).await?);
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            hasher.update(&piece);
            pace.note(piece.len(), begun.elapsed()).await;
            begun = Instant::now();
        }
        Ok(hasher.finish())
    }

    /// A blob that a manifest needs and that its repository does not have. A rebuild of damaged
    /// metadata may have left it out.
    async fn lacking(&self, name: &RepositoryName, digest: &Digest) -> Result<Option<Digest>> {
        let Some(row) = self.content.manifest_row(name, digest).await? else { return Ok(None) };
        let bytes = self
            .content
            .manifest_bytes(name, digest, &ManifestRow { damaged: false, ..row.clone() })
            .await?;
        // It was parsed when it was pushed. If this release does not know its type, it has no blobs
        // to look for.
        let Ok(manifest) = Manifest::parse_served(&row.info(*digest)?.media_type, &bytes) else {
            return Ok(None);
        };
        // The content of an artifact may be a manifest.
        let keys = manifest.blobs.iter().flat_map(|blob| {
            [LinkTable::key(name, &blob.digest).raw, ManifestTable::key(name, &blob.digest).raw]
        });
        let found = self.content.metadata.get_many(&keys.collect::<Vec<_>>()).await?;
        let mut blobs = manifest.blobs.iter().zip(found.chunks(2));
        let Some((lacking, _)) = blobs.find(|(_, rows)| rows.iter().all(Option::is_none)) else {
            return Ok(None);
        };
        // The image may have been deleted meanwhile, with its blobs.
        let is_there = self.content.manifest_row(name, digest).await?.is_some();
        Ok(is_there.then_some(lacking.digest))
    }
}
