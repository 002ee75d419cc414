//! Gathers the facts that a retention policy needs about a repository, and evaluates the policy.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, stream};
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::{Result, metadata::RowKey};
use zot_storage::{
    CopyLifetime, PullStatistics,
    content::ImageTimes,
    tables::{ManifestTable, SchemaTable, TagHistoryTable, rows::ManifestRow},
};

use super::{Retention, RetentionScope};
use crate::{
    garbage::UntaggedRules,
    rules::{KnownTimes, RetentionDecision, RetentionRules, TagDecision},
    tag_removal::tag_pulled_at,
    usage::keep_used,
};

/// Rows read at a time. Those of manifests may have 16 KiB each.
const PAGE: usize = 1000;
const MANIFESTS_AT_A_TIME: usize = 500;

/// Manifests looked up at a time: a remote store serves many requests as fast as one.
const LOOKUPS_AT_A_TIME: usize = 16;

/// The reason for keeping a pinned manifest.
const IMPORTED: &str = "imported by digest";

/// The manifests that no tag points to and no index lists.
#[derive(Default)]
struct UntaggedTimes {
    images: Vec<ImageTimes>,
    /// Those with a subject, each with its subject.
    referrers: Vec<(ImageTimes, Digest)>,
    /// Those that only rules for untagged images remove, each with the reason.
    pinned: HashMap<Digest, &'static str>,
}

impl Retention {
    /// Decides about the tags of a repository, about its untagged manifests, or about both.
    pub(super) async fn decide(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        reach: RetentionScope,
    ) -> Result<Vec<TagDecision>> {
        let untagged = rules.untagged(name);
        let known = self.known_times().await?;
        let pulls = self.pulls.pulls(name).await?;
        let mut tags = self.content.tag_times(name).await?;
        for image in &mut tags {
            image.pulled_unix_ms =
                image.tag.as_ref().and_then(|tag| tag_pulled_at(&pulls, tag, image.digest));
        }
        let tagged: HashSet<Digest> = tags.iter().map(|tag| tag.digest).collect();
        let (mut decisions, mut attached) = (Vec::new(), Vec::new());
        if reach.tags {
            let with_tags = self.content.take_attached(name, &mut tags).await?;
            let mut verdicts = rules.judge_tags(name, &tags, &known);
            self.keep_former_tags(name, &tags, &mut verdicts).await?;
            self.keep_immutable(name, &tags, &mut verdicts)?;
            decisions.extend(tags.into_iter().zip(verdicts));
            attached.extend(self.judge_attached(name, untagged, &known, with_tags).await?);
        }
        if reach.untagged {
            let UntaggedTimes { images, referrers, pinned } =
                self.untagged_times(name, &tagged, &pulls).await?;
            let mut verdicts = rules.judge_untagged(name, &images, &known);
            for (image, verdict) in images.iter().zip(&mut verdicts) {
                if let Some(reason) = pinned.get(&image.digest)
                    && !rules.limits_untagged(name)
                {
                    *verdict = RetentionDecision::kept(*reason);
                }
            }
            self.spare_young(name, untagged.kept_for, &known, &images, &mut verdicts).await?;
            decisions.extend(images.into_iter().zip(verdicts));
            attached.extend(self.judge_attached(name, untagged, &known, referrers).await?);
            if !pinned.is_empty() && self.collector.holds_pinned().await? {
                let all = decisions.iter_mut().chain(&mut attached);
                for (_, verdict) in all
                    .filter(|(it, _)| it.tag.is_none() && pinned.get(&it.digest) == Some(&IMPORTED))
                {
                    *verdict = RetentionDecision::kept("adopted, and not released");
                }
            }
        }
        let decided =
            |is_attached| move |(image, verdict)| decision(name, image, verdict, is_attached);
        let attached = attached.into_iter().map(decided(true));
        let mut all: Vec<_> = decisions.into_iter().map(decided(false)).chain(attached).collect();
        keep_used(self.collector.usage.as_deref(), name, &mut all).await?;
        self.release_confirmed(rules, name, &mut all).await?;
        Ok(all)
    }

    /// Keeps the tags that cannot be deleted. Signatures are not among `tags`.
    fn keep_immutable(
        &self,
        name: &RepositoryName,
        tags: &[ImageTimes],
        verdicts: &mut [RetentionDecision],
    ) -> Result<()> {
        for (image, verdict) in tags.iter().zip(verdicts).filter(|(_, verdict)| !verdict.keeps) {
            if let Some(tag) = &image.tag
                && self.immutable_tags.protection_by_name(name, tag)?.prevents_delete
            {
                *verdict = RetentionDecision::kept("immutable tag");
            }
        }
        Ok(())
    }

    /// Changes the decisions to remove tags whose images clients get while newer ones wait.
    async fn keep_former_tags(
        &self,
        repository: &RepositoryName,
        images: &[ImageTimes],
        verdicts: &mut [RetentionDecision],
    ) -> Result<()> {
        if verdicts.iter().all(|verdict| verdict.keeps) {
            return Ok(());
        }
        let former = self.cooldowns.former_tags(repository).await?;
        for (image, verdict) in images.iter().zip(verdicts).filter(|(_, verdict)| !verdict.keeps) {
            if image.tag.as_ref().is_some_and(|tag| former.contains(tag)) {
                *verdict = RetentionDecision::kept("served while its successor is in `cooldown`");
            }
        }
        Ok(())
    }

    async fn known_times(&self) -> Result<KnownTimes> {
        let schema = self.content.metadata.value(SchemaTable::key()).await?.unwrap_or_default();
        let now_unix_ms = self.content.wall.unix_ms();
        Ok(KnownTimes {
            now_unix_ms,
            // Processes of an older release may still serve pulls, and do not count them.
            pulls_since_unix_ms: if schema.is_indexed {
                schema.pulls_since_unix_ms
            } else {
                now_unix_ms
            },
            tags_since_unix_ms: schema.tags_since_unix_ms,
        })
    }

    async fn untagged_times(
        &self,
        name: &RepositoryName,
        tagged: &HashSet<Digest>,
        pulls: &HashMap<ManifestReference, PullStatistics>,
    ) -> Result<UntaggedTimes> {
        let mut found = UntaggedTimes::default();
        let mut manifests =
            self.content.metadata.rows(ManifestTable::after(name, None), MANIFESTS_AT_A_TIME);
        while let rows = manifests.page().await?
            && !rows.is_empty()
        {
            let mut untagged = Vec::new();
            for ((_, digest), manifest) in rows {
                if !tagged.contains(&digest) {
                    let pulled_unix_ms =
                        pulls.get(&digest.into()).and_then(PullStatistics::last_use);
                    let times = ImageTimes {
                        tag: None,
                        digest,
                        pushed_unix_ms: manifest.pushed_unix_ms,
                        pulled_unix_ms,
                        arrival: manifest.arrival,
                    };
                    let reason = self.reason_to_pin(name, &digest, &manifest).await?;
                    found.pinned.extend(reason.map(|reason| (digest, reason)));
                    untagged.push((
                        times,
                        manifest.subject.as_ref().map(Digest::try_from).transpose()?,
                    ));
                }
            }
            let listed = stream::iter(untagged).map(|(times, subject)| async move {
                let is_listed = self.collector.is_needed(name, &times.digest).await?;
                Result::Ok((!is_listed).then_some((times, subject)))
            });
            for (times, subject) in listed
                .buffered(LOOKUPS_AT_A_TIME)
                .try_collect::<Vec<_>>()
                .await?
                .into_iter()
                .flatten()
            {
                match subject {
                    Some(subject) => found.referrers.push((times, subject)),
                    None => found.images.push(times),
                }
            }
        }
        Ok(found)
    }

    /// Returns why `deleteUntagged` alone does not remove a manifest, if that is so.
    async fn reason_to_pin(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Result<Option<&'static str>> {
        Ok(match self.untagged_copies.copy_lifetime(name, digest, row).await? {
            _ if row.is_pinned => Some(IMPORTED),
            CopyLifetime::Until(until) if until <= self.content.wall.unix_ms() => None,
            CopyLifetime::Until(_) => Some("cached, and used within seven days"),
            CopyLifetime::WhileThereIsRoom => Some("cached, and within `cacheSize`"),
        })
    }

    /// Decides about signatures and other referrers. They stay with their subject, and as long as a
    /// user can restore it.
    async fn judge_attached(
        &self,
        name: &RepositoryName,
        rules: UntaggedRules,
        known: &KnownTimes,
        attached: Vec<(ImageTimes, Digest)>,
    ) -> Result<Vec<(ImageTimes, RetentionDecision)>> {
        let mut judged = Vec::with_capacity(attached.len());
        for some in attached.chunks(PAGE) {
            let subjects = some.iter().flat_map(|(_, subject)| {
                [RowKey::Manifest, RowKey::Deleted].map(|key| key(name.clone(), *subject))
            });
            let subjects = if rules.removes_referrers {
                self.content.metadata.get_many(&subjects.collect::<Vec<_>>()).await?
            } else {
                Vec::new()
            };
            let mut subjects = subjects.chunks(2).map(|rows| rows.iter().any(Option::is_some));
            for (times, _) in some {
                let is_old = is_older(times.stored_unix_ms(), rules.kept_for, known);
                let keeps = subjects.next().unwrap_or(true) || !is_old;
                let decision = if keeps {
                    RetentionDecision::kept("attached to an image")
                } else {
                    RetentionDecision::removed("deleteReferrers")
                };
                judged.push((times.clone(), decision));
            }
        }
        Ok(judged)
    }

    /// Keeps manifests that lost their last tag, or were pushed without one, not long enough ago.
    async fn spare_young(
        &self,
        name: &RepositoryName,
        delay: Duration,
        known: &KnownTimes,
        images: &[ImageTimes],
        verdicts: &mut [RetentionDecision],
    ) -> Result<()> {
        let since = if verdicts.iter().all(|verdict| verdict.keeps) {
            HashMap::new()
        } else {
            self.untagged_since(name).await?
        };
        for (image, verdict) in images.iter().zip(verdicts).filter(|(_, verdict)| !verdict.keeps) {
            let since =
                since.get(&image.digest).copied().unwrap_or_default().max(image.stored_unix_ms());
            if !is_older(since, delay, known) {
                *verdict = RetentionDecision::kept("younger than the retention delay");
            }
        }
        Ok(())
    }

    /// Returns when manifests lost a tag for the last time, as far as that is known.
    async fn untagged_since(&self, name: &RepositoryName) -> Result<HashMap<Digest, u64>> {
        let mut since = HashMap::new();
        let mut rows = self.content.metadata.rows(TagHistoryTable::after(name, None), PAGE);
        while let Some(((_, _, until), past)) = rows.next().await? {
            let last = since.entry(past.tag.target()?).or_default();
            *last = until.max(*last);
        }
        Ok(since)
    }
}

fn is_older(since_unix_ms: u64, age: Duration, known: &KnownTimes) -> bool {
    u128::from(known.now_unix_ms.saturating_sub(since_unix_ms)) >= age.as_millis()
}

fn decision(
    name: &RepositoryName,
    image: ImageTimes,
    RetentionDecision { keeps, reason, needs_confirmation }: RetentionDecision,
    is_attached: bool,
) -> TagDecision {
    let ImageTimes { tag, digest, pushed_unix_ms, pulled_unix_ms, .. } = image;
    TagDecision {
        repository: name.clone(),
        tag,
        digest,
        keeps,
        reason,
        pushed_unix_ms,
        pulled_unix_ms,
        is_attached,
        needs_confirmation: needs_confirmation && !keeps,
    }
}
