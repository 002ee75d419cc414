//! `storage.immutableTags`: tags that nobody can move or delete.

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::section::section;

section! {
    /// An immutable tag rule.
    pub struct ImmutableTagsConfig {
        /// Patterns of repository names.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// Regular expressions for the tags to which the rule applies; all tags if there is none.
        "patterns" => patterns: Vec<String> = Vec::new();
        /// Regular expressions for the tags to which the rule does not apply.
        "exceptions" => exceptions: Vec<String> = Vec::new();
        /// Whether a tag can never point to another image, not even after its deletion.
        "preventMove" => prevent_move: bool = true;
        /// Whether a tag cannot be deleted, not even by retention.
        "preventDelete" => prevent_delete: bool = true;
    }
}

/// Reports invalid patterns, and rules that protect nothing.
pub(super) fn check(rules: &[ImmutableTagsConfig], path: &KeyPath, report: &ConfigReport) {
    for (index, rule) in rules.iter().enumerate() {
        let path = path.index(index);
        if rule.repositories.is_empty() {
            report.problem(
                &path.key("repositories"),
                "is required: name patterns such as `prod/**`, or `**` for all repositories",
            );
        }
        pattern::check_list(&rule.repositories, &path.key("repositories"), report);
        pattern::check_regexes(&rule.patterns, &path.key("patterns"), report);
        pattern::check_regexes(&rule.exceptions, &path.key("exceptions"), report);
        if !rule.prevent_move && !rule.prevent_delete {
            report.problem(
                &path,
                "protects nothing: set `preventMove` or `preventDelete`, or use `exceptions` to exempt tags",
            );
        }
    }
}
