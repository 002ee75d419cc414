//! Rules for immutable tags.

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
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
        pattern::check_list(&self.tags, &path.key("tags"), report);
        pattern::check_list(&self.except, &path.key("except"), report);
        if !self.prevent_move && !self.prevent_delete {
            report.problem(path, "protects nothing: set `preventMove` or `preventDelete`");
        }
    }
}
