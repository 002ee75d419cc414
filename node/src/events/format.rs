//! Writes an event in the format of its sink. `message.rs` has zot's own.

use bytes::Bytes;
use serde_json::{Value, json};
use zot_config::{
    Config,
    extensions::{EventSink, SinkFormat},
};
use zot_events::{CloudEvent, DistributionEvent, RegistryAddress};
use zot_oci::Digest;
use zot_storage::{Event, EventImage, EventKind, ScanSummary};

use super::message::{self, EventNaming};

/// The key of a vulnerability report in Harbor's `scan_overview`.
const HARBOR_REPORT: &str = "application/vnd.security.vulnerability.report; version=1.1";

/// Harbor's names of the severities, the lowest first.
const HARBOR_SEVERITIES: [&str; 5] = ["Unknown", "Low", "Medium", "High", "Critical"];

/// The settings that decide what a sink's messages look like.
#[derive(Debug, Clone, Default)]
pub(super) struct EventFormat {
    pub(super) sink: EventSink,
    /// Whether the events come from a public project.
    pub(super) is_public: bool,
    naming: EventNaming,
    registry: RegistryAddress,
}

impl EventFormat {
    /// Returns the settings that all sinks have in common.
    pub(super) fn of(config: &Config) -> Self {
        Self {
            naming: config.extensions.events.as_ref().map(EventNaming::of).unwrap_or_default(),
            registry: RegistryAddress::of(config),
            ..Self::default()
        }
    }

    /// Returns the same for one sink.
    pub(super) fn for_sink(&self, sink: EventSink) -> Self {
        Self { sink, ..self.clone() }
    }

    /// The digest of the manifest that the message needs, if it needs one.
    pub(super) fn manifest<'a>(&self, event: &'a Event) -> Option<&'a Digest> {
        match &event.kind {
            EventKind::ImageUpdated(image) if self.sink.format != SinkFormat::Harbor => {
                Some(&image.digest)
            }
            _ => None,
        }
    }

    /// Returns the message for an event. Returns nothing if the format has no such event, or the
    /// sink ignores it.
    pub(super) fn message(
        &self,
        event: &Event,
        manifest: Option<Bytes>,
    ) -> serde_json::Result<Option<CloudEvent>> {
        let own = || message::message(event, manifest.as_deref(), &self.naming);
        Ok(match self.sink.format {
            SinkFormat::CloudEvents => Some(own()?),
            SinkFormat::StructuredCloudEvents => Some(self.with_image_name(own()?, event)),
            SinkFormat::Harbor => self.harbor(event),
            SinkFormat::Distribution => self.distribution(event, manifest.clone()),
        })
    }

    /// Adds the fields from which Argo CD Image Updater takes the name of an image.
    fn with_image_name(&self, mut message: CloudEvent, event: &Event) -> CloudEvent {
        if let Some(image) = message::image(event) {
            message.data["registry"] = self.host(event).into();
            message.data["repository"] = event.repository.as_str().into();
            if let Some(tag) = tag(image) {
                message.data["tag"] = tag.into();
            }
        }
        message
    }

    fn harbor(&self, event: &Event) -> Option<CloudEvent> {
        let (kind, scan) = match &event.kind {
            EventKind::ImageUpdated(_) => ("PUSH_ARTIFACT", None),
            EventKind::ImageDeleted(_) => ("DELETE_ARTIFACT", None),
            EventKind::ImageScanned(_, scan) => ("SCANNING_COMPLETED", Some(scan)),
            EventKind::Test => ("TEST", None),
            _ => return None,
        };
        let (host, repository) = (self.host(event), event.repository.as_str());
        let resource = message::image(event).map(|image| {
            let mut resource = json!({"digest": image.digest.to_string()});
            resource["resource_url"] = match tag(image) {
                Some(tag) => format!("{host}/{repository}:{tag}").into(),
                None => format!("{host}/{repository}@{}", image.digest).into(),
            };
            if let Some(tag) = tag(image) {
                resource["tag"] = tag.into();
            }
            if let Some(scan) = scan {
                resource["scan_overview"] = json!({HARBOR_REPORT: harbor_scan(scan)});
            }
            resource
        });
        let (namespace, name) = repository.split_once('/').unwrap_or(("", repository));
        let operator = if event.actor.is_empty() { "auto" } else { event.actor.as_str() };
        let visibility = if self.is_public { "public" } else { "private" };
        let data = json!({
            "type": kind,
            "occur_at": event.unix_ms / 1000,
            "operator": operator,
            "event_data": {
                "resources": resource.as_slice(),
                "repository": {
                    "name": name,
                    "namespace": namespace,
                    "repo_full_name": repository,
                    "repo_type": visibility,
                },
            },
        });
        let (id, kind) = (event.id.clone(), kind.to_owned());
        Some(CloudEvent { id, kind, source: None, unix_ms: event.unix_ms, data })
    }

    fn distribution(&self, event: &Event, manifest: Option<Bytes>) -> Option<CloudEvent> {
        let image = message::image(event);
        let common = DistributionEvent {
            id: event.id.clone(),
            unix_ms: event.unix_ms,
            repository: event.repository.to_string(),
            tag: image.and_then(tag).map(str::to_owned),
            digest: image.map(|image| image.digest.to_string()),
            actor: event.actor.clone(),
            client: event.client.clone().unwrap_or_default(),
            ..DistributionEvent::default()
        };
        let notification = match &event.kind {
            // An image that the registry has fetched itself was not pushed.
            EventKind::ImageUpdated(image) if event.client.is_some() => DistributionEvent {
                action: "push",
                media_type: Some(image.media_type.clone()),
                // It is unknown if garbage collection has removed the manifest.
                size: manifest.as_ref().map(|manifest| manifest.len() as u64),
                manifest,
                ..common
            },
            EventKind::ImageDeleted(_) if common.tag.is_some() => {
                DistributionEvent { action: "delete", digest: None, ..common }
            }
            EventKind::ImageDeleted(_) => DistributionEvent { action: "delete", ..common },
            EventKind::Test => DistributionEvent { action: "test", ..common },
            _ => return None,
        };
        let is_ignored = event.kind != EventKind::Test && notification.is_ignored_by(&self.sink);
        (!is_ignored).then(|| notification.message(&self.sink, &self.registry))
    }

    fn host<'a>(&'a self, event: &'a Event) -> &'a str {
        self.registry.host(event.client.as_ref().map_or("", |client| client.host.as_str()))
    }
}

/// The tag by which a change named its image. Unlike a digest, a tag has no colon.
fn tag(image: &EventImage) -> Option<&str> {
    Some(image.reference.as_str()).filter(|reference| !reference.contains(':'))
}

fn harbor_scan(ScanSummary { counts, fixable }: &ScanSummary) -> Value {
    let found = || HARBOR_SEVERITIES.into_iter().zip(*counts).filter(|(_, count)| *count > 0);
    let by_severity: Value = found().collect();
    json!({
        "scan_status": "Success",
        "complete_percent": 100,
        "severity": found().next_back().map_or("None", |(severity, _)| severity),
        "summary": {"total": counts.iter().sum::<u64>(), "fixable": fixable, "summary": by_severity},
    })
}
