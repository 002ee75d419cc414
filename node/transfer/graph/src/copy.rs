//! Stores what a walk finds in a destination.

use std::collections::HashSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName};

use crate::{
    error::{GraphError, OmissionReason, OmittedContent},
    needs::GraphManifest,
    options::{GraphOptions, RootWrite},
    walk::{GraphSource, GraphWalk},
};

/// The repository that receives a copy from a source of type `S`.
#[boxed]
pub trait GraphDestination<S: GraphSource + ?Sized>: Send + Sync {
    /// The error of a copy.
    type Error: From<S::Error> + Send;

    /// Returns whether the destination has a manifest.
    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState, Self::Error>;

    /// Returns whether the destination has a blob.
    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState, Self::Error>;

    /// Stores a blob of `source`, and verifies its digest. The destination chooses the way: it may
    /// mount the blob, join a running download, or resume an upload. Returns `false` if the source
    /// does not have the blob.
    async fn copy_blob(&self, source: &S, blob: &Descriptor) -> Result<bool, Self::Error>;

    /// Stores a manifest, and points its tags to it.
    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<(), Self::Error>;

    /// Returns whether the other attachments would fail too after this error of one.
    fn ends_copy(&self, _error: &Self::Error) -> bool {
        false
    }
}

/// Whether a destination has a blob or a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DestinationState {
    /// It has the content.
    Present,
    /// It lacks the content.
    Absent,
    /// It does not say, like a registry that refuses `HEAD`. The content is copied, and passes the
    /// final check.
    Unknown,
}

impl From<bool> for DestinationState {
    fn from(is_present: bool) -> Self {
        if is_present { Self::Present } else { Self::Absent }
    }
}

/// The result of a copy that succeeded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[must_use = "report the omitted content"]
pub struct CopyReport {
    /// The number of manifests that were stored.
    pub manifests: usize,
    /// The number of blobs that the destination lacked.
    pub blobs: usize,
    /// Their size in bytes, as their manifests state it.
    pub bytes: u64,
    /// Everything in the graph that was not copied, and that the destination may lack.
    pub omitted: Vec<OmittedContent>,
}

impl CopyReport {
    /// Logs each omission of a copy from or to `peer`. Those that a filter asked for have the level
    /// `debug`.
    pub fn log_omitted(&self, repository: &RepositoryName, peer: &str) {
        for omitted in &self.omitted {
            match omitted.reason {
                OmissionReason::Filtered => {
                    tracing::debug!(%repository, peer, "did not copy the {omitted}");
                }
                OmissionReason::AbsentManifest | OmissionReason::AbsentBlob => {
                    tracing::info!(%repository, peer, "did not copy the {omitted}");
                }
                OmissionReason::TooManyAttachments => {
                    tracing::warn!(%repository, peer, "did not copy the {omitted}");
                }
            }
        }
    }
}

/// Copies `root` with everything that it needs, and its attachments, in [the order](crate#order) of
/// this crate. Stops at the first error, except that the other attachments are still copied if one
/// fails.
///
/// The root and every manifest with a tag are stored even if the destination has them.
pub async fn copy_graph<S: GraphSource + ?Sized, D: GraphDestination<S> + ?Sized>(
    source: &S,
    destination: &D,
    root: &GraphManifest,
    options: GraphOptions<'_>,
) -> Result<CopyReport, D::Error> {
    let mut copy = GraphCopy::new(source, destination, options);
    copy.copy_parts(root).await?;
    if options.root == RootWrite::BeforeAttachments {
        copy.put(root).await?;
    }
    let attached = copy.copy_attachments().await;
    if options.root == RootWrite::AfterAttachments {
        copy.put(root).await?;
    }
    attached.map(|()| copy.into_report())
}

/// Copies only the attachments of `subjects`, which the destination has.
pub async fn copy_attachments<S: GraphSource + ?Sized, D: GraphDestination<S> + ?Sized>(
    source: &S,
    destination: &D,
    subjects: &[Digest],
    options: GraphOptions<'_>,
) -> Result<CopyReport, D::Error> {
    let mut copy = GraphCopy::new(source, destination, options);
    for subject in subjects {
        copy.walk.visit(*subject);
    }
    copy.copy_attachments().await?;
    Ok(copy.into_report())
}

struct GraphCopy<'a, S: ?Sized, D: ?Sized> {
    source: &'a S,
    destination: &'a D,
    options: GraphOptions<'a>,
    walk: GraphWalk<'a, S>,
    report: CopyReport,
}

/// A blob of an image, with a manifest that lists it.
struct WantedBlob<'a> {
    blob: &'a Descriptor,
    manifest: Digest,
    is_optional: bool,
}

impl<'a, S: GraphSource + ?Sized, D: GraphDestination<S> + ?Sized> GraphCopy<'a, S, D> {
    fn new(source: &'a S, destination: &'a D, options: GraphOptions<'a>) -> Self {
        let (walk, report) = (GraphWalk::new(source, options), CopyReport::default());
        Self { source, destination, options, walk, report }
    }

    /// Goes on after an error, so that a broken referrer keeps no signature away. Returns the first.
    async fn copy_attachments(&mut self) -> Result<(), D::Error> {
        let mut outcome = Ok(());
        loop {
            match self.copy_next_attachment().await {
                Ok(true) => {}
                Ok(false) => return outcome,
                Err(error) if self.destination.ends_copy(&error) => return Err(error),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
    }

    /// Returns `false` if no attachment was left. One that fails does not come again.
    async fn copy_next_attachment(&mut self) -> Result<bool, D::Error> {
        let Some(attachment) = self.walk.next_attachment().await? else { return Ok(false) };
        if !self.copy_parts(&attachment).await? || !attachment.tags.is_empty() {
            self.put(&attachment).await?;
        }
        Ok(true)
    }

    /// Copies everything below `top`. Returns whether the destination has `top` itself.
    async fn copy_parts(&mut self, top: &GraphManifest) -> Result<bool, D::Error> {
        let destination = self.destination;
        let below = self.walk.manifests_below(top).await?;
        let manifests: Vec<&GraphManifest> = below.iter().chain([top]).collect();
        let states = manifests.iter().map(|it| destination.manifest_state(&it.digest)).collect();
        let states = run_all(states, self.options).await?;
        let present: Vec<bool> = states.iter().map(|it| *it == DestinationState::Present).collect();
        let blobs = wanted_blobs(&manifests, &present, self.options);
        let optional = self.copy_blobs(blobs).await?;
        let mut stored = Vec::new();
        for (manifest, is_present) in below.iter().zip(&present) {
            if !is_present {
                self.put(manifest).await?;
                stored.push(manifest.digest);
            }
        }
        self.check(top.digest, &optional, &stored).await?;
        Ok(present.last() == Some(&true))
    }

    /// Copies the blobs that the destination lacks. Returns the optional ones among them.
    async fn copy_blobs(&mut self, blobs: Vec<WantedBlob<'_>>) -> Result<Vec<Digest>, D::Error> {
        let (source, destination) = (self.source, self.destination);
        let mut copies = Vec::new();
        for wanted in blobs {
            copies.push(async move {
                let WantedBlob { blob, manifest, is_optional } = wanted;
                if destination.blob_state(&blob.digest).await? == DestinationState::Present {
                    return Ok(None);
                }
                match destination.copy_blob(source, blob).await? {
                    false if !is_optional => {
                        let missing = GraphError::BlobMissing { blob: blob.digest, manifest };
                        Err(D::Error::from(S::Error::from(missing)))
                    }
                    is_copied => Ok(Some((wanted, is_copied))),
                }
            });
        }
        let mut copies = stream::iter(copies).buffer_unordered(self.options.parts_at_a_time.max(1));
        let mut optional = Vec::new();
        while let Some(copied) = copies.try_next().await? {
            match copied {
                Some((WantedBlob { blob, is_optional, .. }, true)) => {
                    self.report.blobs += 1;
                    self.report.bytes = self.report.bytes.saturating_add(blob.size);
                    optional.extend(is_optional.then_some(blob.digest));
                }
                Some((WantedBlob { blob, manifest: parent, .. }, false)) => {
                    let reason = OmissionReason::AbsentBlob;
                    self.walk.omitted.push(OmittedContent { digest: blob.digest, parent, reason });
                }
                None => {}
            }
        }
        Ok(optional)
    }

    /// The final check, before a tag points to the image. A registry verifies the config and layers
    /// when it accepts a manifest, but neither optional blobs nor child manifests.
    async fn check(
        &self,
        root: Digest,
        blobs: &[Digest],
        manifests: &[Digest],
    ) -> Result<(), D::Error> {
        let mut lookups: Vec<_> = blobs.iter().map(|it| self.destination.blob_state(it)).collect();
        lookups.extend(manifests.iter().map(|it| self.destination.manifest_state(it)));
        let states = run_all(lookups, self.options).await?;
        let mut parts = blobs.iter().chain(manifests).zip(states);
        match parts.find(|(_, state)| *state == DestinationState::Absent) {
            Some((&part, _)) => Err(S::Error::from(GraphError::NotStored { part, root }).into()),
            None => Ok(()),
        }
    }

    async fn put(&mut self, manifest: &GraphManifest) -> Result<(), D::Error> {
        self.destination.put_manifest(manifest).await?;
        self.report.manifests += 1;
        Ok(())
    }

    fn into_report(self) -> CopyReport {
        CopyReport { omitted: self.walk.omitted, ..self.report }
    }
}

/// Returns each blob that the destination may lack once. `present` says which manifests it has.
fn wanted_blobs<'a>(
    manifests: &[&'a GraphManifest],
    present: &[bool],
    options: GraphOptions<'_>,
) -> Vec<WantedBlob<'a>> {
    let (mut wanted, mut seen) = (Vec::new(), HashSet::new());
    // Required blobs come first: a blob may be optional for one manifest and required by another.
    for is_optional in [false, true] {
        for (manifest, is_present) in manifests.iter().zip(present) {
            let blobs = match is_optional {
                true => &manifest.needs.optional,
                false if *is_present && !options.repairs_blobs => continue,
                false => &manifest.needs.blobs,
            };
            let new = blobs.iter().filter(|blob| seen.insert(blob.digest));
            let manifest = manifest.digest;
            wanted.extend(new.map(|blob| WantedBlob { blob, manifest, is_optional }));
        }
    }
    wanted
}

/// Runs lookups, some at a time, and returns their results in order.
async fn run_all<T, E>(
    lookups: Vec<impl Future<Output = Result<T, E>>>,
    options: GraphOptions<'_>,
) -> Result<Vec<T>, E> {
    stream::iter(lookups).buffered(options.parts_at_a_time.max(1)).try_collect().await
}
