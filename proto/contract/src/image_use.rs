//! Images in use: what sources such as Kubernetes clusters report, and what a registry knows of it.

use std::collections::{HashMap, HashSet};

use zot_oci::{Digest, RepositoryName, Tag};

/// The most sources of a registry.
pub const USE_SOURCES_MAX: usize = 1000;
/// The longest name of a source.
pub const USE_SOURCE_NAME_BYTES_MAX: usize = 200;
/// The most bytes of all patterns in the scope of a source.
pub const USE_SCOPE_BYTES_MAX: usize = 8 << 10;
/// The longest [`UseReport::login_groups`].
pub const LOGIN_GROUPS_BYTES_MAX: usize = 4 << 10;
/// The most images in a report.
pub const REPORTED_IMAGES_MAX: usize = 20_000;
/// The most distinct images of one repository in a report. They have to fit into a row.
pub const REPORTED_REPOSITORY_IMAGES_MAX: usize = 1000;
/// The most bytes of all names in a report. It has to fit into a message to a node.
pub const USE_REPORT_BYTES_MAX: usize = 8 << 20;
/// The longest name of a workload.
pub const WORKLOAD_NAME_BYTES_MAX: usize = 512;
/// The most missing images that a source lists.
pub const MISSING_IMAGES_MAX: usize = 10;
/// The most workloads that one response names.
pub const NAMED_WORKLOADS_MAX: u32 = 10_000;

/// A change of a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UseReport {
    /// The kind of change.
    pub step: ReportStep,
    /// The name of the source.
    pub source: String,
    /// The account that reports. A source belongs to the first one, until it is removed.
    pub reporter: String,
    /// The groups that came with its login, as a JSON list, if they are known. Gateways need them to
    /// work out its grants between reports.
    pub login_groups: Option<String>,
    /// Identifies the settings, such as roles, under which projects have granted their part of the scope.
    pub rules_digest: u64,
    /// The number of the scope's first rules, which `http.accessControl` has granted instead.
    pub configured_rules: u32,
    /// The repositories that the source protects. One matching rule is enough.
    pub scope: Vec<ScopeRule>,
    /// A random number that ties [`ReportStep::Replace`] to its [`ReportStep::Begin`]. With zero,
    /// the listing counts as begun when the previous report arrived.
    pub ticket: u64,
    /// All images that the source uses. Those outside the scope are ignored.
    pub images: Vec<ReportedImage>,
}

/// The kind of a [`UseReport`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportStep {
    /// The source is about to list its workloads. A new source exists from now on.
    Begin,
    /// Replaces the images and the scope of the source.
    Replace,
    /// Removes the source, whoever its reporter is. Its images stay for the grace period.
    Remove,
    /// The grants of the reporter have changed: replaces only the scope of an existing source, and
    /// what has granted it. The images that leave the scope stay for the grace period.
    Rescope,
}

/// A rule in the scope of a source.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ScopeRule {
    /// A pattern as in `http.accessControl`, without placeholders.
    pub pattern: String,
    /// The patterns of repositories that this rule leaves out.
    pub except: Vec<String>,
}

/// An image in a report. It has a tag, a digest or both.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedImage {
    /// The repository, by its name in this registry.
    pub repository: RepositoryName,
    /// The tag that the workloads pull.
    pub tag: Option<Tag>,
    /// The index, manifest or config that runs.
    pub digest: Option<Digest>,
    /// The names of the workloads. An image without any counts as one workload.
    pub workloads: Vec<String>,
    /// Whether the workloads can pull it only from this registry. No other image counts as missing.
    pub is_expected: bool,
}

/// The state of a source.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UseSource {
    /// Its name.
    pub name: String,
    /// The account that reports for it.
    pub reporter: String,
    /// See [`UseReport::login_groups`].
    pub login_groups: Option<String>,
    /// See [`UseReport::rules_digest`].
    pub rules_digest: u64,
    /// See [`UseReport::configured_rules`].
    pub configured_rules: u32,
    /// The repositories that it protects; none if its account has lost all grants.
    pub scope: Vec<ScopeRule>,
    /// The time of its last report; nothing before the first one, and after a restore.
    pub reported_unix_ms: Option<u64>,
    /// Whether its report is overdue.
    pub is_silent: bool,
    /// The distinct images in its last report that are in its scope.
    pub images: u64,
    /// The distinct workload names in its last report.
    pub workloads: u64,
    /// The tags that its last report restored.
    pub restored: u64,
    /// The images in its last report that cannot be pulled.
    pub missing: u64,
    /// The first [`MISSING_IMAGES_MAX`] of them, as `NAME:TAG` or `NAME@DIGEST`.
    pub missing_images: Vec<String>,
}

/// A manifest that workloads run, or would get with their next pull.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UsedImage {
    /// The manifest. An index also has the workloads of its platforms.
    pub digest: Digest,
    /// The tags that workloads name, and that point to it.
    pub tags: Vec<Tag>,
    /// The number of sources.
    pub sources: u64,
    /// The number of workloads.
    pub workloads: u64,
    /// The first of them.
    pub named: Vec<NamedWorkload>,
    /// Whether one of them names its tag, but runs a digest that the repository does not have.
    pub has_unknown_digest: bool,
}

/// A workload of a source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedWorkload {
    /// The source.
    pub source: String,
    /// The workload; empty if the source names none.
    pub name: String,
}

impl UseReport {
    /// Checks the names and limits. The error is for the reporter.
    pub fn validate(&self) -> Result<(), String> {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-+/@:".contains(c);
        if !(1..=USE_SOURCE_NAME_BYTES_MAX).contains(&self.source.len())
            || !self.source.chars().all(is_allowed)
        {
            return Err(format!(
                "a source name must have 1 to {USE_SOURCE_NAME_BYTES_MAX} letters, digits or characters of `._-+/@:`"
            ));
        }
        let patterns = self.scope.iter().flat_map(|rule| rule.except.iter().chain([&rule.pattern]));
        let scope = patterns.map(|pattern| pattern.len() + 4).sum();
        within("bytes of repository patterns in its grants", scope, USE_SCOPE_BYTES_MAX)?;
        let groups = self.login_groups.as_ref().map_or(0, String::len);
        within("bytes of group names", groups, LOGIN_GROUPS_BYTES_MAX)?;
        within("images", self.images.len(), REPORTED_IMAGES_MAX)?;
        let mut bytes = 0;
        let mut distinct: HashMap<_, HashSet<_>> = HashMap::new();
        for ReportedImage { repository, tag, digest, workloads, .. } in &self.images {
            if tag.is_none() && digest.is_none() {
                return Err(format!("an image of {repository} needs a tag or a digest"));
            }
            if workloads.iter().any(|name| name.len() > WORKLOAD_NAME_BYTES_MAX) {
                return Err(format!(
                    "a workload name for {repository} exceeds {WORKLOAD_NAME_BYTES_MAX} bytes: shorten it"
                ));
            }
            distinct.entry(repository).or_default().insert((tag, digest));
            bytes += repository.as_str().len() + tag.as_ref().map_or(0, |tag| tag.as_str().len());
            bytes += workloads.iter().map(|name| name.len() + 3).sum::<usize>();
        }
        for (name, images) in distinct {
            within(&format!("images of {name}"), images.len(), REPORTED_REPOSITORY_IMAGES_MAX)?;
        }
        within("bytes of names", bytes, USE_REPORT_BYTES_MAX)
    }
}

fn within(what: &str, count: usize, limit: usize) -> Result<(), String> {
    if count <= limit {
        return Ok(());
    }
    Err(format!("the report has {count} {what}, and the limit is {limit}: use several sources"))
}
