//! The server for manifests.

use tonic::{Request, Response};
use zot_contract::{CallContext, ManifestCollisionPolicy, TagPush, TagRule};
use zot_proto::{
    convert::{parse, required},
    v1::{self, manifest_service_server::ManifestService},
};

use super::GrpcRegistry;
use crate::status::{RpcResult, refusal};

#[tonic::async_trait]
impl ManifestService for GrpcRegistry {
    async fn stat_manifest(
        &self,
        request: Request<v1::StatManifestRequest>,
    ) -> RpcResult<v1::ManifestInfo> {
        let asked = request.into_inner();
        let (repository, reference) =
            (parse("repository", &asked.repository)?, parse("reference", &asked.reference)?);
        let cx: CallContext = required("context", asked.context)?;
        let cx = CallContext { is_use: asked.is_use, ..cx };
        let info = self
            .registry
            .stat_manifest(&cx, &repository, &reference)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(info.into()))
    }

    async fn get_manifest(
        &self,
        request: Request<v1::GetManifestRequest>,
    ) -> RpcResult<v1::StoredManifest> {
        let asked = request.into_inner();
        let (repository, reference) =
            (parse("repository", &asked.repository)?, parse("reference", &asked.reference)?);
        let cx: CallContext = required("context", asked.context)?;
        let cx = CallContext { is_internal: asked.is_internal, ..cx };
        let manifest = self
            .registry
            .get_manifest(&cx, &repository, &reference)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(manifest.into()))
    }

    async fn put_manifest(
        &self,
        request: Request<v1::PutManifestRequest>,
    ) -> RpcResult<v1::PushedManifest> {
        let asked = request.into_inner();
        let repository = parse("repository", &asked.repository)?;
        let (cx, push) = (required("context", asked.context)?, required("manifest", asked.push)?);
        let pushed = self
            .registry
            .put_manifest(&cx, &repository, push)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(pushed.into()))
    }

    async fn delete_manifest(
        &self,
        request: Request<v1::DeleteManifestRequest>,
    ) -> RpcResult<v1::DeleteManifestResponse> {
        let asked = request.into_inner();
        let (repository, reference) =
            (parse("repository", &asked.repository)?, parse("reference", &asked.reference)?);
        let cx = required("context", asked.context)?;
        let collisions = if asked.refuse_collisions {
            ManifestCollisionPolicy::Refused
        } else {
            ManifestCollisionPolicy::Accepted
        };
        self.registry
            .delete_manifest(&cx, &repository, &reference, collisions)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::DeleteManifestResponse {}))
    }

    async fn restore_past_tag(
        &self,
        request: Request<v1::RestorePastTagRequest>,
    ) -> RpcResult<v1::RestorePastTagResponse> {
        let asked = request.into_inner();
        let (repository, digest) =
            (parse("repository", &asked.repository)?, parse("digest", &asked.digest)?);
        let rule = match (asked.may_create, asked.may_move) {
            (true, true) => TagRule::Any,
            (false, true) => TagRule::Existing,
            (_, false) => TagRule::New,
        };
        let tag = TagPush { tag: parse("tag", &asked.tag)?, rule };
        let cx = required("context", asked.context)?;
        self.registry
            .restore_past_tag(&cx, &repository, &tag, &digest)
            .await
            .map_err(|error| refusal(&error))?;
        Ok(Response::new(v1::RestorePastTagResponse {}))
    }
}
