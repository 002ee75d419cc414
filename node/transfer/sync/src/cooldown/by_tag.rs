//! Decides whether a local tag follows the upstream to a new image.

use std::sync::Arc;

use zot_contract::{CallContext, RegistryError, StoredManifest};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_runtime::telemetry::chain;

use super::{
    HeldBackImages, HeldTag, TagNotice, log_held_back, record::milliseconds, rule::CooldownRule,
};
use crate::{
    failure::UpstreamFailure, images::UpstreamImages, metrics, tags::LookedUp,
    upstream::UpstreamRepository,
};

/// A state is written again after this part of the longest step that counts.
const WRITES_PER_STEP: u32 = 4;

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
    /// Only from then on, or not before an administrator accepts it.
    Waits(Option<u64>),
}

impl UpstreamImages {
    /// Decides whether a tag here may follow `source` to an image. Returns the former image if
    /// clients get that one, and fails if there is none.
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
        let (cooldowns, there) =
            (&self.cooldowns, TagThere { source, rule, repository, tag, digest });
        if self.last_digest(&LookedUp::at(source, repository, tag)) == Some(*digest) {
            cooldowns.moved_back(rule, repository, tag).await;
            return Ok(None);
        }
        let former = self.former(source, repository, tag).await?;
        if former.as_ref().is_some_and(|former| former.info.digest == *digest) {
            cooldowns.moved_back(rule, repository, tag).await;
            return Ok(None);
        }
        let is_served_anyway = former.is_none() && rule.serves_new_tag(false);
        let is_trusted = !is_served_anyway && self.find_trust(there, former.is_some()).await?;
        if rule.is_dry_run {
            let is_served = former.is_none() && rule.serves_new_tag(is_trusted);
            if !is_served && rule.wait_ms(is_trusted) > 0 {
                cooldowns.log_dry_run(there);
            }
            return Ok(None);
        }
        let judged = cooldowns.judge(there, former.is_some(), is_trusted).await;
        let key = (repository.clone(), tag.clone());
        match (judged, former) {
            (Ok(CooldownDecision::Admitted), _) => {
                cooldowns.notices.lock().pop(&key);
                Ok(None)
            }
            (Ok(CooldownDecision::Waits(until_unix_ms)), Some(former)) => {
                let notice = TagNotice::Former { digest: former.info.digest, until_unix_ms };
                cooldowns.notices.lock().put(key, notice);
                Ok(Some(former))
            }
            (Ok(CooldownDecision::Waits(until_unix_ms)), None) => Err(UpstreamFailure::TooNew {
                repository: repository.clone(),
                reference: tag.clone().into(),
                until_unix_ms,
            }),
            (Err(error), Some(former)) => {
                tracing::warn!(%repository, %tag, error = %chain(&error), "could not read the cooldown state of {repository}:{tag}: clients get the former image");
                Ok(Some(former))
            }
            (Err(error), None) => Err(UpstreamFailure::unavailable(error)),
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
        let (cx, reference) = (CallContext::internal(), ManifestReference::Tag(tag.clone()));
        match self.registry.get_manifest(&cx, repository, &reference).await {
            Ok(former) => Ok(Some(former)),
            Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                Ok(self.last_answer(&LookedUp::at(source, repository, tag)))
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
        has_former: bool,
        is_trusted: bool,
    ) -> Result<CooldownDecision, RegistryError> {
        let reference = ManifestReference::Tag(tag.clone());
        let mut read = self.read(repository, &reference).await?;
        // A tag that was removed here while its new image waited is no new one.
        if !has_former
            && rule.serves_new_tag(is_trusted)
            && read.state.images.iter().all(|image| image.digest != *digest)
        {
            return Ok(CooldownDecision::Admitted);
        }
        let (now, before) = (self.records.now_unix_ms(), read.state.looked_unix_ms);
        let is_new = read.state.see(digest, now, rule.step_max());
        let has_other_trust = read.state.trust(is_trusted);
        let until = rule.until_unix_ms(&read.state, now, has_former);
        let is_over = until.is_some_and(|until| until <= now);
        let is_old = now.abs_diff(before) >= milliseconds(rule.step_max() / WRITES_PER_STEP);
        let is_admitted = is_over || self.is_accepted(repository, digest).await?;
        let news = (is_new && !is_admitted).then(|| HeldTag {
            repository: repository.clone(),
            tag: tag.clone(),
            digest: *digest,
            until_unix_ms: until,
        });
        if is_new || is_over || is_old || has_other_trust {
            read.state.wanted_unix_ms = now;
            self.write(repository, &reference, &read, rule, news.as_ref()).await?;
        }
        if is_admitted {
            tracing::info!(%repository, %tag, %digest, is_trusted, "{repository}:{tag} follows the upstream to {digest}");
            return Ok(CooldownDecision::Admitted);
        }
        if let Some(news) = news {
            log_held_back(source, &news, has_former);
        }
        Ok(CooldownDecision::Waits(until))
    }

    /// Notes that a tag points to the image there that it has here.
    async fn moved_back(&self, rule: &CooldownRule, repository: &RepositoryName, tag: &Tag) {
        let notice = self.notices.lock().pop(&(repository.clone(), tag.clone()));
        if !matches!(notice, Some(TagNotice::Former { .. })) {
            return;
        }
        let reference = ManifestReference::Tag(tag.clone());
        let left = async {
            let mut read = self.read(repository, &reference).await?;
            if read.version.is_none() {
                return Ok(true);
            }
            read.state.leave(self.records.now_unix_ms(), rule.step_max());
            self.write(repository, &reference, &read, rule, None).await
        };
        if let Err(error) = left.await {
            // The next check notices it.
            tracing::debug!(%repository, %tag, error = %chain(&error), "could not record that the tag moved back");
        }
    }

    /// Logs once that clients would not get an image.
    fn log_dry_run(&self, TagThere { source, repository, tag, digest, .. }: TagThere<'_>) {
        let notice = TagNotice::DryRun { digest: *digest };
        if self.notices.lock().put((repository.clone(), tag.clone()), notice) != Some(notice) {
            metrics::held_back(&source.upstream.name, true);
            tracing::info!(%repository, %tag, %digest, "without `cooldownDryRun`, {digest} would wait before {repository}:{tag} follows the upstream to it");
        }
    }
}
