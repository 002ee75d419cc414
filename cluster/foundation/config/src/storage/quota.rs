//! `storage.quotas`: storage quotas for groups of repositories.

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::size::ByteSize;

section! {
    /// A storage quota for a group of repositories.
    pub struct QuotaConfig {
        /// Patterns of repository names.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// Maximum size; content that several of these repositories share counts once.
        "size" => size: ByteSize = ByteSize::of_bytes(0);
    }
}

/// Reports quotas without repositories or without a size.
pub(super) fn check(quotas: &[QuotaConfig], path: &KeyPath, report: &ConfigReport) {
    for (index, quota) in quotas.iter().enumerate() {
        let path = path.index(index);
        if quota.repositories.is_empty() {
            report.problem(
                &path.key("repositories"),
                "is required: name patterns such as `team-a/**`, or `**` for all repositories",
            );
        }
        pattern::check_list(&quota.repositories, &path.key("repositories"), report);
        if quota.size.bytes() == 0 {
            report.problem(
                &path.key("size"),
                "is required, and must be greater than zero: for example `10GB`",
            );
        }
    }
}
