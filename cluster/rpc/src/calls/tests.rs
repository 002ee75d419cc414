//! Tests of the generated server with literal messages. Both ends come from one entry, so a round
//! trip would not notice fields that have changed places.

use std::sync::Arc;

use parking_lot::Mutex;
use tonic::Request;
use zot_contract::{
    CallContext, ListPage, ProjectRow, ProjectRowRange, Registry, RegistryCall, RegistryError,
    RegistryGate, Result, TagPush, TagRule, UpstreamAccess, UpstreamProbe, UserName,
};
use zot_oci::{Digest, RepositoryName};
use zot_proto::v1::{
    self, admin_service_server::AdminService as _, blob_service_server::BlobService as _,
    manifest_service_server::ManifestService as _, project_service_server::ProjectService as _,
};

use crate::server::GrpcRegistry;

/// Records the arguments that arrive in several fields.
#[derive(Debug, Default)]
struct Recorder {
    rule: Mutex<Option<TagRule>>,
    probe: Mutex<Option<UpstreamProbe>>,
    range: Mutex<Option<ProjectRowRange>>,
}

impl RegistryGate for Recorder {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Err(RegistryError::internal("unexpected call"))
    }

    async fn restore_past_tag(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        tag: &TagPush,
        _: &Digest,
    ) -> Result<()> {
        *self.rule.lock() = Some(tag.rule);
        Ok(())
    }

    async fn check_upstream_access(
        &self,
        _: &CallContext,
        _: &RepositoryName,
        probe: &UpstreamProbe,
    ) -> Result<UpstreamAccess> {
        *self.probe.lock() = Some(probe.clone());
        Ok(UpstreamAccess::NotFound)
    }

    async fn list_project_rows(
        &self,
        _: &CallContext,
        _: &UserName,
        range: &ProjectRowRange,
    ) -> Result<ListPage<ProjectRow>> {
        *self.range.lock() = Some(range.clone());
        Ok(ListPage { entries: Vec::new(), more: false })
    }
}

#[tokio::test]
async fn fields_of_the_same_type_keep_their_meaning() {
    let recorder = Arc::new(Recorder::default());
    let served = GrpcRegistry { registry: recorder.clone() };
    let digest = Digest::sha256(b"");

    let message = v1::RestorePastTagRequest {
        context: Some(v1::Context::default()),
        repository: "app".to_owned(),
        tag: "v1".to_owned(),
        digest: digest.to_string(),
        may_create: true,
        may_move: false,
    };
    served.restore_past_tag(Request::new(message)).await.unwrap();
    assert_eq!(*recorder.rule.lock(), Some(TagRule::New));

    let message = v1::CheckUpstreamAccessRequest {
        context: Some(v1::Context::default()),
        repository: "app".to_owned(),
        manifest: None,
        blob: Some(digest.to_string()),
    };
    let response = served.check_upstream_access(Request::new(message)).await.unwrap().into_inner();
    assert_eq!(*recorder.probe.lock(), Some(UpstreamProbe::Blob(digest)));
    assert!(response.is_not_found && !response.is_granted);

    let range = ProjectRowRange { prefix: "a/".to_owned(), after: "a/b".to_owned(), rows_max: 7 };
    let message = v1::ListProjectRowsRequest {
        context: Some(v1::Context::default()),
        keeper: UserName::of_projects().to_string(),
        prefix: range.prefix.clone(),
        after: range.after.clone(),
        rows_max: 7,
    };
    served.list_project_rows(Request::new(message)).await.unwrap();
    assert_eq!(*recorder.range.lock(), Some(range));
}

#[tokio::test]
async fn an_invalid_request_is_rejected_with_the_name_of_its_field() {
    let served = GrpcRegistry { registry: Arc::new(Recorder::default()) };
    let valid = || v1::MountBlobRequest {
        context: Some(v1::Context::default()),
        repository: "app".to_owned(),
        digest: Digest::sha256(b"").to_string(),
        from: None,
    };
    let invalid = [
        (v1::MountBlobRequest { context: None, ..valid() }, "no context"),
        (v1::MountBlobRequest { digest: String::new(), ..valid() }, "an invalid digest"),
        (
            v1::MountBlobRequest { from: Some("A B".to_owned()), ..valid() },
            "an invalid source of the mount",
        ),
    ];
    for (message, expected) in invalid {
        let status = served.mount_blob(Request::new(message)).await.unwrap_err();
        assert!(status.message().starts_with(&format!("message has {expected}")), "{status}");
    }
}
