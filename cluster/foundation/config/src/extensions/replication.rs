//! `extensions.replication`: multi-site replication, and push replication to other registries.

use std::path::PathBuf;
use std::time::Duration;

use super::CredentialHelper;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::word::words;
use crate::{pattern, url};

/// The maximum number of sites and targets together. Each adds a row to the transaction of a push.
const PEERS_MAX: usize = 16;
/// The longest name of a site or a target.
const NAME_BYTES_MAX: usize = 63;
/// The shortest pause between two comparisons.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(60 * 60);

section! {
    /// Multi-site replication, and push replication to other registries.
    pub struct ReplicationConfig {
        /// Whether images are replicated.
        "enable" => enable: bool = true;
        /// The name by which other sites know this one.
        "name" => name: String = String::new();
        /// File with user names and passwords by registry.
        "credentialsFile" => credentials_file: Option<PathBuf> = None;
        /// Local directory for content that is being fetched; the root directory if absent. A
        /// remote store needs it.
        "downloadDir" => download_dir: Option<PathBuf> = None;
        /// Other sites that run this registry. Each must also list this one.
        "sites" => sites: Vec<ReplicationSite> = Vec::new();
        /// Registries of any kind, to which images are pushed.
        "targets" => targets: Vec<ReplicationTarget> = Vec::new();
    }
}

section! {
    /// Another site that runs this registry.
    pub struct ReplicationSite {
        /// Its `name`.
        "name" => name: String = String::new();
        /// Its address, such as `https://registry.example`.
        "url" => url: String = String::new();
        /// The user as which it authenticates here. No other user may send messages in its name.
        "user" => user: Option<String> = None;
        /// The direction in which changes are replicated.
        "direction" => direction: ReplicationDirection = ReplicationDirection::Both;
        /// Patterns of the repositories to replicate.
        "repositories" => repositories: Vec<String> = vec!["**".to_owned()];
        /// Regular expressions, one of which a tag must match; all tags if empty.
        "tags" => tags: Vec<String> = Vec::new();
        /// The changes that it may make here.
        "actions" => actions: Vec<ReplicationAction> = vec![ReplicationAction::Create, ReplicationAction::Update, ReplicationAction::Delete];
        /// The pulls that are forwarded to it, so that clients get an image before it has been
        /// replicated.
        "pullAtOnce" => pull_at_once: PullAtOnce = PullAtOnce::Always;
        /// Interval between full comparisons of all repositories.
        "compareInterval" => compare_interval: Duration = HOUR;
        /// Whether its TLS certificate is verified.
        "tlsVerify" => tls_verify: bool = true;
        /// Directory with CA certificates (`*.crt`) and the client certificate (`*.cert` with
        /// `*.key`).
        "certDir" => cert_dir: Option<PathBuf> = None;
        /// Hosts of token services on other domains that may receive the credentials.
        "trustedTokenHosts" => trusted_token_hosts: Vec<String> = Vec::new();
    }
}

section! {
    /// A registry of any kind, to which images are pushed.
    pub struct ReplicationTarget {
        /// Its name in the log, in metrics and in the status.
        "name" => name: String = String::new();
        /// Its address, such as `https://ghcr.io`.
        "url" => url: String = String::new();
        /// Patterns of the repositories to replicate.
        "repositories" => repositories: Vec<String> = vec!["**".to_owned()];
        /// Regular expressions, one of which a tag must match; all tags if empty.
        "tags" => tags: Vec<String> = Vec::new();
        /// Prefix of repository names at the target, such as a project or an organisation.
        "destination" => destination: Option<String> = None;
        /// Replaces each `/` of a repository's name, for a target that allows no nested names.
        "replaceSlashWith" => replace_slash_with: Option<String> = None;
        /// The changes that are made at the target.
        "actions" => actions: Vec<ReplicationAction> = vec![ReplicationAction::Create, ReplicationAction::Update];
        /// Whether each change is pushed immediately. Otherwise the next comparison pushes it.
        "onChange" => on_change: bool = true;
        /// Interval between full comparisons of all repositories.
        "compareInterval" => compare_interval: Duration = HOUR * 24;
        /// Whether its TLS certificate is verified.
        "tlsVerify" => tls_verify: bool = true;
        /// Directory with CA certificates (`*.crt`) and the client certificate (`*.cert` with
        /// `*.key`).
        "certDir" => cert_dir: Option<PathBuf> = None;
        /// Hosts of token services on other domains that may receive the credentials.
        "trustedTokenHosts" => trusted_token_hosts: Vec<String> = Vec::new();
        /// Credential helper: `ecr` or `gcp`.
        "credentialHelper" => credential_helper: Option<CredentialHelper> = None;
    }
}

words! {
    /// The way in which changes go between this site and another one.
    pub enum ReplicationDirection {
        /// To it and from it.
        "both" => Both,
        /// Only to it.
        "send" => Send,
        /// Only from it.
        "receive" => Receive,
    }
}

words! {
    /// A kind of change.
    pub enum ReplicationAction {
        /// A new tag or manifest.
        "create" => Create,
        /// A tag that points to another manifest.
        "update" => Update,
        /// A deletion.
        "delete" => Delete,
    }
}

words! {
    /// The pulls for which another site is asked.
    pub enum PullAtOnce {
        /// Those of images that are missing here, and of every tag, because it may have moved.
        "always" => Always,
        /// Those of images that are missing here.
        "missing" => Missing,
        /// None.
        "never" => Never,
    }
}

impl ReplicationConfig {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.enable {
            return;
        }
        if !self.sites.is_empty() || !self.name.is_empty() {
            check_name(&self.name, path, report);
        }
        match self.sites.len() + self.targets.len() {
            0 => report.warning(path, "has no effect without `sites` or `targets`"),
            count if count > PEERS_MAX => {
                let message = format!(
                    "has {count} sites and targets, but the limit is {PEERS_MAX}: let some sites relay changes to the others"
                );
                report.problem(path, message);
            }
            _ => {}
        }
        let sites = self.sites.iter().map(|site| &site.name);
        let mut taken = vec![&self.name];
        for (key, names) in [
            ("sites", sites.collect::<Vec<_>>()),
            ("targets", self.targets.iter().map(|target| &target.name).collect()),
        ] {
            for (index, name) in names.into_iter().enumerate() {
                let path = path.key(key).index(index);
                check_name(name, &path, report);
                if !name.is_empty() && taken.contains(&name) {
                    let message = format!(
                        "`{name}` is used twice: every site and target needs a unique name"
                    );
                    report.problem(&path.key("name"), message);
                }
                taken.push(name);
            }
        }
        for (index, site) in self.sites.iter().enumerate() {
            let path = path.key("sites").index(index);
            check_address(&site.url, &site.trusted_token_hosts, &path, report);
            check_selection(&site.repositories, &site.tags, site.compare_interval, &path, report);
        }
        for (index, target) in self.targets.iter().enumerate() {
            target.check(&path.key("targets").index(index), report);
        }
    }
}

impl ReplicationTarget {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        check_address(&self.url, &self.trusted_token_hosts, path, report);
        check_selection(&self.repositories, &self.tags, self.compare_interval, path, report);
        if self.credential_helper == Some(CredentialHelper::OAuth2) {
            report.problem(&path.key("credentialHelper"), "must be `ecr` or `gcp` for a target");
        }
        let is_component = |part: &str| {
            part.starts_with(|first: char| first.is_ascii_alphanumeric()) && is_word(part)
        };
        if let Some(prefix) = &self.destination
            && !prefix.trim_matches('/').split('/').all(is_component)
        {
            let message = format!(
                "`{prefix}` is not a valid repository prefix: write `team` or `team/mirror`, in lower case"
            );
            report.problem(&path.key("destination"), message);
        }
        if let Some(separator) = &self.replace_slash_with
            && !["_", "__", "-", "--", "."].contains(&separator.as_str())
        {
            let message = "must be `_`, `__`, `-`, `--` or `.`";
            report.problem(&path.key("replaceSlashWith"), message);
        }
    }
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
}

fn check_name(name: &str, path: &KeyPath, report: &ConfigReport) {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !is_word(name) {
        let message = format!(
            "must be 1 to {NAME_BYTES_MAX} lower-case letters, digits, `.`, `_` or `-`, such as `berlin`"
        );
        report.problem(&path.key("name"), message);
    }
}

fn check_address(address: &str, token_hosts: &[String], path: &KeyPath, report: &ConfigReport) {
    let host = address.strip_prefix("https://").or_else(|| address.strip_prefix("http://"));
    if !host.is_some_and(|host| url::is_host(host.trim_end_matches('/'))) {
        // The text may hold a password.
        let message = "must be like `https://registry.example:5000`, without a path; credentials belong in `credentialsFile`";
        report.problem(&path.key("url"), message);
    }
    for (index, host) in token_hosts.iter().enumerate().filter(|(_, host)| !url::is_host(host)) {
        let message = format!("`{host}` is not a host: write `tokens.example.com`");
        report.problem(&path.key("trustedTokenHosts").index(index), message);
    }
}

fn check_selection(
    repositories: &[String],
    tags: &[String],
    interval: Duration,
    path: &KeyPath,
    report: &ConfigReport,
) {
    if repositories.is_empty() {
        report.problem(
            &path.key("repositories"),
            "must have a pattern; `**` matches all repositories",
        );
    }
    pattern::check_list(repositories, &path.key("repositories"), report);
    pattern::check_regexes(tags, &path.key("tags"), report);
    if interval < INTERVAL_MIN {
        report.problem(&path.key("compareInterval"), "must be at least 1s");
    }
}
