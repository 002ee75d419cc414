//! Rules for immutable tags.

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::repository_pattern::{PatternUse, RepositoryPattern};
use crate::setting::section::section;

section! {
    /// A rule that protects tags.
    pub struct ImmutableTagRule {
        /// Patterns of repository names, in a project without its name; all if there is none.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// Patterns of the protected tags, such as `v*`; all if there is none.
        "tags" => tags: Vec<String> = Vec::new();
        /// Patterns of tags that the rule does not protect, such as `latest`.
        "except" => except: Vec<String> = Vec::new();
        /// Whether a tag cannot be moved to another image.
        "preventMove" => prevent_move: bool = true;
        /// Whether a tag cannot be deleted.
        "preventDelete" => prevent_delete: bool = true;
    }
}

impl ImmutableTagRule {
    /// Checks a rule of the file.
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        self.check_with(path, report, &|path, doubt| report.warning(path, doubt));
    }

    /// Checks a rule of a project. Its owners see no warnings, so a doubtful pattern is a problem.
    pub(crate) fn check_in_project(&self, path: &KeyPath, report: &ConfigReport) {
        self.check_with(path, report, &|path, doubt| report.problem(path, doubt));
    }

    fn check_with(&self, path: &KeyPath, report: &ConfigReport, doubt: &dyn Fn(&KeyPath, String)) {
        pattern::check_rule(&self.repositories, &path.key("repositories"), report);
        for (index, pattern) in self.repositories.iter().enumerate() {
            if let Some(advice) = comma_advice(pattern) {
                let message = format!("{pattern:?} matches no repository: {advice}");
                report.problem(&path.key("repositories").index(index), message);
            }
        }
        for (key, patterns) in [("tags", &self.tags), ("except", &self.except)] {
            for (index, pattern) in patterns.iter().enumerate() {
                let path = path.key(key).index(index);
                if let Some(problem) = tag_pattern_problem(pattern) {
                    report.problem(&path, problem);
                } else if let Some(message) = literal_dot_doubt(pattern) {
                    doubt(&path, message);
                }
            }
        }
        if !self.prevent_move && !self.prevent_delete {
            report.problem(path, "protects nothing: set `preventMove` or `preventDelete`");
        }
    }
}

/// Describes a malformed pattern, and one that no tag can match. That is mostly a regular
/// expression, as in retention policies.
fn tag_pattern_problem(pattern: &str) -> Option<String> {
    let is_foreign =
        |letter: char| !letter.is_ascii_alphanumeric() && !"_.-*?[]{},".contains(letter);
    let advice = if let Some(advice) = comma_advice(pattern) {
        advice
    } else if pattern.starts_with('-') {
        format!("no tag begins with `-`; write `*{pattern}`")
    } else if pattern.is_empty()
        || pattern.starts_with('.')
        || pattern.replace("[^", "[").contains(is_foreign)
    {
        "write a pattern for the whole tag such as `v*`, not a regular expression".to_owned()
    } else {
        let error = RepositoryPattern::new(pattern, PatternUse::List).err()?;
        return Some(format!("syntax error in pattern {pattern:?}: {error}"));
    };
    Some(format!("{pattern:?} matches no tag: {advice}"))
}

/// Says what to write instead of a list with commas, which no name can contain.
fn comma_advice(pattern: &str) -> Option<String> {
    let mut depth = 0_usize;
    let is_list = pattern.chars().any(|letter| {
        match letter {
            '{' | '[' => depth += 1,
            '}' | ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        letter == ',' && depth == 0
    });
    let trimmed = pattern.trim_matches([',', ' ']);
    is_list.then(|| {
        if trimmed != pattern && !trimmed.is_empty() {
            return comma_advice(trimmed).unwrap_or_else(|| format!("write `{trimmed}`"));
        }
        let alternatives = format!("{{{}}}", pattern.replace(' ', ""));
        format!("write each as a pattern of its own, or {alternatives:?}")
    })
}

/// Describes a `.*` that was probably meant as in a regular expression. After a digit or a wildcard,
/// as in `v1.*`, the dot is part of a version.
fn literal_dot_doubt(pattern: &str) -> Option<String> {
    let ends_word = |letter: char| letter.is_ascii_alphabetic() || "-_".contains(letter);
    let (at, _) =
        pattern.match_indices(".*").find(|(at, _)| pattern[..*at].ends_with(ends_word))?;
    let (before, after) = (&pattern[..at], &pattern[at + 1..]);
    Some(format!(
        "{pattern:?} is not a regular expression, and only matches tags with a dot after `{before}`: write `{before}{after}`, or `{before}[.]{after}` if you mean the dot"
    ))
}
