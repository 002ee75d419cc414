//! Pushes a manifest: all its rows in one transaction, or in several whose order is safe at each
//! point.
//!
//! # In steps
//!
//! A store may not accept a transaction as large as a manifest with many layers needs. Then the
//! push
//! 1. writes the manifest's projection mark, and notes its version;
//! 2. writes references, and the links that they need, in batches;
//! 3. writes the manifest, with as much of the rest as fits, under the condition that the mark
//!    still has the noted version;
//! 4. writes the remaining tags, under the condition that the manifest exists.
//!
//! *A crash* in step 1 or 2 leaves a mark, which has no effect, and references of a manifest that
//! does not exist. The next request that finds them in its way removes them, or the next push of
//! the manifest completes them. A crash in step 4 leaves some tags of a push that was not
//! acknowledged.
//!
//! *A client deletes a blob* that the manifest needs. If the link is deleted before step 2 writes
//! it, step 2 conflicts. If step 2 comes first, the deletion has either read the link's old
//! version, and conflicts, or it finds the reference. If the manifest exists by then, the deletion
//! is refused. Otherwise the deletion has to remove the reference first. It does so in a
//! transaction that also writes the mark again and needs the manifest to be absent. Before step 3,
//! that transaction makes step 3 conflict, and the push starts over. After step 3, it conflicts
//! itself, and the deletion then finds the manifest. For this to be complete, the push has to note
//! the mark's version *before* it writes the first reference.
//!
//! *A tag may only be created, or only be moved*, depending on the client's permissions. The push
//! reads such tags first, to give the client a clear response, and their presence or absence is
//! also a condition of the transaction that writes them. If that fails, the push starts over and
//! reads them again. Such tags are written before others, so that they are in the manifest's
//! transaction if there is room. A tag that was written before the push had to start over is not
//! checked again.
//!
//! *Sinks get an event* for each change of a tag. So that the order of events is that of the
//! changes, the push then needs each tag to be as it has read it. Without events, the last of
//! several pushes at the same time wins, and one starts over only if another created its tag or manifest.
//!
//! *An upstream image is copied while a client pushes one of its tags.* The client's push stays. So
//! a copy needs its tags to be as it has read them too.
//!
//! *Another member of the cluster gets the same push*, because this one did not respond: see
//! [`crate::engine::operations`]. From step 3 on, no transaction succeeds after the push was
//! acknowledged. References that are written late do no harm.
//!
//! *A client deletes the same manifest* while it is pushed again, or garbage collection removes it.
//! Each transaction that removes its row or its references writes the mark too. So step 3
//! conflicts, unless all of them came before step 1.

use bytes::Bytes;
use prost::Message;
use zot_contract::{CallContext, ManifestOrigin, ManifestPush, RegistryError, Result, TagRule};
use zot_oci::{Descriptor, Digest, Manifest, ManifestReference, RepositoryName, Tag};

use super::{
    PushRows,
    rows::{FoundRows, PushTransactions},
};
use crate::{
    content::uncondemned,
    engine::Engine,
    events::NewEvents,
    metadata::{
        CommitOutcome, RowChange, RowCondition, RowKey, RowWrite, Transaction,
        rows::{BlobRow, BytesLocation, ImageOrigin, LinkRow, ManifestRow, RepositoryRow, TagRow},
    },
    replication::OwnChange,
};

impl Engine {
    pub(super) async fn try_push(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        manifest: &Manifest,
        push: &mut ManifestPush,
        row: &ManifestRow,
    ) -> Result<CommitOutcome> {
        let (found, events) = tokio::try_join!(
            self.found_rows(repository, manifest, push),
            self.content.new_events(cx, repository)
        )?;
        if cx.is_internal {
            leave_pushed(repository, push, &found)?;
        }
        let fixed = self.check_immutable_tags(repository, manifest, push, &found).await?;
        check_tags(repository, push, &found, &fixed.unchanged)?;
        let home = RowKey::Repository(repository.clone());
        // Pulls of upstream images always work.
        if let Some(limit) = self
            .repository_limit
            .as_ref()
            .filter(|_| push.origin == ManifestOrigin::Client && !found.contains_key(&home))
        {
            limit.admit(repository).await?;
        }
        let key = RowKey::Manifest(repository.clone(), push.digest);
        let before = found.get(&key).and_then(|row| row.read::<ManifestRow>(&key).ok());
        let as_stored = self.settle_media_type(repository, push, row, before.as_ref()).await?;
        let manifest = as_stored.as_ref().unwrap_or(manifest);
        // Clients still pin the image when it gets a tag, and when it loses that again.
        let is_pinned = row.is_pinned || before.is_some_and(|before| before.is_pinned);
        let row =
            &ManifestRow { is_pinned, media_type: push.media_type.to_string(), ..row.clone() };
        let mut rows = PushRows::new(repository, manifest, push, row)?;
        rows.expect_new(&found);
        fixed.add_conditions(&mut rows, &found);
        self.take_up_blobs(&mut rows, repository, manifest, push.origin, &found).await?;
        self.take_up_manifests(&mut rows, repository, manifest, &found)?;
        self.remember_tags(cx, &mut rows, repository, push, &found)?;
        rows.own.extend(row.address(repository, &push.digest).iter().map(uncondemned));
        if !found.contains_key(&home) {
            // The push may be backdated. An index of a removed repository has to be older than this.
            let created_unix_ms = self.content.wall.unix_ms();
            let value = RepositoryRow { created_unix_ms, index: None }.encode_to_vec();
            rows.own.push(RowChange {
                key: home,
                expect: RowCondition::Absent,
                write: RowWrite::Put(value.into()),
            });
            rows.own.extend(events.repository_created());
        }
        self.add_push_events(&mut rows, &events, repository, push, &found)?;
        self.stamp_push(&mut rows, repository, push, row, &found).await?;
        // A client may push one of the tags at this moment.
        if cx.is_internal && !push.tags.is_empty() {
            rows.pin(&found);
        }
        let mark = RowKey::Unprojected(repository.clone(), push.digest);
        let ending = self.ending(cx);
        let pending =
            self.content.journal_push(repository, (manifest, push, row), |key| found.get(key))?;
        let is_large = rows.len() + 1 + ending.iter().len() > self.content.metadata.changes_max();
        let outcome = if is_large {
            self.push_in_steps(rows, &mark, ending, push).await?
        } else {
            let mut transaction = rows.into_transaction();
            transaction.changes.extend(ending);
            transaction.put(mark, RowCondition::Anything, Bytes::new());
            self.content.metadata.commit(transaction).await?
        };
        if let Some(pending) = pending.filter(|_| outcome == CommitOutcome::Committed) {
            pending.acknowledge();
        }
        Ok(outcome)
    }

    /// Reads the rows on which a push depends, in one request: in a remote store, each further
    /// request would take as long as this one.
    async fn found_rows(
        &self,
        repository: &RepositoryName,
        manifest: &Manifest,
        push: &ManifestPush,
    ) -> crate::Result<FoundRows> {
        let tags =
            push.tags.iter().map(|pushed| RowKey::Tag(repository.clone(), pushed.tag.clone()));
        let blobs = manifest.blobs.iter().flat_map(|blob| {
            [RowKey::Link(repository.clone(), blob.digest), RowKey::Blob(blob.digest)]
        });
        let children = manifest.children.iter().filter(|_| self.content.kept_for.is_some());
        let children = children.map(|child| RowKey::Manifest(repository.clone(), child.digest));
        let itself = RowKey::Manifest(repository.clone(), push.digest);
        let keys: Vec<RowKey> = tags
            .chain(blobs)
            .chain(children)
            .chain([itself, RowKey::Repository(repository.clone())])
            .collect();
        let rows = self.content.metadata.get_many(&keys).await?;
        Ok(keys.into_iter().zip(rows).filter_map(|(key, row)| Some((key, row?))).collect())
    }

    /// Writes the rows of all blobs that the manifest needs again, so that a concurrent deletion of
    /// one conflicts.
    async fn take_up_blobs(
        &self,
        rows: &mut PushRows,
        repository: &RepositoryName,
        manifest: &Manifest,
        origin: ManifestOrigin,
        found: &FoundRows,
    ) -> Result<()> {
        for blob in blobs_of(manifest) {
            let (repository, digest) = (repository.clone(), blob.digest);
            let key = RowKey::Link(repository.clone(), digest);
            let size = match found.get(&key) {
                Some(row) => {
                    let known: LinkRow = row.read(&key)?;
                    let no_candidate = self.no_candidate(&repository, &digest, &known);
                    let link = LinkRow { touched_unix_ms: self.content.wall.unix_ms(), ..known };
                    if !self.is_held(&digest, &link, found).await? {
                        self.drop_lost_link(&repository, &digest).await?;
                        return Err(RegistryError::ManifestBlobUnknown { repository, digest });
                    }
                    rows.touch(
                        &digest,
                        RowChange {
                            key,
                            expect: RowCondition::Present,
                            write: RowWrite::Put(link.encode_to_vec().into()),
                        },
                    );
                    no_candidate.into_iter().for_each(|change| rows.touch(&digest, change));
                    link.size
                }
                // The content of an artifact may be a manifest.
                None => match self.content.manifest_row(&repository, &digest).await? {
                    Some((row, version)) => {
                        let key = RowKey::Manifest(repository.clone(), digest);
                        rows.touch(
                            &digest,
                            RowChange {
                                key,
                                expect: RowCondition::Version(version),
                                write: RowWrite::Put(row.encode_to_vec().into()),
                            },
                        );
                        row.size
                    }
                    None => return Err(RegistryError::ManifestBlobUnknown { repository, digest }),
                },
            };
            // Clients have to state the size of each blob correctly. Upstream images are stored as
            // they are.
            if size != blob.size && origin == ManifestOrigin::Client {
                return Err(RegistryError::wrong_size(blob, size));
            }
        }
        Ok(())
    }

    /// Whether the blob of a link is there, and not known to be damaged. The process that wrote the
    /// link may have died before it found out that the blob was removed: see
    /// [`crate::engine::links`].
    async fn is_held(
        &self,
        digest: &Digest,
        link: &LinkRow,
        found: &FoundRows,
    ) -> crate::Result<bool> {
        if link.location() == BytesLocation::Own {
            return Ok(!link.damaged);
        }
        let key = RowKey::Blob(*digest);
        let Some(row) = found.get(&key) else { return Ok(false) };
        let blob: BlobRow = row.read(&key)?;
        if blob.leaving || blob.damaged { self.stays(digest).await } else { Ok(true) }
    }

    /// Adds an event for each tag that the push moves, or one for a new manifest without a tag.
    fn add_push_events(
        &self,
        rows: &mut PushRows,
        events: &NewEvents<'_>,
        repository: &RepositoryName,
        push: &ManifestPush,
        found: &FoundRows,
    ) -> crate::Result<()> {
        if events.is_empty() {
            return Ok(());
        }
        rows.pin(found);
        let updated = |reference: &str| {
            events.image_updated(reference, &push.digest, push.media_type.as_str())
        };
        if push.tags.is_empty()
            && !found.contains_key(&RowKey::Manifest(repository.clone(), push.digest))
        {
            rows.own.extend(updated(&push.digest.to_string()));
        }
        for tag in push.tags.iter().map(|pushed| &pushed.tag) {
            let key = RowKey::Tag(repository.clone(), tag.clone());
            let before = found
                .get(&key)
                .map(|row| Digest::try_from(&row.read::<TagRow>(&key)?.digest))
                .transpose()?;
            if before != Some(push.digest) {
                rows.remember(tag, updated(tag.as_str()));
            }
        }
        Ok(())
    }

    /// Adds the stamps of the tags and of the manifest, for other sites.
    async fn stamp_push(
        &self,
        rows: &mut PushRows,
        repository: &RepositoryName,
        push: &ManifestPush,
        row: &ManifestRow,
        found: &FoundRows,
    ) -> crate::Result<()> {
        if self.content.site.is_none() {
            return Ok(());
        }
        let tags = push.tags.iter().map(|pushed| pushed.tag.clone().into());
        let references: Vec<ManifestReference> = tags.chain([push.digest.into()]).collect();
        let change = OwnChange::Push(&push.digest, row);
        let stamps = self.content.stamps(repository, &references, change).await?;
        // The history has to name the image that the stamp replaces.
        if !stamps.is_empty() && !push.tags.is_empty() {
            rows.pin(found);
        }
        for (reference, stamp) in references.iter().zip(stamps) {
            match reference {
                ManifestReference::Tag(tag) => rows.remember(tag, stamp),
                ManifestReference::Digest(_) => rows.own.extend(stamp),
            }
        }
        Ok(())
    }

    /// Writes the manifests that an index lists again, so that garbage collection cannot remove one
    /// of them at the same time.
    fn take_up_manifests(
        &self,
        rows: &mut PushRows,
        repository: &RepositoryName,
        manifest: &Manifest,
        found: &FoundRows,
    ) -> crate::Result<()> {
        for child in &manifest.children {
            let key = RowKey::Manifest(repository.clone(), child.digest);
            if let Some(row) = found.get(&key) {
                let known: ManifestRow = row.read(&key)?;
                // It no longer waits for an index.
                let touched_unix_ms = known.touched_unix_ms.min(self.content.wall.unix_ms());
                let value = ManifestRow { touched_unix_ms, ..known }.encode_to_vec();
                rows.touch(
                    &child.digest,
                    RowChange {
                        key,
                        expect: RowCondition::Version(row.version),
                        write: RowWrite::Put(value.into()),
                    },
                );
            }
        }
        Ok(())
    }

    async fn push_in_steps(
        &self,
        rows: PushRows,
        mark: &RowKey,
        ending: Option<RowChange>,
        push: &mut ManifestPush,
    ) -> crate::Result<CommitOutcome> {
        let mut begin = Transaction::new();
        begin.put(mark.clone(), RowCondition::Anything, Bytes::new());
        self.content.metadata.commit(begin).await?;
        let Some(set) = self.content.metadata.get(mark).await? else {
            return Ok(CommitOutcome::Conflict);
        };
        let PushTransactions { before, last, after } =
            rows.steps(mark, set.version, ending, self.content.metadata.changes_max());
        for transaction in before.into_iter().chain([last]).chain(after) {
            let written: Vec<Tag> = transaction.changes.iter().filter_map(tag_of).collect();
            if self.content.metadata.commit(transaction).await? == CommitOutcome::Conflict {
                return Ok(CommitOutcome::Conflict);
            }
            // If the push starts over, the tags that it has written must not be in its way.
            push.tags
                .retain(|pushed| pushed.rule == TagRule::Any || !written.contains(&pushed.tag));
        }
        Ok(CommitOutcome::Committed)
    }
}

/// The blobs that a manifest needs, once for each size that the manifest states.
fn blobs_of(manifest: &Manifest) -> Vec<&Descriptor> {
    let mut blobs: Vec<&Descriptor> = manifest.blobs.iter().collect();
    blobs.sort_unstable_by_key(|blob| (blob.digest, blob.size));
    blobs.dedup_by_key(|blob| (blob.digest, blob.size));
    blobs
}

/// Takes the tags that clients pushed out of the push of a copy.
fn leave_pushed(
    repository: &RepositoryName,
    push: &mut ManifestPush,
    found: &FoundRows,
) -> crate::Result<()> {
    let mut left = Vec::new();
    for pushed in &push.tags {
        let key = RowKey::Tag(repository.clone(), pushed.tag.clone());
        let row = found.get(&key).map(|row| row.read::<TagRow>(&key)).transpose()?;
        if row.is_none_or(|row| row.provenance() != ImageOrigin::Pushed) {
            left.push(pushed.clone());
        }
    }
    push.tags = left;
    Ok(())
}

/// Fails if the push may only create a tag that exists, or may only move one that does not.
fn check_tags(
    repository: &RepositoryName,
    push: &ManifestPush,
    found: &FoundRows,
    exempt: &[Tag],
) -> Result<()> {
    for pushed in push.tags.iter().filter(|pushed| !exempt.contains(&pushed.tag)) {
        let (repository, tag) = (repository.clone(), pushed.tag.clone());
        match (pushed.rule, found.contains_key(&RowKey::Tag(repository.clone(), tag.clone()))) {
            (TagRule::New, true) => return Err(RegistryError::TagExists { repository, tag }),
            (TagRule::Existing, false) => {
                return Err(RegistryError::TagUnknown { repository, tag });
            }
            _ => {}
        }
    }
    Ok(())
}

/// The tag that a change writes, if it writes one.
fn tag_of(change: &RowChange) -> Option<Tag> {
    match &change.key {
        RowKey::Tag(_, tag) => Some(tag.clone()),
        _ => None,
    }
}
