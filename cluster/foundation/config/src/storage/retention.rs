//! `storage.retention`: retention policies for tags and untagged manifests.

use std::time::Duration;

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::section::section;

/// Longer than a weekend.
const THREE_DAYS: Duration = Duration::from_secs(3 * 24 * 60 * 60);

section! {
    /// Retention policies: which tags and untagged manifests to keep.
    pub struct RetentionConfig {
        /// Whether removals are only logged.
        "dryRun" => dry_run: bool = false;
        /// Age at which untagged manifests and referrers are removed; the store's `gcDelay` if
        /// absent.
        "delay" => delay: Option<Duration> = None;
        /// How long retention is held when a changed policy would remove most of a repository; zero
        /// disables the hold.
        "holdFor" => hold_for: Duration = THREE_DAYS;
        /// Policies; the first one that matches a repository applies.
        "policies" => policies: Vec<RetentionPolicyConfig> = Vec::new();
    }
}

section! {
    /// The retention policy for the repositories that a pattern matches.
    pub struct RetentionPolicyConfig {
        /// Patterns of repository names.
        "repositories" or "repoNames" => repositories: Vec<String> = Vec::new();
        /// Whether referrers without a subject are removed.
        "deleteReferrers" => delete_referrers: bool = false;
        /// Whether untagged manifests are removed.
        "deleteUntagged" => delete_untagged: bool = true;
        /// Tags to keep; all if there is no entry.
        "keepTags" => keep_tags: Vec<KeepTags> = Vec::new();
        /// Untagged manifests to keep although `deleteUntagged` is set.
        "keepUntagged" => keep_untagged: Option<KeepUntagged> = None;
    }
}

section! {
    /// Rules for tags. One rule is enough to keep a tag.
    pub struct KeepTags {
        /// Regular expressions for the tags to which the rules apply; all tags if there is none.
        "patterns" => patterns: Vec<String> = Vec::new();
        /// Keeps what was pulled within this time.
        "pulledWithin" => pulled_within: Option<Duration> = None;
        /// Keeps what was pushed within this time.
        "pushedWithin" => pushed_within: Option<Duration> = None;
        /// Keeps this many of the most recently pushed.
        "mostRecentlyPushedCount" => most_recently_pushed_count: u32 = 0;
        /// Keeps this many of the most recently pulled.
        "mostRecentlyPulledCount" => most_recently_pulled_count: u32 = 0;
    }
}

section! {
    /// Rules for untagged manifests. One rule is enough to keep a manifest.
    pub struct KeepUntagged {
        /// Keeps what was pulled within this time.
        "pulledWithin" => pulled_within: Option<Duration> = None;
        /// Keeps what was pushed within this time.
        "pushedWithin" => pushed_within: Option<Duration> = None;
        /// Keeps this many of the most recently pushed.
        "mostRecentlyPushedCount" => most_recently_pushed_count: u32 = 0;
        /// Keeps this many of the most recently pulled.
        "mostRecentlyPulledCount" => most_recently_pulled_count: u32 = 0;
    }
}

impl RetentionConfig {
    /// Checks the patterns. Warns if nothing is removed because of `dryRun`, or because the store
    /// collects no garbage.
    pub(super) fn check(&self, collects_garbage: bool, path: &KeyPath, report: &ConfigReport) {
        if !collects_garbage && *self != Self::default() {
            report.warning(path, "has no effect because `gc` is off");
        } else if self.dry_run {
            report.warning(&path.key("dryRun"), "removes nothing, not even the content of deleted images, until you set it to false");
        }
        for (index, policy) in self.policies.iter().enumerate() {
            let path = path.key("policies").index(index);
            pattern::check_list(&policy.repositories, &path.key("repositories"), report);
            for (index, keep) in policy.keep_tags.iter().enumerate() {
                pattern::check_regexes(
                    &keep.patterns,
                    &path.key("keepTags").index(index).key("patterns"),
                    report,
                );
            }
        }
    }

    /// Warns of patterns that match no repository, because all names in the store begin with one of
    /// `routes`.
    pub(super) fn check_routes<'a>(
        &self,
        routes: impl Iterator<Item = &'a String> + Clone,
        path: &KeyPath,
        report: &ConfigReport,
    ) {
        for (index, policy) in self.policies.iter().enumerate() {
            let path = path.key("policies").index(index).key("repositories");
            for (index, pattern) in policy.repositories.iter().enumerate() {
                let first = pattern.split('/').next().unwrap_or_default();
                let is_name = !first.contains(['*', '?', '[', '{', '\\']);
                if is_name && !routes.clone().any(|route| route.strip_prefix('/') == Some(first)) {
                    let message = format!(
                        "matches no repository of this store: write the full name, such as `ROUTE/{pattern}`"
                    );
                    report.warning(&path.index(index), message);
                }
            }
        }
    }
}
