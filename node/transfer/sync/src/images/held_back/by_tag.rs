//! Decides whether a local tag follows the upstream to a new image.

use std::{collections::HashSet, sync::Arc, time::Duration};

use zot_contract::{CallContext, RegistryError, StoredManifest};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_registry_client::RequestDeadlines;
use zot_runtime::telemetry::chain;
use zot_timing::milliseconds;

use super::{HeldBackImages, HeldTag, TagNotice, log_held_back};
use crate::{
    cooldown::{
        record::{CooldownState, step_max},
        rule::CooldownRule,
    },
    failure::UpstreamFailure,
    images::UpstreamImages,
    metrics,
    tags::LookedUp,
    upstream::UpstreamRepository,
};

/// A state is written again after this part of the longest step that counts.
const WRITES_PER_STEP: u32 = 4;
/// How long the manifest of a replaced image may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A tag with a cooldown, and the image to which it points there.
#[derive(Clone, Copy)]
struct TagThere<'a> {
    source: &'a UpstreamRepository,
    rule: &'a CooldownRule,
    repository: &'a RepositoryName,
    tag: &'a Tag,
    digest: &'a Digest,
}

/// Whether clients may have an image.
enum CooldownDecision {
    Admitted,
    /// Not yet. If there is an `aged` one, they get that instead.
    Waits {
        held: HeldTag,
        aged: Option<Digest>,
    },
}

impl UpstreamImages {
    /// Decides whether a tag here may follow `source` to an image. Returns the image that clients
    /// get instead: the former one, or a replaced one that is old enough. Fails if there is none.
    pub(crate) async fn hold_back(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<Option<StoredManifest>, UpstreamFailure> {
        let Some(rule) = source.cooldown(repository) else { return Ok(None) };
        if rule.excepts(source, repository, Some(tag), digest) {
            return Ok(None);
        }
        let cooldowns = &self.cooldowns;
        let there = TagThere { source, rule, repository, tag, digest };
        if self.last_digest(&LookedUp::at(source, repository, tag)) == Some(*digest) {
            cooldowns.moved_back(there).await;
            return Ok(None);
        }
        let former = self.former(source, repository, tag).await?;
        if former.as_ref().is_some_and(|former| former.info.digest == *digest) {
            cooldowns.moved_back(there).await;
            return Ok(None);
        }
        // Under a new tag, a withdrawn image waits like the successor of a former one.
        let is_new_tag = former.is_none() && {
            let records =
                cooldowns.read_all(repository).await.map_err(UpstreamFailure::unavailable)?;
            !records.withdrawn().contains(digest)
        };
        let is_served_anyway = is_new_tag && rule.serves_new_tag(false);
        let is_trusted = !is_served_anyway && self.find_trust(there, former.is_some()).await?;
        if rule.is_dry_run {
            let is_served = former.is_none() && rule.serves_new_tag(is_trusted);
            if !is_served && rule.wait_ms(is_trusted) > 0 {
                cooldowns.log_dry_run(there);
            }
            return Ok(None);
        }
        let served = former.as_ref().map(|former| former.info.digest);
        let key = (repository.clone(), tag.clone());
        let (held, aged) = match cooldowns.judge(there, served, is_new_tag, is_trusted).await {
            Ok(CooldownDecision::Admitted) => {
                cooldowns.notices.lock().pop(&key);
                return Ok(None);
            }
            Ok(CooldownDecision::Waits { held, aged }) => (held, aged),
            Err(error) if former.is_some() => {
                tracing::warn!(%repository, %tag, error = %chain(&error), "could not read the cooldown state of {repository}:{tag}: clients get the former image");
                return Ok(former);
            }
            Err(error) => return Err(UpstreamFailure::unavailable(error)),
        };
        let HeldTag { until_unix_ms, is_frozen, .. } = held;
        let Some(instead) = self.aged_image(there, aged).await.or(former) else {
            let repository = repository.clone();
            let reference = tag.clone().into();
            return Err(UpstreamFailure::TooNew { repository, reference, until_unix_ms });
        };
        let notice = TagNotice::Former { digest: instead.info.digest, until_unix_ms, is_frozen };
        cooldowns.notices.lock().put(key, notice);
        Ok(Some(instead))
    }

    /// Fetches a replaced image that is old enough. One that the upstream has removed is skipped
    /// from then on.
    async fn aged_image(
        &self,
        there: TagThere<'_>,
        aged: Option<Digest>,
    ) -> Option<StoredManifest> {
        let (TagThere { source, rule, repository, tag, .. }, aged) = (there, aged?);
        let deadlines = RequestDeadlines::new(TIMEOUT, false);
        let fetched = match self.known(repository, &aged).await {
            Some(manifest) => Ok(manifest),
            None => source.manifest(&aged.into(), deadlines).await,
        };
        match fetched {
            Ok(manifest) if source.upstream.only_signed => {
                let reference = tag.clone().into();
                let is_signed =
                    self.covered.permit(source, repository, &reference, &manifest, deadlines);
                matches!(is_signed.await, Ok(true)).then_some(manifest)
            }
            Ok(manifest) => Some(manifest),
            Err(UpstreamFailure::Absent) => {
                let skip = |state: &mut CooldownState, _| {
                    let removed = state.images.iter_mut().filter(|image| image.digest == aged);
                    removed.for_each(|image| image.is_outdated = true);
                };
                self.cooldowns.change(rule, repository, tag, skip).await;
                None
            }
            // The log has the failures of upstreams already.
            Err(_) => None,
        }
    }

    /// Whether the new image of a tag is trusted. If that is unknown, it waits like others, unless
    /// clients would be refused for lack of a signature.
    async fn find_trust(
        self: &Arc<Self>,
        TagThere { source, rule, repository, tag, digest }: TagThere<'_>,
        has_former: bool,
    ) -> Result<bool, UpstreamFailure> {
        let Some(trusted) = &rule.trusted else { return Ok(false) };
        match self.is_trusted(source, repository, digest, &trusted.signer).await {
            Ok(is_trusted) => Ok(is_trusted),
            Err(error) if !has_former && rule.needs_trust() => {
                Err(UpstreamFailure::unavailable(error))
            }
            Err(error) => {
                // The log has the failures of upstreams and of the store already.
                tracing::debug!(%repository, %tag, error = %chain(&error), "could not verify the signatures of a new image");
                Ok(false)
            }
        }
    }

    /// Returns the image that clients get under a tag now: the one that is here, or one that was
    /// passed on and is not stored yet.
    async fn former(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<Option<StoredManifest>, UpstreamFailure> {
        let cx = CallContext::internal();
        let reference = ManifestReference::Tag(tag.clone());
        // Memory first: an image leaves it once it is stored, which may be just after the read.
        let looked_up = LookedUp::at(source, repository, tag);
        let passed_on = self.last_manifest(&looked_up);
        match self.registry.get_manifest(&cx, repository, &reference).await {
            Ok(former) => Ok(Some(former)),
            Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                Ok(self.last_manifest(&looked_up).or(passed_on))
            }
            Err(error) => Err(UpstreamFailure::unavailable(error)),
        }
    }
}

impl HeldBackImages {
    /// Notes that a tag points to a new image there, and decides whether clients may have it.
    async fn judge(
        &self,
        TagThere { source, rule, repository, tag, digest }: TagThere<'_>,
        former: Option<Digest>,
        is_new_tag: bool,
        is_trusted: bool,
    ) -> Result<CooldownDecision, RegistryError> {
        let reference = ManifestReference::Tag(tag.clone());
        let has_former = former.is_some();
        let mut read = self.read(repository, &reference).await?;
        let state = &mut read.state;
        // A tag that was removed here while its new image waited is no new one.
        if is_new_tag
            && rule.serves_new_tag(is_trusted)
            && state.images.iter().all(|image| image.digest != *digest)
        {
            return Ok(CooldownDecision::Admitted);
        }
        let now = self.records.now_unix_ms();
        let before = state.looked_unix_ms;
        let mut has_changed = former.is_some_and(|former| state.note_served(&former));
        let is_new = state.see(digest, now, rule.cooldown);
        has_changed |= state.trust(is_trusted);
        has_changed |= state.set_upstream(source.name());
        let until = rule.until_unix_ms(state, now, has_former);
        let is_admitted =
            until.is_some_and(|until| until <= now) || self.is_accepted(repository, digest).await?;
        let withdrawn = if rule.serves_replaced {
            self.read_all(repository).await?.withdrawn()
        } else {
            HashSet::new()
        };
        let aged =
            rule.newest_aged(state, has_former, &withdrawn).filter(|aged| former != Some(*aged));
        if is_admitted {
            state.end_hold();
        } else if let Some(aged) = &aged {
            has_changed |= state.note_served(aged);
        }
        let held = HeldTag {
            repository: repository.clone(),
            tag: tag.clone(),
            digest: *digest,
            until_unix_ms: until,
            is_frozen: rule.is_frozen(state),
        };
        let news = (is_new && !is_admitted).then_some(&held);
        let is_old =
            now.abs_diff(before) >= milliseconds(step_max(rule.cooldown) / WRITES_PER_STEP);
        if is_new || is_admitted || is_old || has_changed {
            state.wanted_unix_ms = now;
            self.write(repository, &reference, &read, rule, news).await?;
        }
        if is_admitted {
            tracing::info!(%repository, %tag, %digest, is_trusted, "{repository}:{tag} follows the upstream to {digest}");
            return Ok(CooldownDecision::Admitted);
        }
        if let Some(news) = news {
            log_held_back(source, news, has_former);
        }
        Ok(CooldownDecision::Waits { held, aged })
    }

    /// Notes that a tag points to the image there that it has here.
    async fn moved_back(&self, TagThere { rule, repository, tag, digest, .. }: TagThere<'_>) {
        let notice = self.notices.lock().pop(&(repository.clone(), tag.clone()));
        if matches!(notice, Some(TagNotice::Former { .. })) {
            let leave =
                |state: &mut CooldownState, now| state.leave(Some(digest), now, rule.cooldown);
            self.change(rule, repository, tag, leave).await;
        }
    }

    /// Notes that `source` does not have a tag, whose image may have waited.
    pub(crate) async fn tag_deleted(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        tag: &Tag,
    ) {
        let rule = source.cooldown(repository);
        let Some(rule) = rule.filter(|rule| !rule.excepts_tag(source, repository, tag)) else {
            return;
        };
        // After a failed read, the next check notices the same.
        let read = self.read(repository, &tag.clone().into()).await;
        if !read.is_ok_and(|read| read.state.is_of(source.name())) {
            return;
        }
        self.notices.lock().pop(&(repository.clone(), tag.clone()));
        let leave = |state: &mut CooldownState, now| state.leave(None, now, rule.cooldown);
        self.change(rule, repository, tag, leave).await;
    }

    /// Changes the record of a tag at the current time, if an image waits.
    async fn change(
        &self,
        rule: &CooldownRule,
        repository: &RepositoryName,
        tag: &Tag,
        change: impl FnOnce(&mut CooldownState, u64) + Send,
    ) {
        let reference = ManifestReference::Tag(tag.clone());
        let changed = async {
            let mut read = self.read(repository, &reference).await?;
            if !read.state.is_there {
                return Ok(true);
            }
            change(&mut read.state, self.records.now_unix_ms());
            self.write(repository, &reference, &read, rule, None).await
        };
        if let Err(error) = changed.await {
            // The next check notices the same.
            tracing::debug!(%repository, %tag, error = %chain(&error), "could not update the cooldown state of a tag");
        }
    }

    /// Logs once that clients would not get an image.
    fn log_dry_run(&self, TagThere { source, repository, tag, digest, .. }: TagThere<'_>) {
        let notice = TagNotice::DryRun { digest: *digest };
        if self.notices.lock().put((repository.clone(), tag.clone()), notice) != Some(notice) {
            metrics::held_back(source.upstream.client.label(), true);
            tracing::info!(%repository, %tag, %digest, "without `cooldownDryRun`, {digest} would wait before {repository}:{tag} follows the upstream to it");
        }
    }
}
