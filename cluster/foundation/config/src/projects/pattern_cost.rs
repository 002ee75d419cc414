//! Limits the cost of the patterns that the users of projects write. Every process compiles them,
//! and a short pattern can describe a huge automaton.

use regex::bytes::{RegexSet, RegexSetBuilder};

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;

/// The most patterns in one list.
pub const PROJECT_PATTERNS_MAX: usize = 32;

/// The longest pattern.
const PATTERN_BYTES_MAX: usize = 256;

/// The most alternatives that the braces of a pattern may multiply to.
const ALTERNATIVES_MAX: usize = 64;

/// The most regular expressions of one project, and the largest automaton for all of them.
const REGEXES_MAX: usize = 256;
const AUTOMATON_BYTES_MAX: usize = 256 << 10;

/// The most memory for the states that one list of regular expressions caches while it matches.
const STATE_CACHE_BYTES_MAX: usize = 64 << 10;

/// Compiles the regular expressions of a project's `keepTags` entry. Tags are ASCII, so classes such
/// as `\w` are too: for Unicode, each takes 50 KB.
///
/// # Errors
/// An expression is malformed, or they are too large.
pub fn compile_tag_regexes(regexes: &[String]) -> Result<RegexSet, regex::Error> {
    compile(regexes, AUTOMATON_BYTES_MAX)
}

fn compile(regexes: &[String], bytes_max: usize) -> Result<RegexSet, regex::Error> {
    let mut builder = RegexSetBuilder::new(regexes);
    builder.unicode(false).size_limit(bytes_max).dfa_size_limit(STATE_CACHE_BYTES_MAX).build()
}

/// Checks all lists of regular expressions of a project. `path` has them all.
pub(super) fn check_regexes(lists: &[(&[String], KeyPath)], path: &KeyPath, report: &ConfigReport) {
    if lists.iter().map(|(list, _)| list.len()).sum::<usize>() > REGEXES_MAX {
        return report.problem(path, format!("has more than {REGEXES_MAX} regular expressions"));
    }
    let mut valid = Vec::new();
    for (list, path) in lists.iter().filter(|(list, path)| is_small(list, path, report)) {
        for (index, regex) in list.iter().enumerate() {
            match syntax_error(regex) {
                Some(reason) => report.problem(
                    &path.index(index),
                    format!("invalid regular expression {regex:?}: {reason}"),
                ),
                None => valid.push(regex.clone()),
            }
        }
    }
    if !valid.is_empty() && compile_tag_regexes(&valid).is_err() {
        let message = "has regular expressions that are too large to compile: use fewer, or smaller counts in repetitions such as `{100}`";
        report.problem(path, message);
    }
}

fn syntax_error(regex: &str) -> Option<String> {
    // `u` turns Unicode on again, and after `x`, spaces could hide that flag. Go has neither.
    let has_flag = regex.split("(?").skip(1).any(|group| {
        group.split([':', ')', '<']).next().is_some_and(|flags| flags.contains(['u', 'x']))
    });
    if has_flag {
        return Some("the flags `u` and `x` are not supported".to_owned());
    }
    // The syntax is checked before the size.
    match compile(&[regex.to_owned()], 0) {
        Err(error @ regex::Error::Syntax(_)) => Some(pattern::reason(&error)),
        _ => None,
    }
}

/// An upper bound of the bytes that the expansion of braces adds to patterns.
#[must_use]
pub fn bytes_added_by_braces(patterns: &mut dyn Iterator<Item = &String>) -> usize {
    // Patterns beyond the other limits are reported by themselves.
    let added = |pattern: &String| {
        (alternatives(pattern).min(ALTERNATIVES_MAX) - 1) * pattern.len().min(PATTERN_BYTES_MAX)
    };
    patterns.map(added).sum()
}

/// An upper bound, whether the braces follow or contain each other.
fn alternatives(pattern: &str) -> usize {
    let groups = pattern.split(['{', '}']).map(|group| group.matches(',').count() + 1);
    groups.fold(1, usize::saturating_mul)
}

fn is_small(patterns: &[String], path: &KeyPath, report: &ConfigReport) -> bool {
    let is_small = patterns.len() <= PROJECT_PATTERNS_MAX
        && patterns.iter().all(|pattern| pattern.len() <= PATTERN_BYTES_MAX);
    if !is_small {
        let message = format!(
            "may have at most {PROJECT_PATTERNS_MAX} patterns of {PATTERN_BYTES_MAX} bytes"
        );
        report.problem(path, message);
    }
    is_small
}

/// Whether globs are cheap to compile. Reports those that are not, without compiling them.
pub(super) fn are_cheap(patterns: &[String], path: &KeyPath, report: &ConfigReport) -> bool {
    if patterns.iter().any(|pattern| alternatives(pattern) > ALTERNATIVES_MAX) {
        let message = format!("has braces that expand to more than {ALTERNATIVES_MAX} patterns");
        report.problem(path, message);
        return false;
    }
    is_small(patterns, path, report)
}
