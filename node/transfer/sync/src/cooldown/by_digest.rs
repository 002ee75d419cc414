//! Decides whether a new upstream image may be pulled by digest.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_contract::{RegistryError, StoredManifest};
use zot_oci::{Digest, Manifest, ManifestReference, RepositoryName};

use super::{
    HeldBackImages, decode,
    rule::{CooldownRule, ENDLESS_MS},
};
use crate::{
    failure::UpstreamFailure,
    images::UpstreamImages,
    upstream::{UpstreamDeadlines, UpstreamRepository},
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
        patience: UpstreamDeadlines,
    ) -> Result<(), UpstreamFailure> {
        let Some(rule) = source.cooldown(repository).filter(|rule| !rule.is_dry_run) else {
            return Ok(());
        };
        let waiting = self.cooldowns.waiting(rule, repository).await;
        let waiting = waiting.map_err(UpstreamFailure::unavailable)?;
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
            None => self.cooldowns.until_of_index(source, &waiting, digest, patience).await?,
        };
        until.map_or(Ok(()), |until| {
            Err(UpstreamFailure::TooNew {
                repository: repository.clone(),
                reference: (*digest).into(),
                until_unix_ms: (until != ENDLESS_MS).then_some(until),
            })
        })
    }
}

impl HeldBackImages {
    /// Returns the images of a repository that clients do not get by their digests, with the time
    /// until which they do not.
    async fn waiting(
        &self,
        rule: &CooldownRule,
        repository: &RepositoryName,
    ) -> Result<Vec<(Digest, u64)>, RegistryError> {
        let (mut accepted, mut states) = (HashSet::new(), Vec::new());
        for (_, reference, record) in self.records.list(Some(repository)).await? {
            let state = decode(&record)?;
            match reference {
                ManifestReference::Digest(digest) if state.accepted_unix_ms > 0 => {
                    accepted.insert(digest);
                }
                ManifestReference::Digest(_) => {}
                ManifestReference::Tag(_) => states.push(state),
            }
        }
        let now = self.records.now_unix_ms();
        let mut left: HashMap<Digest, u64> = HashMap::new();
        for state in &states {
            for image in state.images.iter().filter(|image| !accepted.contains(&image.digest)) {
                let of_tag = rule.left_by_digest_ms(state, image, now);
                left.entry(image.digest)
                    .and_modify(|least| *least = of_tag.min(*least))
                    .or_insert(of_tag);
            }
        }
        let waiting = left.into_iter().filter(|(_, left)| *left > 0);
        Ok(waiting.map(|(digest, left)| (digest, now.saturating_add(left))).collect())
    }

    /// Returns until when the index waits that lists a manifest, if there is one. The newest are
    /// searched.
    async fn until_of_index(
        &self,
        source: &UpstreamRepository,
        waiting: &[(Digest, u64)],
        digest: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<Option<u64>, UpstreamFailure> {
        let mut newest = waiting.to_vec();
        newest.sort_by_key(|(_, until)| std::cmp::Reverse(*until));
        newest.truncate(SEARCHED_MAX);
        let lists = newest.into_iter().map(|(index, until)| async move {
            let children = self.children(source, &index, patience).await?;
            Ok::<_, UpstreamFailure>(children.contains(digest).then_some(until))
        });
        let mut found = stream::iter(lists).buffer_unordered(FETCHED_AT_ONCE);
        while let Some(until) = found.try_next().await? {
            if until.is_some() {
                return Ok(until);
            }
        }
        Ok(None)
    }

    /// Returns the manifests that a waiting image lists.
    async fn children(
        &self,
        source: &UpstreamRepository,
        index: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<Arc<[Digest]>, UpstreamFailure> {
        if let Some(known) = self.children.lock().get(index) {
            return Ok(Arc::clone(known));
        }
        let children: Arc<[Digest]> = match source.manifest(&(*index).into(), patience).await {
            Ok(StoredManifest { info, bytes }) => {
                let parsed = Manifest::parse_served(&info.media_type, &bytes);
                parsed.map_or_else(
                    |_| Arc::default(),
                    |parsed| parsed.children.iter().map(|child| child.digest).collect(),
                )
            }
            // The upstream has removed it.
            Err(UpstreamFailure::Absent) => Arc::default(),
            Err(failure) => return Err(failure),
        };
        self.children.lock().put(*index, Arc::clone(&children));
        Ok(children)
    }
}
