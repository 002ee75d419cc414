//! Events in the format of Distribution's notifications.

use std::sync::LazyLock;

use bytes::Bytes;
use serde_json::{Value, json};
use uuid::Uuid;
use zot_config::extensions::EventSink;
use zot_contract::ClientRequest;

use crate::{CloudEvent, RegistryAddress};

/// The media type of every blob in a notification.
pub const BLOB_MEDIA_TYPE: &str = "application/octet-stream";

/// Tells the events of this process from those of others, and of earlier starts.
static INSTANCE: LazyLock<String> = LazyLock::new(|| Uuid::new_v4().to_string());

/// An action on a manifest, a tag or a blob.
#[derive(Debug, Clone, Default)]
pub struct DistributionEvent {
    /// Identifies the event.
    pub id: String,
    /// When it happened, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// `push`, `pull`, `mount` or `delete`.
    pub action: &'static str,
    /// The repository.
    pub repository: String,
    /// The source repository of a mount.
    pub from_repository: Option<String>,
    /// The tag, if the request named one.
    pub tag: Option<String>,
    /// The digest; absent if a tag was deleted.
    pub digest: Option<String>,
    /// The media type; absent for a deletion.
    pub media_type: Option<String>,
    /// The size, if it is known.
    pub size: Option<u64>,
    /// The manifest, for sinks that want its references.
    pub manifest: Option<Bytes>,
    /// The user; empty if unknown.
    pub actor: String,
    /// The client's request.
    pub client: ClientRequest,
}

impl DistributionEvent {
    /// Whether a sink's `ignoreActions` or `ignoreMediaTypes` exclude it.
    pub fn is_ignored_by(&self, sink: &EventSink) -> bool {
        sink.ignore_actions.iter().any(|ignored| ignored == self.action)
            || self.media_type.as_ref().is_some_and(|it| sink.ignore_media_types.contains(it))
    }

    /// Returns the message for a sink: an envelope with one event.
    pub fn message(&self, sink: &EventSink, registry: &RegistryAddress) -> CloudEvent {
        let Self { id, action, client, .. } = self;
        let mut message = CloudEvent {
            id: id.clone(),
            kind: (*action).to_owned(),
            source: None,
            unix_ms: self.unix_ms,
            data: Value::Null,
        };
        let actor = if self.actor.is_empty() { json!({}) } else { json!({"name": self.actor}) };
        message.data = json!({"events": [{
            "id": id,
            "timestamp": message.time(),
            "action": action,
            "target": self.target(sink, registry),
            "request": {
                "id": id,
                "addr": client.address,
                "host": client.host,
                "method": client.method,
                "useragent": client.user_agent,
            },
            "actor": actor,
            "source": {"addr": registry.source(), "instanceID": INSTANCE.as_str()},
        }]});
        message
    }

    fn target(&self, sink: &EventSink, registry: &RegistryAddress) -> Value {
        let url = self.media_type.as_ref().zip(self.digest.as_ref()).map(|(media_type, digest)| {
            let kind = if media_type == BLOB_MEDIA_TYPE { "blobs" } else { "manifests" };
            registry.url(&self.client.host, &format!("/v2/{}/{kind}/{digest}", self.repository))
        });
        let manifest = self.manifest.as_deref().filter(|_| sink.include_references);
        let mut target = json!({
            "repository": self.repository,
            "fromRepository": self.from_repository,
            "tag": self.tag,
            "digest": self.digest,
            "mediaType": self.media_type,
            "size": self.size,
            "length": self.size,
            "url": url,
            "references": manifest.map(references),
        });
        if let Some(fields) = target.as_object_mut() {
            fields.retain(|_, value| !value.is_null());
        }
        target
    }
}

/// The descriptors of a manifest's config and layers, or of the manifests of an index.
fn references(manifest: &[u8]) -> Vec<Value> {
    let manifest: Value = serde_json::from_slice(manifest).unwrap_or_default();
    let listed = ["layers", "manifests"].into_iter().filter_map(|key| manifest[key].as_array());
    manifest.get("config").into_iter().chain(listed.flatten()).cloned().collect()
}
