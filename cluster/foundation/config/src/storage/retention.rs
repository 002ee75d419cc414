//! `storage.retention`: retention policies for tags and untagged manifests.

use std::ops::Deref;
use std::time::Duration;

use serde_json::{Value, json};

use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::{ConfigValue, Setting, duration};

/// Longer than a weekend.
const THREE_DAYS: Duration = Duration::from_secs(3 * 24 * 60 * 60);

/// The pattern that matches no tag on purpose.
pub(crate) const NO_TAG: &str = "^$";

/// The place where a rule is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleOrigin {
    /// `storage` in the configuration file. A retention policy without patterns matches nothing.
    File,
    /// A project. Patterns omit its name, and a policy without any matches all its repositories.
    Project,
}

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
        /// Tags to keep; all if there is no entry, and no tag for `none`.
        "keepTags" => keep_tags: KeepTagsList = KeepTagsList::default();
        /// Untagged manifests to keep although `deleteUntagged` is set.
        "keepUntagged" => keep_untagged: Option<KeepUntagged> = None;
        /// The store's `holdFor` if absent. Projects cannot set it.
        "holdFor" => hold_for: Option<Duration> = None;
    }
}

section! {
    /// Rules for tags. One rule is enough to keep a tag.
    pub struct KeepTags {
        /// Regular expressions for the tags to which the rules apply; all tags if there is none.
        "patterns" => patterns: Vec<String> = Vec::new();
        /// Keeps what was pulled within this time.
        "pulledWithin" => pulled_within: Option<KeepPeriod> = None;
        /// Keeps what was pushed within this time.
        "pushedWithin" => pushed_within: Option<KeepPeriod> = None;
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
        "pulledWithin" => pulled_within: Option<KeepPeriod> = None;
        /// Keeps what was pushed within this time.
        "pushedWithin" => pushed_within: Option<KeepPeriod> = None;
        /// Keeps this many of the most recently pushed.
        "mostRecentlyPushedCount" => most_recently_pushed_count: u32 = 0;
        /// Keeps this many of the most recently pulled.
        "mostRecentlyPulledCount" => most_recently_pulled_count: u32 = 0;
    }
}

/// The entries of `keepTags`.
///
/// The word `none` is read as one entry for `^$`, and is stored so: a process of an earlier release
/// reads that too.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeepTagsList(Vec<KeepTags>);

impl KeepTagsList {
    /// Whether they say that no tag stays.
    #[must_use]
    pub fn keep_none(&self) -> bool {
        matches!(self.0.as_slice(), [only] if only.patterns == [NO_TAG])
    }
}

impl Deref for KeepTagsList {
    type Target = [KeepTags];

    fn deref(&self) -> &[KeepTags] {
        &self.0
    }
}

impl Setting for KeepTagsList {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        match found.value.as_str() {
            Some("none") => {
                Some(Self(vec![KeepTags { patterns: vec![NO_TAG.into()], ..KeepTags::default() }]))
            }
            Some(_) => {
                found.expected("a list of rules, or `none`");
                None
            }
            None => <Vec<KeepTags> as Setting>::read(found).map(Self),
        }
    }

    fn show(&self) -> Value {
        self.0.show()
    }

    fn schema() -> Value {
        json!({ "type": ["array", "string"], "items": KeepTags::schema(), "pattern": "^none$" })
    }
}

/// The time for which a rule keeps an image. Periods are equal if their durations are.
#[derive(Clone, Copy, Debug)]
pub struct KeepPeriod {
    duration: Duration,
    /// Whether it was written as a plain number that means less than a second.
    is_without_unit: bool,
}

impl KeepPeriod {
    /// Its length.
    #[must_use]
    pub fn duration(self) -> Duration {
        self.duration
    }

    /// Whether its author forgot the unit.
    ///
    /// A project is stored with units, so `30` has become `30ns`. Retention counts milliseconds,
    /// so nobody means a fraction of one.
    pub(crate) fn lacks_unit(self, origin: RuleOrigin) -> bool {
        let has_fraction = !self.duration.subsec_nanos().is_multiple_of(1_000_000);
        self.is_without_unit
            || origin == RuleOrigin::Project && self.duration.as_secs() == 0 && has_fraction
    }
}

impl PartialEq for KeepPeriod {
    fn eq(&self, other: &Self) -> bool {
        self.duration == other.duration
    }
}

impl Setting for KeepPeriod {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let is_without_unit = duration::without_unit(found.value).is_some();
        Some(Self { duration: duration::read_unsigned(found)?, is_without_unit })
    }

    fn show(&self) -> Value {
        self.duration.show()
    }

    fn schema() -> Value {
        Duration::schema()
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
            pattern::check_rule(&policy.repositories, &path.key("repositories"), report);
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
