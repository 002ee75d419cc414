//! The client for manifests.

use zot_contract::{
    CallContext, ManifestCollisionPolicy, ManifestInfo, ManifestPush, Manifests, PushedManifest,
    RegistryError, Result, StoredManifest, TagPush, TagRule,
};
use zot_macros::boxed;
use zot_oci::{Digest, InvalidManifest, ManifestReference, RepositoryName};
use zot_proto::v1::{self, lane_request::Kind as Question};

use super::RemoteRegistry;
use crate::MANIFEST_BYTES_MAX;

#[boxed]
impl Manifests for RemoteRegistry {
    async fn stat_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestInfo> {
        let message = v1::StatManifestRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            reference: reference.to_string(),
            is_use: cx.is_use,
        };
        let call = async |request| self.manifests().stat_manifest(request).await;
        Ok(self.often(message, Question::StatManifest, call).await?.try_into()?)
    }

    async fn get_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<StoredManifest> {
        let message = v1::GetManifestRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            reference: reference.to_string(),
            is_internal: cx.is_internal,
        };
        let call = async |request| self.manifests().get_manifest(request).await;
        Ok(self.often(message, Question::GetManifest, call).await?.try_into()?)
    }

    async fn put_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        push: ManifestPush,
    ) -> Result<PushedManifest> {
        if push.bytes.len() > MANIFEST_BYTES_MAX {
            return Err(too_large(push.bytes.len()));
        }
        let message = v1::PutManifestRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            push: Some(push.into()),
        };
        let patient = self.patient();
        Ok(patient
            .await_response(patient.manifests().put_manifest(patient.request(message)))
            .await?
            .try_into()?)
    }

    async fn delete_manifest(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &ManifestReference,
        collisions: ManifestCollisionPolicy,
    ) -> Result<()> {
        let message = v1::DeleteManifestRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            reference: reference.to_string(),
            refuse_collisions: collisions == ManifestCollisionPolicy::Refused,
        };
        self.await_response(self.manifests().delete_manifest(self.request(message)))
            .await
            .map(|v1::DeleteManifestResponse {}| ())
    }

    async fn restore_past_tag(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        tag: &TagPush,
        digest: &Digest,
    ) -> Result<()> {
        let message = v1::RestorePastTagRequest {
            context: Some(cx.into()),
            repository: repository.to_string(),
            tag: tag.tag.to_string(),
            digest: digest.to_string(),
            may_create: tag.rule != TagRule::Existing,
            may_move: tag.rule != TagRule::New,
        };
        let patient = self.patient();
        patient
            .await_response(patient.manifests().restore_past_tag(patient.request(message)))
            .await
            .map(|v1::RestorePastTagResponse {}| ())
    }
}

/// The configuration of a cluster allows no manifests of this size. The error is for callers
/// without a configuration.
fn too_large(bytes: usize) -> RegistryError {
    let reason = format!("it has {bytes} bytes, and nodes accept at most {MANIFEST_BYTES_MAX}");
    RegistryError::ManifestInvalid { reason: InvalidManifest::Schema { reason } }
}
