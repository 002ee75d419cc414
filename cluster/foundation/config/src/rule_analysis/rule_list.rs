//! Analyses the patterns of rules, one rule after the other.

use super::correction::{self, DOUBLED_BACKSLASH};
use super::fault::{AnalysedRule, RuleFault};
use super::name_search::{NameKind, NamePattern, NameSearch};
use crate::key_path::KeyPath;
use crate::storage::NO_TAG;

/// The patterns of one rule.
#[derive(Default)]
pub(super) struct RulePatterns<'t> {
    /// Those that may match a name.
    pub(super) matching: Vec<NamePattern>,
    /// The faulty ones, each with its text.
    pub(super) faults: Vec<(&'t str, RuleFault)>,
}

impl<'t> RulePatterns<'t> {
    /// Analyses the list `key` of a rule. An empty one stands for all names.
    pub(super) fn of(
        search: &mut NameSearch,
        rule: &AnalysedRule,
        key: &str,
        texts: &'t [String],
    ) -> Self {
        let mut patterns = Self::default();
        if texts.is_empty() {
            patterns.matching = search.kind.all();
        }
        for (index, text) in texts.iter().enumerate() {
            patterns.add(search, rule, rule.path.key(key).index(index), text);
        }
        patterns
    }

    /// Analyses one pattern. The checks of the syntax report a malformed one.
    pub(super) fn add(
        &mut self,
        search: &mut NameSearch,
        rule: &AnalysedRule,
        path: KeyPath,
        text: &'t str,
    ) {
        let kind = search.kind;
        let is_regex = kind == NameKind::TagByRegex;
        let Some(pattern) = kind.pattern(text).filter(|_| !is_regex || text != NO_TAG) else {
            return;
        };
        let matches_nothing = search.matches_nothing(&pattern);
        if matches_nothing
            || kind.has_foreign_character(&pattern)
            || is_regex && text.contains(DOUBLED_BACKSLASH)
        {
            self.faults.push((text, rule.fault(path, text, correction::describe(kind, text))));
        }
        if !matches_nothing {
            self.matching.push(pattern);
        }
    }

    pub(super) fn into_faults(self) -> impl Iterator<Item = RuleFault> {
        self.faults.into_iter().map(|(_, fault)| fault)
    }
}

/// A list in which the first rule that matches a name applies.
#[derive(Default)]
pub(super) struct FirstMatchList {
    patterns: Vec<Vec<NamePattern>>,
    /// The rules as messages name them.
    names: Vec<String>,
}

impl FirstMatchList {
    /// Appends a rule, and takes its patterns. Returns the rules that shadow it, if there are any.
    pub(super) fn push(
        &mut self,
        search: &mut NameSearch,
        name: String,
        rule: &mut RulePatterns<'_>,
    ) -> Option<String> {
        let patterns = std::mem::take(&mut rule.matching);
        // A rule that is meant for no name loses none.
        let is_meant = !patterns.is_empty() || !rule.faults.is_empty();
        let places = if is_meant { search.shadowing(&patterns, &self.patterns) } else { vec![] };
        let names: Vec<&str> = places.into_iter().map(|place| &*self.names[place]).collect();
        let shadowing = (!names.is_empty()).then(|| names.join(" or "));
        self.patterns.push(patterns);
        self.names.push(name);
        shadowing
    }

    /// Appends the policy at `index`. Returns its fault if earlier ones take all its repositories.
    pub(super) fn push_policy(
        &mut self,
        search: &mut NameSearch,
        index: usize,
        policy: &AnalysedRule,
        patterns: &mut RulePatterns<'_>,
    ) -> Option<RuleFault> {
        let earlier = self.push(search, format!("the {} policy", ordinal(index)), patterns)?;
        let message = format!(
            "never applies, because only the first policy that matches a repository does, which is always {earlier}: move this policy before it, or merge them"
        );
        Some(policy.fault(policy.path.clone(), "shadowed", message))
    }
}

/// The place of an index, such as `1st`. Forms show no indexes, and paths count from zero.
pub(super) fn ordinal(index: usize) -> String {
    let place = index + 1;
    let suffix = match (place % 10, place % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    format!("{place}{suffix}")
}
