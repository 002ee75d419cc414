//! Scrub: reads and hashes everything that is stored, to find damage before a client does.
//!
//! A *round* goes through the rows that hold bytes or say where they are, in the order of the
//! store, and saves its position. So the bytes that were not checked for the longest time come
//! next, also after a restart or on another node. Shared bytes are read once, however many
//! repositories have them.
//!
//! | file | does |
//! |---|---|
//! | `stored_content.rs` | says which bytes belong to a row |
//! | `reading.rs` | reads and hashes them, with a rate limit |
//! | `damage.rs` | marks damaged bytes, so that they are not served |
//! | `mend.rs` | repairs damaged bytes from another copy |
//! | `images.rs` | names the images that need damaged content |
//! | `presence.rs` | checks that the bytes of one blob exist, for a restore |
//! | `latest.rs` | checks what was stored last, after a power cut |
//!
//! # Marks
//!
//! The row of a damaged blob gets a mark, and then the links of all repositories to it. A request
//! reads the link anyway, so healthy content costs no further reads. The responses for a marked
//! link are:
//!
//! - *GET*: a failure, as for a blob whose file has the wrong size.
//! - *HEAD*: the blob is unknown. So the next push sends it, and replaces its row. A pull-through
//!   cache fetches it again.
//!
//! A link whose mark is out of date corrects itself when it is read: only the blob's row decides. A
//! push of a manifest may have read a link before it was marked, and write it back without the
//! mark. So [`Scrubber::settle_damaged`] marks the links again a little later.

mod damage;
mod images;
mod latest;
mod mend;
mod presence;
mod reading;
mod stored_content;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    ops::AddAssign,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt, stream};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    Error, Result,
    drivers::Progress,
    metadata::{Row, RowCursor, RowKey, RowKind, WALKED_ROWS},
};
use zot_runtime::telemetry::chain;
use zot_storage::{
    ContentStore, Engine, ImageLayouts,
    format::complete_version,
    tables::{ScrubTable, rows::ProgressRow},
};

use mend::RepairSources;
use reading::{ScrubFinding, ScrubPace};
use stored_content::{StoredContent, StoredContentLocation};

pub use presence::ContentPresence;
pub use reading::ContentDamage;

/// The steps of a round, in order. Deleted manifests are checked if a user restores them.
const STEPS: [RowKind; 3] = [RowKind::Blobs, RowKind::Links, RowKind::Manifests];

/// How often the position is saved within a result page of rows.
const SAVE_EVERY: Duration = Duration::from_secs(60);

/// Blobs that a round at full speed reads at a time.
const BLOBS_AT_A_TIME: usize = 4;

/// How many blobs in a row may be damaged, or may fail to be read. If there are more, the storage
/// itself is at fault.
const DAMAGED_IN_A_ROW_MAX: usize = 100;
const FAILED_IN_A_ROW_MAX: usize = 10;

/// Images that the log names for one damaged blob. A base layer may be in very many.
const NAMED_MAX: usize = 1000;

/// The result of a round, or of a part of it.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct ScrubResult {
    /// Blobs and manifests that were read.
    pub read: usize,
    /// Those that are damaged.
    pub damaged: usize,
    /// Those that were damaged and were stored again from another copy.
    pub mended: usize,
}

impl AddAssign for ScrubResult {
    fn add_assign(&mut self, other: Self) {
        self.read += other.read;
        self.damaged += other.damaged;
        self.mended += other.mended;
    }
}

/// An image after a round.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScrubbedImage {
    /// Its repository.
    pub repository: RepositoryName,
    /// Its tag, or the manifest's digest if it has none.
    pub tag: String,
    /// The state of the content that it needs.
    pub health: ImageHealth,
}

/// The state of the content that an image needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImageHealth {
    /// All of it is good.
    Good,
    /// This blob or manifest is damaged.
    Damaged(Digest, ContentDamage),
    /// This blob or manifest could not be read, for this reason. That may be temporary, so it is
    /// not marked as damaged.
    Unreadable(Digest, String),
}

/// Images that are not good, by repository and tag.
type Affected = BTreeMap<(RepositoryName, String), ImageHealth>;

/// A round, or a part of it.
struct ScrubRound<'a> {
    scrubber: &'a Scrubber,
    pace: ScrubPace<'a>,
    /// When to stop, with the position saved; never without it.
    until: Option<Instant>,
    scrubbed: ScrubResult,
    damaged_in_a_row: usize,
    failed_in_a_row: usize,
    /// The images that are not good, if the caller wants them.
    affected: Option<Affected>,
}

/// Checks and repairs the content of a store.
#[derive(Debug, Clone)]
pub struct Scrubber {
    content: ContentStore,
    layouts: Arc<ImageLayouts>,
}

impl Scrubber {
    /// Works on the store of an engine that has all its options.
    pub fn new(engine: &Engine) -> Self {
        Self { content: engine.content.clone(), layouts: engine.layouts.clone() }
    }

    /// Continues the current round for at most `run_for`. The next one begins `every` so often.
    /// Reads so slowly that clients do not notice.
    #[boxed]
    pub async fn scrub(&self, every: Duration, run_for: Duration) -> Result<ScrubResult> {
        let until = Instant::now() + run_for;
        let mut position =
            self.content.metadata.value(ScrubTable::key()).await?.unwrap_or_default();
        let is_over = position.cursor.is_empty() && position.step == 0 && position.last.is_empty();
        let age_ms = self.content.wall.unix_ms().saturating_sub(position.begun_unix_ms);
        if is_over && u128::from(age_ms) < every.as_millis()
            || complete_version(self.content.metadata.as_ref()).await?.is_none()
        {
            return Ok(ScrubResult::default());
        }
        if is_over {
            (position.begun_unix_ms, position.bytes) =
                (self.content.wall.unix_ms(), self.stored_bytes().await?);
            self.save_position(&position).await?;
        }
        let mut round =
            ScrubRound::new(self, ScrubPace::background(position.bytes, every), Some(until));
        // Only a round that began in this call knows all images that are not good.
        round.affected =
            (is_over && tracing::enabled!(tracing::Level::DEBUG)).then(Affected::default);
        let is_done = round.run(position).await?;
        if let Some(affected) = round.affected.take().filter(|_| is_done) {
            self.log_good_images(affected).await?;
        }
        Ok(round.scrubbed)
    }

    /// Checks everything at full speed. Reports the progress in bytes. Returns all images, by
    /// repository and tag.
    #[boxed]
    pub async fn scrub_now(
        &self,
        progress: Progress<'_>,
    ) -> Result<(ScrubResult, Vec<ScrubbedImage>)> {
        let mut round =
            ScrubRound::new(self, ScrubPace::full(self.stored_bytes().await?, progress), None);
        round.affected = Some(Affected::default());
        round.run(ProgressRow::default()).await?;
        let images = self.scrubbed_images(round.affected.unwrap_or_default()).await?;
        Ok((round.scrubbed, images))
    }

    /// Logs each good image, in zot's words. Operators look for them after a change of the
    /// configuration.
    async fn log_good_images(&self, affected: Affected) -> Result<()> {
        for ScrubbedImage { repository, tag, health } in self.scrubbed_images(affected).await? {
            if health == ImageHealth::Good {
                tracing::debug!(component = "scrub", image = %repository, tag, status = "ok", "blobs/manifest ok");
            }
        }
        Ok(())
    }

    async fn save_position(&self, position: &ProgressRow) -> Result<()> {
        self.content.metadata.apply([ScrubTable::key().put(position)]).await.map(drop)
    }

    /// The size of everything that a round reads.
    async fn stored_bytes(&self) -> Result<u64> {
        let mut bytes = 0;
        for kind in STEPS {
            let mut rows = self.content.metadata.scan_all(kind, WALKED_ROWS);
            while let Some((key, row)) = rows.next().await? {
                bytes += StoredContent::from_row(key, row)?.map_or(0, |stored| stored.size);
            }
        }
        Ok(bytes)
    }
}

impl<'a> ScrubRound<'a> {
    fn new(scrubber: &'a Scrubber, pace: ScrubPace<'a>, until: Option<Instant>) -> Self {
        Self {
            scrubber,
            pace,
            until,
            scrubbed: ScrubResult::default(),
            damaged_in_a_row: 0,
            failed_in_a_row: 0,
            affected: None,
        }
    }

    /// Goes on from a position to the end of the round, or until it is time to stop. Returns
    /// whether it reached the end.
    async fn run(&mut self, mut position: ProgressRow) -> Result<bool> {
        while let Some(kind) = STEPS.get(position.step as usize) {
            let after =
                (!position.cursor.is_empty()).then(|| RowCursor::new(position.cursor.clone()));
            let (rows, next) = self.scrubber.content.metadata.walk(*kind, after.as_ref()).await?;
            if !self.check_page(rows, &mut position).await? {
                return self.save(&position).await.map(|()| false);
            }
            position.last = Bytes::new();
            match next {
                Some(next) => position.cursor = Bytes::copy_from_slice(next.as_bytes()),
                None => (position.cursor, position.step) = (Bytes::new(), position.step + 1),
            }
            self.save(&position).await?;
        }
        // Last, so that damaged content is marked and stays out of the layouts.
        if let Err(error) = self.scrubber.layouts.repair_all().await {
            tracing::warn!(component = "scrub", error = %chain(&error), "could not check the image layouts; the next round tries again");
        }
        (position.step, position.ended_unix_ms) = (0, self.scrubber.content.wall.unix_ms());
        self.save(&position).await.map(|()| true)
    }

    /// Checks the rows of a result page after the last one that was checked. Returns whether it
    /// reached the end of the page.
    async fn check_page(
        &mut self,
        rows: Vec<(RowKey, Row)>,
        position: &mut ProgressRow,
    ) -> Result<bool> {
        let mut rows: Vec<(Vec<u8>, RowKey, Row)> =
            rows.into_iter().map(|(key, row)| (key.encode(), key, row)).collect();
        // A walk has no order. With one, a single key says how far the result page is.
        rows.sort_unstable_by(|(one, ..), (other, ..)| one.cmp(other));
        rows.retain(|(encoded, ..)| *encoded > position.last);
        let scrubber = self.scrubber;
        let pace = self.pace.clone();
        let at_a_time = if self.until.is_some() { 1 } else { BLOBS_AT_A_TIME };
        let checking = stream::iter(rows).map(|(encoded, key, row)| {
            let pace = &pace;
            async move {
                let Some(stored) = StoredContent::from_row(key, row)? else {
                    return Ok((encoded, None));
                };
                let finding = scrubber.check(&stored, pace).await;
                Ok::<_, Error>((encoded, Some((stored, finding))))
            }
        });
        let mut checking = std::pin::pin!(checking.buffered(at_a_time));
        let mut saved = Instant::now();
        while let Some(checked) = checking.next().await {
            let (encoded, checked) = checked?;
            position.last = encoded.into();
            let Some((stored, finding)) = checked else { continue };
            self.conclude(&stored, finding).await?;
            if self.until.is_some_and(|until| Instant::now() >= until) {
                return Ok(false);
            }
            if saved.elapsed() >= SAVE_EVERY {
                self.save(position).await?;
                saved = Instant::now();
            }
        }
        Ok(true)
    }

    /// Saves the position, unless the round is an extra one.
    async fn save(&self, position: &ProgressRow) -> Result<()> {
        if self.until.is_some() { self.scrubber.save_position(position).await } else { Ok(()) }
    }

    /// Acts on the result of a check. Fails if so much is wrong that the storage itself must be at
    /// fault.
    async fn conclude(
        &mut self,
        stored: &StoredContent,
        finding: Result<ScrubFinding>,
    ) -> Result<()> {
        self.scrubbed.read += 1;
        let finding = match finding {
            Err(error) if self.failed_in_a_row >= FAILED_IN_A_ROW_MAX => return Err(error),
            Err(error) => {
                self.failed_in_a_row += 1;
                let reason = chain(&error).to_string();
                tracing::warn!(component = "scrub", digest = %stored.digest, error = %reason, "could not check content; the next round tries again");
                return self.note_unreadable(stored, &reason).await;
            }
            Ok(finding) => finding,
        };
        self.failed_in_a_row = 0;
        match finding {
            ScrubFinding::Good => {
                // Bytes in rows say nothing about a remote store. On a disk, files and rows are in
                // one directory.
                if matches!(stored.location, StoredContentLocation::Store(_))
                    || self.scrubber.content.blobs.staging().reuses_names
                {
                    self.damaged_in_a_row = 0;
                }
                self.scrubber.clear(stored).await
            }
            ScrubFinding::Lacks(blob) => self.report(stored, &blob, ContentDamage::Missing).await,
            ScrubFinding::Damaged(flaw) => {
                self.damaged_in_a_row += 1;
                if self.damaged_in_a_row > DAMAGED_IN_A_ROW_MAX {
                    let reason = format!(
                        "{DAMAGED_IN_A_ROW_MAX} consecutive blobs are damaged or missing; is this the right storage?"
                    );
                    return Err(Error::damaged("storage", reason));
                }
                self.treat(stored, flaw).await
            }
        }
    }

    /// Stores damaged content again from another copy, or marks it if there is none.
    async fn treat(&mut self, stored: &StoredContent, flaw: ContentDamage) -> Result<()> {
        if self.scrubber.mend(stored, RepairSources::Everywhere).await? {
            self.scrubbed.mended += 1;
            tracing::warn!(component = "scrub", digest = %stored.digest, error = %flaw, "repaired damaged content from another copy");
            return Ok(());
        }
        // Otherwise it was pushed again or removed meanwhile.
        if self.scrubber.mark(stored).await? {
            self.report(stored, &stored.digest, flaw).await
        } else {
            Ok(())
        }
    }

    /// Notes the images that need content which could not be read, if the caller wants them. Those
    /// that are damaged stay so.
    async fn note_unreadable(&mut self, stored: &StoredContent, reason: &str) -> Result<()> {
        let Some(affected) = &mut self.affected else { return Ok(()) };
        for repository in self.scrubber.repositories_with(stored).await? {
            for tag in self.scrubber.images_with(&repository, &stored.digest).await? {
                let health = ImageHealth::Unreadable(stored.digest, reason.to_owned());
                affected.entry((repository.clone(), tag)).or_insert(health);
            }
        }
        Ok(())
    }

    /// Logs the images that need some content. `blob` is what is wrong with it.
    async fn report(
        &mut self,
        stored: &StoredContent,
        blob: &Digest,
        flaw: ContentDamage,
    ) -> Result<()> {
        self.scrubbed.damaged += 1;
        let mut images = 0;
        for repository in self.scrubber.repositories_with(stored).await? {
            for tag in self.scrubber.images_with(&repository, &stored.digest).await? {
                images += 1;
                if images <= NAMED_MAX {
                    tracing::warn!(
                        component = "scrub", image = %repository, tag, status = "affected", "affected blob" = blob.hex(), error = %flaw,
                        "blobs/manifest affected"
                    );
                }
                if let Some(affected) = &mut self.affected {
                    affected.insert((repository.clone(), tag), ImageHealth::Damaged(*blob, flaw));
                }
            }
        }
        if images == 0 || images > NAMED_MAX {
            tracing::warn!(component = "scrub", digest = %blob, error = %flaw, images, "damaged content that {images} images need");
        }
        Ok(())
    }
}
