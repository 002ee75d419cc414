//! Combines the retention policies of the file with those of projects.
//!
//! | policies that match a repository | tags | untagged images and referrers |
//! |---|---|---|
//! | one of the two | that policy decides | that policy decides |
//! | both | a tag goes if either removes it | the file's policy decides |
//!
//! A project's policy removes no image that is younger than `projects.limits.minRetention`.
//! Nothing is removed from the repositories of a project that was lost with the metadata, nor
//! from those whose policy is [disputed](super::dispute).

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use zot_config::{
    KeyPath,
    projects::compile_tag_regexes,
    rule_analysis::{RuleFault, retention_faults},
    rule_sentences::retention_clauses,
    storage::{RetentionPolicyConfig, RuleOrigin},
};
use zot_maintenance::{
    KnownTimes, RetentionDecision, RetentionRules, RulesInForce, UntaggedRules, rules_id,
};
use zot_oci::RepositoryName;
use zot_ports::writers::ProcessAddress;
use zot_projects::{ProjectSnapshot, RelativePatterns};
use zot_storage::ImageTimes;
use zot_timing::unix_ms;

use super::{
    MissedPolicies, PolicyFaults, RetentionPolicies, RetentionPolicyRules,
    dispute::RetentionDispute,
};

const LOST: &str = "its project was lost";

/// The policies of a store and of all projects, for one run or one plan.
#[derive(Debug)]
pub(crate) struct CombinedRetention {
    pub(super) file: Arc<RetentionPolicies>,
    projects: Arc<ProjectSnapshot>,
    /// The policies of the projects that were needed so far, by project.
    compiled: Mutex<HashMap<String, Vec<Arc<ProjectPolicy>>>>,
    disputes: Vec<RetentionDispute>,
    /// When this was made, in milliseconds since the Unix epoch.
    since_unix_ms: u64,
}

/// One retention policy of a project.
#[derive(Debug)]
struct ProjectPolicy {
    repositories: RelativePatterns,
    rules: Arc<RetentionPolicyRules>,
    words: Vec<String>,
}

impl ProjectPolicy {
    fn compile(
        project: &str,
        policies: &[RetentionPolicyConfig],
        faults: &[RuleFault],
    ) -> Vec<Arc<Self>> {
        let compile = |(index, policy): (usize, &RetentionPolicyConfig)| {
            let place = format!("retention[{index}] of project {project}");
            let rules = RetentionPolicyRules::of(policy, place.clone(), compile_tag_regexes);
            let rules = rules.unwrap_or_else(|error| {
                tracing::error!(policy = place, %error, "a retention policy has an invalid pattern, and keeps everything until you correct it");
                RetentionPolicyRules::keeping_all(place)
            });
            // A hold of one project's rules says nothing about the same rules of another.
            let id = rules_id(&format!("project {project}\n{}", rules.id));
            let faults = PolicyFaults::of(policy, index, faults);
            Arc::new(Self {
                repositories: RelativePatterns::new(&policy.repositories),
                rules: Arc::new(RetentionPolicyRules { id, faults, ..rules }),
                words: retention_clauses(policy),
            })
        };
        policies.iter().enumerate().map(compile).collect()
    }
}

impl CombinedRetention {
    pub(super) fn new(file: Arc<RetentionPolicies>, projects: Arc<ProjectSnapshot>) -> Self {
        let since_unix_ms = unix_ms(SystemTime::now());
        Self { file, projects, compiled: Mutex::default(), disputes: Vec::new(), since_unix_ms }
    }

    /// Keeps everything in the repositories that the `disputes` concern.
    pub(super) fn with_disputes(self, disputes: Vec<RetentionDispute>) -> Self {
        Self { disputes, ..self }
    }

    /// Returns a live process that has other retention settings for a repository.
    pub(super) fn disputed_by(&self, repository: &RepositoryName) -> Option<&ProcessAddress> {
        let dispute = self.disputes.iter().find(|dispute| {
            dispute.concerns(&self.file, repository, self.project_policy(repository).is_some())
        });
        dispute.map(|dispute| &dispute.other)
    }

    /// Uses `policies` instead of those of a repository's project.
    pub(super) fn propose(&self, repository: &RepositoryName, policies: &[RetentionPolicyConfig]) {
        if let Some((project, _)) = self.projects.project_of(repository.as_str()) {
            // The gateway has refused new faults, so only stored ones can be among the policies.
            let faults = if project.faults().iter().any(|fault| fault.retention.is_some()) {
                retention_faults(policies, RuleOrigin::Project, &KeyPath::root())
            } else {
                Vec::new()
            };
            let policies = ProjectPolicy::compile(project.name(), policies, &faults);
            self.compiled.lock().insert(project.name().to_owned(), policies);
        }
    }

    /// The rules of the project's policy for a repository, in words.
    pub(super) fn project_rules(&self, repository: &RepositoryName) -> Vec<String> {
        self.project_policy(repository).map(|policy| policy.words.clone()).unwrap_or_default()
    }

    /// Calls `select` with the policies of a repository's project, the part of its name below the
    /// project, and the place of the policy that applies.
    fn with_project_policies<T>(
        &self,
        repository: &RepositoryName,
        select: impl FnOnce(&[Arc<ProjectPolicy>], &str, Option<usize>) -> T,
    ) -> Option<T> {
        let found = self.projects.project_of(repository.as_str());
        let (project, relative) = found.filter(|(project, _)| !project.is_retention_suspended)?;
        let mut compiled = self.compiled.lock();
        let policies = compiled.entry(project.name().to_owned()).or_insert_with(|| {
            ProjectPolicy::compile(project.name(), &project.project.retention, project.faults())
        });
        let applied = policies.iter().position(|policy| policy.repositories.matches(relative));
        Some(select(policies, relative, applied))
    }

    fn project_policy(&self, repository: &RepositoryName) -> Option<Arc<ProjectPolicy>> {
        self.with_project_policies(repository, |all, _, applied| all.get(applied?).cloned())?
    }

    fn missed_in_project(&self, repository: &RepositoryName) -> MissedPolicies {
        let missed = self.with_project_policies(repository, |all, relative, applied| {
            MissedPolicies::among(all.iter().map(|policy| &policy.rules), relative, applied)
        });
        missed.unwrap_or_default()
    }

    /// The policies that would decide about the untagged images of a repository, but for a fault.
    fn missed_for_untagged(&self, repository: &RepositoryName) -> MissedPolicies {
        let mut missed = self.file.missed(repository);
        if self.file.place_for(repository).is_none() {
            missed.0.extend(self.missed_in_project(repository).0);
        }
        missed
    }

    /// Returns why nothing is removed from a repository, if the rules that may keep its images are
    /// lost or disputed.
    fn reason_to_close(&self, repository: &RepositoryName) -> Option<String> {
        let project = self.projects.project_of(repository.as_str());
        if project.is_some_and(|(it, _)| it.info.is_placeholder) {
            return Some(LOST.to_owned());
        }
        let other = self.disputed_by(repository)?;
        Some(format!("{other} has other retention settings for this repository"))
    }

    fn is_closed(&self, repository: &RepositoryName) -> bool {
        self.reason_to_close(repository).is_some()
    }

    /// The project's policy, if it decides about the untagged images of a repository.
    fn sole_policy(&self, repository: &RepositoryName) -> Option<Arc<ProjectPolicy>> {
        self.project_policy(repository).filter(|_| self.file.place_for(repository).is_none())
    }

    /// Keeps the images that are too young for a project's policy.
    fn spare_young(
        &self,
        images: &[ImageTimes],
        known: &KnownTimes,
        mut verdicts: Vec<RetentionDecision>,
    ) -> Vec<RetentionDecision> {
        let age_min = self.projects.config().limits.min_retention;
        for (image, verdict) in images.iter().zip(&mut verdicts).filter(|(_, it)| !it.keeps) {
            let pushed = image.pushed_unix_ms.max(known.for_image(image).tags_since_unix_ms);
            if Duration::from_millis(known.now_unix_ms.saturating_sub(pushed)) < age_min {
                *verdict = RetentionDecision::kept("younger than `minRetention`");
            }
        }
        verdicts
    }
}

impl RetentionRules for CombinedRetention {
    fn untagged(&self, repository: &RepositoryName) -> UntaggedRules {
        if self.is_closed(repository) {
            let kept_for = self.file.delay;
            return UntaggedRules { are_removed: false, removes_referrers: false, kept_for };
        }
        match self.sole_policy(repository) {
            Some(policy) => policy.rules.untagged_rules(self.file.delay),
            None => self.file.untagged(repository),
        }
    }

    fn is_dry_run(&self) -> bool {
        self.file.is_dry_run()
    }

    fn in_force(&self, repository: &RepositoryName) -> Option<RulesInForce> {
        let file = self.file.in_force(repository).filter(|_| !self.is_closed(repository))?;
        let Some(policy) = self.project_policy(repository) else { return Some(file) };
        Some(RulesInForce {
            id: rules_id(&format!("{} {}", file.id, policy.rules.id)),
            since_unix_ms: self.since_unix_ms,
            held_for: self.file.held_for,
            config_path: policy.rules.place.clone(),
        })
    }

    fn faults_id(&self, repository: &RepositoryName) -> u64 {
        let of_project = self.project_policy(repository).map_or(0, |policy| policy.rules.id);
        let of_project = self.missed_in_project(repository).id_with(of_project);
        rules_id(&format!("{} {of_project}", self.file.faults_id(repository)))
    }

    fn doubts_untagged(&self, repository: &RepositoryName) -> bool {
        self.missed_for_untagged(repository).keep_untagged()
    }

    fn limits_tags(&self, repository: &RepositoryName) -> bool {
        let in_project =
            || self.project_policy(repository).is_some_and(|policy| !policy.rules.tags.is_empty());
        !self.is_closed(repository) && (self.file.limits_tags(repository) || in_project())
    }

    fn limits_untagged(&self, repository: &RepositoryName) -> bool {
        match self.sole_policy(repository) {
            Some(policy) => policy.rules.limits_untagged(),
            None => !self.is_closed(repository) && self.file.limits_untagged(repository),
        }
    }

    fn judge_tags(
        &self,
        repository: &RepositoryName,
        tags: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        if let Some(reason) = self.reason_to_close(repository) {
            return vec![RetentionDecision::kept(reason); tags.len()];
        }
        let of_file = self.file.judge_tags(repository, tags, known);
        let policy = self.project_policy(repository).filter(|policy| !policy.rules.tags.is_empty());
        let Some(policy) = policy else { return of_file };
        let judge = |policy: &RetentionPolicyRules| policy.judge_tags(tags, known);
        let of_project = self.missed_in_project(repository).doubt(judge(&policy.rules), judge);
        let both = of_file.into_iter().zip(self.spare_young(tags, known, of_project));
        both.map(|(file, project)| {
            if file.keeps || file.needs_confirmation && !project.keeps { project } else { file }
        })
        .collect()
    }

    fn judge_untagged(
        &self,
        repository: &RepositoryName,
        manifests: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        if let Some(reason) = self.reason_to_close(repository) {
            return vec![RetentionDecision::kept(reason); manifests.len()];
        }
        let judge = |policy: &RetentionPolicyRules| policy.judge_untagged(manifests, known);
        let verdicts = match self.sole_policy(repository) {
            Some(policy) if policy.rules.limits_untagged() => {
                self.spare_young(manifests, known, judge(&policy.rules))
            }
            // Without any policy, garbage collection would remove them too.
            Some(policy) => judge(&policy.rules),
            None => judge(self.file.find(repository)),
        };
        self.missed_for_untagged(repository).doubt(verdicts, judge)
    }
}
