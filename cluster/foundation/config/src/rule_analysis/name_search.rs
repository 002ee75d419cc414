//! Decides whether patterns match any valid name, or any that other patterns leave to them.
//!
//! The grammar of names and the patterns become one automaton, whose states are then visited. A
//! short pattern can have very many states, so a search has a budget. Without a result, it reports
//! nothing.

use std::collections::{BTreeSet, HashSet, VecDeque};

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson;
use regex_automata::util::{start, syntax};
use regex_automata::{Anchored, MatchKind};

use crate::projects::is_short_name;
use crate::repository_pattern::{PatternUse, RepositoryPattern};

/// The largest automaton of one search.
const AUTOMATON_BYTES_MAX: usize = 256 << 10;

/// The automata of all searches for one list of rules. The users of projects get less time than the
/// administrator who writes the file.
pub(super) const PROJECT_BUDGET_BYTES: usize = 4 << 20;
pub(super) const FILE_BUDGET_BYTES: usize = 64 << 20;

/// The part of the budget that it takes to compare two rules without an automaton.
const COMPARISON_BYTES: usize = 8;

const TAG: &str = "[A-Za-z0-9_][A-Za-z0-9_.-]*";
const COMPONENT: &str = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*";

/// The places of the expressions in an automaton. Those of the earlier rules follow.
const GRAMMAR: usize = 0;
const RULE: usize = 1;
const FIRST_EARLIER: usize = 2;

/// The names that patterns are for, and the syntax of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NameKind {
    /// Tags, with regular expressions.
    TagByRegex,
    /// Tags, with globs.
    TagByGlob,
    /// Repositories, in a list of the file.
    Repository,
    /// Repositories, in `http.accessControl`.
    AccessRule,
    /// The part of a repository's name below its project, which may be empty.
    BelowProject,
}

/// A pattern that is ready for searches.
pub(super) struct NamePattern {
    /// Matches whole names.
    regex: String,
    glob: Option<RepositoryPattern>,
    /// The beginning of all matching names.
    prefix: String,
    is_for_all: bool,
}

/// Searches among the names of one kind.
pub(super) struct NameSearch {
    pub(super) kind: NameKind,
    budget_bytes: usize,
}

impl NameKind {
    /// The pattern of a text; nothing for a malformed glob.
    pub(super) fn pattern(self, text: &str) -> Option<NamePattern> {
        let pattern_use = match self {
            Self::TagByRegex => {
                let (regex, is_for_all) = (format!(".*(?:{text}).*"), text.is_empty());
                return Some(NamePattern { regex, glob: None, prefix: String::new(), is_for_all });
            }
            Self::AccessRule => PatternUse::AccessRule,
            Self::TagByGlob | Self::Repository | Self::BelowProject => PatternUse::List,
        };
        let glob = RepositoryPattern::new(text, pattern_use).ok()?;
        let mut prefixes: Vec<String> = glob.prefixes().take(2).collect();
        Some(NamePattern {
            regex: glob.to_regex(),
            prefix: prefixes.pop().filter(|_| prefixes.is_empty()).unwrap_or_default(),
            is_for_all: glob.matches_everything(),
            glob: Some(glob),
        })
    }

    /// The patterns of a rule for all names.
    pub(super) fn all(self) -> Vec<NamePattern> {
        self.pattern(if self == Self::TagByRegex { "" } else { "**" }).into_iter().collect()
    }

    /// A valid name that a glob matches, if one is easy to find. That settles most searches.
    pub(super) fn example(self, pattern: &NamePattern) -> Option<String> {
        // Every component of a repository name is a valid tag too.
        let is_valid = |name: &String| match self {
            Self::TagByRegex | Self::TagByGlob => is_short_name(name),
            _ => name.split('/').all(is_short_name),
        };
        pattern.glob.as_ref()?.examples().find(is_valid)
    }

    /// Whether an alternative of a glob has a character that no name has.
    pub(super) fn has_foreign_character(self, pattern: &NamePattern) -> bool {
        let is_foreign =
            |found: char| found == '\\' || found.is_uppercase() && self != Self::TagByGlob;
        pattern.glob.as_ref().is_some_and(|glob| glob.literals().any(is_foreign))
    }

    /// Leaves out the limits on length. With more names, there are only fewer faults.
    fn grammar(self) -> String {
        match self {
            Self::TagByRegex => TAG.to_owned(),
            Self::TagByGlob => format!("{TAG}/"),
            Self::Repository | Self::AccessRule => format!("(?:{COMPONENT}/)+"),
            Self::BelowProject => format!("(?:{COMPONENT}/)*"),
        }
    }
}

impl NamePattern {
    /// Whether it depends on the client.
    pub(super) fn has_placeholders(&self) -> bool {
        self.glob.as_ref().is_some_and(RepositoryPattern::has_placeholders)
    }

    fn may_overlap(&self, other: &Self) -> bool {
        self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix)
    }
}

impl NameSearch {
    pub(super) fn new(kind: NameKind, budget_bytes: usize) -> Self {
        Self { kind, budget_bytes }
    }

    /// Whether it is certain that no name matches.
    pub(super) fn matches_nothing(&mut self, pattern: &NamePattern) -> bool {
        self.kind.example(pattern).is_none()
            && self.search(std::slice::from_ref(&pattern.regex)).is_some()
    }

    /// Returns the places of the `earlier` rules that take all names from a rule. There are none if
    /// it gets a name, or if that is unknown.
    pub(super) fn shadowing(
        &mut self,
        rule: &[NamePattern],
        earlier: &[Vec<NamePattern>],
    ) -> Vec<usize> {
        let Some(left) = self.budget_bytes.checked_sub(earlier.len() * COMPARISON_BYTES) else {
            return Vec::new();
        };
        self.budget_bytes = left;
        if let Some(place) = earlier.iter().position(|other| other.iter().any(|it| it.is_for_all)) {
            return vec![place];
        }
        let overlaps = |other: &NamePattern| rule.iter().any(|own| own.may_overlap(other));
        let places: Vec<usize> =
            (0..earlier.len()).filter(|place| earlier[*place].iter().any(overlaps)).collect();
        let is_taken = |name: String| {
            let others = places.iter().flat_map(|place| &earlier[*place]);
            others.filter_map(|other| other.glob.as_ref()).any(|glob| glob.matches(&name))
        };
        if places.is_empty() || !rule.iter().filter_map(|own| self.kind.example(own)).all(is_taken)
        {
            return Vec::new();
        }
        let rules = [rule].into_iter().chain(places.iter().map(|place| earlier[*place].as_slice()));
        let regexes: Vec<String> = rules.map(alternation).collect();
        self.search(&regexes).into_iter().flatten().map(|found| places[found]).collect()
    }

    /// If every name that the first expression matches is matched by another one, returns those of
    /// the others that match a name first.
    fn search(&mut self, regexes: &[String]) -> Option<BTreeSet<usize>> {
        // An automaton that cannot be built costs as much as the largest one.
        self.budget_bytes = self.budget_bytes.checked_sub(AUTOMATON_BYTES_MAX)?;
        let grammar = self.kind.grammar();
        let whole: Vec<String> =
            [&grammar].into_iter().chain(regexes).map(|regex| format!("(?:{regex})$")).collect();
        // Clearing a full cache would renumber the states, so that fails instead.
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .cache_capacity(AUTOMATON_BYTES_MAX)
            .minimum_cache_clear_count(Some(0));
        let automaton = DFA::builder()
            .configure(config)
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(Some(AUTOMATON_BYTES_MAX)))
            .build_many(&whole)
            .ok()?;
        let mut cache = automaton.create_cache();
        let found = visit_states(&automaton, &mut cache);
        let used = automaton.get_nfa().memory_usage() + cache.memory_usage();
        self.budget_bytes += AUTOMATON_BYTES_MAX.saturating_sub(used);
        found
    }
}

fn alternation(patterns: &[NamePattern]) -> String {
    patterns.iter().map(|pattern| pattern.regex.as_str()).collect::<Vec<_>>().join("|")
}

/// Visits the states of the shortest texts first, and stops at a name that only the rule matches.
fn visit_states(automaton: &DFA, cache: &mut Cache) -> Option<BTreeSet<usize>> {
    let anchored = start::Config::new().anchored(Anchored::Yes);
    let first = automaton.start_state(cache, &anchored).ok()?;
    let (mut seen, mut queue) = (HashSet::from([first]), VecDeque::from([first]));
    let mut taking = BTreeSet::new();
    while let Some(state) = queue.pop_front() {
        let end = automaton.next_eoi_state(cache, state).ok()?;
        let count = if end.is_match() { automaton.match_len(cache, end) } else { 0 };
        let matching: BTreeSet<usize> =
            (0..count).map(|index| automaton.match_pattern(cache, end, index).as_usize()).collect();
        if matching.contains(&GRAMMAR) && matching.contains(&RULE) {
            taking.insert(matching.range(FIRST_EARLIER..).next()? - FIRST_EARLIER);
        }
        for byte in (b'-'..=b'9').chain(b'A'..=b'Z').chain(b'a'..=b'z').chain([b'_']) {
            let next = automaton.next_state(cache, state, byte).ok()?;
            if !next.is_dead() && seen.insert(next) {
                queue.push_back(next);
            }
        }
    }
    Some(taking)
}
