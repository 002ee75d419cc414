//! Retention policies (`storage.retention`).
//!
//! The first policy that matches a repository decides. In it, the first entry of `keepTags` that
//! matches a tag decides, and one of its rules is enough to keep the tag. [`rules`] has these.
//! `zot_storage` gathers the facts and removes. [`garbage`] says when, and [`forecast`] what is
//! next. [`combined`] adds the policies of projects, and [`faults`] marks what faulty ones remove.
//! [`dispute`] spares the repositories for which another node has other policies.

mod clock;
mod combined;
mod dispute;
#[cfg(test)]
mod dispute_tests;
mod fault_log;
#[cfg(test)]
mod fault_tests;
mod faults;
mod forecast;
mod forecast_cache;
mod garbage;
mod garbage_jobs;
mod plan;
mod preview;
mod rules;
#[cfg(test)]
mod tests;

use std::{
    error::Error,
    sync::Arc,
    time::{Duration, SystemTime},
};

use regex::bytes::RegexSet;
use zot_cluster::AppliedPolicy;
use zot_config::{
    KeyPath, RepositoryPatternList,
    rule_analysis::{RetentionRisk, retention_faults},
    rule_sentences::retention_clauses,
    storage::{KeepTags, RetentionPolicyConfig, RuleOrigin, StoreConfig},
};
use zot_contract::HELD_UNTIL_CONFIRMED_UNIX_MS;
use zot_maintenance::{
    KnownTimes, RetentionDecision, RetentionHold, RetentionRules, RulesInForce, TagDecision,
    UntaggedRules, rules_id,
};
use zot_oci::RepositoryName;
use zot_storage::ImageTimes;
use zot_timing::unix_ms;

use clock::ClockWatch;
use faults::{PolicyFaults, doubt, doubt_unless_agreed};
use rules::KeepRules;

pub(crate) use combined::CombinedRetention;
pub(crate) use fault_log::log_faults;
pub(crate) use forecast::latest_forecast;
pub(crate) use forecast_cache::ForecastCache;
pub(crate) use garbage::{GarbageSettings, SWEEP_EVERY};
pub(crate) use garbage_jobs::{next_run, start, start_upgrading};
pub(crate) use plan::RetentionPlan;
pub(crate) use preview::{CollectingStore, RetentionPreviews};

/// The policies of a store. The first one that matches a repository decides.
#[derive(Debug)]
pub(crate) struct RetentionPolicies {
    policies: Vec<(RepositoryPatternList, Arc<RetentionPolicyRules>)>,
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
    /// Replaces the store's time of a hold.
    held_for: Option<Duration>,
    faults: PolicyFaults,
}

/// The policies that were meant for a repository, but do not apply because of a fault.
#[derive(Debug, Default)]
struct MissedPolicies(Vec<Arc<RetentionPolicyRules>>);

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
        let faults =
            retention_faults(&store.retention.policies, RuleOrigin::File, &KeyPath::root());
        for (index, policy) in store.retention.policies.iter().enumerate() {
            let place = format!("policies[{index}] for {}", policy.repositories.join(", "));
            let rules = RetentionPolicyRules {
                faults: PolicyFaults::of(policy, index, &faults),
                ..RetentionPolicyRules::of(policy, place, |regexes| RegexSet::new(regexes))?
            };
            policies.push((RepositoryPatternList::new(&policy.repositories)?, Arc::new(rules)));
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
        matching.map_or(&self.others, |(_, policy)| &**policy)
    }

    fn missed(&self, repository: &RepositoryName) -> MissedPolicies {
        let policies = self.policies.iter().map(|(_, policy)| policy);
        MissedPolicies::among(policies, repository.as_str(), self.place_for(repository))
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

/// When all `decisions` take effect, if some are held: at the end of a `hold`, or on a confirmation.
fn held_until(hold: Option<RetentionHold>, decisions: &[TagDecision]) -> Option<u64> {
    let has_faults = decisions.iter().any(|decision| decision.needs_confirmation);
    has_faults.then_some(HELD_UNTIL_CONFIRMED_UNIX_MS).or(hold.map(|hold| hold.until_unix_ms))
}

/// Describes a policy. The numbers are those of no repository yet.
fn described(policy: &RetentionPolicyConfig) -> AppliedPolicy {
    AppliedPolicy {
        repositories: policy.repositories.join(", "),
        rules: retention_clauses(policy),
        ..AppliedPolicy::default()
    }
}

impl MissedPolicies {
    /// Those of a list, in which the one at `applied` applies to the repository `name`.
    fn among<'p>(
        policies: impl Iterator<Item = &'p Arc<RetentionPolicyRules>>,
        name: &str,
        applied: Option<usize>,
    ) -> Self {
        let missed = policies.enumerate().filter(|(at, it)| it.faults.misses(name, *at, applied));
        Self(missed.map(|(_, policy)| Arc::clone(policy)).collect())
    }

    /// Identifies them together with the rules that apply.
    fn id_with(&self, applied: u64) -> u64 {
        self.0.iter().fold(applied, |id, policy| rules_id(&format!("{id} {}", policy.id)))
    }

    fn keep_untagged(&self) -> bool {
        self.0.iter().any(|policy| !policy.deletes_untagged || policy.limits_untagged())
    }

    /// Marks the removals that one of them would not make.
    fn doubt(
        &self,
        mut verdicts: Vec<RetentionDecision>,
        judge: impl Fn(&RetentionPolicyRules) -> Vec<RetentionDecision>,
    ) -> Vec<RetentionDecision> {
        for policy in &self.0 {
            for (verdict, meant) in verdicts.iter_mut().zip(judge(policy)) {
                doubt_unless_agreed(verdict, &meant);
            }
        }
        verdicts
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
            hold_for,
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
            held_for: *hold_for,
            faults: PolicyFaults::default(),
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
        hold_for: _,
    } = policy;
    let mut text = format!("referrers {delete_referrers}\nuntagged {delete_untagged}");
    if let Some(untagged) = keep_untagged {
        text += &format!(" {}", KeepRules::from(untagged).text());
    }
    for entry in keep_tags.iter() {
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
        let RetentionPolicyRules { id, place, held_for, .. } = self.find(repository);
        Some(RulesInForce {
            id: *id,
            since_unix_ms: self.since_unix_ms,
            held_for: held_for.unwrap_or(self.held_for),
            config_path: place.clone(),
        })
    }

    fn faults_id(&self, repository: &RepositoryName) -> u64 {
        self.missed(repository).id_with(self.find(repository).id)
    }

    fn doubts_untagged(&self, repository: &RepositoryName) -> bool {
        self.missed(repository).keep_untagged()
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
        let judge = |policy: &RetentionPolicyRules| policy.judge_tags(tags, known);
        self.missed(repository).doubt(judge(self.find(repository)), judge)
    }

    fn judge_untagged(
        &self,
        repository: &RepositoryName,
        manifests: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        let judge = |policy: &RetentionPolicyRules| policy.judge_untagged(manifests, known);
        self.missed(repository).doubt(judge(self.find(repository)), judge)
    }
}

impl RetentionPolicyRules {
    /// The rules of a policy that removes nothing.
    fn keeping_all(place: String) -> Self {
        Self {
            id: 0,
            place,
            deletes_referrers: false,
            deletes_untagged: false,
            tags: Vec::new(),
            untagged: KeepRules::default(),
            held_for: None,
            faults: PolicyFaults::default(),
        }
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
        let mut verdicts: Vec<_> = judged.into_iter().map(|(_, verdict)| verdict).collect();
        self.doubt_tags(tags, known, &mut verdicts);
        verdicts
    }

    /// Marks the removals of tags that a faulty entry of `keepTags` may have been meant to keep.
    fn doubt_tags(
        &self,
        tags: &[ImageTimes],
        known: &KnownTimes,
        verdicts: &mut [RetentionDecision],
    ) {
        if self.faults.has(&RetentionRisk::MissedTags) {
            return verdicts.iter_mut().for_each(doubt);
        }
        for (index, entry) in self.tags.iter().enumerate() {
            let is_short = self.faults.has(&RetentionRisk::ShortPeriod(index));
            let is_shadowed = self.faults.has(&RetentionRisk::ShadowedKeepRule(index));
            if !is_short && !is_shadowed {
                continue;
            }
            let is_taken = |tag: &ImageTimes| self.tags[..index].iter().any(|it| it.matches(tag));
            let (images, verdicts): (Vec<_>, Vec<_>) = (tags.iter().zip(verdicts.iter_mut()))
                .filter(|(tag, _)| entry.matches(tag) && (is_shadowed || !is_taken(tag)))
                .unzip();
            for (verdict, meant) in verdicts.into_iter().zip(entry.rules.judge(&images, known, ""))
            {
                if is_short || meant.keeps {
                    doubt(verdict);
                }
            }
        }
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
        let mut verdicts = self.untagged.judge(
            &manifests.iter().collect::<Vec<_>>(),
            known,
            "didn't meet any untagged retention rule",
        );
        if self.faults.has(&RetentionRisk::ShortUntaggedPeriod) {
            verdicts.iter_mut().for_each(doubt);
        }
        verdicts
    }
}
