//! Checks that patterns can be compiled, so that a bad one is found before it is needed.

use regex::Regex;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::repository_pattern::{PatternUse, RepositoryPattern};

/// Reports a pattern of repository names with a syntax error.
fn check_syntax(pattern: &str, pattern_use: PatternUse, path: &KeyPath, report: &ConfigReport) {
    if let Err(error) = RepositoryPattern::new(pattern, pattern_use) {
        report.problem(path, format!("syntax error in pattern {pattern:?}: {error}"));
    }
}

/// Reports the syntax errors in the patterns of a rule. `rule_analysis` finds its other faults.
pub(crate) fn check_rule(patterns: &[String], path: &KeyPath, report: &ConfigReport) {
    for (index, pattern) in patterns.iter().enumerate() {
        check_syntax(pattern, PatternUse::List, &path.index(index), report);
    }
}

/// Reports a syntax error in a pattern, and warns of characters that match nothing in a list.
pub(crate) fn check_repositories(
    pattern: &str,
    pattern_use: PatternUse,
    path: &KeyPath,
    report: &ConfigReport,
) {
    check_syntax(pattern, pattern_use, path, report);
    if pattern_use == PatternUse::List && pattern.contains(char::is_uppercase) {
        let message = format!(
            "{pattern:?} has upper-case letters, which match nothing: repository names are lower case"
        );
        report.warning(path, message);
    } else if pattern_use == PatternUse::List && pattern.contains('$') {
        let message = format!(
            "{pattern:?} has a `$`, which matches nothing: placeholders work only in `http.accessControl`"
        );
        report.warning(path, message);
    }
}

/// Checks every pattern of a list.
pub(crate) fn check_list(patterns: &[String], path: &KeyPath, report: &ConfigReport) {
    for (index, pattern) in patterns.iter().enumerate() {
        check_repositories(pattern, PatternUse::List, &path.index(index), report);
    }
}

/// Reports a regular expression that cannot be compiled.
pub(crate) fn check_regex(regex: &str, path: &KeyPath, report: &ConfigReport) {
    if let Err(error) = Regex::new(regex) {
        report.problem(path, format!("invalid regular expression {regex:?}: {}", reason(&error)));
    }
}

/// Reports every regular expression that cannot be compiled.
pub(crate) fn check_regexes(regexes: &[String], path: &KeyPath, report: &ConfigReport) {
    for (index, regex) in regexes.iter().enumerate() {
        check_regex(regex, &path.index(index), report);
    }
}

/// The reason alone. The whole error also draws the place in the expression, over several lines.
pub(crate) fn reason(error: &regex::Error) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.strip_prefix("error: ").unwrap_or(last).to_owned()
}
