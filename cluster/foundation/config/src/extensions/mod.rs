//! `extensions`: features beyond the distribution specification.

mod event_format;
pub(crate) mod events;
pub(crate) mod metrics;
pub(crate) mod replication;
pub(crate) mod search;
pub(crate) mod sync;
pub(crate) mod traces;
mod webhook_hosts;

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

pub use event_format::{SinkEventType, SinkFormat};
pub use events::{EventCredentials, EventSink, EventTls, EventsConfig, SinkKind};
pub use metrics::{MetricsConfig, PrometheusConfig};
pub use replication::{
    PullAtOnce, ReplicationAction, ReplicationConfig, ReplicationDirection, ReplicationSite,
    ReplicationTarget,
};
pub use search::{
    CveConfig, DetectionPriority, SbomConfig, SbomFormat, ScannerName, SearchConfig, TrivyConfig,
};
pub use sync::{
    CooldownException, CooldownNewTags, CooldownTrusted, CredentialHelper, DOCKER_HUB, HostPattern,
    InvalidPrefix, OAuth2CredentialHelper, PrivateUpstream, PrivateUpstreams, RepositoryNames,
    SyncConfig, SyncContent, SyncRegistry, SyncTags, UpstreamNamespaces,
};
pub use traces::{TraceCollector, TracesConfig, TracesProtocol};
pub use webhook_hosts::{HostMatch, WebhookHost, WebhookHosts};

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::{ConfigValue, Setting};

section! {
    /// Features beyond the distribution specification. A section that is present turns its feature
    /// on.
    pub struct ExtensionsConfig {
        /// Search and vulnerability scanning.
        "search" => search: Option<SearchConfig> = None;
        /// The web UI.
        "ui" => ui: Option<UiConfig> = None;
        /// Prometheus metrics.
        "metrics" => metrics: Option<MetricsConfig> = None;
        /// OpenTelemetry tracing.
        "traces" => traces: Option<TracesConfig> = None;
        /// Periodic verification of stored content.
        "scrub" => scrub: Option<ScrubConfig> = None;
        /// Conditions that a pushed image must meet.
        "lint" => lint: Option<LintConfig> = None;
        /// Signature verification.
        "trust" => trust: Option<TrustConfig> = None;
        /// Webhooks and NATS events about changes.
        "events" => events: Option<EventsConfig> = None;
        /// Pull-through cache and mirroring of upstream registries.
        "sync" => sync: Option<SyncConfig> = None;
        /// Multi-site replication, and push replication to other registries.
        "replication" => replication: Option<ReplicationConfig> = None;
        /// Section of older zot releases.
        "mgmt" => mgmt: Option<ObsoleteSection> = None;
        /// Section of older zot releases.
        "apikey" => api_key: Option<ObsoleteSection> = None;
    }
}

section! {
    /// The web UI.
    pub struct UiConfig {
        /// Whether the web UI is served.
        "enable" => enable: bool = true;
        /// Directory with a build of zui, zot's own web UI, which is served instead.
        "directory" => directory: Option<PathBuf> = None;
        /// Name in the header of the web UI, such as the company's.
        "name" => name: Option<String> = None;
        /// Logo file, shown beside the name: SVG, PNG, JPEG or WebP.
        "logo" => logo: Option<PathBuf> = None;
    }
}

section! {
    /// Periodic verification of stored content.
    pub struct ScrubConfig {
        /// Whether scrub runs.
        "enable" => enable: bool = true;
        /// How often all content is verified, at least two hours.
        "interval" => interval: Duration = Duration::from_secs(24 * 60 * 60);
    }
}

section! {
    /// Conditions that a pushed image must meet.
    pub struct LintConfig {
        /// Whether pushed images are checked.
        "enable" => enable: bool = true;
        /// Annotations that an image must carry.
        "mandatoryAnnotations" => mandatory_annotations: Vec<String> = Vec::new();
    }
}

section! {
    /// Signature verification.
    pub struct TrustConfig {
        /// Whether signatures are verified.
        "enable" => enable: bool = true;
        /// Whether cosign signatures are verified.
        "cosign" => cosign: bool = false;
        /// Whether notation signatures are verified.
        "notation" => notation: bool = false;
        /// Certificate authorities and transparency logs for keyless signing: a file in Sigstore's
        /// `trusted_root.json` format.
        "trustedRoot" => trusted_root: Option<PathBuf> = None;
    }
}

impl TrustConfig {
    /// Whether signatures of any signing tool are verified.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.enable && (self.cosign || self.notation)
    }
}

/// A section of older zot releases. It has no effect, and its content is not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObsoleteSection;

impl Setting for ObsoleteSection {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        found.report.warning(found.path, "has no effect");
        Some(Self)
    }

    fn show(&self) -> Value {
        Value::Null
    }

    fn schema() -> Value {
        json!({ "doNotSuggest": true })
    }
}

/// Shortest pause between two runs over all content.
const RUN_INTERVAL_MIN: Duration = Duration::from_secs(2 * 60 * 60);

/// Raises an interval that is too short: the registry would read content all the time.
fn raise(interval: &mut Duration, path: &KeyPath, report: &ConfigReport) {
    if *interval < RUN_INTERVAL_MIN {
        *interval = RUN_INTERVAL_MIN;
        report.warning(path, "raised to the shortest interval allowed, 2h");
    }
}

impl ExtensionsConfig {
    /// The settings of replication, if it is on.
    #[must_use]
    pub fn enabled_replication(&self) -> Option<&ReplicationConfig> {
        self.replication.as_ref().filter(|replication| replication.enable)
    }

    /// The sinks of events; none if events are off.
    #[must_use]
    pub fn event_sinks(&self) -> &[EventSink] {
        self.events.as_ref().filter(|events| events.enable).map_or(&[], |events| &events.sinks)
    }

    /// Whether nodes verify signatures, to decide about new upstream images.
    #[must_use]
    pub fn verifies_new_images(&self) -> bool {
        self.sync.iter().flat_map(SyncConfig::trusted_cooldowns).next().is_some()
    }

    pub(crate) fn settle(&mut self, report: &ConfigReport) {
        let path = KeyPath::of("extensions");
        if let Some(scrub) = &mut self.scrub {
            raise(&mut scrub.interval, &path.key("scrub.interval"), report);
        }
        if let Some(cve) = self.search.as_mut().and_then(|search| search.cve.as_mut()) {
            raise(&mut cve.update_interval, &path.key("search.cve.updateInterval"), report);
        }
    }

    pub(crate) fn check(&self, report: &ConfigReport) {
        let path = KeyPath::of("extensions");
        let has_search = self.search.as_ref().is_some_and(|search| search.enable);
        if self.ui.as_ref().is_some_and(|ui| ui.enable) && !has_search {
            report
                .problem(&path.key("ui"), "failed to enable ui, search extension must be enabled");
        }
        if let Some(metrics) = &self.metrics {
            metrics.check(&path.key("metrics"), report);
        }
        if let Some(traces) = &self.traces {
            traces.check(&path.key("traces"), report);
        }
        if let Some(events) = &self.events {
            events.check(&path.key("events"), report);
        }
        if let Some(sync) = &self.sync {
            sync.check(&path.key("sync"), report);
        }
        if let Some(replication) = &self.replication {
            replication.check(&path.key("replication"), report);
        }
    }
}
