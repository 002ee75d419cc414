//! The results of the analysis.

use std::fmt;

use serde_json::Value;

use crate::key_path::KeyPath;
use crate::report::ConfigProblem;

/// A rule that cannot mean what it says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleFault {
    /// The rule, or its faulty pattern or period.
    pub path: KeyPath,
    /// The fault, and its correction.
    pub message: String,
    /// For a retention policy, its place in the list and the effect on what it removes.
    pub retention: Option<(usize, RetentionRisk)>,
    /// The same for the same fault of the same rule, wherever the rule stands.
    pub(super) identity: Value,
}

/// The way in which the fault of a retention policy causes removals that its author did not mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetentionRisk {
    /// Earlier policies take all its repositories.
    ShadowedPolicy,
    /// It misses the repositories of these patterns, which are `**` if its author's intent is
    /// unknown.
    MissedRepositories(Vec<String>),
    /// Earlier entries of `keepTags` take all tags of this one.
    ShadowedKeepRule(usize),
    /// A pattern misses the tags that it should keep. They may be any.
    MissedTags,
    /// This entry of `keepTags` has a period without a unit.
    ShortPeriod(usize),
    /// `keepUntagged` has a period without a unit.
    ShortUntaggedPeriod,
}

impl fmt::Display for RuleFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.message)
    }
}

impl From<RuleFault> for ConfigProblem {
    fn from(RuleFault { path, message, .. }: RuleFault) -> Self {
        Self { path, message }
    }
}

/// A rule under analysis, which makes its faults.
pub(super) struct AnalysedRule {
    pub(super) path: KeyPath,
    /// Whatever makes it another rule when it changes.
    pub(super) value: Value,
}

impl AnalysedRule {
    /// A fault at `path`. `part` tells it from the other faults of the rule.
    pub(super) fn fault(&self, path: KeyPath, part: &str, message: String) -> RuleFault {
        let identity = Value::Array(vec![self.value.clone(), part.into()]);
        RuleFault { path, message, retention: None, identity }
    }
}
