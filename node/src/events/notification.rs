//! Events in the format of Distribution's notifications.

use std::sync::LazyLock;

use serde_json::{Value, json};
use uuid::Uuid;
use zot_config::{
    Config,
    extensions::{EventSink, SinkFormat},
};
use zot_events::CloudEvent;
use zot_storage::{Event, EventImage, EventKind};

/// Tells the events of this process from those of others, and of earlier starts.
static INSTANCE: LazyLock<String> = LazyLock::new(|| Uuid::new_v4().to_string());

/// The settings of a sink that gets Distribution's notifications.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct NotificationFormat {
    sink: EventSink,
    /// `http.externalUrl`. Without it, URLs have `scheme` and the host of the request.
    external_url: String,
    scheme: &'static str,
    /// The address of the registry.
    source: String,
}

impl NotificationFormat {
    /// Returns the settings of a sink, if it has this format.
    pub(super) fn of(config: &Config, sink: &EventSink) -> Option<Self> {
        let http = &config.http;
        let source = config.extensions.events.as_ref().and_then(|events| events.source.clone());
        (sink.format == SinkFormat::Distribution).then(|| Self {
            sink: sink.clone(),
            external_url: http.external_url.clone(),
            scheme: if http.tls.is_some() { "https" } else { "http" },
            source: source.unwrap_or_else(|| http.listen_address()),
        })
    }

    /// Returns the message for an event, with the bytes of its manifest. Returns nothing if the
    /// format has no such event, or the sink ignores it.
    pub(super) fn message(&self, event: &Event, manifest: Option<&[u8]>) -> Option<CloudEvent> {
        let client = event.client.clone().unwrap_or_default();
        let (action, mut target) = match &event.kind {
            // An image that the registry has fetched itself was not pushed.
            EventKind::ImageUpdated(image)
                if event.client.is_some()
                    && !self.sink.ignore_media_types.contains(&image.media_type) =>
            {
                let path = format!("/v2/{}/manifests/{}", event.repository, image.digest);
                ("push", self.pushed(image, manifest, self.url(&client.host, &path)))
            }
            EventKind::ImageDeleted(image) => match tag(image) {
                Some(tag) => ("delete", json!({"tag": tag})),
                None => ("delete", json!({"digest": image.digest.to_string()})),
            },
            _ => return None,
        };
        if self.sink.ignore_actions.iter().any(|ignored| ignored == action) {
            return None;
        }
        target["repository"] = event.repository.as_str().into();
        let mut message = CloudEvent {
            id: event.id.clone(),
            kind: action.to_owned(),
            source: None,
            unix_ms: event.unix_ms,
            data: Value::Null,
        };
        let actor = if event.actor.is_empty() { json!({}) } else { json!({"name": event.actor}) };
        message.data = json!({"events": [{
            "id": event.id,
            "timestamp": message.time(),
            "action": action,
            "target": target,
            "request": {
                "id": event.id,
                "addr": client.address,
                "host": client.host,
                "method": client.method,
                "useragent": client.user_agent,
            },
            "actor": actor,
            "source": {"addr": self.source, "instanceID": INSTANCE.as_str()},
        }]});
        Some(message)
    }

    /// Describes a pushed manifest. Its size is unknown if garbage collection has removed it.
    fn pushed(&self, image: &EventImage, manifest: Option<&[u8]>, url: String) -> Value {
        let mut target =
            json!({"mediaType": image.media_type, "digest": image.digest.to_string(), "url": url});
        if let Some(tag) = tag(image) {
            target["tag"] = tag.into();
        }
        if let Some(manifest) = manifest {
            target["size"] = manifest.len().into();
            target["length"] = manifest.len().into();
            if self.sink.include_references {
                target["references"] = references(manifest).into();
            }
        }
        target
    }

    fn url(&self, host: &str, path: &str) -> String {
        match (self.external_url.as_str(), host) {
            ("", "") => path.to_owned(),
            ("", host) => format!("{}://{host}{path}", self.scheme),
            (base, _) => format!("{base}{path}"),
        }
    }
}

/// The tag by which a change named its image. Unlike a digest, a tag has no colon.
fn tag(image: &EventImage) -> Option<&str> {
    Some(image.reference.as_str()).filter(|reference| !reference.contains(':'))
}

/// The descriptors of a manifest's config and layers, or of the manifests of an index.
fn references(manifest: &[u8]) -> Vec<Value> {
    let manifest: Value = serde_json::from_slice(manifest).unwrap_or_default();
    let listed = ["layers", "manifests"].into_iter().filter_map(|key| manifest[key].as_array());
    manifest.get("config").into_iter().chain(listed.flatten()).cloned().collect()
}
