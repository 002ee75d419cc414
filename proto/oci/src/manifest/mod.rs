//! Manifests: the parts of a pushed document that a registry must understand (image-spec, "Image
//! Manifest" and "Image Index").

mod attached;
mod keys;
mod served;

use serde::Deserialize;

use self::keys::check_keys;
use crate::{Annotations, Descriptor, MediaType, descriptor::null_is_empty, media_types};

/// The deepest nesting of JSON accepted in a manifest. Real manifests have about six levels. The
/// limit protects the stack from malicious ones.
pub const MANIFEST_DEPTH_MAX: usize = 64;

/// The two shapes of a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ManifestKind {
    /// One image or artifact: a config and layers.
    Image,
    /// An index of other manifests.
    Index,
}

impl ManifestKind {
    /// Returns the shape that a media type stands for, or `None` if it is not that of a manifest.
    pub fn of(media_type: &MediaType) -> Option<Self> {
        if *media_type == media_types::OCI_MANIFEST || *media_type == media_types::DOCKER_MANIFEST {
            Some(Self::Image)
        } else if *media_type == media_types::OCI_INDEX
            || *media_type == media_types::DOCKER_MANIFEST_LIST
        {
            Some(Self::Index)
        } else {
            None
        }
    }
}

/// The parts of a valid manifest that a registry acts on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Manifest {
    /// Its shape.
    pub kind: ManifestKind,
    /// The content that must be in the repository before the manifest is accepted: config and
    /// layers, except non-distributable layers.
    pub blobs: Vec<Descriptor>,
    /// Whether the first of these is the config of an image. Only manifests of upstreams may have
    /// none.
    pub has_config: bool,
    /// The non-distributable layers of an image. They may be absent, but some clients push them.
    pub non_distributable: Vec<Descriptor>,
    /// The entries of an index. They are manifests, or blobs in BuildKit's cache, and may be absent
    /// (a sparse index).
    pub children: Vec<Descriptor>,
    /// The manifest that this one refers to.
    pub subject: Option<Descriptor>,
    /// The artifact type in lists of referrers: `artifactType`, or for an image the media type of
    /// its config.
    pub artifact_type: Option<String>,
    /// Its annotations.
    pub annotations: Annotations,
}

/// Why bytes are not a valid manifest.
#[derive(Debug, thiserror::Error)]
pub enum InvalidManifest {
    /// The media type is not that of a manifest.
    #[error("unsupported manifest media type `{media_type}`")]
    MediaType {
        /// The media type.
        media_type: String,
    },
    /// The document is not JSON, or lacks what its media type requires.
    #[error("manifest does not follow its schema: {reason}")]
    Schema {
        /// The error and its place.
        reason: String,
    },
    /// `mediaType` in the document and `Content-Type` differ.
    #[error("manifest says it is `{inside}` but was sent as `{outside}`")]
    MediaTypeMismatch {
        /// The type in the document.
        inside: String,
        /// The type in the request.
        outside: String,
    },
    /// The document could be read both as an image and as an index (GHSA-mc8v-mgrf-8f4m).
    #[error("manifest is ambiguous: it has `{found}`, which belongs to the other kind of manifest")]
    Ambiguous {
        /// The field that belongs to the other kind.
        found: &'static str,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ManifestDocument {
    schema_version: u32,
    media_type: Option<String>,
    artifact_type: Option<String>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
    #[serde(default, deserialize_with = "given")]
    manifests: Given<Vec<Descriptor>>,
    subject: Option<Descriptor>,
    #[serde(default, deserialize_with = "null_is_empty")]
    annotations: Annotations,
}

/// A field as it stands in a document: `None` without the field, `Some(None)` for `null`.
type Given<T> = Option<Option<T>>;

/// Go's encoder writes `null` for a list without entries, so that `null` must be distinguished from
/// a field that is missing.
fn given<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Given<T>, D::Error> {
    Option::deserialize(deserializer).map(Some)
}

impl Manifest {
    /// Returns the config of an image.
    pub fn config(&self) -> Option<&Descriptor> {
        self.blobs.first().filter(|_| self.has_config)
    }

    /// Parses a manifest that is pushed as `media_type`, by the rules of the specification.
    pub fn parse(media_type: &MediaType, bytes: &[u8]) -> Result<Self, InvalidManifest> {
        let kind = ManifestKind::of(media_type)
            .ok_or_else(|| InvalidManifest::MediaType { media_type: media_type.to_string() })?;
        check_depth(bytes)?;
        check_keys(bytes)?;
        let document: ManifestDocument = serde_json::from_slice(bytes)
            .map_err(|error| InvalidManifest::Schema { reason: error.to_string() })?;
        document.check(kind, media_type)?;
        Ok(document.into_manifest(kind, media_type))
    }

    /// Parses a manifest that an upstream serves as `media_type`, or that is stored here already.
    /// One that breaks the rules for pushes still says which blobs it needs.
    pub fn parse_served(media_type: &MediaType, bytes: &[u8]) -> Result<Self, InvalidManifest> {
        Self::parse(media_type, bytes).or_else(|_| served::parse(media_type, bytes))
    }
}

impl ManifestDocument {
    fn check(&self, kind: ManifestKind, media_type: &MediaType) -> Result<(), InvalidManifest> {
        if self.schema_version != 2 {
            return Err(schema(format!("`schemaVersion` must be 2, is {}", self.schema_version)));
        }
        let inside = self.media_type.as_deref().filter(|inside| !inside.is_empty());
        if let Some(inside) =
            inside.filter(|inside| inside.parse::<MediaType>().ok().as_ref() != Some(media_type))
        {
            return Err(InvalidManifest::MediaTypeMismatch {
                inside: inside.to_owned(),
                outside: media_type.to_string(),
            });
        }
        match kind {
            ManifestKind::Image if matches!(self.manifests, Some(Some(_))) => {
                Err(InvalidManifest::Ambiguous { found: "manifests" })
            }
            ManifestKind::Image if self.config.is_none() => {
                Err(schema("`config` is missing".to_owned()))
            }
            ManifestKind::Index if self.layers.is_some() => {
                Err(InvalidManifest::Ambiguous { found: "layers" })
            }
            ManifestKind::Index if self.config.is_some() => {
                Err(InvalidManifest::Ambiguous { found: "config" })
            }
            ManifestKind::Index if self.manifests.is_none() => {
                Err(schema("`manifests` is missing".to_owned()))
            }
            _ => Ok(()),
        }
    }

    fn into_manifest(self, kind: ManifestKind, media_type: &MediaType) -> Manifest {
        let config_type = self.config.as_ref().map(|config| config.media_type.clone());
        let (layers, non_distributable): (Vec<_>, Vec<_>) = self
            .layers
            .unwrap_or_default()
            .into_iter()
            .partition(|layer| is_distributable(&layer.media_type));
        Manifest {
            kind,
            has_config: self.config.is_some(),
            blobs: self.config.into_iter().chain(layers).collect(),
            non_distributable,
            children: self.manifests.flatten().unwrap_or_default(),
            subject: self.subject.filter(|_| has_subjects(media_type)),
            artifact_type: self.artifact_type.filter(|text| !text.is_empty()).or(config_type),
            annotations: self.annotations,
        }
    }
}

/// Returns whether manifests of this type can have a subject. Docker's have none.
fn has_subjects(media_type: &MediaType) -> bool {
    *media_type == media_types::OCI_MANIFEST || *media_type == media_types::OCI_INDEX
}

/// Returns whether a layer must be in the repository. Non-distributable layers stay at their `urls`
/// (image-spec, "Non-Distributable Layers"; docker's foreign layers).
fn is_distributable(media_type: &str) -> bool {
    !media_type.contains(".nondistributable.") && !media_type.contains("rootfs.foreign.")
}

fn schema(reason: String) -> InvalidManifest {
    InvalidManifest::Schema { reason }
}

fn check_depth(bytes: &[u8]) -> Result<(), InvalidManifest> {
    let (mut depth, mut in_string, mut escaped) = (0usize, false, false);
    for byte in bytes {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MANIFEST_DEPTH_MAX {
            return Err(schema(format!("nested deeper than {MANIFEST_DEPTH_MAX} levels")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
