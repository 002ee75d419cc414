//! Adopts external changes to an image layout: by zot during a rollback, from a restored backup, or
//! from a layout that was copied in.
//!
//! For each repository, a row keeps the seal and the stamp of the last `index.json` that matched
//! the rows. A different stamp only means that the file has to be read: the process may have died
//! before it wrote the row, and older releases write none.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::Arc,
};

use bytes::Bytes;
use tokio::sync::Mutex;
use zot_oci::{Descriptor, Digest, RepositoryName};
use zot_ports::{
    layouts::LayoutStore,
    metadata::{RowCondition, TableRow, retry_for_value},
};
use zot_runtime::telemetry::chain;

use super::{
    RebuildResult, RebuildWriter,
    freshness::{ChangedIndex, IndexComparisonDepth, IndexFreshness},
    merge::{IndexOrigin, LayoutMergeResult, RecordedContent, merge},
    newer::{IndexAge, RemovalTraces, lacking},
    repository::RepositoryRebuild,
};
use crate::{
    Result,
    content::ContentStore,
    image_layouts::index::{FoundIndex, seal},
    immutable_tags::ImmutableTags,
    private_marks::PrivateMarks,
    tables::{
        RepositoryTable,
        rows::{AgreedIndex, RepositoryRow},
    },
};

/// More than layouts are compared at a time.
const LOCKS: usize = 64;

/// Finds changes in image layouts and writes their rows.
#[derive(Debug)]
pub(crate) struct LayoutImporter {
    pub(crate) content: ContentStore,
    pub(crate) immutable_tags: ImmutableTags,
    pub(crate) layouts: Arc<dyn LayoutStore>,

    pub(crate) catching_up: RepositoryLocks,
}

/// Keeps tasks of this process from reading the same layout into rows at the same time. Several
/// repositories share a lock.
#[derive(Debug)]
pub(crate) struct RepositoryLocks(Vec<Mutex<()>>);

impl Default for RepositoryLocks {
    fn default() -> Self {
        Self((0..LOCKS).map(|_| Mutex::default()).collect())
    }
}

impl RepositoryLocks {
    fn lock_for(&self, name: &RepositoryName) -> &Mutex<()> {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        &self.0[hasher.finish() as usize % self.0.len()]
    }
}

/// The content that the rows took over from an image layout.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TakenOver {
    /// Whether rows or marks changed.
    pub(crate) any: bool,
    /// Images that the rows lacked because they are older than the layout.
    pub(crate) newer: usize,
}

impl LayoutImporter {
    /// Takes over what the layout of a repository has and the rows lack: changes of another tool,
    /// and images that are newer than the rows.
    pub(crate) async fn take_over(
        &self,
        name: &RepositoryName,
        depth: IndexComparisonDepth<'_>,
    ) -> Result<TakenOver> {
        retry_for_value(|| self.try_take_over(name, depth)).await
    }

    /// Returns nothing if another process has written the layout meanwhile.
    async fn try_take_over(
        &self,
        name: &RepositoryName,
        depth: IndexComparisonDepth<'_>,
    ) -> Result<Option<TakenOver>> {
        let home = self.home(name).await?;
        let agreed = home.as_ref().and_then(|home| home.index.as_ref());
        let stamp = self.layouts.index_stamp(name).await?;
        if stamp.is_some() && stamp == agreed.and_then(AgreedIndex::stamp) {
            return Ok(Some(TakenOver::default()));
        }
        let index = self.layouts.index(name).await?;
        if index.is_none() && agreed.is_none() {
            return Ok(Some(TakenOver::default()));
        }
        if index.is_none() && !self.layouts.has_stamps() {
            return self.show_again(name).await.map(Some);
        }
        let changed = self.read(name, index).await?;
        if !self.layouts.has_stamps() && changed.seal == seal(&changed.manifests) {
            return self.catch_up(name, changed, home, depth).await;
        }
        let Some(origin) = self.origin(&changed, agreed) else {
            self.agree(name, AgreedIndex::new(changed.seal, stamp)).await?;
            return Ok(Some(TakenOver::default()));
        };
        let held = RecordedContent::read(self.content.metadata.as_ref(), name).await?;
        let mut plan = merge(&changed.manifests, &held, origin);
        if origin == IndexOrigin::Unknown && !matches!(depth, IndexComparisonDepth::With(..)) {
            // A start does not rewrite the index of another tool. The next push to the repository
            // does.
            plan.unshown.clear();
        }
        if let Some(stamp) = stamp {
            // A push that came after the file is newer than all that is in it.
            plan.tags
                .retain(|tag, _| !held.was_pushed_after(tag, stamp.modified_unix_ns / 1_000_000));
        }
        let mut any = false;
        if !plan.is_empty() {
            self.keep_private(name, &changed, &plan.manifests).await?;
            let applied = self.apply(name, plan, &held, changed.unusable, None).await?;
            let LayoutMergeResult { manifests, tags, deleted_tags, blobs, damaged, .. } = applied;
            if applied.changed_rows() {
                tracing::info!(repository = %name, manifests, tags, deleted_tags, blobs, damaged, "adopted another tool's changes to an image layout");
            }
            any = applied.changed_rows() || applied.marked;
        }
        if home.is_none()
            && held.is_empty()
            && changed.is_without_manifests()
            && self.layouts.has_stamps()
        {
            any = self.add_blobs(name).await?;
        }
        let as_of_unix_ms =
            home.as_ref().map_or(0, |home| home.as_of_unix_ms()).max(changed.as_of_unix_ms);
        let agreed = AgreedIndex { as_of_unix_ms, ..AgreedIndex::new(changed.seal, stamp) };
        if home.is_some() || any || !held.manifests.is_empty() {
            // If this conflicts, the index is only compared once more.
            self.note(name, home.as_ref(), agreed).await?;
        }
        Ok(Some(TakenOver { any, newer: 0 }))
    }

    /// Takes over the blobs of a layout without manifests, as zot leaves it after an upload that no
    /// manifest followed. Returns whether there are any.
    async fn add_blobs(&self, name: &RepositoryName) -> Result<bool> {
        let mut rows = RebuildWriter::new(self.content.metadata.as_ref(), None);
        let RebuildResult { blobs, .. } = RepositoryRebuild::new(
            self.layouts.as_ref(),
            name.clone(),
            self.content.dedupe,
            &mut rows,
        )
        .add_blobs()
        .await?;
        if blobs > 0 {
            tracing::info!(repository = %name, blobs, "adopted the blobs of an image layout without manifests");
        }
        Ok(blobs > 0)
    }

    /// Makes the projector write a layout again whose index is gone from the bucket. It may also be
    /// about to write the first one.
    async fn show_again(&self, name: &RepositoryName) -> Result<TakenOver> {
        let unshown = Vec::from_iter(self.projected_manifests(name).await?);
        self.mark(name, &unshown).await?;
        Ok(TakenOver { any: !unshown.is_empty(), newer: 0 })
    }

    /// Returns the manifests that the layout should have: those without a projection mark.
    pub(crate) async fn projected_manifests(
        &self,
        name: &RepositoryName,
    ) -> Result<HashSet<Digest>> {
        let held = RecordedContent::read(self.content.metadata.as_ref(), name).await?;
        Ok(held.manifests.difference(&held.marked).copied().collect())
    }

    /// Takes over what the rows lack of an index that this registry wrote into a bucket. Returns
    /// nothing if another process has written a new one meanwhile.
    async fn catch_up(
        &self,
        name: &RepositoryName,
        found: ChangedIndex,
        home: Option<TableRow<RepositoryTable>>,
        depth: IndexComparisonDepth<'_>,
    ) -> Result<Option<TakenOver>> {
        let standing = IndexFreshness::compare(&found, home.as_ref());
        let is_explained = match standing {
            IndexFreshness::Older => true,
            IndexFreshness::Last => depth.explains(&found.manifests),
            // Without marks, nothing shows that the repository was removed.
            IndexFreshness::Removed => {
                matches!(depth, IndexComparisonDepth::With(..)) && depth.explains(&found.manifests)
            }
            IndexFreshness::Newer => false,
        };
        if is_explained {
            return Ok(Some(TakenOver::default()));
        }
        // A request, the projector and the comparison of all repositories may find the same.
        let one = self.catching_up.lock_for(name);
        let Ok(_one) = one.try_lock() else {
            drop(one.lock().await);
            return Ok(None);
        };
        let held = RecordedContent::read(self.content.metadata.as_ref(), name).await?;
        let traces =
            RemovalTraces::read(self.content.metadata.as_ref(), name, &found.manifests, &held)
                .await?;
        let age = IndexAge {
            as_of_unix_ms: found.as_of_unix_ms,
            is_known: standing != IndexFreshness::Newer,
        };
        let plan = lacking(&found.manifests, &held, &traces, age);
        let mut taken = TakenOver::default();
        if !plan.is_empty() {
            // Another process may have projected changes after the index was read, and removed
            // their marks before these were.
            let version = home.as_ref().map(|home| home.version);
            let is_there = home.is_some() || self.layouts.index(name).await?.is_some();
            if !is_there || self.home(name).await?.map(|home| home.version) != version {
                return Ok(None);
            }
            let images: HashSet<Digest> = plan
                .manifests
                .iter()
                .map(|entry| entry.digest)
                .chain(plan.tags.values().copied())
                .collect();
            self.keep_private(name, &found, &plan.manifests).await?;
            let applied = self
                .apply(name, plan, &held, found.unusable, Some(self.content.blobs.as_ref()))
                .await?;
            let LayoutMergeResult { manifests, tags, blobs, damaged, .. } = applied;
            taken.any = applied.changed_rows() || applied.marked;
            if applied.changed_rows() {
                taken.newer = images.len();
                tracing::info!(repository = %name, manifests, tags, blobs, damaged, "adopted content from an image layout that the metadata lacked");
            }
        }
        if standing != IndexFreshness::Last && (home.is_some() || taken.any) {
            let agreed = AgreedIndex {
                as_of_unix_ms: found.as_of_unix_ms,
                ..AgreedIndex::new(found.seal, None)
            };
            // If this conflicts, the index is only compared once more.
            self.note(name, home.as_ref(), agreed).await?;
        }
        Ok(Some(taken))
    }

    /// Marks a repository before it gets the `added` manifests of a private index. An index that adds
    /// none may be from before the mark was removed.
    async fn keep_private(
        &self,
        name: &RepositoryName,
        index: &ChangedIndex,
        added: &[Descriptor],
    ) -> Result<()> {
        match index.private_upstream.as_ref().filter(|_| !added.is_empty()) {
            Some(host) => PrivateMarks(self.content.metadata.as_ref()).mark(name, host).await,
            None => Ok(()),
        }
    }

    async fn read(&self, name: &RepositoryName, index: Option<Bytes>) -> Result<ChangedIndex> {
        let Some(index) = index else { return Ok(ChangedIndex::default()) };
        match FoundIndex::decode(&index, name) {
            Ok(index) => {
                let (seal, as_of_unix_ms) = (index.seal(), index.as_of_unix_ms());
                let private_upstream = index.private_upstream();
                let (manifests, unusable) = index.descriptors();
                Ok(ChangedIndex {
                    manifests,
                    unusable,
                    seal,
                    as_of_unix_ms,
                    private_upstream,
                    is_readable: true,
                })
            }
            Err(error) => {
                let kept = self.layouts.keep_index(name).await?;
                tracing::warn!(repository = %name, error = %chain(&error), kept, "cannot read `index.json`; keeping a copy and replacing it");
                Ok(ChangedIndex::default())
            }
        }
    }

    /// Determines where an index comes from that is on the local disk, or that another tool
    /// changed. Returns nothing if the rows have everything in it.
    fn origin(&self, changed: &ChangedIndex, agreed: Option<&AgreedIndex>) -> Option<IndexOrigin> {
        let is_latest =
            !changed.seal.is_empty() && agreed.is_some_and(|agreed| agreed.seal == changed.seal);
        match (is_latest, changed.seal == seal(&changed.manifests)) {
            (true, true) => None,
            (true, false) => Some(IndexOrigin::Successor),
            // Another process may have written the index from which it was made, and may have
            // paused before.
            _ if self.content.owner.is_some() => Some(IndexOrigin::Unknown),
            _ => Some(IndexOrigin::Later),
        }
    }

    /// Returns the row of a repository, if it has one.
    pub(crate) async fn home(
        &self,
        name: &RepositoryName,
    ) -> Result<Option<TableRow<RepositoryTable>>> {
        self.content.metadata.read(RepositoryTable::key(name)).await
    }

    /// Notes that the rows have everything in an index, if the repository has a row.
    pub(crate) async fn agree(&self, name: &RepositoryName, index: AgreedIndex) -> Result<()> {
        let home = self.home(name).await?;
        // If this conflicts, the index is only compared once more.
        if home.is_some() { self.note(name, home.as_ref(), index).await.map(drop) } else { Ok(()) }
    }

    /// Notes the last index that the rows know, unless another process has changed the repository's
    /// row since it was read. Returns whether it did. A repository without a row gets one, so that
    /// clients see it.
    pub(crate) async fn note(
        &self,
        name: &RepositoryName,
        home: Option<&TableRow<RepositoryTable>>,
        index: AgreedIndex,
    ) -> Result<bool> {
        let index = Some(index);
        let (row, expect) = match home {
            Some(home) if home.index == index => return Ok(true),
            Some(home) => (home.value.clone(), RowCondition::Version(home.version)),
            None => (RepositoryRow::default(), RowCondition::Absent),
        };
        self.content
            .metadata
            .apply([RepositoryTable::key(name).put_if(expect, &RepositoryRow { index, ..row })])
            .await
    }
}
