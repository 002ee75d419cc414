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
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        pattern::check_list(&self.repositories, &path.key("repositories"), report);
        for (key, patterns) in [("tags", &self.tags), ("except", &self.except)] {
            for (index, pattern) in patterns.iter().enumerate() {
                check_tag_pattern(pattern, &path.key(key).index(index), report);
            }
        }
        if !self.prevent_move && !self.prevent_delete {
            report.problem(path, "protects nothing: set `preventMove` or `preventDelete`");
        }
    }
}

/// Reports a malformed pattern, and one that no tag can match. That is mostly a regular expression,
/// as in retention policies.
fn check_tag_pattern(pattern: &str, path: &KeyPath, report: &ConfigReport) {
    let is_foreign =
        |letter: char| !letter.is_ascii_alphanumeric() && !"_.-*?[]{},".contains(letter);
    if pattern.is_empty() || pattern.replace("[^", "[").contains(is_foreign) {
        let message = format!(
            "{pattern:?} matches no tag: write a pattern for the whole tag such as `v*`, not a regular expression"
        );
        report.problem(path, message);
    } else if let Err(error) = RepositoryPattern::new(pattern, PatternUse::List) {
        report.problem(path, format!("syntax error in pattern {pattern:?}: {error}"));
    }
}
