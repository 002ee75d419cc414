//! The lines between sites.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use zot_contract::{
    BlobBody, Blobs as _, CallContext, CallSubject, PAGE_ENTRIES_MAX, PageRequest, Registry,
    RegistryError, RequestId, UploadChunk, Uploads as _,
};
use zot_macros::boxed;
use zot_oci::{ByteRange, Descriptor, Digest, RepositoryName};
use zot_replication::{PeerError, SiteLink};
use zot_services::SeededRandom;
use zot_storage::Engine;

/// How long a connection is tried over a line that drops everything.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);

/// All lines.
#[derive(Debug)]
pub(crate) struct SiteLines {
    pub(crate) registries: Mutex<BTreeMap<String, Arc<dyn Registry>>>,
    /// The pairs of sites that do not reach each other, in both orders.
    cut: watch::Sender<BTreeSet<(String, String)>>,
    random: SeededRandom,
    /// The number of messages that have arrived.
    pub(crate) messages: Mutex<u64>,
}

impl SiteLines {
    pub(crate) fn new(random: SeededRandom) -> Self {
        let (registries, messages) = Default::default();
        Self { registries, cut: watch::Sender::default(), random, messages }
    }

    pub(crate) fn cut(&self, one: &str, other: &str) {
        let pairs = [(one.to_owned(), other.to_owned()), (other.to_owned(), one.to_owned())];
        self.cut.send_modify(|cut| cut.extend(pairs));
    }

    pub(crate) fn heal(&self) {
        self.cut.send_replace(BTreeSet::new());
    }

    pub(crate) fn is_cut(&self, one: &str, other: &str) -> bool {
        self.cut.borrow().contains(&(one.to_owned(), other.to_owned()))
    }
}

/// The line from one site to another.
#[derive(Debug)]
pub(crate) struct SimulatedLink {
    pub(crate) lines: Arc<SiteLines>,
    pub(crate) pair: (String, String),
    /// The store of the site at which it begins.
    pub(crate) here: Engine,
}

impl SimulatedLink {
    /// Takes the time of one way. A cut line refuses at once, or drops what is sent.
    async fn travel(&self) -> Result<(), PeerError> {
        sleep(self.lines.random.milliseconds(10..80)).await;
        let patience = if self.lines.random.once_in(2) { CONNECT_TIMEOUT } else { Duration::ZERO };
        let mut cut = self.lines.cut.subscribe();
        let is_back =
            timeout(patience, cut.wait_for(|cut| !cut.contains(&self.pair))).await.is_ok();
        if is_back { Ok(()) } else { Err(PeerError::unreachable("the line is cut")) }
    }

    /// Makes a call at the other site. Its answer may get lost.
    async fn call<T, F>(
        &self,
        call: impl FnOnce(Arc<dyn Registry>, CallContext) -> F,
    ) -> Result<T, PeerError>
    where
        F: Future<Output = Result<T, RegistryError>>,
    {
        self.travel().await?;
        let there = self.lines.registries.lock().get(&self.pair.1).cloned();
        let there = there.ok_or_else(|| PeerError::unreachable("the site does not run"))?;
        *self.lines.messages.lock() += 1;
        let cx =
            CallContext::new(CallSubject::of_name(&self.pair.0), RequestId::new("site:simulated"));
        let answer = call(there, cx).await;
        self.travel().await?;
        answer.map_err(|error| match error {
            RegistryError::BlobUnknown { .. } | RegistryError::NameUnknown { .. } => {
                PeerError::Absent
            }
            error => PeerError::failed(error),
        })
    }
}

#[boxed]
impl SiteLink for SimulatedLink {
    async fn exchange(
        &self,
        repository: &RepositoryName,
        message: Bytes,
    ) -> Result<Bytes, PeerError> {
        let answer =
            self.call(|there, cx| async move { there.answer_site(&cx, repository, message).await });
        Ok(answer.await?.unwrap())
    }

    async fn repositories(&self) -> Result<Vec<RepositoryName>, PeerError> {
        let page = &PageRequest::first(PAGE_ENTRIES_MAX);
        Ok(self
            .call(|there, cx| async move { there.list_repositories(&cx, page).await })
            .await?
            .entries)
    }

    async fn manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Bytes, PeerError> {
        self.call(|there, cx| async move {
            let body = there.read_blob(&cx, repository, digest, None).await?;
            Ok(body.in_memory().try_collect::<Vec<_>>().await?.concat().into())
        })
        .await
    }

    async fn referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Descriptor>, PeerError> {
        let page = &PageRequest::first(PAGE_ENTRIES_MAX);
        let listed = self.call(|there, cx| async move {
            there.list_referrers(&cx, repository, subject, page).await
        });
        Ok(listed.await?.entries)
    }

    async fn store_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<(), PeerError> {
        let cx = CallContext::internal();
        if self.here.stat_blob(&cx, repository, digest).await.is_ok() {
            return Ok(());
        }
        let bytes = self.manifest(repository, digest).await?;
        let upload = self.here.open_upload(&cx, repository, digest.algorithm()).await.unwrap();
        let chunk =
            UploadChunk { at: None, length: None, stream: stream::iter([Ok(bytes)]).boxed() };
        self.here
            .finish_upload(&cx, repository, upload, chunk, digest)
            .await
            .map_err(PeerError::failed)
    }

    async fn read_blob(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        _: Option<ByteRange>,
    ) -> Result<Option<BlobBody>, PeerError> {
        self.store_blob(repository, digest).await.map(|()| None)
    }
}
