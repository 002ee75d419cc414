//! Follows the edges of the graph through a source.

use std::collections::{HashMap, HashSet, VecDeque};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest};

use crate::{
    error::{GraphError, OmissionReason, OmittedContent},
    needs::GraphManifest,
    options::GraphOptions,
};

/// The most bytes of the manifests below one index, which are in memory together.
pub const MANIFEST_BYTES_MAX: usize = 128 << 20;

/// The manifests of one repository. A lookup that fails is an error, never `None` or an empty list.
#[boxed]
pub trait GraphSource: Send + Sync {
    /// The error of a lookup.
    type Error: From<GraphError> + Send;

    /// Returns a manifest that an index or a list of referrers names, if the source has it.
    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>, Self::Error>;

    /// Lists the manifests whose subject is `subject`.
    async fn referrers(&self, _subject: &Digest) -> Result<Vec<Descriptor>, Self::Error> {
        Ok(Vec::new())
    }

    /// Returns the manifests under [cosign's tags](crate::cosign_tags) of `subject`, each
    /// [with its tag](GraphManifest::tagged).
    async fn tagged_attachments(
        &self,
        _subject: &Digest,
    ) -> Result<Vec<GraphManifest>, Self::Error> {
        Ok(Vec::new())
    }
}

/// The result of a walk.
#[derive(Debug, Clone, Default)]
pub struct ImageGraph {
    /// Each manifest once, in the order of a copy: after those that it lists, and before its
    /// attachments.
    pub manifests: Vec<GraphManifest>,
    /// The manifests that were left out. A walk does not look for blobs.
    pub omitted: Vec<OmittedContent>,
}

/// Reads the manifests of `roots` and their attachments, one root after the other, without a copy.
pub async fn walk_graph<S: GraphSource + ?Sized>(
    source: &S,
    roots: Vec<GraphManifest>,
    options: GraphOptions<'_>,
) -> Result<ImageGraph, S::Error> {
    let mut walk = GraphWalk::new(source, options);
    let mut manifests: Vec<GraphManifest> = Vec::new();
    let mut places: HashMap<Digest, usize> = HashMap::new();
    for root in roots {
        walk.attachments = 0;
        let mut next = Some(root);
        while let Some(top) = next {
            let parts = walk.manifests_below(&top).await?;
            for manifest in parts.into_iter().chain([top]) {
                let place = *places.entry(manifest.digest).or_insert(manifests.len());
                match manifests.get_mut(place) {
                    Some(known) => {
                        known.tags.extend(manifest.tags);
                        known.tags.sort_unstable();
                        known.tags.dedup();
                    }
                    None => manifests.push(manifest),
                }
            }
            next = walk.next_attachment().await?;
        }
    }
    Ok(ImageGraph { manifests, omitted: walk.omitted })
}

/// A walk that returns one image at a time, so that a copy never holds more in memory.
pub(crate) struct GraphWalk<'a, S: ?Sized> {
    source: &'a S,
    options: GraphOptions<'a>,
    /// The manifests that were requested or returned.
    seen: HashSet<Digest>,
    /// The manifests whose attachments are not listed yet.
    subjects: VecDeque<Digest>,
    /// The attachments that are listed and not returned yet. A referrer comes with its subject.
    referrers: VecDeque<(Digest, Descriptor)>,
    tagged: VecDeque<GraphManifest>,
    /// The number of attachments that were listed for the current root.
    attachments: usize,
    pub(crate) omitted: Vec<OmittedContent>,
}

impl<'a, S: GraphSource + ?Sized> GraphWalk<'a, S> {
    pub(crate) fn new(source: &'a S, options: GraphOptions<'a>) -> Self {
        Self {
            source,
            options,
            seen: HashSet::new(),
            subjects: VecDeque::new(),
            referrers: VecDeque::new(),
            tagged: VecDeque::new(),
            attachments: 0,
            omitted: Vec::new(),
        }
    }

    /// Adds a manifest whose attachments are wanted. Returns whether it is new to the walk.
    pub(crate) fn visit(&mut self, digest: Digest) -> bool {
        let is_new = self.seen.insert(digest);
        if is_new && self.options.follows_attachments {
            self.subjects.push_back(digest);
        }
        is_new
    }

    /// Returns the manifests below `top` that are new to the walk, each after those that it lists.
    pub(crate) async fn manifests_below(
        &mut self,
        top: &GraphManifest,
    ) -> Result<Vec<GraphManifest>, S::Error> {
        if !self.visit(top.digest) {
            return Ok(Vec::new());
        }
        let too_large = |limit, unit| GraphError::TooLarge { root: top.digest, limit, unit };
        let (source, mut found, mut bytes) = (self.source, HashMap::new(), 0);
        let mut requested = HashSet::new();
        let mut level = self.wanted_children(top);
        while !level.is_empty() {
            level.retain(|(_, it)| !self.seen.contains(&it.digest) && requested.insert(it.digest));
            if requested.len() > self.options.manifests_max {
                return Err(too_large(self.options.manifests_max, "manifests").into());
            }
            let mut reads = Vec::new();
            for (parent, child) in std::mem::take(&mut level) {
                reads.push(async move {
                    source.manifest(&child).await.map(|read| (parent, child.digest, read))
                });
            }
            let mut reads = stream::iter(reads).buffered(self.options.parts_at_a_time.max(1));
            while let Some((parent, digest, read)) = reads.try_next().await? {
                let Some(manifest) = read else {
                    self.omit(digest, parent, OmissionReason::AbsentManifest);
                    continue;
                };
                bytes += manifest.bytes.len();
                if bytes > MANIFEST_BYTES_MAX {
                    return Err(too_large(MANIFEST_BYTES_MAX, "bytes of manifests").into());
                }
                self.visit(digest);
                level.extend(self.wanted_children(&manifest));
                found.insert(digest, manifest);
            }
        }
        Ok(children_first(top, found))
    }

    /// Returns the next attachment of the manifests that the walk has visited.
    pub(crate) async fn next_attachment(&mut self) -> Result<Option<GraphManifest>, S::Error> {
        loop {
            if let Some((subject, listed)) = self.referrers.pop_front() {
                if self.seen.contains(&listed.digest) {
                    continue;
                }
                match self.source.manifest(&listed).await? {
                    None => self.omit(listed.digest, subject, OmissionReason::AbsentManifest),
                    found => return Ok(found),
                }
            } else if let Some(tagged) = self.tagged.pop_front() {
                return Ok(Some(tagged));
            } else if let Some(subject) = self.subjects.pop_front() {
                self.list_attachments(subject).await?;
            } else {
                return Ok(None);
            }
        }
    }

    async fn list_attachments(&mut self, subject: Digest) -> Result<(), S::Error> {
        let source = self.source;
        for referrer in source.referrers(&subject).await? {
            if self.options.referrers.is_some_and(|is_wanted| !is_wanted(&referrer)) {
                self.omit(referrer.digest, subject, OmissionReason::Filtered);
            } else if self.admit(referrer.digest, subject) {
                self.referrers.push_back((subject, referrer));
            } else {
                break;
            }
        }
        for tagged in source.tagged_attachments(&subject).await? {
            if self.admit(tagged.digest, subject) {
                self.tagged.push_back(tagged);
            }
        }
        Ok(())
    }

    /// Counts an attachment. Returns whether it is within the limit.
    fn admit(&mut self, digest: Digest, subject: Digest) -> bool {
        self.attachments += 1;
        if self.attachments > self.options.manifests_max {
            self.omit(digest, subject, OmissionReason::TooManyAttachments);
        }
        self.attachments <= self.options.manifests_max
    }

    /// Returns the children of an index that the options select, each with the index.
    fn wanted_children(&mut self, index: &GraphManifest) -> Vec<(Digest, Descriptor)> {
        let all = &index.needs.children;
        let filter = self.options.children.filter(|_| !all.is_empty());
        let wanted = filter.map_or_else(|| all.clone(), |select| select(index));
        let digests: HashSet<Digest> = wanted.iter().map(|child| child.digest).collect();
        for child in all.iter().filter(|child| !digests.contains(&child.digest)) {
            self.omit(child.digest, index.digest, OmissionReason::Filtered);
        }
        wanted.into_iter().map(|child| (index.digest, child)).collect()
    }

    fn omit(&mut self, digest: Digest, parent: Digest, reason: OmissionReason) {
        self.omitted.push(OmittedContent { digest, parent, reason });
    }
}

/// Orders the manifests below `top`, so that each comes after those that it lists.
fn children_first(
    top: &GraphManifest,
    mut found: HashMap<Digest, GraphManifest>,
) -> Vec<GraphManifest> {
    let mut ordered = Vec::with_capacity(found.len());
    for child in &top.needs.children {
        // Each manifest on the path comes with the number of its children that are done.
        let mut path = Vec::from_iter(found.remove(&child.digest).map(|it| (it, 0)));
        while let Some((manifest, done)) = path.pop() {
            match manifest.needs.children.get(done).map(|next| found.remove(&next.digest)) {
                Some(next) => {
                    path.push((manifest, done + 1));
                    path.extend(next.map(|it| (it, 0)));
                }
                None => ordered.push(manifest),
            }
        }
    }
    ordered
}
