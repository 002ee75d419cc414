//! The faults of retention policies.

use serde_json::json;

use super::correction::meant_repositories;
use super::fault::{AnalysedRule, RetentionRisk, RuleFault};
use super::name_search::{FILE_BUDGET_BYTES, NameKind, NameSearch, PROJECT_BUDGET_BYTES};
use super::rule_list::{FirstMatchList, RulePatterns, ordinal};
use crate::key_path::KeyPath;
use crate::setting::Setting as _;
use crate::setting::duration::describe_missing_unit;
use crate::storage::{KeepPeriod, RetentionPolicyConfig, RuleOrigin};

/// The faults of the list of retention policies at `path`.
#[must_use]
pub fn retention_faults(
    policies: &[RetentionPolicyConfig],
    origin: RuleOrigin,
    path: &KeyPath,
) -> Vec<RuleFault> {
    let (kind, budget_bytes) = match origin {
        RuleOrigin::File => (NameKind::Repository, FILE_BUDGET_BYTES),
        RuleOrigin::Project => (NameKind::BelowProject, PROJECT_BUDGET_BYTES),
    };
    let mut analysis = RetentionAnalysis {
        origin,
        repositories: NameSearch::new(kind, budget_bytes),
        tags: NameSearch::new(NameKind::TagByRegex, budget_bytes),
        policies: FirstMatchList::default(),
        faults: Vec::new(),
    };
    for (index, policy) in policies.iter().enumerate() {
        let path = path.index(index);
        analysis.check_repositories(index, policy, &path);
        analysis.check_keep_rules(index, policy, &path);
    }
    analysis.faults
}

struct RetentionAnalysis {
    origin: RuleOrigin,
    repositories: NameSearch,
    tags: NameSearch,
    policies: FirstMatchList,
    faults: Vec<RuleFault>,
}

impl RetentionAnalysis {
    fn add(&mut self, place: usize, risk: RetentionRisk, fault: RuleFault) {
        self.faults.push(RuleFault { retention: Some((place, risk)), ..fault });
    }

    fn check_repositories(&mut self, place: usize, policy: &RetentionPolicyConfig, path: &KeyPath) {
        let rule = AnalysedRule { path: path.clone(), value: policy.show() };
        let search = &mut self.repositories;
        let mut patterns = RulePatterns::of(search, &rule, "repositories", &policy.repositories);
        if policy.repositories.is_empty() && self.origin == RuleOrigin::File {
            let message = "is empty, so the policy applies to no repository: write `**` for all";
            let fault = rule.fault(path.key("repositories"), "empty", message.to_owned());
            patterns = RulePatterns { matching: Vec::new(), faults: vec![("", fault)] };
        }
        if let Some(fault) = self.policies.push_policy(search, place, &rule, &mut patterns) {
            self.add(place, RetentionRisk::ShadowedPolicy, fault);
        }
        for (text, fault) in patterns.faults {
            let meant = meant_repositories(self.repositories.kind, text);
            let meant = meant.unwrap_or_else(|| vec!["**".to_owned()]);
            self.add(place, RetentionRisk::MissedRepositories(meant), fault);
        }
    }

    fn check_keep_rules(&mut self, place: usize, policy: &RetentionPolicyConfig, path: &KeyPath) {
        let mut list = FirstMatchList::default();
        for (index, keep) in policy.keep_tags.iter().enumerate() {
            // For other repositories, it is another rule.
            let value = json!([policy.repositories, keep.show()]);
            let rule = AnalysedRule { path: path.key("keepTags").index(index), value };
            let mut patterns = RulePatterns::of(&mut self.tags, &rule, "patterns", &keep.patterns);
            let name = match keep.patterns.join("`, `") {
                listed if listed.is_empty() => format!("the {} rule (all tags)", ordinal(index)),
                listed => format!("the {} rule (`{listed}`)", ordinal(index)),
            };
            if let Some(earlier) = list.push(&mut self.tags, name, &mut patterns) {
                let message = format!(
                    "never applies, because only the first keep rule that matches a tag does, which is always {earlier}: move this rule before it, or merge them"
                );
                let fault = rule.fault(rule.path.clone(), "shadowed", message);
                self.add(place, RetentionRisk::ShadowedKeepRule(index), fault);
            }
            for fault in patterns.into_faults() {
                self.add(place, RetentionRisk::MissedTags, fault);
            }
            for fault in self.period_faults(&rule, keep.pulled_within, keep.pushed_within) {
                self.add(place, RetentionRisk::ShortPeriod(index), fault);
            }
        }
        let Some(keep) = &policy.keep_untagged else { return };
        let value = json!([policy.repositories, keep.show()]);
        let rule = AnalysedRule { path: path.key("keepUntagged"), value };
        for fault in self.period_faults(&rule, keep.pulled_within, keep.pushed_within) {
            self.add(place, RetentionRisk::ShortUntaggedPeriod, fault);
        }
    }

    fn period_faults(
        &self,
        rule: &AnalysedRule,
        pulled: Option<KeepPeriod>,
        pushed: Option<KeepPeriod>,
    ) -> Vec<RuleFault> {
        let fault = |(key, period): (&str, Option<KeepPeriod>)| {
            let period = period.filter(|period| period.lacks_unit(self.origin))?;
            Some(rule.fault(rule.path.key(key), key, describe_missing_unit(period.duration())))
        };
        [("pulledWithin", pulled), ("pushedWithin", pushed)].into_iter().filter_map(fault).collect()
    }
}
