//! Polls tags in cooldown, even while no client pulls them; lists them; and releases images that an
//! administrator accepts.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt as _, future::join_all, stream};
use zot_contract::{CallContext, RegistryError};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_registry_client::RequestDeadlines;
use zot_runtime::telemetry::AUDITED;
use zot_timing::{milliseconds, rfc3339};

use super::{ReadState, decode, log_held_back};
use crate::{
    Owns, PullThrough, cooldown::rule::CooldownRule, failure::UpstreamFailure,
    images::UpstreamImages, metrics, upstream::UpstreamRepository,
};

/// How long a tag is remembered that nobody wants.
const WANTED_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// How long a withdrawn image stays refused.
const WITHDRAWN_FOR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// How long an accepted image is remembered.
const ACCEPTED_FOR: Duration = Duration::from_secs(180 * 24 * 60 * 60);
/// Tags looked up at a time.
const LOOKUPS_AT_ONCE: usize = 8;
/// How often an acceptance is written again if other processes change the record meanwhile.
const ATTEMPTS_MAX: usize = 8;

/// Returns the repository there behind one of ours that this process has to handle.
pub(crate) type SourceOf<'a> =
    &'a (dyn Fn(&RepositoryName) -> Option<UpstreamRepository> + Send + Sync);

/// A tag whose new image waits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldTag {
    /// The repository here.
    pub repository: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// The new image.
    pub digest: Digest,
    /// When clients get it, in milliseconds since the Unix epoch; nothing if an administrator has
    /// to accept it.
    pub until_unix_ms: Option<u64>,
    /// Whether the tag moves more often than its cooldown, so that no new image gets old enough.
    pub is_frozen: bool,
}

/// An image that an administrator has let in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcceptedImage {
    /// The image.
    pub digest: Digest,
    /// The tags that point to it there and waited.
    pub tags: Vec<Tag>,
}

impl PullThrough {
    /// Whether new images of some repositories wait.
    pub fn has_cooldown(&self) -> bool {
        self.upstreams.load().has_cooldown()
    }

    /// Looks up the tags of all upstreams whose new images wait, so that their time counts also while
    /// no client wants them.
    ///
    /// # Errors
    /// The record of a tag could not be read or written. The other tags were looked up.
    #[boxed]
    pub async fn watch_held_tags(&self, owns: Owns<'_>) -> Result<(), RegistryError> {
        // After a start, only the records know the hosts that have matched a wildcard.
        for (repository, ..) in self.images.cooldowns.records.list(None).await? {
            self.copies_of(&repository);
        }
        let mut copies = self.copies();
        copies.retain(|copying| copying.has_cooldown());
        let watched = join_all(copies.iter().map(|copying| copying.watch_held_tags(owns))).await;
        let mut waiting = BTreeMap::<&str, usize>::new();
        for (copying, tags) in copies.iter().zip(watched) {
            *waiting.entry(copying.registry().client.label()).or_default() += tags?;
        }
        metrics::waiting(&waiting);
        Ok(())
    }

    /// Releases an image from its cooldown. Returns nothing if no upstream has it.
    ///
    /// # Errors
    /// The upstream or the store fails.
    #[boxed]
    pub async fn accept(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<AcceptedImage>, RegistryError> {
        let mut copiers = self.copies_of(repository);
        // One without a cooldown would accept any digest, and record nothing.
        copiers.sort_by_key(|copier| !copier.has_cooldown_for(repository));
        for copier in copiers {
            match copier.accept(repository, reference).await {
                None | Some(Err(RegistryError::ManifestUnknown { .. })) => {}
                Some(accepted) => return accepted.map(Some),
            }
        }
        Ok(None)
    }
}

impl UpstreamImages {
    /// Looks up the tags that nobody has looked up for a while. Returns how many have an image that
    /// waits, and the first failure of the store.
    pub(crate) async fn watch_held_tags(
        &self,
        source_of: SourceOf<'_>,
    ) -> Result<(usize, Option<RegistryError>), RegistryError> {
        let records = self.cooldowns.records.list(None).await?;
        let ours = records.into_iter().filter_map(|(repository, reference, _)| {
            Some((source_of(&repository)?, repository, reference))
        });
        let lookups = ours.map(|(source, repository, reference)| async move {
            self.watch(&source, &repository, &reference).await
        });
        let mut waiting = 0;
        let mut failure = None;
        let mut lookups = stream::iter(lookups).buffer_unordered(LOOKUPS_AT_ONCE);
        while let Some(outcome) = lookups.next().await {
            match outcome {
                Ok(waits) => waiting += usize::from(waits),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Ok((waiting, failure))
    }

    /// Looks up a tag if it is time for that, and removes a record that is not needed any more.
    /// Returns whether an image waits.
    async fn watch(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<bool, RegistryError> {
        let cooldowns = &self.cooldowns;
        let mut read = cooldowns.read(repository, reference).await?;
        let rule = source.cooldown(repository);
        let now = cooldowns.records.now_unix_ms();
        let state = &read.state;
        let is_wanted = is_within(state.wanted_unix_ms, WANTED_FOR, now);
        let refuses =
            state.has_withdrawn() && is_within(state.withdrawn_unix_ms, WITHDRAWN_FOR, now);
        let is_needed = match reference {
            ManifestReference::Digest(_) => is_within(state.accepted_unix_ms, ACCEPTED_FOR, now),
            ManifestReference::Tag(_) => is_wanted || refuses,
        };
        if is_needed && !state.is_of(source.name()) {
            return Ok(false);
        }
        let is_tag = matches!(reference, ManifestReference::Tag(_));
        let Some(rule) = rule.filter(|rule| is_needed && !(is_tag && rule.is_dry_run)) else {
            cooldowns.records.write(repository, reference, None, read.version, None).await?;
            return Ok(false);
        };
        let ManifestReference::Tag(tag) = reference else { return Ok(false) };
        if !is_wanted || !rule.is_lookup_due(state, now) {
            return Ok(state.is_there && is_wanted);
        }
        if state.is_there {
            return self.look_up_held(source, rule, repository, tag, read).await;
        }
        if rule.holds_replaced(state) {
            read.state.pass(now, rule.cooldown);
            cooldowns.write(repository, reference, &read, rule, None).await?;
        }
        Ok(false)
    }

    /// Looks up a tag whose image waits, and updates its record. Returns whether one still waits.
    pub(super) async fn look_up_held(
        &self,
        source: &UpstreamRepository,
        rule: &CooldownRule,
        repository: &RepositoryName,
        tag: &Tag,
        mut read: ReadState,
    ) -> Result<bool, RegistryError> {
        let cooldowns = &self.cooldowns;
        let reference = &ManifestReference::Tag(tag.clone());
        let now = cooldowns.records.now_unix_ms();
        // The time does not count while the upstream fails, which the log has already.
        let Ok(there) = self.digest_there(source, repository, reference).await else {
            return Ok(true);
        };
        let here = match self
            .registry
            .stat_manifest(&CallContext::internal(), repository, reference)
            .await
        {
            Ok(info) => Some(info.digest),
            Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => None,
            Err(error) => return Err(error),
        };
        let Some(new) = there.filter(|there| here != Some(*there)) else {
            let has_arrived =
                here.is_some() && here == read.state.current().map(|image| image.digest);
            if has_arrived && !read.state.has_withdrawn() && !rule.holds_replaced(&read.state) {
                cooldowns.records.write(repository, reference, None, read.version, None).await?;
            } else {
                read.state.leave(here.as_ref(), now, rule.cooldown);
                cooldowns.write(repository, reference, &read, rule, None).await?;
            }
            return Ok(false);
        };
        read.state.set_upstream(source.name());
        let is_new = read.state.see(&new, now, rule.cooldown);
        let news = is_new.then(|| HeldTag {
            repository: repository.clone(),
            tag: tag.clone(),
            digest: new,
            until_unix_ms: rule.until_unix_ms(&read.state, now, here.is_some()),
            is_frozen: rule.is_frozen(&read.state),
        });
        if cooldowns.write(repository, reference, &read, rule, news.as_ref()).await?
            && let Some(news) = news
        {
            log_held_back(source, &news, here.is_some());
        }
        Ok(true)
    }

    /// Returns the image to which a tag points there.
    pub(super) async fn digest_there(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<Digest>, RegistryError> {
        let deadlines = RequestDeadlines::scheduled();
        let found = match source.remote.digest(reference, deadlines).await {
            Ok(None) => {
                source.manifest(reference, deadlines).await.map(|found| Some(found.info.digest))
            }
            found => found.map_err(Into::into),
        };
        match found {
            Err(UpstreamFailure::Absent) => Ok(None),
            found => found.map_err(|failure| {
                failure.into_error(|| RegistryError::ManifestUnknown {
                    repository: repository.clone(),
                    reference: reference.clone(),
                })
            }),
        }
    }

    /// Lists the tags whose new images wait, by repository.
    pub(crate) async fn held_tags(
        &self,
        source_of: SourceOf<'_>,
    ) -> Result<Vec<HeldTag>, RegistryError> {
        let mut held = Vec::new();
        let now = self.cooldowns.records.now_unix_ms();
        for (repository, reference, record) in self.cooldowns.records.list(None).await? {
            let ManifestReference::Tag(tag) = &reference else { continue };
            let state = decode(&record)?;
            let source = source_of(&repository).filter(|source| state.is_of(source.name()));
            let rule = source.as_ref().and_then(|source| source.cooldown(&repository));
            let Some((rule, image)) = rule.zip(state.current()) else { continue };
            if self.cooldowns.is_accepted(&repository, &image.digest).await? {
                continue;
            }
            let here = self
                .registry
                .stat_manifest(&CallContext::internal(), &repository, &reference)
                .await
                .ok();
            if here.as_ref().is_some_and(|here| here.digest == image.digest) {
                continue;
            }
            let until_unix_ms = rule
                .until_unix_ms(&state, state.looked_unix_ms, here.is_some())
                .map(|at| at.max(now));
            held.push(HeldTag {
                digest: image.digest,
                tag: tag.clone(),
                repository,
                until_unix_ms,
                is_frozen: rule.is_frozen(&state),
            });
        }
        Ok(held)
    }

    /// Lets an image in at once, under all tags of the repository. A tag stands for the image to
    /// which it points there now.
    pub(crate) async fn accept(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<AcceptedImage, RegistryError> {
        let digest = match reference {
            ManifestReference::Digest(digest) => *digest,
            ManifestReference::Tag(_) => {
                let there = self.digest_there(source, repository, reference).await?;
                there.ok_or_else(|| RegistryError::ManifestUnknown {
                    repository: repository.clone(),
                    reference: reference.clone(),
                })?
            }
        };
        if let Some(rule) = source.cooldown(repository) {
            self.note_accepted(source, rule, repository, &digest).await?;
        }
        let mut tags = Vec::new();
        for (_, reference, record) in self.cooldowns.records.list(Some(repository)).await? {
            if let ManifestReference::Tag(tag) = reference
                && decode(&record)?.current().is_some_and(|image| image.digest == digest)
            {
                tags.push(tag);
            }
        }
        Ok(AcceptedImage { digest, tags })
    }

    async fn note_accepted(
        &self,
        source: &UpstreamRepository,
        rule: &CooldownRule,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), RegistryError> {
        let reference = ManifestReference::Digest(*digest);
        for _ in 0..ATTEMPTS_MAX {
            let ReadState { mut state, version } =
                self.cooldowns.read(repository, &reference).await?;
            state.accepted_unix_ms = self.cooldowns.records.now_unix_ms().max(1);
            state.set_upstream(source.name());
            let accepted = ReadState { state, version };
            if self.cooldowns.write(repository, &reference, &accepted, rule, None).await? {
                let until = rfc3339(accepted.state.accepted_unix_ms + milliseconds(ACCEPTED_FOR));
                tracing::info!(target: AUDITED, module = "sync", %repository, %digest, "an administrator accepted {digest} of {repository}: it is exempt from the cooldown until {until}");
                return Ok(());
            }
        }
        Err(RegistryError::Unavailable {
            what: "the record of the accepted image",
            retry_after: Duration::from_secs(1),
            source: "other processes keep changing it".into(),
        })
    }
}

fn is_within(since_unix_ms: u64, time: Duration, now_unix_ms: u64) -> bool {
    now_unix_ms.saturating_sub(since_unix_ms) < milliseconds(time)
}
