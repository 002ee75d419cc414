//! `extensions.sync.registries[]`: another registry, and the images to copy from it.

use std::path::PathBuf;
use std::time::Duration;

use super::{CooldownNewTags, CooldownTrusted, OAuth2CredentialHelper};
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::repository_pattern::PatternUse;
use crate::setting::duration::CheckInterval;
use crate::setting::secret::Secret;
use crate::setting::section::section;
use crate::setting::word::words;
use crate::url;

section! {
    /// Another registry, and the images to copy from it.
    pub struct SyncRegistry {
        /// The registry, then its mirrors; their URLs may hold a login.
        "urls" => urls: Vec<Secret> = Vec::new();
        /// Whether an image that is missing here is fetched when a client requests it.
        "onDemand" => on_demand: bool = false;
        /// Pause between two scheduled copies of `content`; none are made if absent or zero.
        "pollInterval" => poll_interval: Option<Duration> = None;
        /// Platforms to copy by schedule, such as `linux/amd64`; all if empty.
        "platforms" => platforms: Vec<String> = Vec::new();
        /// Images to copy, and their names here.
        "content" => content: Vec<SyncContent> = Vec::new();
        /// Whether the registry's certificate is checked.
        "tlsVerify" => tls_verify: bool = true;
        /// Directory with trusted certificates (`*.crt`) and the client's own (`*.cert` with
        /// `*.key`).
        "certDir" => cert_dir: Option<PathBuf> = None;
        /// Hosts of token services on other domains that may see the registry's credentials: `host`
        /// or `host:port`.
        "trustedTokenHosts" => trusted_token_hosts: Vec<String> = Vec::new();
        /// How long a tag stays valid here before it is looked up again; forever if negative.
        "manifestCheckInterval" => manifest_check_interval: CheckInterval = CheckInterval::after(Duration::ZERO);
        /// How long a tag that the registry does not have is not looked up again.
        "missingCheckInterval" => missing_check_interval: Duration = Duration::from_secs(5);
        /// How often an interrupted blob is resumed.
        "maxRetries" => max_retries: Option<u32> = None;
        /// Pause after the first failure; at most a second counts. Each further failure doubles it.
        "retryDelay" => retry_delay: Option<Duration> = None;
        /// Longest pause after failures, `retryDelay` if absent; at most 30 seconds count.
        "maxRetryDelay" => max_retry_delay: Option<Duration> = None;
        /// Whether only signed images are copied and served.
        "onlySigned" => only_signed: bool = false;
        /// Whether scheduled copies include signatures under cosign's tags.
        "syncLegacyCosignTags" => sync_legacy_cosign_tags: bool = true;
        /// Whether images are copied byte by byte instead of converted. They always are.
        "preserveDigest" => preserve_digest: bool = false;
        /// Whether clients get an image while it is fetched. They always do.
        "stream" => stream: Option<bool> = None;
        /// Most blobs that clients get while they are fetched. It has no effect: any number.
        "maxConcurrentStreams" => max_concurrent_streams: Option<u32> = None;
        /// Whether clients get no image until it is here. It has no effect: they get it at once.
        "onDemandInBackground" => on_demand_in_background: bool = false;
        /// Longest time for one image. It has no effect: an image may take any time while bytes
        /// arrive.
        "syncTimeout" => sync_timeout: Duration = Duration::from_secs(3 * 60 * 60);
        /// Longest wait for the header of an answer.
        "responseHeaderTimeout" => response_header_timeout: Duration = Duration::from_secs(30);
        /// Most blobs fetched from the registry at a time; 16 if absent.
        "reqConcurrent" => concurrent_requests: Option<u32> = None;
        /// Most requests to one host in a second; any number if absent.
        "reqPerSec" => requests_per_second: Option<f64> = None;
        /// Whether HTTP/2 is never used.
        "disableHTTP2" => disable_http2: bool = false;
        /// Most idle connections kept to one host.
        "maxIdleConnsPerHost" => max_idle_connections_per_host: Option<u32> = None;
        /// Source of the credentials.
        "credentialHelper" => credential_helper: Option<CredentialHelper> = None;
        /// Settings of the helper `oauth2`.
        "oauth2CredentialHelper" => oauth2: Option<OAuth2CredentialHelper> = None;
    }
}

section! {
    /// The images to copy, and their names here.
    pub struct SyncContent {
        /// Pattern of the other registry's repository names.
        "prefix" => prefix: String = String::new();
        /// Conditions on the tags.
        "tags" => tags: Option<SyncTags> = None;
        /// Platforms to copy by schedule instead of those of the registry; all if empty.
        "platforms" => platforms: Option<Vec<String>> = None;
        /// Prefix of the names here.
        "destination" => destination: Option<String> = None;
        /// Whether the names here lack the other registry's prefix.
        "stripPrefix" => strip_prefix: bool = false;
        /// How long a new image waits before a tag here follows it. Until then, clients get the
        /// former one.
        "cooldown" => cooldown: Option<Duration> = None;
        /// The answer to clients for a tag that was never here, which has no former image.
        "cooldownNewTags" => cooldown_new_tags: CooldownNewTags = CooldownNewTags::Serve;
        /// Images that do not wait: `REPOSITORY`, `REPOSITORY:TAG`, with wildcards, or a digest.
        "cooldownExcept" => cooldown_except: Vec<String> = Vec::new();
        /// The signatures with which new images come sooner, or without which they do not come.
        "cooldownTrusted" => cooldown_trusted: Option<CooldownTrusted> = None;
        /// Whether new images are served at once, and the log says which ones would wait.
        "cooldownDryRun" => cooldown_dry_run: bool = false;
    }
}

section! {
    /// Conditions on the tags to copy.
    pub struct SyncTags {
        /// Regular expression that they match.
        "regex" => regex: Option<String> = None;
        /// Regular expression that they do not match.
        "excludeRegex" => exclude_regex: Option<String> = None;
        /// Whether they must be semantic versions.
        "semver" => semver: bool = false;
    }
}

words! {
    /// The source of credentials.
    pub enum CredentialHelper {
        /// Amazon's registry.
        "ecr" => Ecr,
        /// Google's clouds.
        "gcp" => Gcp,
        /// A token service.
        "oauth2" => OAuth2,
    }
}

impl SyncRegistry {
    /// Whether images are fetched from the registry, on demand or by schedule.
    pub fn is_used(&self) -> bool {
        self.on_demand || self.poll_interval.is_some()
    }

    /// Whether new images of some repositories wait.
    pub(super) fn has_cooldown(&self) -> bool {
        self.content.iter().any(SyncContent::has_cooldown)
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self.urls.is_empty() {
            report.problem(&path.key("urls"), "must name at least one URL");
        }
        if !self.manifest_check_interval.duration().is_zero() && !self.on_demand {
            report.problem(&path.key("manifestCheckInterval"), "needs `onDemand`");
        }
        for (index, host) in
            self.trusted_token_hosts.iter().enumerate().filter(|(_, host)| !url::is_host(host))
        {
            let message = format!(
                "`{host}` is not a host: write `tokens.example.com`, or `tokens.example.com:8443` with a port"
            );
            report.problem(&path.key("trustedTokenHosts").index(index), message);
        }
        if self.poll_interval.is_some_and(|interval| !interval.is_zero()) && self.content.is_empty()
        {
            report.warning(
                &path.key("pollInterval"),
                "has no effect without `content`, which names the repositories to copy",
            );
        }
        if self.stream == Some(false) || self.on_demand_in_background {
            let key = if self.stream == Some(false) { "stream" } else { "onDemandInBackground" };
            report.warning(
                &path.key(key),
                "has no effect: clients always get an image while it is fetched",
            );
        }
        check_platforms(&self.platforms, path, report);
        self.check_retries(path, report);
        self.check_rates(path, report);
        for (index, content) in self.content.iter().enumerate() {
            content.check(&path.key("content").index(index), report);
        }
        if self.credential_helper == Some(CredentialHelper::OAuth2) {
            let at = path.key("oauth2CredentialHelper");
            match &self.oauth2 {
                Some(helper) => helper.check(&at, report),
                None => report.problem(&at, "must be set for the credential helper `oauth2`"),
            }
        }
    }

    fn check_retries(&self, path: &KeyPath, report: &ConfigReport) {
        let Some(delay) = self.retry_delay else {
            for (key, set) in [
                ("maxRetries", self.max_retries.is_some()),
                ("maxRetryDelay", self.max_retry_delay.is_some()),
            ] {
                if set {
                    report.problem(&path.key(key), "needs `retryDelay`");
                }
            }
            return;
        };
        if self.max_retry_delay.is_some_and(|most| most < delay) {
            report.problem(&path.key("maxRetryDelay"), "must not be less than `retryDelay`");
        }
    }

    fn check_rates(&self, path: &KeyPath, report: &ConfigReport) {
        let rates = [
            ("reqConcurrent", self.concurrent_requests == Some(0)),
            ("reqPerSec", self.requests_per_second.is_some_and(|rate| rate <= 0.0)),
            ("maxIdleConnsPerHost", self.max_idle_connections_per_host == Some(0)),
        ];
        for (key, _) in rates.iter().filter(|(_, bad)| *bad) {
            report.problem(&path.key(key), "must be greater than zero");
        }
    }
}

/// Reports platforms that cannot exist. An empty one stands for images without a platform, which
/// are always copied.
fn check_platforms(platforms: &[String], path: &KeyPath, report: &ConfigReport) {
    let is_word = |part: &str| {
        !part.is_empty()
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
    };
    for (index, platform) in platforms
        .iter()
        .enumerate()
        .filter(|(_, platform)| !platform.is_empty() && !platform.split('/').all(is_word))
    {
        let message = format!(
            "`{platform}` is not a platform: write `linux/amd64`, or `linux/arm/v7` with a variant"
        );
        report.problem(&path.key("platforms").index(index), message);
    }
}

impl SyncContent {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        pattern::check_repositories(&self.prefix, PatternUse::List, &path.key("prefix"), report);
        if self.strip_prefix
            && self.destination.as_deref() == Some("/")
            && !self.prefix.contains("/*")
        {
            let message = "with the destination `/` the prefix needs a `/*`: nothing would be left of the name";
            report.problem(&path.key("stripPrefix"), message);
        }
        check_platforms(self.platforms.as_deref().unwrap_or_default(), path, report);
        self.check_cooldown(path, report);
        let Some(tags) = &self.tags else { return };
        for (key, regex) in [("regex", &tags.regex), ("excludeRegex", &tags.exclude_regex)] {
            if let Some(regex) = regex {
                pattern::check_regex(regex, &path.key("tags").key(key), report);
            }
        }
    }
}
