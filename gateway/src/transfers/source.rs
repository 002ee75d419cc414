//! Reads ranges of a blob after the handler of its request has returned.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use zot_cluster::{ClaimSealer, GrantedActions, GrantedRights};
use zot_contract::{
    BlobStream, CallContext, DigestCheck, Registry, RegistryError, Result, SealedClaim,
};
use zot_oci::{ByteRange, Digest, RepositoryName};
use zot_runtime::fairness::RequestFlow;

use super::TransferLimits;

/// A blob that a client is authorized to read.
pub(crate) struct BlobSource {
    pub(crate) limits: Arc<TransferLimits>,
    pub(crate) flow: RequestFlow,
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) cx: CallContext,
    /// Renews the signed claim, which may expire before the download ends. Only a cluster has it.
    pub(crate) claims: Option<Arc<ClaimSealer>>,
    pub(crate) repository: RepositoryName,
    pub(crate) digest: Digest,
    /// The check that the download began with.
    pub(crate) check: Option<Arc<DigestCheck>>,
    /// How long a read is retried.
    pub(crate) outage_wait: Duration,
    /// Whether the next read uses the rows that nodes remember, instead of the database.
    pub(crate) allows_stale: AtomicBool,
}

impl BlobSource {
    /// Opens the range with which the download continues.
    pub(super) async fn open(&self, range: ByteRange) -> Result<BlobStream> {
        let pieces = self.read_despite_database_outage(range).await?;
        let (Some(check), digest) = (self.check.clone(), self.digest) else { return Ok(pieces) };
        Ok(check.apply_from(range.first(), pieces, move |error| async move {
            RegistryError::internal(format!("blob {digest} is damaged: {error}"))
        }))
    }

    async fn read_despite_database_outage(&self, range: ByteRange) -> Result<BlobStream> {
        match self.read(range).await {
            // If stale rows did not help, the database may be back.
            Err(error) if error.is_database_outage() => {
                self.allows_stale.fetch_not(Relaxed);
                self.read(range).await
            }
            read => read,
        }
    }

    async fn read(&self, range: ByteRange) -> Result<BlobStream> {
        let claim = self.claims.as_ref().map(|sealer| {
            let acts = GrantedActions { read: true, ..GrantedActions::default() };
            let name = self.repository.to_string();
            let grants = GrantedRights::Repository { name, acts, from: None };
            SealedClaim::new(sealer.seal(self.cx.subject.name(), grants))
        });
        let allows_stale = self.allows_stale.load(Relaxed);
        let cx = CallContext { claim, allows_stale, ..self.cx.clone() };
        Ok(self.registry.read_blob(&cx, &self.repository, &self.digest, Some(range)).await?.stream)
    }
}
