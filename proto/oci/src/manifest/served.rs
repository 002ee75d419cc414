//! Manifests that an upstream serves. Old public images have wrong sizes, fields of other types, or
//! a `mediaType` that contradicts the header. Clients pull them all the same, so only what leads to
//! content is read, and the rest is skipped.

use serde_json::{Map, Value};

use super::{InvalidManifest, Manifest, ManifestKind, has_subjects, is_distributable, schema};
use crate::{Annotations, Descriptor, MediaType};

/// Reads what can be read of a manifest that breaks the rules.
pub(super) fn parse(media_type: &MediaType, bytes: &[u8]) -> Result<Manifest, InvalidManifest> {
    let kind = ManifestKind::of(media_type)
        .ok_or_else(|| InvalidManifest::MediaType { media_type: media_type.to_string() })?;
    let document: Map<String, Value> =
        serde_json::from_slice(bytes).map_err(|error| schema(error.to_string()))?;
    let list = |key| {
        document.get(key).and_then(Value::as_array).into_iter().flatten().filter_map(descriptor)
    };
    let config = document.get("config").and_then(descriptor);
    let (layers, non_distributable): (Vec<_>, Vec<_>) =
        list("layers").partition(|layer| is_distributable(&layer.media_type));
    let config_type = config.as_ref().map(|config| config.media_type.clone());
    Ok(Manifest {
        kind,
        has_config: config.is_some(),
        blobs: config.into_iter().chain(layers).collect(),
        non_distributable,
        children: list("manifests").collect(),
        subject: document.get("subject").filter(|_| has_subjects(media_type)).and_then(descriptor),
        artifact_type: text(&document, "artifactType").or(config_type),
        annotations: annotations(&document),
    })
}

/// A descriptor that has at least a digest.
fn descriptor(value: &Value) -> Option<Descriptor> {
    let fields = value.as_object()?;
    Some(Descriptor {
        media_type: text(fields, "mediaType").unwrap_or_default(),
        digest: text(fields, "digest")?.parse().ok()?,
        size: fields.get("size").and_then(Value::as_u64).unwrap_or_default(),
        artifact_type: text(fields, "artifactType"),
        annotations: annotations(fields),
    })
}

/// The annotations that are texts.
fn annotations(fields: &Map<String, Value>) -> Annotations {
    let found = fields.get("annotations").and_then(Value::as_object).into_iter().flatten();
    found.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect()
}

fn text(fields: &Map<String, Value>, key: &str) -> Option<String> {
    fields.get(key).and_then(Value::as_str).filter(|text| !text.is_empty()).map(str::to_owned)
}
