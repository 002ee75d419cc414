//! Applies changes of other sites, if they are later than those here: see [`crate::replication`].

use std::sync::Arc;

use zot_contract::{
    CallContext, CallSubject, ManifestCollisionPolicy, ManifestPush, OriginalPush, RegistryError,
    RequestId, Result,
};
use zot_macros::boxed;
use zot_oci::{ManifestReference, RepositoryName};
use zot_ports::metadata::{CommitOutcome, Transaction, retry_for_value};

use super::writer::ManifestWriter;
use crate::{
    changes::ChangeOrigin,
    content::ContentStore,
    image_layouts::ImageLayouts,
    replication::{ChangeCursor, KnownChange, ReplicationLog, StampedChange},
    tables::rows::ManifestRow,
};

/// A push that arrives within this many milliseconds counts as made here: the pull statistics of
/// this site lack nothing about it.
const ON_TIME_MS: u64 = 60_000;

/// A change that comes from another site.
#[derive(Debug, Clone, Copy)]
pub struct ReceivedChange<'a> {
    /// The change.
    pub change: &'a StampedChange,
    /// The manifest of a push, without tags. The repository has everything that it needs.
    pub manifest: Option<&'a ManifestPush>,
    /// The queue for the site that it comes from, which need not be notified of it.
    pub from: u64,
    /// Whether it may point a tag that exists to another manifest.
    pub may_move: bool,
}

/// The result of a change of another site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReceivedOutcome {
    /// It is made, in place of this change.
    Applied(Option<Box<StampedChange>>),
    /// The last change here is the same, or a later one.
    Outdated,
    /// It would move a tag, and may not.
    Refused,
    /// It would delete a manifest that a tag or an index here still needs.
    Needed,
}

/// The changes that this site exchanges with others.
#[derive(Debug, Clone)]
pub struct SiteChanges {
    pub(crate) content: ContentStore,
    pub(crate) layouts: Arc<ImageLayouts>,
    pub(crate) replication: Arc<ReplicationLog>,
    pub(crate) manifest_writer: ManifestWriter,
}

impl SiteChanges {
    /// Returns the last change of each of these tags and manifests that has had one, in their order.
    #[boxed]
    pub async fn last_changes(
        &self,
        repository: &RepositoryName,
        references: &[ManifestReference],
    ) -> crate::Result<Vec<KnownChange>> {
        self.layouts.compare_layout(repository).await;
        self.replication.last_changes(repository, references).await
    }

    /// Returns some last changes of a repository, and where to continue; `None` at the end.
    #[boxed]
    pub async fn all_changes(
        &self,
        repository: &RepositoryName,
        from: ChangeCursor,
    ) -> crate::Result<(Vec<KnownChange>, Option<ChangeCursor>)> {
        self.layouts.compare_layout(repository).await;
        self.replication.all_changes(repository, from).await
    }

    /// Applies a change of another site, unless the last change here is later.
    #[boxed]
    pub async fn apply_change(
        &self,
        repository: &RepositoryName,
        received: ReceivedChange<'_>,
    ) -> Result<ReceivedOutcome> {
        let site = self.replication.site.as_deref();
        let site = site.ok_or_else(|| RegistryError::internal("replication is not configured"))?;
        let ReceivedChange { change, manifest, from, may_move } = received;
        self.layouts.find_layout(repository).await?;
        self.layouts.compare_layout(repository).await;
        let queues = site.onward_queues(repository, from);
        retry_for_value(|| async {
            let reference = std::slice::from_ref(&change.reference);
            let mut states = self.replication.stamped_states(site, repository, reference).await?;
            let state =
                states.pop().ok_or_else(|| RegistryError::internal("a row has no state"))?;
            let last = state.last.as_ref();
            if last.is_some_and(|last| !change.is_later_than(last)) {
                return Ok(Some(ReceivedOutcome::Outdated));
            }
            let here = last.and_then(|last| last.digest).filter(|_| state.is_stored);
            if here.is_some() && change.digest.is_some() && here != change.digest && !may_move {
                return Ok(Some(ReceivedOutcome::Refused));
            }
            let rows =
                self.replication.stamp_rows(site, repository, change, state.unchanged, &queues);
            let cx = context(change, last.is_some_and(|last| change.conflicts_with(last)));
            let tried = if here == change.digest {
                Ok(self.content.metadata.commit(Transaction::of(rows)).await?)
            } else {
                self.try_change(
                    &cx,
                    repository,
                    ChangeOrigin::Site(&change.reference, &rows),
                    change,
                    manifest,
                )
                .await
            };
            match tried {
                Ok(CommitOutcome::Committed) => {
                    self.manifest_writer.wake();
                    Ok(Some(ReceivedOutcome::Applied(state.last.map(Box::new))))
                }
                Err(
                    RegistryError::ManifestTagged { .. } | RegistryError::ManifestReferenced { .. },
                ) => Ok(Some(ReceivedOutcome::Needed)),
                Err(RegistryError::TagImmutable { .. })
                    if matches!(change.reference, ManifestReference::Digest(_)) =>
                {
                    Ok(Some(ReceivedOutcome::Needed))
                }
                // What is to be deleted was removed meanwhile.
                Ok(CommitOutcome::Conflict)
                | Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => Ok(None),
                Err(error) => Err(error),
            }
        })
        .await
    }

    /// Stores a manifest that a change of another site needs, such as an image of its index. That is
    /// no change of its own.
    #[boxed]
    pub async fn store_listed(
        &self,
        repository: &RepositoryName,
        change: &StampedChange,
        manifest: &ManifestPush,
    ) -> Result<()> {
        self.layouts.find_layout(repository).await?;
        let origin = ChangeOrigin::Site(&change.reference, &[]);
        let cx = context(change, false);
        let attempt = || self.try_received(&cx, repository, origin, change, manifest.clone());
        self.manifest_writer.operations.complete(&cx, attempt).await?;
        self.manifest_writer.wake();
        Ok(())
    }

    async fn try_change(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        origin: ChangeOrigin<'_>,
        change: &StampedChange,
        manifest: Option<&ManifestPush>,
    ) -> Result<CommitOutcome> {
        match (&change.reference, change.digest) {
            (ManifestReference::Tag(tag), None) => {
                self.manifest_writer.try_untag(cx, repository, origin, tag).await
            }
            (ManifestReference::Digest(digest), None) => {
                self.manifest_writer
                    .try_delete(cx, repository, origin, digest, ManifestCollisionPolicy::Accepted)
                    .await
            }
            (reference, Some(digest)) => {
                let manifest = manifest.filter(|manifest| manifest.digest == digest);
                let mut push = manifest
                    .ok_or_else(|| RegistryError::internal("a push comes without its manifest"))?
                    .clone();
                if let ManifestReference::Tag(tag) = reference {
                    push.tags = vec![tag.clone().into()];
                }
                self.try_received(cx, repository, origin, change, push).await
            }
        }
    }

    /// Makes one attempt at a push, with the user and the time that it had at its site.
    async fn try_received(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        origin: ChangeOrigin<'_>,
        change: &StampedChange,
        mut push: ManifestPush,
    ) -> Result<CommitOutcome> {
        let manifest = push.parse()?;
        self.manifest_writer.check_annotations(cx, repository, &manifest, &push).await?;
        let _name = self.content.storing(&push.digest).await;
        let row = self.manifest_writer.store_manifest(cx, repository, &manifest, &push).await?;
        let (now, made) = (row.pushed_unix_ms, change.made_unix_ms);
        let unix_ms = if made == 0 { now } else { made.min(now) };
        // A site whose rows were rebuilt does not know where, or exactly when, a push was made.
        let is_exact = made > 0 && !(change.is_estimated && change.site.is_empty());
        let original = OriginalPush { unix_ms, is_exact, is_pinned: false };
        let mut row = ManifestRow { pushed_by: change.user.clone(), ..row.backdated(original) };
        if let Some(arrival) = row.arrival.as_mut().filter(|_| now - unix_ms < ON_TIME_MS) {
            arrival.unix_ms = unix_ms;
        }
        let outcome = self
            .manifest_writer
            .try_push(
                self.manifest_writer.tag_planner(cx, repository, origin),
                &manifest,
                &mut push,
                &row,
            )
            .await?;
        if outcome == CommitOutcome::Conflict {
            self.manifest_writer.expect_uncondemned(repository, &push.digest, &row).await?;
        }
        Ok(outcome)
    }
}

/// The context of a change. The history of tags and events show its subject.
fn context(change: &StampedChange, is_conflict: bool) -> CallContext {
    let site = match change.site.as_str() {
        "" => "another site".to_owned(),
        site => format!("site {site}"),
    };
    let actor = if change.user.is_empty() { site } else { format!("{} at {site}", change.user) };
    let actor = if is_conflict { format!("{actor}, in a conflict") } else { actor };
    CallContext::new(CallSubject::of_name(&actor), RequestId::new("replication"))
}
