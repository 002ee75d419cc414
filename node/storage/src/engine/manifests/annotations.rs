//! Rejects images that lack mandatory annotations (`extensions.lint`).

use serde_json::Value;
use zot_contract::{CallContext, ManifestPush, RegistryError, Result};
use zot_oci::{Manifest, ManifestKind, RepositoryName};
use zot_ports::metadata::retry_conflicts;

use super::writer::ManifestWriter;

/// The type of the layers of an attestation.
const ATTESTATION: &str = "application/vnd.in-toto+json";
/// The type of the config of a build cache.
const BUILD_CACHE: &str = "application/vnd.buildkit.cacheconfig.v0";

impl ManifestWriter {
    /// Fails if an image has one of the annotations neither in its manifest nor as a label in its
    /// config. Their values do not matter.
    pub(super) async fn check_annotations(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        manifest: &Manifest,
        push: &ManifestPush,
    ) -> Result<()> {
        let mut missing: Vec<&String> = self
            .mandatory_annotations
            .iter()
            .filter(|name| !manifest.annotations.contains_key(name.as_str()))
            .collect();
        let Some(config) =
            manifest.config().filter(|_| !missing.is_empty() && is_checked(manifest, push))
        else {
            return Ok(());
        };
        let bytes = self.content.small_blob(repository, &config.digest).await?;
        let labels: Value = serde_json::from_slice::<Value>(&bytes)
            .map(|mut config| config["config"]["Labels"].take())
            .unwrap_or_default();
        missing.retain(|name| labels.get(name.as_str()).is_none());
        if missing.is_empty() {
            return Ok(());
        }
        if self.content.renewed_link(repository, &config.digest).await?.is_none()
            && self.content.manifest_row(repository, &config.digest).await?.is_none()
        {
            return Err(RegistryError::ManifestBlobUnknown {
                repository: repository.clone(),
                digest: config.digest,
            });
        }
        self.write_refusal_events(cx, repository, push).await?;
        let annotations = missing.into_iter().cloned().collect();
        Err(RegistryError::AnnotationsMissing {
            manifest: push.digest,
            config: config.digest,
            annotations,
        })
    }

    /// Writes the events of a refused push.
    async fn write_refusal_events(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: &ManifestPush,
    ) -> crate::Result<()> {
        let reference = push
            .tags
            .first()
            .map_or_else(|| push.digest.to_string(), |pushed| pushed.tag.to_string());
        retry_conflicts(|| async {
            let changes =
                self.events.new_events(cx, repository).await?.image_refused(&reference, push);
            Ok(changes.is_empty() || self.content.metadata.apply(changes).await?)
        })
        .await?;
        self.events.wake();
        Ok(())
    }
}

/// Whether a manifest is checked: images are. Signatures, bills of materials and whatever else
/// refers to an image are not.
///
/// Images in Docker's format are checked too: skopeo and podman convert a refused image to it and
/// push it again.
fn is_checked(manifest: &Manifest, push: &ManifestPush) -> bool {
    let is_attached = !push.tags.is_empty()
        && push.tags.iter().all(|pushed| manifest.attached_to(&push.digest, &pushed.tag).is_some());
    manifest.kind == ManifestKind::Image
        && manifest.subject.is_none()
        && !is_attached
        && !is_of_buildkit(manifest)
}

/// Whether BuildKit made a manifest that nobody can annotate: its cache, or the attestations of an
/// image. Only the index, which is pushed later, says to which image they belong.
fn is_of_buildkit(manifest: &Manifest) -> bool {
    let layers = manifest.blobs.get(1..).unwrap_or_default();
    let has_attestations =
        !layers.is_empty() && layers.iter().all(|layer| layer.media_type == ATTESTATION);
    has_attestations || manifest.config().is_some_and(|config| config.media_type == BUILD_CACHE)
}
