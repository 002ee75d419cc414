//! Combines the retention policies of the file with those of projects.
//!
//! | policies that match a repository | tags | untagged images and referrers |
//! |---|---|---|
//! | one of the two | that policy decides | that policy decides |
//! | both | a tag goes if either removes it | the file's policy decides |
//!
//! A project's policy removes no image that is younger than `projects.limits.minRetention`.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use zot_config::{projects::compile_tag_regexes, storage::RetentionPolicyConfig};
use zot_oci::RepositoryName;
use zot_projects::{ProjectSnapshot, RelativePatterns};
use zot_storage::{
    ImageTimes, KnownTimes, RetentionDecision, RetentionRules, RulesInForce, UntaggedRules,
    rules_id,
};
use zot_timing::unix_ms;

use super::{RetentionPolicies, RetentionPolicyRules, description::described};

/// The policies of a store and of all projects, for one run or one plan.
#[derive(Debug)]
pub(crate) struct CombinedRetention {
    pub(super) file: Arc<RetentionPolicies>,
    projects: Arc<ProjectSnapshot>,
    /// The policies of the projects that were needed so far, by project.
    compiled: Mutex<HashMap<String, Vec<Arc<ProjectPolicy>>>>,
    /// When this was made, in milliseconds since the Unix epoch.
    since_unix_ms: u64,
}

/// One retention policy of a project.
#[derive(Debug)]
struct ProjectPolicy {
    repositories: RelativePatterns,
    rules: RetentionPolicyRules,
    words: Vec<String>,
}

impl ProjectPolicy {
    fn compile(project: &str, policies: &[RetentionPolicyConfig]) -> Vec<Arc<Self>> {
        let compile = |(index, policy): (usize, &RetentionPolicyConfig)| {
            let place = format!("retention[{index}] of project {project}");
            let rules = RetentionPolicyRules::of(policy, place.clone(), compile_tag_regexes);
            let rules = rules.unwrap_or_else(|error| {
                tracing::error!(policy = place, %error, "a retention policy has an invalid pattern, and keeps everything until you correct it");
                RetentionPolicyRules::keeping_all(place)
            });
            // A hold of one project's rules says nothing about the same rules of another.
            let id = rules_id(&format!("project {project}\n{}", rules.id));
            Arc::new(Self {
                repositories: RelativePatterns::new(&policy.repositories),
                rules: RetentionPolicyRules { id, ..rules },
                words: described(policy).rules,
            })
        };
        policies.iter().enumerate().map(compile).collect()
    }
}

impl CombinedRetention {
    pub(super) fn new(file: Arc<RetentionPolicies>, projects: Arc<ProjectSnapshot>) -> Self {
        let since_unix_ms = unix_ms(SystemTime::now());
        Self { file, projects, compiled: Mutex::default(), since_unix_ms }
    }

    /// Uses `policies` instead of those of a repository's project.
    pub(super) fn propose(&self, repository: &RepositoryName, policies: &[RetentionPolicyConfig]) {
        if let Some((project, _)) = self.projects.project_of(repository.as_str()) {
            let policies = ProjectPolicy::compile(project.name(), policies);
            self.compiled.lock().insert(project.name().to_owned(), policies);
        }
    }

    /// The rules of the project's policy for a repository, in words.
    pub(super) fn project_rules(&self, repository: &RepositoryName) -> Vec<String> {
        self.project_policy(repository).map(|policy| policy.words.clone()).unwrap_or_default()
    }

    fn project_policy(&self, repository: &RepositoryName) -> Option<Arc<ProjectPolicy>> {
        let (project, relative) = self.projects.project_of(repository.as_str())?;
        let mut compiled = self.compiled.lock();
        let policies = compiled
            .entry(project.name().to_owned())
            .or_insert_with(|| ProjectPolicy::compile(project.name(), &project.project.retention));
        policies.iter().find(|policy| policy.repositories.matches(relative)).cloned()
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
            let pushed = image.pushed_unix_ms.max(known.of(image).tags_since_unix_ms);
            if Duration::from_millis(known.now_unix_ms.saturating_sub(pushed)) < age_min {
                *verdict = RetentionDecision::kept("younger than `minRetention`");
            }
        }
        verdicts
    }
}

impl RetentionRules for CombinedRetention {
    fn untagged(&self, repository: &RepositoryName) -> UntaggedRules {
        match self.sole_policy(repository) {
            Some(policy) => policy.rules.untagged_rules(self.file.delay),
            None => self.file.untagged(repository),
        }
    }

    fn is_dry_run(&self) -> bool {
        self.file.is_dry_run()
    }

    fn in_force(&self, repository: &RepositoryName) -> Option<RulesInForce> {
        let file = self.file.in_force(repository)?;
        let Some(policy) = self.project_policy(repository) else { return Some(file) };
        Some(RulesInForce {
            id: rules_id(&format!("{} {}", file.id, policy.rules.id)),
            since_unix_ms: self.since_unix_ms,
            place: policy.rules.place.clone(),
            ..file
        })
    }

    fn limits_tags(&self, repository: &RepositoryName) -> bool {
        self.file.limits_tags(repository)
            || self.project_policy(repository).is_some_and(|policy| !policy.rules.tags.is_empty())
    }

    fn limits_untagged(&self, repository: &RepositoryName) -> bool {
        match self.sole_policy(repository) {
            Some(policy) => policy.rules.limits_untagged(),
            None => self.file.limits_untagged(repository),
        }
    }

    fn judge_tags(
        &self,
        repository: &RepositoryName,
        tags: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        let of_file = self.file.judge_tags(repository, tags, known);
        let policy = self.project_policy(repository).filter(|policy| !policy.rules.tags.is_empty());
        let Some(policy) = policy else { return of_file };
        let of_project = self.spare_young(tags, known, policy.rules.judge_tags(tags, known));
        let both = of_file.into_iter().zip(of_project);
        both.map(|(file, project)| if file.keeps { project } else { file }).collect()
    }

    fn judge_untagged(
        &self,
        repository: &RepositoryName,
        manifests: &[ImageTimes],
        known: &KnownTimes,
    ) -> Vec<RetentionDecision> {
        match self.sole_policy(repository) {
            Some(policy) if policy.rules.limits_untagged() => {
                self.spare_young(manifests, known, policy.rules.judge_untagged(manifests, known))
            }
            // Without any policy, garbage collection would remove them too.
            Some(policy) => policy.rules.judge_untagged(manifests, known),
            None => self.file.judge_untagged(repository, manifests, known),
        }
    }
}
