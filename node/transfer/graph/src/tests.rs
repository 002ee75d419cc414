//! Copies between two registries in memory.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use parking_lot::Mutex;
use zot_contract::{
    MemoryRegistry, Registry, RegistryError, Result,
    suite::{
        SuiteClient,
        content::{CONFIG, LAYER, ManifestBuilder, describe},
    },
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, media_types};

use super::*;

const FOREIGN_LAYER: &str = "application/vnd.oci.image.layer.nondistributable.v1.tar+gzip";

struct TestRepository(SuiteClient);

impl TestRepository {
    fn new() -> Self {
        let registry: Arc<dyn Registry> = Arc::new(MemoryRegistry::default());
        Self(SuiteClient::new(&registry, "app"))
    }

    fn graph(&self) -> RegistryRepository<'_> {
        RegistryRepository::new(self.0.registry.as_ref(), &self.0.repository)
    }

    async fn blob(&self, media_type: &str, text: &str) -> Descriptor {
        self.0.push_blob(text.to_owned()).await;
        describe(media_type, text.as_bytes())
    }

    async fn image(&self, name: &str) -> ManifestBuilder {
        ManifestBuilder::image(&self.blob(CONFIG, "{}").await, &[self.blob(LAYER, name).await])
    }

    async fn put(&self, manifest: ManifestBuilder, tags: &[&str]) -> Descriptor {
        self.0.put(manifest.push(tags)).await.unwrap();
        manifest.descriptor()
    }

    async fn root(&self) -> GraphManifest {
        self.graph().resolve(&"v1".parse().unwrap()).await.unwrap().unwrap()
    }

    /// Pushes `v1`: a nested index with a referrer, a referrer of that, and a cosign signature.
    /// Returns the manifests in the order of a copy.
    async fn signed_index(&self) -> Vec<Digest> {
        let image = self.put(self.image("amd64").await, &[]).await;
        let inner = self.put(ManifestBuilder::index(std::slice::from_ref(&image)), &[]).await;
        let top = self.put(ManifestBuilder::index(&[inner.clone(), image.clone()]), &["v1"]).await;
        let tag = cosign_tags(&top.digest).remove(0);
        let cosign = self.put(self.image("cosign").await, &[tag.as_str()]).await;
        let sbom = self.put(self.image("sbom").await.subject(&image), &[]).await;
        let signature = self.put(self.image("signature").await.subject(&sbom), &[]).await;
        [image, inner, top, cosign, sbom, signature].map(|it| it.digest).into()
    }
}

/// A destination that records its writes, and has a fault.
struct RecordingDestination {
    inner: TestRepository,
    writes: Mutex<Vec<Digest>>,
    refuses: Option<Digest>,
    loses: Option<Digest>,
    running: AtomicUsize,
    most_running: AtomicUsize,
}

impl RecordingDestination {
    fn new() -> Self {
        Self {
            inner: TestRepository::new(),
            writes: Mutex::default(),
            refuses: None,
            loses: None,
            running: AtomicUsize::new(0),
            most_running: AtomicUsize::new(0),
        }
    }

    async fn copy(&self, from: &TestRepository, options: GraphOptions<'_>) -> Result<CopyReport> {
        self.writes.lock().clear();
        copy_graph(&from.graph(), self, &from.root().await, options).await
    }

    /// Records a write. Returns whether it is carried out.
    fn write(&self, digest: Digest) -> Result<bool> {
        if self.refuses == Some(digest) {
            return Err(RegistryError::internal("refused"));
        }
        self.writes.lock().push(digest);
        Ok(self.loses != Some(digest))
    }
}

#[boxed]
impl<S: BlobSource<Error = RegistryError>> GraphDestination<S> for RecordingDestination {
    type Error = RegistryError;

    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState> {
        self.inner.graph().has_manifest(digest).await.map(Into::into)
    }

    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState> {
        self.inner.graph().has_blob(digest).await.map(Into::into)
    }

    async fn copy_blob(&self, source: &S, blob: &Descriptor) -> Result<bool> {
        let running = self.running.fetch_add(1, Ordering::Relaxed) + 1;
        self.most_running.fetch_max(running, Ordering::Relaxed);
        tokio::task::yield_now().await;
        self.running.fetch_sub(1, Ordering::Relaxed);
        Ok(!self.write(blob.digest)? || self.inner.graph().copy_blob(source, blob).await?)
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<()> {
        if self.write(manifest.digest)? {
            GraphDestination::<S>::put_manifest(&self.inner.graph(), manifest).await?;
        }
        Ok(())
    }
}

fn omissions(omitted: &[OmittedContent]) -> Vec<(Digest, OmissionReason)> {
    omitted.iter().map(|it| (it.digest, it.reason)).collect()
}

#[tokio::test]
async fn blobs_come_first_then_children_the_root_and_attachments() {
    let (from, to) = (TestRepository::new(), RecordingDestination::new());
    let manifests = from.signed_index().await;
    let report = to.copy(&from, GraphOptions::default()).await.unwrap();
    assert_eq!((report.manifests, report.blobs, report.omitted.len()), (6, 5, 0));
    let mut writes = to.writes.lock().clone();
    assert_eq!(writes[2..5], manifests[..3]);
    writes.retain(|digest| manifests.contains(digest));
    assert_eq!(writes, manifests);
    let (copy, root) = (to.inner.graph(), to.inner.root().await);
    let walked = walk_graph(&copy, vec![root.clone(), root], GraphOptions::default()).await;
    let walked = walked.unwrap().manifests;
    assert_eq!(walked.iter().map(|it| it.digest).collect::<Vec<_>>(), manifests);
    assert_eq!(walked.iter().map(|it| it.tags.len()).collect::<Vec<_>>(), [0, 0, 1, 1, 0, 0]);
}

#[tokio::test]
async fn optional_content_is_copied_if_present_and_named_if_not() {
    let (from, to) = (TestRepository::new(), RecordingDestination::new());
    let (pushed, cached) =
        (from.blob(FOREIGN_LAYER, "base").await, from.blob(LAYER, "cache").await);
    let (foreign, sparse) =
        (describe(FOREIGN_LAYER, b"elsewhere"), describe(media_types::OCI_MANIFEST.as_str(), b"?"));
    let layers = [pushed.clone(), foreign.clone()];
    let image =
        from.put(ManifestBuilder::image(&from.blob(CONFIG, "{}").await, &layers), &[]).await;
    from.put(ManifestBuilder::index(&[image, cached.clone(), sparse.clone()]), &["v1"]).await;
    // The destination has the index already, without its parts.
    GraphDestination::<RegistryRepository<'_>>::put_manifest(&to, &from.root().await)
        .await
        .unwrap();
    let report = to.copy(&from, GraphOptions::default()).await.unwrap();
    assert!(to.inner.0.has_blob(&pushed.digest).await && to.inner.0.has_blob(&cached.digest).await);
    assert_eq!(
        omissions(&report.omitted),
        [
            (sparse.digest, OmissionReason::AbsentManifest),
            (foreign.digest, OmissionReason::AbsentBlob)
        ]
    );
}

#[tokio::test]
async fn a_missing_layer_fails_the_copy() {
    let (from, to) = (TestRepository::new(), TestRepository::new());
    let push = to.image("only at the destination").await.push(&[]);
    let root = GraphManifest::new(push.digest, push.media_type, push.bytes).unwrap();
    let empty = TestRepository::new();
    let failed = copy_graph(&from.graph(), &empty.graph(), &root, GraphOptions::default()).await;
    assert!(format!("{failed:?}").contains("BlobMissing"), "{failed:?}");
    let report = copy_graph(&from.graph(), &to.graph(), &root, GraphOptions::default()).await;
    assert_eq!(report.unwrap(), CopyReport { manifests: 1, ..CopyReport::default() });
}

#[tokio::test]
async fn the_next_copy_resumes_one_that_failed() {
    let (from, mut to) = (TestRepository::new(), RecordingDestination::new());
    let manifests = from.signed_index().await;
    to.refuses = Some(manifests[1]);
    to.copy(&from, GraphOptions::default()).await.unwrap_err();
    assert_eq!(to.inner.0.resolve("v1").await, None);
    to.refuses = None;
    let report = to.copy(&from, GraphOptions::without_attachments()).await.unwrap();
    assert_eq!((report.blobs, &to.writes.lock()[..]), (0, &manifests[1..3]));
    let (source, options) = (from.graph(), GraphOptions::default());
    let report = copy_attachments(&source, &to, &manifests[..3], options).await.unwrap();
    assert_eq!(report.manifests, 3);
}

#[tokio::test]
async fn the_final_check_keeps_the_tag_from_an_incomplete_image() {
    let (from, mut to) = (TestRepository::new(), RecordingDestination::new());
    let (cached, image) =
        (from.blob(LAYER, "cache").await, from.put(from.image("a").await, &[]).await);
    from.put(ManifestBuilder::index(&[cached.clone(), image.clone()]), &["v1"]).await;
    for lost in [image, cached] {
        to = RecordingDestination { loses: Some(lost.digest), inner: TestRepository::new(), ..to };
        let failed = to.copy(&from, GraphOptions::default()).await;
        assert!(format!("{failed:?}").contains("NotStored"), "{failed:?}");
        assert_eq!(to.inner.0.resolve("v1").await, None);
    }
}

#[tokio::test]
async fn the_root_can_follow_its_attachments_even_if_one_fails() {
    let (from, mut to) = (TestRepository::new(), RecordingDestination::new());
    let manifests = from.signed_index().await;
    to.refuses = Some(manifests[5]);
    for (root, tagged) in
        [(RootWrite::ByCaller, None), (RootWrite::AfterAttachments, Some(manifests[2]))]
    {
        to.copy(&from, GraphOptions { root, ..GraphOptions::default() }).await.unwrap_err();
        assert_eq!(to.inner.0.resolve("v1").await, tagged);
    }
    assert_eq!(to.writes.lock()[..], [manifests[3], manifests[2]]);
}

#[tokio::test]
async fn a_referrer_that_fails_keeps_no_signature_away() {
    let (from, mut to) = (TestRepository::new(), RecordingDestination::new());
    let image = from.put(from.image("amd64").await, &["v1"]).await;
    let tag = cosign_tags(&image.digest).remove(0);
    let cosign = from.put(from.image("cosign").await, &[tag.as_str()]).await;
    to.refuses = Some(from.put(from.image("sbom").await.subject(&image), &[]).await.digest);
    to.copy(&from, GraphOptions::default()).await.unwrap_err();
    assert_eq!(to.inner.0.resolve(tag.as_str()).await, Some(cosign.digest));
}

#[tokio::test]
async fn filtered_manifests_are_named() {
    let (from, to) = (TestRepository::new(), RecordingDestination::new());
    let manifests = from.signed_index().await;
    let (last, none) =
        (|it: &GraphManifest| it.needs.children[1..].to_vec(), |_: &Descriptor| false);
    let options =
        GraphOptions { children: Some(&last), referrers: Some(&none), ..GraphOptions::default() };
    let report = to.copy(&from, options).await.unwrap();
    let filtered = [manifests[1], manifests[4]].map(|digest| (digest, OmissionReason::Filtered));
    assert_eq!((report.manifests, omissions(&report.omitted)), (3, filtered.into()));
}

#[tokio::test]
async fn blobs_are_copied_once_and_some_at_a_time() {
    let (from, to) = (TestRepository::new(), RecordingDestination::new());
    let mut layers = Vec::new();
    for number in 0..20 {
        layers.push(from.blob(LAYER, &(number % 10).to_string()).await);
    }
    from.put(ManifestBuilder::image(&from.blob(CONFIG, "{}").await, &layers), &["v1"]).await;
    let options = GraphOptions { parts_at_a_time: 3, ..GraphOptions::default() };
    let report = to.copy(&from, options).await.unwrap();
    assert_eq!((report.blobs, report.bytes, to.most_running.into_inner()), (11, 12, 3));
}

/// A source in which every manifest has more referrers than the limit, and none of them exists.
struct EndlessSource;

fn invented_manifests() -> Vec<Descriptor> {
    let media_type = media_types::OCI_MANIFEST;
    (0..=MANIFESTS_MAX).map(|number| describe(media_type.as_str(), &number.to_be_bytes())).collect()
}

#[boxed]
impl GraphSource for EndlessSource {
    type Error = GraphError;

    async fn manifest(
        &self,
        _: &Descriptor,
    ) -> std::result::Result<Option<GraphManifest>, GraphError> {
        Ok(None)
    }

    async fn referrers(&self, _: &Digest) -> std::result::Result<Vec<Descriptor>, GraphError> {
        Ok(invented_manifests())
    }
}

#[tokio::test]
async fn a_set_reaches_all_that_belongs_to_a_root_beyond_the_limits() {
    let read = |manifest: &ManifestBuilder| {
        let push = manifest.push(&[]);
        GraphManifest::new(push.digest, push.media_type, push.bytes).unwrap()
    };
    let (index, other) =
        (ManifestBuilder::index(&invented_manifests()), ManifestBuilder::index(&[]));
    let [index, referrer, other] =
        [&index, &other.clone().subject(&index.descriptor()), &other].map(read);
    let (root, attached, apart) = (index.digest, referrer.digest, other.digest);
    let set = ManifestSet::from_iter([index, referrer, other]);
    let reached = set.reachable([root].into()).await.unwrap();
    assert_eq!(reached.len(), MANIFESTS_MAX + 3);
    assert!(reached.contains(&attached) && !reached.contains(&apart));
}

#[tokio::test]
async fn limits_are_reported() {
    let walk = async |children: &[Descriptor]| {
        let push = ManifestBuilder::index(children).push(&[]);
        let root = GraphManifest::new(push.digest, push.media_type, push.bytes).unwrap();
        walk_graph(&EndlessSource, vec![root], GraphOptions::default()).await
    };
    assert!(matches!(walk(&invented_manifests()).await, Err(GraphError::TooLarge { .. })));
    let omitted = walk(&[]).await.unwrap().omitted;
    assert_eq!(
        (omitted.len(), omitted[0].reason),
        (MANIFESTS_MAX + 1, OmissionReason::TooManyAttachments)
    );
}

#[test]
fn a_manifest_must_match_its_digest() {
    let push = ManifestBuilder::index(&[]).push(&[]);
    let wrong = GraphManifest::new(Digest::sha256(b"other"), push.media_type, push.bytes);
    assert!(matches!(wrong, Err(GraphError::DigestMismatch { .. })));
}
