//! Applies changes of other sites, if they are later than those here: see [`crate::replication`].

use std::sync::Arc;

use zot_contract::{
    CallContext, CallSubject, ManifestCollisionPolicy, ManifestPush, OriginalPush, RegistryError,
    RequestId, Result,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, ManifestReference, RepositoryName};

use crate::{
    attempts::ConflictRetries,
    content::too_late,
    engine::Engine,
    metadata::{CommitOutcome, RowChange, Transaction, rows::ManifestRow},
    replication::{ChangeSource, StampedChange},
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

impl Engine {
    /// Applies a change of another site, unless the last change here is later.
    #[boxed]
    pub async fn apply_change(
        &self,
        repository: &RepositoryName,
        received: ReceivedChange<'_>,
    ) -> Result<ReceivedOutcome> {
        let site = self.content.site.as_deref();
        let site = site.ok_or_else(|| RegistryError::internal("replication is not configured"))?;
        let ReceivedChange { change, manifest, from, may_move } = received;
        self.content.find_layout(repository).await?;
        self.content.compare_layout(repository).await;
        let (queues, mut attempts) =
            (site.onward_queues(repository, from), ConflictRetries::default());
        loop {
            let reference = std::slice::from_ref(&change.reference);
            let mut states = self.content.stamped_states(site, repository, reference).await?;
            let state =
                states.pop().ok_or_else(|| RegistryError::internal("a row has no state"))?;
            let last = state.last.as_ref();
            if last.is_some_and(|last| !change.is_later_than(last)) {
                return Ok(ReceivedOutcome::Outdated);
            }
            let here = last.and_then(|last| last.digest).filter(|_| state.is_stored);
            if here.is_some() && change.digest.is_some() && here != change.digest && !may_move {
                return Ok(ReceivedOutcome::Refused);
            }
            let rows = self.content.stamp_rows(site, repository, change, state.unchanged, &queues);
            let cx = context(change, last.is_some_and(|last| change.conflicts_with(last)));
            let tried = if here == change.digest {
                Ok(self.content.metadata.commit(Transaction::of(rows)).await?)
            } else {
                self.receiving(change, rows).try_change(&cx, repository, change, manifest).await
            };
            match tried {
                Ok(CommitOutcome::Committed) => {
                    self.content.wake();
                    return Ok(ReceivedOutcome::Applied(state.last.map(Box::new)));
                }
                Err(
                    RegistryError::ManifestTagged { .. } | RegistryError::ManifestReferenced { .. },
                ) => {
                    return Ok(ReceivedOutcome::Needed);
                }
                Err(RegistryError::TagImmutable { .. })
                    if matches!(change.reference, ManifestReference::Digest(_)) =>
                {
                    return Ok(ReceivedOutcome::Needed);
                }
                // What is to be deleted was removed meanwhile.
                Ok(CommitOutcome::Conflict)
                | Err(RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                    attempts.again().await?;
                }
                Err(error) => return Err(error),
            }
        }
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
        self.content.find_layout(repository).await?;
        let (engine, cx) = (self.receiving(change, Vec::new()), context(change, false));
        let mut attempts = ConflictRetries::default();
        while engine.try_received(&cx, repository, change, manifest.clone()).await?
            == CommitOutcome::Conflict
        {
            attempts.again().await?;
        }
        self.content.wake();
        Ok(())
    }

    /// Fails if a blob does not fit into the quota of a repository, so that it is not fetched in vain.
    #[boxed]
    pub async fn check_room(&self, repository: &RepositoryName, blob: &Descriptor) -> Result<()> {
        self.content.admit_blob(repository, Some(&blob.digest), blob.size).await
    }

    /// Whether images are refused for their annotations, which only a push finds out.
    pub fn requires_annotations(&self) -> bool {
        !self.mandatory_annotations.is_empty()
    }

    /// Returns a handle whose change of a reference writes `rows`, instead of a stamp of this site.
    fn receiving(&self, change: &StampedChange, rows: Vec<RowChange>) -> Self {
        let mut engine = self.clone();
        engine.content.source = ChangeSource::OtherSite(Arc::new((change.reference.clone(), rows)));
        engine
    }

    async fn try_change(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        change: &StampedChange,
        manifest: Option<&ManifestPush>,
    ) -> Result<CommitOutcome> {
        match (&change.reference, change.digest) {
            (ManifestReference::Tag(tag), None) => self.try_untag(cx, repository, tag).await,
            (ManifestReference::Digest(digest), None) => {
                self.try_delete(cx, repository, digest, ManifestCollisionPolicy::Accepted).await
            }
            (reference, Some(digest)) => {
                let manifest = manifest.filter(|manifest| manifest.digest == digest);
                let mut push = manifest
                    .ok_or_else(|| RegistryError::internal("a push comes without its manifest"))?
                    .clone();
                if let ManifestReference::Tag(tag) = reference {
                    push.tags = vec![tag.clone().into()];
                }
                self.try_received(cx, repository, change, push).await
            }
        }
    }

    /// Makes one attempt at a push, with the user and the time that it had at its site.
    async fn try_received(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        change: &StampedChange,
        mut push: ManifestPush,
    ) -> Result<CommitOutcome> {
        let manifest = push.parse()?;
        self.check_annotations(cx, repository, &manifest, &push).await?;
        let _name = self.content.storing(&push.digest).await;
        let row = self.place_manifest(cx, repository, &manifest, &push).await?;
        let (now, made) = (row.pushed_unix_ms, change.made_unix_ms);
        let unix_ms = if made == 0 { now } else { made.min(now) };
        // A site whose rows were rebuilt does not know where, or exactly when, a push was made.
        let is_exact = made > 0 && !(change.is_estimated && change.site.is_empty());
        let original = OriginalPush { unix_ms, is_exact, is_pinned: false };
        let mut row = ManifestRow { pushed_by: change.user.clone(), ..row.backdated(original) };
        if let Some(arrival) = row.arrival.as_mut().filter(|_| now - unix_ms < ON_TIME_MS) {
            arrival.unix_ms = unix_ms;
        }
        let outcome = self.try_push(cx, repository, &manifest, &mut push, &row).await?;
        if outcome == CommitOutcome::Conflict
            && let Some(at) = row.address(repository, &push.digest)
            && self.content.is_condemned(at.as_str()).await?
        {
            return Err(too_late().into());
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
