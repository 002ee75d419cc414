//! Scheduled sync (`pollInterval`) and `zot sync now`: mirrors images for which no client waits.
//!
//! [`RegistryCopier`] copies from one upstream. It knows the upstream's repositories, when each is
//! due, and how the last copy went (`schedule.rs`). `repository.rs` copies the images of a
//! repository, `image/` copies one of them with everything that belongs to it, and
//! `unfinished_copies.rs` remembers what the next copy has to make up for.

mod filter;
mod held_tags;
mod image;
mod platforms;
mod referrer_polling;
mod repository;
mod schedule;
mod unfinished_copies;

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::{StreamExt as _, future::ready, stream};
use parking_lot::Mutex;
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::sync::CancellationToken;
use zot_config::extensions::SyncRegistry;
use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_oci::{RepositoryName, Tag};
use zot_registry_client::{CacheChain, RequestAllowance};
use zot_runtime::tasks::{BackgroundTasks, DeduplicatedTasks};

pub use self::schedule::CopyState;
use self::{
    filter::TagFilter,
    platforms::PlatformFilter,
    repository::TagSelection,
    schedule::{CopySchedule, CopyTurn, ScheduledRepository},
    unfinished_copies::UnfinishedCopies,
};
use crate::{
    failure::UpstreamFailure, images::UpstreamImages, metrics, upstream::UpstreamRegistry,
};

/// The most images that are copied from a registry at a time. Clients need connections too.
const IMAGES_AT_ONCE: u32 = 8;
/// The most repositories that are copied from a registry at a time. They take turns with their
/// images, so that a small one does not wait for the end of large ones.
const REPOSITORIES_AT_ONCE: usize = 32;
/// The longest copy of a repository. The next one continues.
const COPY_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Copies the repositories of one registry.
pub struct RegistryCopier {
    /// Its entry in the configuration.
    pub(crate) config: SyncRegistry,
    /// Cancelled when the configuration no longer has that entry.
    retired: CancellationToken,
    upstream: Arc<UpstreamRegistry>,
    images: Arc<UpstreamImages>,
    /// The conditions on tags, by entry of `content`.
    filters: Vec<TagFilter>,
    /// The platforms to copy, by entry of `content`.
    platforms: Vec<PlatformFilter>,
    /// Whether signatures under cosign's tags are copied.
    copies_attached_tags: bool,
    interval: Option<Duration>,
    cache_chain: CacheChain,
    turns: Semaphore,
    plan: Mutex<CopySchedule>,
    /// The failing repositories that the metrics know of.
    failing: AtomicUsize,
    /// The repositories that the background copies take next.
    waiting: Mutex<VecDeque<ScheduledRepository>>,
    /// The background copies. Each copies one repository after the other.
    background: DeduplicatedTasks<usize, ()>,
    unfinished: UnfinishedCopies,
}

/// The result of copying one or more repositories.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CopyCounts {
    /// Images that were not here.
    pub images: u64,
    /// Their bytes that were not here.
    pub bytes: u64,
    /// Images that were here already.
    pub unchanged: u64,
    /// Images that are not copied, because they have no signature and `onlySigned` is set.
    pub unsigned: u64,
    /// Tags that clients pushed here, which stay as they are.
    pub pushed: u64,
    /// Tags that the registry does not have.
    pub absent: u64,
    /// Tags whose new image waits (`cooldown`). The one before stays here.
    pub waiting: u64,
}

/// The result of a copy, also if a part of it failed.
#[derive(Debug, Default)]
pub struct CopyOutcome {
    /// The images that were copied.
    pub copied: CopyCounts,
    /// Why an image could not be copied. The others were.
    pub failure: Option<RegistryError>,
    /// The time at which the copy began; nothing if the tags could not be listed.
    checked_at: Option<SystemTime>,
}

impl CopyOutcome {
    /// Nothing was copied, because of a `failure`.
    fn failed(failure: RegistryError) -> Self {
        Self { failure: Some(failure), ..Self::default() }
    }

    /// A copy without `what`, and the reason.
    fn without(what: &'static str, reason: &'static str) -> Self {
        Self::failed(RegistryError::Unavailable {
            what,
            retry_after: Duration::ZERO,
            source: reason.into(),
        })
    }
}

/// How far the copy of a repository is.
#[derive(Debug, Clone, Copy)]
pub struct CopyProgress<'a> {
    /// The repository here.
    pub repository: &'a RepositoryName,
    /// Its tags that have been examined, and all.
    pub done: u64,
    /// All of them.
    pub all: u64,
    /// The bytes that were copied.
    pub bytes: u64,
}

/// Returns whether this process owns a repository.
pub type Owns<'a> = &'a (dyn Fn(&RepositoryName) -> bool + Send + Sync);

/// Receives the progress.
pub type OnCopyProgress<'a> = &'a (dyn Fn(CopyProgress<'_>) + Send + Sync);

impl RegistryCopier {
    /// Copies into the registry of `images`. Background copies run among `tasks`.
    pub(crate) fn new(
        config: &SyncRegistry,
        upstream: Arc<UpstreamRegistry>,
        images: Arc<UpstreamImages>,
        tasks: &BackgroundTasks,
    ) -> Result<Self, regex::Error> {
        let turns = config
            .concurrent_requests
            .map_or(IMAGES_AT_ONCE, |most| (most / 2).clamp(1, IMAGES_AT_ONCE));
        Ok(Self {
            config: config.clone(),
            retired: CancellationToken::new(),
            filters: config.content.iter().map(TagFilter::new).collect::<Result<_, _>>()?,
            platforms: config
                .content
                .iter()
                .map(|content| PlatformFilter::new(config, content))
                .collect(),
            copies_attached_tags: config.sync_legacy_cosign_tags,
            interval: config
                .poll_interval
                .filter(|interval| !interval.is_zero() && !config.content.is_empty()),
            cache_chain: CacheChain::for_copies(),
            turns: Semaphore::new(turns as usize),
            plan: Mutex::default(),
            failing: AtomicUsize::default(),
            waiting: Mutex::default(),
            background: DeduplicatedTasks::new("copy-repository", tasks.clone()),
            unfinished: UnfinishedCopies::default(),
            upstream,
            images,
        })
    }

    /// The host of the registry.
    pub fn upstream(&self) -> &str {
        &self.upstream.client.name
    }

    /// Whether the registry serves a repository under this name here.
    pub(crate) fn serves(&self, repository: &RepositoryName) -> bool {
        self.upstream.names.there(repository.as_str()).is_some()
    }

    /// The registry.
    pub(crate) fn registry(&self) -> &Arc<UpstreamRegistry> {
        &self.upstream
    }

    /// Ends the scheduled copies, because the configuration has changed. What they have stored stays.
    pub(crate) fn retire(&self) {
        self.retired.cancel();
        let failing = self.failing.swap(0, Ordering::Relaxed);
        if failing > 0 {
            metrics::fails_to_copy(&self.upstream.client.name, -(failing as f64));
        }
    }

    /// The pause between two copies, if there is a schedule.
    pub fn interval(&self) -> Option<Duration> {
        self.interval
    }

    /// The requests that the registry still allows, if it says so.
    pub fn allowance(&self) -> Option<RequestAllowance> {
        self.upstream.client.allowance()
    }

    /// Whether no host of the registry could be reached the last time.
    pub fn was_unreachable(&self) -> bool {
        self.upstream.client.was_unreachable()
    }

    /// How the copies went, by repository. The first entry may be about the list of repositories
    /// itself.
    pub fn states(&self) -> Vec<CopyState> {
        self.plan.lock().states()
    }

    /// Begins to copy, in the background, the repositories that are due and that this process owns.
    /// Copies that an earlier call began go on.
    ///
    /// A repository that fails is tried again later, which the log says once, and [`Self::states`]
    /// shows.
    #[boxed]
    pub async fn begin_due(
        self: &Arc<Self>,
        owns: Arc<dyn Fn(&RepositoryName) -> bool + Send + Sync>,
    ) {
        let Some(interval) = self.interval else { return };
        let due = self.find_due(&*owns, interval).await;
        let failing = self.plan.lock().failing(&*owns);
        let before = self.failing.swap(failing, Ordering::Relaxed);
        metrics::fails_to_copy(&self.upstream.client.name, failing as f64 - before as f64);
        if due.is_empty() {
            return;
        }
        *self.waiting.lock() = due.into();
        for number in 0..REPOSITORIES_AT_ONCE {
            let copying = Arc::clone(self);
            let owns = Arc::clone(&owns);
            let copies = async move {
                while let Some(planned) = copying.next_waiting() {
                    if let Some(turn) = CopyTurn::take(&copying.plan, &planned.here) {
                        copying.copy_planned(turn, &planned, &*owns, interval, &|_| {}).await;
                    }
                }
            };
            let retired = self.retired.clone();
            self.background.begin(number, async move {
                retired.run_until_cancelled(copies).await;
            });
        }
    }

    fn next_waiting(&self) -> Option<ScheduledRepository> {
        self.waiting.lock().pop_front()
    }

    /// Returns the sum of all scheduled copies that have ended since the last call.
    pub fn take_copied(&self) -> CopyCounts {
        std::mem::take(&mut self.plan.lock().copied)
    }

    /// Copies all repositories of the schedule that this process `owns`, due or not, and returns
    /// when all these copies have ended. If one is being copied already, waits for the end of that
    /// copy, and then copies what is still missing.
    #[boxed]
    pub async fn copy_all(
        &self,
        owns: Owns<'_>,
        on_progress: OnCopyProgress<'_>,
    ) -> Vec<(RepositoryName, CopyOutcome)> {
        let Some(interval) = self.interval else { return Vec::new() };
        self.renew_list(interval).await;
        let planned = self.plan.lock().all(owns);
        let copies =
            planned.into_iter().map(|planned| self.copy_next(planned, owns, interval, on_progress));
        let all = stream::iter(copies).buffer_unordered(REPOSITORIES_AT_ONCE);
        all.filter_map(ready).collect().await
    }

    /// Returns the repositories that are due. Lists those of the upstream first, if that is due
    /// too.
    async fn find_due(&self, owns: Owns<'_>, interval: Duration) -> Vec<ScheduledRepository> {
        if self.plan.lock().is_list_due() {
            self.renew_list(interval).await;
        }
        self.plan.lock().due(owns)
    }

    async fn renew_list(&self, interval: Duration) {
        let (listed, failure) = self.list().await;
        self.plan.lock().take_list(listed, failure, &self.upstream.client.name, interval);
    }

    /// Makes all repositories of the schedule due.
    #[cfg(test)]
    pub(crate) fn hurry(&self) {
        self.plan.lock().hurry();
    }

    /// Returns the repositories there that the configuration names, each with its name here and the
    /// number of its entry in `content`. If the registry does not list its repositories, returns
    /// those with an exact name, and the failure.
    async fn list(&self) -> (Vec<ScheduledRepository>, Option<UpstreamFailure>) {
        let names = &self.upstream.names;
        let mut all: Vec<RepositoryName> =
            names.exact().filter_map(|name| name.parse().ok()).collect();
        let mut failure = None;
        if names.has_patterns() {
            match self.upstream.client.repositories(&self.cache_chain).await.map_err(Into::into) {
                Ok(listed) => all.extend(listed),
                Err(UpstreamFailure::Absent) => {
                    failure = Some(UpstreamFailure::unavailable(format!(
                        "{} lists no repositories: name each in a `prefix` without `*`, which needs no list",
                        self.upstream.client.name
                    )));
                }
                Err(unavailable) => failure = Some(unavailable),
            }
        }
        let planned = all.into_iter().filter_map(|there| {
            let (here, rule) = names.here(there.as_str())?;
            Some(ScheduledRepository { here: here.parse().ok()?, there, rule })
        });
        (planned.collect(), failure)
    }

    /// Copies a repository of the schedule as soon as nobody else does. Returns nothing if it has
    /// left the schedule.
    async fn copy_next(
        &self,
        planned: ScheduledRepository,
        owns: Owns<'_>,
        interval: Duration,
        on_progress: OnCopyProgress<'_>,
    ) -> Option<(RepositoryName, CopyOutcome)> {
        let turn = CopyTurn::wait(&self.plan, &planned.here).await?;
        let outcome = self.copy_planned(turn, &planned, owns, interval, on_progress).await;
        Some((planned.here, outcome))
    }

    /// Copies a repository whose turn has come, unless it has a new owner: it may have waited for
    /// long.
    async fn copy_planned(
        &self,
        turn: CopyTurn<'_>,
        ScheduledRepository { here, there, rule }: &ScheduledRepository,
        owns: Owns<'_>,
        interval: Duration,
        on_progress: OnCopyProgress<'_>,
    ) -> CopyOutcome {
        if !owns(here) {
            return CopyOutcome::without(
                "the repository",
                "another node of the cluster has it now",
            );
        }
        let Some(source) = self.upstream.source_of(there.clone(), &self.cache_chain) else {
            return CopyOutcome::failed(RegistryError::NameUnknown { repository: here.clone() });
        };
        let checked_at = turn.checked_at.unwrap_or_else(|| SystemTime::now() - interval);
        let copy = self.copy_repository(
            here,
            source,
            TagSelection::Scheduled { rule: *rule, checked_at },
            on_progress,
        );
        let Ok(outcome) = timeout(COPY_MAX, copy).await else {
            return CopyOutcome::without(
                "the rest of the repository",
                "a sync run ends after a day, and the next one continues",
            );
        };
        turn.end(&self.upstream.client.name, &outcome, interval);
        outcome
    }

    /// Copies a repository, or one of its tags, at once. Returns nothing if this registry has no
    /// such repository.
    #[boxed]
    pub async fn copy_now(
        &self,
        repository: &RepositoryName,
        tag: Option<&Tag>,
        on_progress: OnCopyProgress<'_>,
    ) -> Option<CopyOutcome> {
        let source = self.upstream.source(repository, &self.cache_chain);
        let source = source.filter(|source| !self.images.would_expose(source, repository))?;
        Some(
            self.copy_repository(repository, source, TagSelection::Requested(tag), on_progress)
                .await,
        )
    }
}

impl std::ops::Add for CopyCounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            images: self.images + other.images,
            bytes: self.bytes + other.bytes,
            unchanged: self.unchanged + other.unchanged,
            unsigned: self.unsigned + other.unsigned,
            pushed: self.pushed + other.pushed,
            absent: self.absent + other.absent,
            waiting: self.waiting + other.waiting,
        }
    }
}

impl fmt::Debug for RegistryCopier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryCopier")
            .field("upstream", &self.upstream.client.name)
            .field("interval", &self.interval)
            .finish_non_exhaustive()
    }
}
