//! Retention policies (`storage.retention`).
//!
//! The first policy that matches a repository decides. In it, the first entry of `keepTags` that
//! matches a tag decides, and one of its rules is enough to keep the tag. [`rules`] has these.
//! `zot_storage` gathers the facts and removes. [`garbage`] says when, and [`forecast`] what is
//! next. [`combined`] adds the policies of projects.

mod clock;
mod combined;
mod description;
mod forecast;
mod garbage;
mod preview;
mod rules;
#[cfg(test)]
mod tests;

use std::{
    error::Error,
    time::{Duration, SystemTime},
};

use regex::bytes::RegexSet;
use zot_cluster::AppliedPolicy;
use zot_config::{
    RepositoryPatternList,
    storage::{KeepTags, RetentionPolicyConfig, StoreConfig},
};
use zot_oci::RepositoryName;
use zot_storage::{
    ImageTimes, KnownTimes, RetentionDecision, RetentionRules, RulesInForce, UntaggedRules,
    rules_id,
};
use zot_timing::unix_ms;

use clock::ClockWatch;
pub(crate) use combined::CombinedRetention;
use description::described;
pub(crate) use forecast::ForecastCache;
pub(crate) use garbage::{GarbageSettings, SWEEP_EVERY, next_run, start, start_upgrading};
pub(crate) use preview::{CollectingStore, RetentionPreviews};
use rules::KeepRules;

/// The policies of a store. The first one that matches a repository decides.
#[derive(Debug)]
pub(crate) struct RetentionPolicies {
    policies: Vec<(RepositoryPatternList, RetentionPolicyRules)>,
    /// The same policies in words.
    descriptions: Vec<AppliedPolicy>,
    /// The policy of repositories that no other one matches. It keeps all tags.
    others: RetentionPolicyRules,
    /// How long untagged manifests stay.
    delay: Duration,
    /// How long a run is held that a mistake may have caused.
    held_for: Duration,
    /// When this process began to apply the policies, in milliseconds since the Unix epoch.
    since_unix_ms: u64,
    is_dry_run: bool,
}

/// The rules for the repositories of one policy.
#[derive(Debug)]
struct RetentionPolicyRules {
    /// Identifies its rules.
    id: u64,
    /// Its place in the configuration, with the repositories that it is for.
    place: String,
    deletes_referrers: bool,
    deletes_untagged: bool,
    tags: Vec<TagRules>,
    untagged: KeepRules,
}

/// Compiles the patterns of a `keepTags` entry. Those of projects have tighter limits.
type RegexCompiler = fn(&[String]) -> Result<RegexSet, regex::Error>;

/// The rules for tags that match a pattern.
#[derive(Debug)]
struct TagRules {
    /// Without patterns, all tags match.
    patterns: RegexSet,
    rules: KeepRules,
}

impl RetentionPolicies {
    /// The policies of a store.
    pub(crate) fn of(store: &StoreConfig) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let mut policies = Vec::with_capacity(store.retention.policies.len());
        for (index, policy) in store.retention.policies.iter().enumerate() {
            let place = format!("policies[{index}] for {}", policy.repositories.join(", "));
            policies.push((
                RepositoryPatternList::new(&policy.repositories)?,
                RetentionPolicyRules::of(policy, place, |regexes| RegexSet::new(regexes))?,
            ));
        }
        Ok(Self {
            policies,
            descriptions: store.retention.policies.iter().map(described).collect(),
            others: RetentionPolicyRules::of(
                &RetentionPolicyConfig::default(),
                "no policy matches".to_owned(),
                |regexes| RegexSet::new(regexes),
            )?,
            delay: store.retention_delay(),
            held_for: store.retention.hold_for,
            since_unix_ms: unix_ms(SystemTime::now()),
            is_dry_run: store.retention.dry_run,
        })
    }

    /// The place of the policy for a repository.
    fn place_for(&self, repository: &RepositoryName) -> Option<usize> {
        self.policies.iter().position(|(names, _)| names.matches(repository.as_str()))
    }

    fn find(&self, repository: &RepositoryName) -> &RetentionPolicyRules {
        let matching = self.place_for(repository).and_then(|place| self.policies.get(place));
        matching.map_or(&self.others, |(_, policy)| policy)
    }

    /// The policies in words.
    fn descriptions(&self) -> impl Iterator<Item = &AppliedPolicy> {
        self.descriptions.iter()
    }

    /// The policy for a repository in words, if one matches.
    fn description_for(&self, repository: &RepositoryName) -> Option<&AppliedPolicy> {
        self.descriptions.get(self.place_for(repository)?)
    }
}

impl RetentionPolicyRules {
    fn of(
        policy: &RetentionPolicyConfig,
        place: String,
        compile: RegexCompiler,
    ) -> Result<Self, regex::Error> {
        let RetentionPolicyConfig {
            repositories: _,
            delete_referrers,
            delete_untagged,
            keep_tags,
            keep_untagged,
        } = policy;
        Ok(Self {
            id: rules_id(&text_of(policy)),
            place,
            deletes_referrers: *delete_referrers,
            deletes_untagged: *delete_untagged,
            tags: keep_tags
                .iter()
                .map(|entry| TagRules::of(entry, compile))
                .collect::<Result<_, _>>()?,
            untagged: keep_untagged.as_ref().map(KeepRules::from).unwrap_or_default(),
        })
    }
}

/// Writes down all rules of a policy, always in the same way: [`RetentionPolicyRules::id`] is
/// stored.
fn text_of(policy: &RetentionPolicyConfig) -> String {
    let RetentionPolicyConfig {
        repositories: _,
        delete_referrers,
        delete_untagged,
        keep_tags,
        keep_untagged,
    } = policy;
    let mut text = format!("referrers {delete_referrers}\nuntagged {delete_untagged}");
    if let Some(untagged) = keep_untagged {
        text += &format!(" {}", KeepRules::from(untagged).text());
    }
    for entry in keep_tags {
        text += &format!("\ntags {}", KeepRules::from(entry).text());
        entry.patterns.iter().for_each(|pattern| text += &format!("\n {pattern}"));
    }
    text
}

impl TagRules {
    fn of(entry: &KeepTags, compile: RegexCompiler) -> Result<Self, regex::Error> {
        Ok(Self { patterns: compile(&entry.patterns)?, rules: entry.into() })
    }

    fn matches(&self, image: &ImageTimes) -> bool {
        // Like zot's, a pattern may match any part of the tag.
        self.patterns.is_empty()
            || image.tag.as_ref().is_some_and(|tag| self.patterns.is_match(tag.as_str().as_bytes()))
    }
}

impl RetentionRules for RetentionPolicies {
    fn untagged(&self, repository: &RepositoryName) -> UntaggedRules {
        self.find(repository).untagged_rules(self.delay)
    }

    fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    fn in_force(&self, repository: &RepositoryName) -> Option<RulesInForce> {
        let RetentionPolicyRules { id, place, .. } = self.find(repository);
        Some(RulesInForce {
            id: *id,
            since_unix_ms: self.since_unix_ms,
            held_for: self.held_for,
            place: place.clone(),
        })
    }

    fn limits_tags(&self, repository: &RepositoryName) -> bool {
        !self.find(repository).tags.is_empty()
    }

    fn limits_untagged(&self, repository: &RepositoryName) -> bool {
        self.find(repository).limits_untagged()
    }

    fn judge_tags(
        &self,
        repository: &RepositoryName,
        tags: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        self.find(repository).judge_tags(tags, known)
    }

    fn judge_untagged(
        &self,
        repository: &RepositoryName,
        manifests: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        self.find(repository).judge_untagged(manifests, known)
    }
}

impl RetentionPolicyRules {
    /// The rules of a policy that removes nothing.
    fn keeping_all(place: String) -> Self {
        let (tags, untagged) = (Vec::new(), KeepRules::default());
        Self { id: 0, place, deletes_referrers: false, deletes_untagged: false, tags, untagged }
    }

    fn untagged_rules(&self, kept_for: Duration) -> UntaggedRules {
        UntaggedRules {
            are_removed: self.deletes_untagged && self.untagged.is_empty(),
            removes_referrers: self.deletes_referrers,
            kept_for,
        }
    }

    fn limits_untagged(&self) -> bool {
        self.deletes_untagged && !self.untagged.is_empty()
    }

    fn judge_tags(&self, tags: &[ImageTimes], known: &KnownTimes) -> Vec<RetentionDecision> {
        if self.tags.is_empty() {
            return vec![RetentionDecision::kept("no policy limits the tags"); tags.len()];
        }
        let (mut judged, mut left) =
            (Vec::with_capacity(tags.len()), tags.iter().enumerate().collect::<Vec<_>>());
        for entry in &self.tags {
            let (matching, others): (Vec<_>, Vec<_>) =
                left.into_iter().partition(|(_, tag)| entry.matches(tag));
            let (places, images): (Vec<_>, Vec<_>) = matching.into_iter().unzip();
            judged.extend(places.into_iter().zip(entry.rules.judge(
                &images,
                known,
                "didn't meet any tag retention rule",
            )));
            left = others;
        }
        judged.extend(left.into_iter().map(|(place, _)| {
            (place, RetentionDecision::removed("didn't meet any tag 'patterns' rules"))
        }));
        judged.sort_unstable_by_key(|(place, _)| *place);
        judged.into_iter().map(|(_, verdict)| verdict).collect()
    }

    fn judge_untagged(
        &self,
        manifests: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        if !self.deletes_untagged {
            return vec![RetentionDecision::kept("`deleteUntagged` is off"); manifests.len()];
        }
        if self.untagged.is_empty() {
            return vec![RetentionDecision::removed("deleteUntagged"); manifests.len()];
        }
        self.untagged.judge(
            &manifests.iter().collect::<Vec<_>>(),
            known,
            "didn't meet any untagged retention rule",
        )
    }
}
