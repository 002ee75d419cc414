//! `extensions.events`: webhooks and NATS events.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use url::Url;

use super::event_format::{SinkEventType, SinkFormat};
use crate::key_path::KeyPath;
use crate::pattern;
use crate::report::ConfigReport;
use crate::setting::schema::one_of;
use crate::setting::secret::Secret;
use crate::setting::section::section;
use crate::setting::{ConfigValue, Setting};

section! {
    /// Webhooks and NATS events about changes.
    pub struct EventsConfig {
        /// Whether events are sent. Unlike other extensions, this one is off by default.
        "enable" => enable: bool = false;
        /// Webhook endpoints and NATS servers that receive the events.
        "sinks" => sinks: Vec<EventSink> = Vec::new();
        /// The `source` attribute of every event; `zotregistry.dev` if absent.
        "source" => source: Option<String> = None;
        /// Replaces `zotregistry` at the start of every event type.
        "typePrefix" => type_prefix: Option<String> = None;
    }
}

section! {
    /// A webhook endpoint or NATS server that receives events.
    pub struct EventSink {
        /// Protocol of the sink.
        "type" => kind: Option<SinkKind> = None;
        /// URL of the sink; it may contain credentials.
        "address" => address: Secret = Secret::default();
        /// NATS subject, or an attribute of every event.
        "channel" => channel: Option<String> = None;
        /// Timeout for delivery to the sink.
        "timeout" => timeout: Duration = Duration::from_secs(30);
        /// URL of a proxy, which may contain credentials; HTTP only.
        "proxy" => proxy: Option<Secret> = None;
        /// Headers added to every request; HTTP only.
        "headers" => headers: BTreeMap<String, Secret> = BTreeMap::new();
        /// Credentials for the sink.
        "credentials" => credentials: Option<EventCredentials> = None;
        /// TLS settings of the connection.
        "tlsconfig" => tls: Option<EventTls> = None;
        /// Payload format of the events.
        "format" => format: SinkFormat = SinkFormat::CloudEvents;
        /// Event types that are sent, such as `image.updated`; all if empty.
        "types" => types: Vec<SinkEventType> = Vec::new();
        /// Patterns of the repositories whose events are sent; all if empty.
        "repositories" => repositories: Vec<String> = Vec::new();
        /// Key for the HMAC-SHA256 signature in the `X-Signature` header; HTTP only.
        "secret" => secret: Option<Secret> = None;
        /// Actions that are not sent, such as `pull`; only for the format `distribution`.
        "ignoreActions" => ignore_actions: Vec<String> = Vec::new();
        /// Media types whose events are not sent; only for the format `distribution`.
        "ignoreMediaTypes" => ignore_media_types: Vec<String> = Vec::new();
        /// Whether a push lists the content that its manifest refers to; only for the format
        /// `distribution`.
        "includeReferences" => include_references: bool = false;
    }
}

section! {
    /// The registry's credentials at a sink.
    pub struct EventCredentials {
        /// The user name.
        "username" => username: Option<String> = None;
        /// The password.
        "password" => password: Option<Secret> = None;
        /// A credentials file; NATS only.
        "file" => file: Option<PathBuf> = None;
        /// A token, which is used if there is no user name.
        "token" => token: Option<Secret> = None;
    }
}

section! {
    /// TLS settings of the connection to a sink.
    pub struct EventTls {
        /// CA certificate file that verifies the sink; the system's CAs if absent.
        "cacertfile" => ca_cert_file: Option<PathBuf> = None;
        /// Client certificate file.
        "certfile" => cert_file: Option<PathBuf> = None;
        /// Private key file of that certificate.
        "keyfile" => key_file: Option<PathBuf> = None;
    }
}

/// The protocol of a sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SinkKind {
    /// A POST for every event.
    Http,
    /// A message on a subject of NATS.
    Nats,
}

impl Setting for SinkKind {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        match String::read(found)?.as_str() {
            "http" => Some(Self::Http),
            "nats" => Some(Self::Nats),
            other => {
                found.refuse(format!(
                    "event sink is not supported: {other:?}, supported are: http, nats"
                ));
                None
            }
        }
    }

    fn show(&self) -> Value {
        Value::from(self.name())
    }

    fn schema() -> Value {
        one_of(&["http", "nats"])
    }
}

impl SinkKind {
    /// The name in the configuration.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Nats => "nats",
        }
    }
}

/// The maximum number of sinks. Each change of an image writes an event for each of them.
const SINKS_MAX: usize = 8;

impl EventsConfig {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.enable && !self.sinks.is_empty() {
            report.warning(path, "no events are sent: set `enable` to true");
        }
        if self.enable && self.sinks.is_empty() {
            report.warning(path, "no events are sent: add an entry to `sinks`");
        }
        let prefix = self.type_prefix.as_deref().filter(|prefix| !prefix.is_empty());
        if prefix.is_some_and(|prefix| prefix.split('.').any(str::is_empty)) {
            let message = "must not have a leading, trailing or double dot, as in `com.example`";
            report.problem(&path.key("typePrefix"), message);
        }
        if self.sinks.len() > SINKS_MAX {
            report.problem(&path.key("sinks"), format!("at most {SINKS_MAX} sinks are supported"));
        }
        for (index, sink) in self.sinks.iter().enumerate() {
            sink.check(&path.key("sinks").index(index), report);
        }
    }
}

/// The port of servers of NATS.
const NATS_PORT: u16 = 4222;

impl EventSink {
    /// The URL of the sink, or those of the members of a cluster of NATS, as far as they are valid.
    /// Those of NATS may lack a scheme.
    #[must_use]
    pub fn urls(&self) -> Vec<Url> {
        let is_nats = self.kind == Some(SinkKind::Nats);
        let parse = |address: &str| {
            let address = address.trim();
            let url = if is_nats && !address.contains("://") {
                Url::parse(&format!("nats://{address}"))
            } else {
                Url::parse(address)
            };
            url.ok().filter(Url::has_host)
        };
        let address = self.address.reveal();
        if is_nats {
            address.split(',').filter_map(parse).collect()
        } else {
            parse(address).into_iter().collect()
        }
    }

    /// Whether the sink gets the events of a type.
    #[must_use]
    pub fn wants(&self, kind: SinkEventType) -> bool {
        self.format.has(kind) && (self.types.is_empty() || self.types.contains(&kind))
    }

    /// Whether gateways send it notifications about pulls and blobs. A list of `types` excludes them.
    #[must_use]
    pub fn is_notified_by_gateways(&self) -> bool {
        self.format == SinkFormat::Distribution && self.types.is_empty()
    }

    /// `host:port` of each URL.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let port = |url: &Url| url.port_or_known_default().unwrap_or(NATS_PORT);
        self.urls()
            .iter()
            .filter_map(|url| Some(format!("{}:{}", url.host_str()?, port(url))))
            .collect()
    }

    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self.kind.is_none() {
            report.problem(
                &path.key("type"),
                "event sink is not supported: set the type to `http` or `nats`",
            );
        }
        if self.address.is_empty() {
            report.problem(&path.key("address"), "must be set");
        }
        if self.kind.is_some() && !self.address.is_empty() && self.urls().is_empty() {
            report.problem(
                &path.key("address"),
                "is not a URL, such as https://hooks.example/zot or nats://nats.example:4222",
            );
        }
        if self.kind == Some(SinkKind::Nats) && self.channel.as_ref().is_none_or(String::is_empty) {
            report.problem(
                &path.key("channel"),
                "must be set: it is the subject on which events are published",
            );
        }
        if self.kind == Some(SinkKind::Nats) {
            if matches!(self.format, SinkFormat::Distribution | SinkFormat::Harbor) {
                let message = format!("`{}` is only for the type `http`", self.format.as_str());
                report.problem(&path.key("format"), message);
            }
            if self.secret.is_some() {
                report.problem(&path.key("secret"), "is only for the type `http`");
            }
        }
        if let Err(message) = self.format.check_types(&self.types) {
            report.problem(&path.key("types"), message);
        }
        pattern::check_list(&self.repositories, &path.key("repositories"), report);
        let is_distribution = self.format == SinkFormat::Distribution;
        for (key, is_set) in [
            ("ignoreActions", !self.ignore_actions.is_empty()),
            ("ignoreMediaTypes", !self.ignore_media_types.is_empty()),
            ("includeReferences", self.include_references),
        ] {
            if is_set && !is_distribution {
                report.problem(&path.key(key), "needs `format` set to `distribution`");
            }
        }
        if self.tls.as_ref().is_some_and(|tls| tls.cert_file.is_some() != tls.key_file.is_some()) {
            report.problem(&path.key("tlsconfig"), "set `certfile` and `keyfile` together");
        }
    }
}
