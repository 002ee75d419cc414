//! Decides whether a new upstream image may be pulled by digest.

use std::{collections::HashMap, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use tokio::time::timeout_at;
use zot_contract::{RegistryError, StoredManifest};
use zot_oci::{Descriptor, Digest, Manifest, RepositoryName, Tag};
use zot_registry_client::RequestDeadlines;

use super::{HeldBackImages, ManifestParts, RepositoryCooldowns};
use crate::{
    cooldown::rule::{CooldownRule, ENDLESS_MS},
    failure::UpstreamFailure,
    images::UpstreamImages,
    upstream::UpstreamRepository,
};

/// The most waiting indexes of a repository that are searched for a manifest.
const SEARCHED_MAX: usize = 256;
const FETCHED_AT_ONCE: usize = 8;

impl UpstreamImages {
    /// Fails if a manifest belongs to an image that waits, and to none that clients may have.
    ///
    /// An image whose digest was never seen under a tag is what a client chose itself, and comes at
    /// once.
    pub(super) async fn refuse_waiting(
        &self,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        digest: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<(), UpstreamFailure> {
        let Some(rule) = source.cooldown(repository).filter(|rule| !rule.is_dry_run) else {
            return Ok(());
        };
        let records = self.confirmed_records(source, rule, repository, deadlines).await;
        let records = records.map_err(UpstreamFailure::unavailable)?;
        let waiting = records.waiting(rule, self.cooldowns.records.now_unix_ms());
        if waiting.is_empty() || rule.excepts(source, repository, None, digest) {
            return Ok(());
        }
        let is_listed = self.indexes.index_of(repository, digest).is_some()
            || self
                .cooldowns
                .records
                .is_listed(repository, digest)
                .await
                .map_err(UpstreamFailure::unavailable)?;
        if is_listed {
            return Ok(());
        }
        let until = match waiting.iter().find(|(image, _)| image == digest) {
            Some((_, until)) => Some(*until),
            None => self.cooldowns.until_of_index(source, &waiting, digest, deadlines).await?,
        };
        until.map_or(Ok(()), |until| Err(too_new(repository, digest, until)))
    }

    /// Returns the records of a repository. A cooldown that has run out since the last check of its
    /// tag is checked first: the image may have been withdrawn meanwhile.
    pub(super) async fn confirmed_records(
        &self,
        source: &UpstreamRepository,
        rule: &CooldownRule,
        repository: &RepositoryName,
        deadlines: RequestDeadlines,
    ) -> Result<RepositoryCooldowns, RegistryError> {
        let records = self.cooldowns.read_all(repository).await?;
        let run_out = records.run_out(source, rule, self.cooldowns.records.now_unix_ms());
        if run_out.is_empty() {
            return Ok(records);
        }
        for tag in run_out {
            let read = self.cooldowns.read(repository, &tag.clone().into()).await?;
            let looked_up = self.look_up_held(source, rule, repository, &tag, read);
            let Ok(looked_up) = timeout_at(deadlines.until, looked_up).await else { break };
            looked_up?;
        }
        self.cooldowns.read_all(repository).await
    }
}

/// The refusal of a manifest or a blob that waits until a time.
pub(super) fn too_new(repository: &RepositoryName, digest: &Digest, until: u64) -> UpstreamFailure {
    UpstreamFailure::TooNew {
        repository: repository.clone(),
        reference: (*digest).into(),
        until_unix_ms: (until != ENDLESS_MS).then_some(until),
    }
}

impl RepositoryCooldowns {
    /// Returns the tags of `source` whose image is old enough only by the time since their last check.
    fn run_out(&self, source: &UpstreamRepository, rule: &CooldownRule, now: u64) -> Vec<Tag> {
        let mut tags = Vec::new();
        for (tag, state) in &self.tags {
            if let Some(image) = state.current()
                && state.is_of(source.name())
                && rule.left_ms(image, image.known_ms) > 0
                && rule.left_by_digest_ms(state, image, now) == 0
            {
                tags.push(tag.clone());
            }
        }
        tags
    }

    /// Returns the images that clients do not get by their digests, with the time until which they
    /// do not. Those that wait longest come first.
    pub(super) fn waiting(&self, rule: &CooldownRule, now: u64) -> Vec<(Digest, u64)> {
        let (withdrawn, mut left) = (self.withdrawn(), HashMap::<Digest, u64>::new());
        for state in self.tags.values() {
            for image in state.images.iter().filter(|image| !self.accepted.contains(&image.digest))
            {
                let of_tag = if image.is_withdrawn {
                    ENDLESS_MS
                } else if withdrawn.contains(&image.digest) {
                    // Another tag has to point to it for the whole cooldown.
                    rule.left_ms(image, image.stood_ms)
                } else {
                    rule.left_by_digest_ms(state, image, now)
                };
                left.entry(image.digest)
                    .and_modify(|least| *least = of_tag.min(*least))
                    .or_insert(of_tag);
            }
        }
        let waiting = left.into_iter().filter(|(_, left)| *left > 0);
        let mut waiting: Vec<_> =
            waiting.map(|(digest, left)| (digest, now.saturating_add(left))).collect();
        waiting.sort_by_key(|(_, until)| std::cmp::Reverse(*until));
        waiting
    }
}

impl HeldBackImages {
    /// Returns until when the index waits that lists a manifest, if there is one. The newest are
    /// searched.
    async fn until_of_index(
        &self,
        source: &UpstreamRepository,
        waiting: &[(Digest, u64)],
        digest: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Option<u64>, UpstreamFailure> {
        let newest = waiting[..waiting.len().min(SEARCHED_MAX)].to_vec();
        let lists = newest.into_iter().map(|(index, until)| async move {
            let parts = self.parts(source, &index, deadlines).await?;
            Ok::<_, UpstreamFailure>(parts.children.contains(digest).then_some(until))
        });
        let mut found = stream::iter(lists).buffer_unordered(FETCHED_AT_ONCE);
        while let Some(until) = found.try_next().await? {
            if until.is_some() {
                return Ok(until);
            }
        }
        Ok(None)
    }

    /// Returns the parts of an upstream manifest.
    pub(super) async fn parts(
        &self,
        source: &UpstreamRepository,
        manifest: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Arc<ManifestParts>, UpstreamFailure> {
        let key = (source.name().clone(), *manifest);
        if let Some(known) = self.parts.lock().get(&key) {
            return Ok(Arc::clone(known));
        }
        let digests = |parts: &[Descriptor]| parts.iter().map(|part| part.digest).collect();
        let parts = match source.manifest(&(*manifest).into(), deadlines).await {
            Ok(StoredManifest { info, bytes }) => Manifest::parse_served(&info.media_type, &bytes)
                .map(|it| ManifestParts {
                    children: digests(&it.children),
                    blobs: digests(&it.blobs),
                })
                .unwrap_or_default(),
            // The upstream has removed it.
            Err(UpstreamFailure::Absent) => ManifestParts::default(),
            Err(failure) => return Err(failure),
        };
        let parts = Arc::new(parts);
        self.parts.lock().put(key, Arc::clone(&parts));
        Ok(parts)
    }
}
