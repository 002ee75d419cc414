//! Uploads to the cluster.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use zot_cluster::MemberStorage;
use zot_contract::{
    Blobs as _, CallContext, CallEffect, CallRouting, OutOfReach, RegistryError, Result,
    UploadChunk, UploadId, UploadStatus, Uploads,
};
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};
use zot_rpc::UnreachablePeer;

use super::{ClusterRegistry, failover_body::FailoverBody, members::MemberBackend, unavailable};

#[boxed]
impl Uploads for ClusterRegistry {
    async fn open_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        algorithm: DigestAlgorithm,
    ) -> Result<UploadId> {
        self.call_owner(cx, repository, CallEffect::Change, |node, cx| async move {
            node.open_upload(&cx, repository, algorithm).await
        })
        .await
    }

    async fn upload_status(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<UploadStatus> {
        self.call_upload_holder(cx, repository, upload, |node, cx| async move {
            node.upload_status(&cx, repository, upload).await
        })
        .await
    }

    async fn append_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
    ) -> Result<UploadStatus> {
        let body = &FailoverBody::new(chunk);
        let append = |node: Arc<MemberBackend>, cx: CallContext| async move {
            node.append_upload(&cx, repository, upload, body.lend()?).await
        };
        self.call_upload_holder(cx, repository, upload, append)
            .await
            .map_err(|error| contested(error, body))
    }

    async fn finish_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        chunk: UploadChunk,
        digest: &Digest,
    ) -> Result<()> {
        let body = &FailoverBody::new(chunk);
        let finish = |node: Arc<MemberBackend>, cx: CallContext| async move {
            let chunk = body.lend()?;
            node.finish_upload(&cx, repository, upload, chunk, digest).await
        };
        match self.call_upload_holder(cx, repository, upload, finish).await {
            // The first member may have finished the upload before it fell silent.
            Err(RegistryError::UploadUnknown { .. })
                if body.was_lent_again()
                    && self.stat_blob(cx, repository, digest).await.is_ok() =>
            {
                Ok(())
            }
            answer => answer.map_err(|error| contested(error, body)),
        }
    }

    async fn cancel_upload(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<()> {
        let unheard = &AtomicBool::default();
        let cancel = |node: Arc<MemberBackend>, cx: CallContext| async move {
            let response = node.cancel_upload(&cx, repository, upload).await;
            unheard.fetch_or(response.as_ref().is_err_and(leaves_open), Ordering::Relaxed);
            response
        };
        match self.call_upload_holder(cx, repository, upload, cancel).await {
            // An earlier attempt, whose response was lost, has cancelled it.
            Err(RegistryError::UploadUnknown { .. }) if unheard.load(Ordering::Relaxed) => Ok(()),
            response => response,
        }
    }
}

impl ClusterRegistry {
    /// Asks the member that has an upload. If members do not share uploads, only the one has it at
    /// which it was opened, and its repository may have moved since.
    async fn call_upload_holder<T, F>(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
        call: impl Fn(Arc<MemberBackend>, CallContext) -> F + Send + Sync,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send,
    {
        match self.other_holder(cx, repository, upload).await? {
            Some((holder, cx)) => call(holder, cx).await,
            None => self.call_owner(cx, repository, CallEffect::Change, call).await,
        }
    }

    /// Returns the member that has an upload, with the context to call it, unless it is the one
    /// that is asked first.
    async fn other_holder(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        upload: UploadId,
    ) -> Result<Option<(Arc<MemberBackend>, CallContext)>> {
        let placement = self.directory.placement()?;
        let view = placement.view();
        if self.shares_uploads || view.storage == MemberStorage::Local {
            return Ok(None);
        }
        let get_status = |node: Arc<MemberBackend>, cx: CallContext| async move {
            node.upload_status(&cx, repository, upload).await
        };
        if !matches!(
            self.call_owner(cx, repository, CallEffect::Change, get_status).await,
            Err(RegistryError::UploadUnknown { .. })
        ) {
            return Ok(None);
        }
        let cx = cx.clone().routed(CallRouting { view: view.number, failover: true });
        for member in &view.members {
            let Ok(node) = self.members.backend(member, view) else { continue };
            if !node.is_lost() && node.upload_status(&cx, repository, upload).await.is_ok() {
                return Ok(Some((node, cx)));
            }
        }
        Ok(None)
    }
}

/// Returns whether a member may have made a change although it responded with this error.
fn leaves_open(error: &RegistryError) -> bool {
    UnreachablePeer::caused(error) || OutOfReach::caused(error)
}

/// Translates "busy" if another member still works on the upload: the client did nothing wrong, and
/// it is soon over.
fn contested(error: RegistryError, body: &FailoverBody) -> RegistryError {
    if matches!(error, RegistryError::UploadBusy { .. }) && body.was_lent_again() {
        return unavailable("an unresponsive node is still writing to the upload");
    }
    error
}
