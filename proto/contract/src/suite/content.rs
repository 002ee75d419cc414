//! Content for tests: blobs that are the same in every run, and manifests built field by field.

use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use serde_json::{Value, json};
use zot_oci::{Descriptor, Digest, MediaType, RepositoryName, Tag, media_types};

use crate::{CallContext, CallSubject, ManifestOrigin, ManifestPush, RequestId};

/// The media type of an image's config.
pub const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
/// The media type of a layer.
pub const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// Returns the context of a call by `user`. The empty name is the anonymous subject.
pub fn context(user: &str) -> CallContext {
    CallContext::new(CallSubject::of_name(user), RequestId::new("suite"))
}

/// Returns the repository with this name, which must be valid.
pub fn repository(name: &str) -> RepositoryName {
    name.parse().unwrap()
}

/// Returns the tag with this name, which must be valid.
pub fn tag(name: &str) -> Tag {
    name.parse().unwrap()
}

/// Returns `length` bytes that do not compress and depend only on the seed.
pub fn blob_of(seed: u64, length: usize) -> Bytes {
    let mut bytes = vec![0; length];
    SmallRng::seed_from_u64(seed).fill(&mut bytes[..]);
    bytes.into()
}

/// Returns the descriptor of `bytes`.
pub fn describe(media_type: &str, bytes: &[u8]) -> Descriptor {
    Descriptor {
        media_type: media_type.to_owned(),
        digest: Digest::sha256(bytes),
        size: bytes.len() as u64,
        artifact_type: None,
        annotations: Default::default(),
    }
}

/// Returns the push of `bytes` under their SHA-256 digest.
pub fn push_of(media_type: &MediaType, bytes: impl Into<Bytes>, tags: &[&str]) -> ManifestPush {
    let bytes = bytes.into();
    let tags = tags.iter().map(|name| tag(name).into()).collect();
    ManifestPush {
        digest: Digest::sha256(&bytes),
        tags,
        media_type: media_type.clone(),
        bytes,
        origin: ManifestOrigin::Client,
        original: None,
    }
}

/// A manifest that is being built.
#[derive(Debug, Clone)]
pub struct ManifestBuilder {
    media_type: MediaType,
    fields: Value,
}

impl ManifestBuilder {
    /// Creates an OCI image manifest.
    pub fn image(config: &Descriptor, layers: &[Descriptor]) -> Self {
        Self::new(media_types::OCI_MANIFEST, json!({ "config": config, "layers": layers }))
    }

    /// Creates an OCI image index.
    pub fn index(children: &[Descriptor]) -> Self {
        Self::new(media_types::OCI_INDEX, json!({ "manifests": children }))
    }

    /// Creates a manifest of any type, with `schemaVersion` and `mediaType`.
    pub fn new(media_type: MediaType, fields: Value) -> Self {
        let document = Self { media_type, fields };
        let media_type = document.media_type.to_string();
        document.with("schemaVersion", 2.into()).with("mediaType", media_type.into())
    }

    /// Sets the subject.
    pub fn subject(self, subject: &Descriptor) -> Self {
        self.with("subject", json!(subject))
    }

    /// Sets the artifact type.
    pub fn artifact_type(self, artifact_type: &str) -> Self {
        self.with("artifactType", artifact_type.into())
    }

    /// Adds an annotation.
    pub fn annotation(mut self, key: &str, value: &str) -> Self {
        self.fields["annotations"][key] = value.into();
        self
    }

    /// Sets a field.
    pub fn with(mut self, field: &str, value: Value) -> Self {
        self.fields[field] = value;
        self
    }

    /// Returns the descriptor of the manifest.
    pub fn descriptor(&self) -> Descriptor {
        describe(self.media_type.as_str(), self.fields.to_string().as_bytes())
    }

    /// Returns the push of the manifest with `tags`.
    pub fn push(&self, tags: &[&str]) -> ManifestPush {
        push_of(&self.media_type, self.fields.to_string(), tags)
    }
}
