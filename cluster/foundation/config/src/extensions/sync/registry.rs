//! `extensions.sync.registries[]`: an upstream, and the images to sync from it.

use std::path::PathBuf;
use std::time::Duration;

use super::{CooldownException, CooldownNewTags, CooldownTrusted, OAuth2CredentialHelper};
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::repository_pattern::PatternUse;
use crate::setting::duration::CheckInterval;
use crate::setting::secret::Secret;
use crate::setting::section::section;
use crate::setting::size::ByteSize;
use crate::setting::word::words;
use crate::url;

/// The lowest `syncBytesPerSec`. Below it, upstreams close the connections of concurrent downloads.
const SYNC_BYTES_PER_SECOND_MIN: u64 = 100_000;

section! {
    /// An upstream registry, and the images to sync from it.
    pub struct SyncRegistry {
        /// The upstream, then its mirrors; the URLs may contain credentials.
        "urls" => urls: Vec<Secret> = Vec::new();
        /// Hosts of upstreams that share these settings, instead of `urls`: `quay.io`, `*.gcr.io`.
        /// Local names begin with the host.
        "hosts" => hosts: Vec<String> = Vec::new();
        /// Whether a missing image is fetched when a client requests it (pull-through cache).
        "onDemand" => on_demand: bool = false;
        /// Interval between scheduled syncs of `content`; there are none if absent or zero.
        "pollInterval" => poll_interval: Option<Duration> = None;
        /// Platforms for scheduled sync, such as `linux/amd64`; all if empty.
        "platforms" => platforms: Vec<String> = Vec::new();
        /// Images to sync, and their local names.
        "content" => content: Vec<SyncContent> = Vec::new();
        /// Whether the upstream's TLS certificate is verified.
        "tlsVerify" => tls_verify: bool = true;
        /// Directory with CA certificates (`*.crt`) and the client certificate (`*.cert` with
        /// `*.key`).
        "certDir" => cert_dir: Option<PathBuf> = None;
        /// Whether clients pull with their own credentials for the upstream, which then decides who
        /// may read the cached images.
        "clientCredentials" => client_credentials: bool = false;
        /// How long the upstream's permission for a client's credentials is cached.
        "clientCredentialsCache" => client_credentials_cache: Duration = Duration::from_secs(60);
        /// Hosts of token services on other domains that may receive the upstream's credentials:
        /// `host` or `host:port`.
        "trustedTokenHosts" => trusted_token_hosts: Vec<String> = Vec::new();
        /// How long a cached tag is served before the upstream is checked again; forever if
        /// negative.
        "manifestCheckInterval" => manifest_check_interval: CheckInterval = CheckInterval::after(Duration::ZERO);
        /// How long a tag that the upstream does not have is cached as missing.
        "missingCheckInterval" => missing_check_interval: Duration = Duration::from_secs(5);
        /// Whether tag lists include the upstream's tags, with `onDemand`.
        "listUpstreamTags" => list_upstream_tags: bool = true;
        /// How long the upstream's tag list is cached.
        "tagListCheckInterval" => tag_list_check_interval: Duration = Duration::from_secs(30);
        /// How often an interrupted blob download is resumed.
        "maxRetries" => max_retries: Option<u32> = None;
        /// Delay after the first failure, capped at one second. Each further failure doubles it.
        "retryDelay" => retry_delay: Option<Duration> = None;
        /// Maximum delay after failures, capped at 30 seconds; `retryDelay` if absent.
        "maxRetryDelay" => max_retry_delay: Option<Duration> = None;
        /// Whether only signed images are copied and served.
        "onlySigned" => only_signed: bool = false;
        /// Whether scheduled sync includes signatures under cosign's legacy tags.
        "syncLegacyCosignTags" => sync_legacy_cosign_tags: bool = true;
        /// Whether images are copied byte by byte instead of converted. They always are.
        "preserveDigest" => preserve_digest: bool = false;
        /// Whether an image is streamed to clients while it is fetched. It always is.
        "stream" => stream: Option<bool> = None;
        /// Maximum number of blobs streamed while they are fetched. It has no effect: there is no
        /// limit.
        "maxConcurrentStreams" => max_concurrent_streams: Option<u32> = None;
        /// Whether clients get no image until it is cached. It has no effect: they get it
        /// immediately.
        "onDemandInBackground" => on_demand_in_background: bool = false;
        /// Timeout for one image. It has no effect: an image may take any time while bytes arrive.
        "syncTimeout" => sync_timeout: Duration = Duration::from_secs(3 * 60 * 60);
        /// Timeout for the headers of a response.
        "responseHeaderTimeout" => response_header_timeout: Duration = Duration::from_secs(30);
        /// Maximum number of concurrent blob downloads from the upstream; 16 if absent.
        "reqConcurrent" => concurrent_requests: Option<u32> = None;
        /// Maximum requests per second to one host; unlimited if absent.
        "reqPerSec" => requests_per_second: Option<f64> = None;
        /// Maximum bandwidth of scheduled sync and `zot sync now`, as a size per second; unlimited
        /// if absent. Client pulls are not limited.
        "syncBytesPerSec" => sync_bytes_per_second: Option<ByteSize> = None;
        /// Whether HTTP/2 is disabled.
        "disableHTTP2" => disable_http2: bool = false;
        /// Maximum number of idle connections per host.
        "maxIdleConnsPerHost" => max_idle_connections_per_host: Option<u32> = None;
        /// User name at the upstream, instead of its entry in `credentialsFile`.
        "username" => username: Option<String> = None;
        /// Password of `username`.
        "password" => password: Option<Secret> = None;
        /// The credential helper.
        "credentialHelper" => credential_helper: Option<CredentialHelper> = None;
        /// Settings of the `oauth2` credential helper.
        "oauth2CredentialHelper" => oauth2: Option<OAuth2CredentialHelper> = None;
    }
}

section! {
    /// The images to sync, and their local names.
    pub struct SyncContent {
        /// Pattern of the upstream's repository names.
        "prefix" => prefix: String = String::new();
        /// Tag filters.
        "tags" => tags: Option<SyncTags> = None;
        /// Platforms for scheduled sync, instead of those set for the upstream; all if empty.
        "platforms" => platforms: Option<Vec<String>> = None;
        /// Prefix of the local names.
        "destination" => destination: Option<String> = None;
        /// Whether the upstream's prefix is removed from the local names.
        "stripPrefix" => strip_prefix: bool = false;
        /// Delay before a tag moves to a new upstream image. Until then, clients get the previous
        /// one.
        "cooldown" => cooldown: Option<Duration> = None;
        /// How to respond for a tag that was never cached, and so has no previous image.
        "cooldownNewTags" => cooldown_new_tags: CooldownNewTags = CooldownNewTags::Serve;
        /// Whether a tag moves to the newest image that is old enough, although a newer one has
        /// replaced it upstream. For tags that move more often than their cooldown.
        "cooldownServeReplaced" => cooldown_serve_replaced: bool = false;
        /// Images without a cooldown: `REPOSITORY`, `REPOSITORY:TAG`, with wildcards, or a digest.
        "cooldownExcept" => cooldown_except: Vec<String> = Vec::new();
        /// Signatures that shorten the cooldown of new images, or that new images must have.
        "cooldownTrusted" => cooldown_trusted: Option<CooldownTrusted> = None;
        /// Whether new images are served immediately, and the log reports which ones would be
        /// delayed.
        "cooldownDryRun" => cooldown_dry_run: bool = false;
    }
}

section! {
    /// Filters on the tags to sync.
    pub struct SyncTags {
        /// Regular expression that tags must match.
        "regex" => regex: Option<String> = None;
        /// Regular expression that tags must not match.
        "excludeRegex" => exclude_regex: Option<String> = None;
        /// Whether tags must be semantic versions.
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
    /// Whether images are fetched from the upstream, on demand or by scheduled sync.
    pub fn is_used(&self) -> bool {
        self.on_demand || self.poll_interval.is_some()
    }

    /// Whether new images of some repositories wait.
    pub fn has_cooldown(&self) -> bool {
        self.content.iter().any(SyncContent::has_cooldown)
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.hosts.is_empty() {
            self.check_hosts(path, report);
        } else if self.urls.is_empty() {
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
                "has no effect without `content`, which names the repositories to sync",
            );
        }
        if self.stream == Some(false) || self.on_demand_in_background {
            let key = if self.stream == Some(false) { "stream" } else { "onDemandInBackground" };
            report.warning(
                &path.key(key),
                "has no effect: images are always streamed to clients while they are fetched",
            );
        }
        check_platforms(&self.platforms, path, report);
        self.check_retries(path, report);
        self.check_rates(path, report);
        if self.username.is_some() != self.password.is_some() {
            report.problem(&path.key("username"), "set `username` and `password` together");
        }
        if self.username.is_some() && (self.urls.is_empty() || self.credential_helper.is_some()) {
            let message = "needs `urls`, and cannot be used with `credentialHelper`";
            report.problem(&path.key("username"), message);
        }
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
        if self.sync_bytes_per_second.is_some_and(|size| size.bytes() < SYNC_BYTES_PER_SECOND_MIN) {
            let message = "must be at least `100KB`: write a size with its unit, such as `10MB`";
            report.problem(&path.key("syncBytesPerSec"), message);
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

    /// Whether new images wait.
    pub(super) fn has_cooldown(&self) -> bool {
        self.cooldown.is_some_and(|cooldown| !cooldown.is_zero())
    }

    pub(super) fn check_cooldown(&self, path: &KeyPath, report: &ConfigReport) {
        for (key, is_set) in [
            ("cooldownNewTags", self.cooldown_new_tags != CooldownNewTags::Serve),
            ("cooldownExcept", !self.cooldown_except.is_empty()),
            ("cooldownServeReplaced", self.cooldown_serve_replaced),
            ("cooldownDryRun", self.cooldown_dry_run),
            ("cooldownTrusted", self.cooldown_trusted.is_some()),
        ] {
            if is_set && !self.has_cooldown() {
                report.problem(&path.key(key), "needs `cooldown`, such as `72h`");
            }
        }
        if let Some(trusted) = &self.cooldown_trusted {
            trusted.check(self.cooldown, &path.key("cooldownTrusted"), report);
        }
        for (index, text) in self.cooldown_except.iter().enumerate() {
            let at = path.key("cooldownExcept").index(index);
            if text.is_empty() {
                report.problem(
                    &at,
                    "is empty: write `library/alpine`, `library/alpine:3.*` or a digest",
                );
            } else if let Err(error) = CooldownException::new(text) {
                report.problem(&at, format!("syntax error in pattern {text:?}: {error}"));
            }
        }
    }
}
