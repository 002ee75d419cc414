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
//! [`crate::operations`]. From step 3 on, no transaction succeeds after the push was
//! acknowledged. References that are written late do no harm.
//!
//! *A client deletes the same manifest* while it is pushed again, or garbage collection removes it.
//! Each transaction that removes its row or its references writes the mark too. So step 3
//! conflicts, unless all of them came before step 1.

use zot_contract::{ManifestOrigin, ManifestPush, RegistryError, Result, TagPush, TagRule};
use zot_oci::{Descriptor, Digest, InvalidManifest, Manifest, RepositoryName, Tag};
use zot_ports::metadata::{CommitOutcome, RowChange, RowCondition, RowSet, Table, TableRow};

use super::writer::ManifestWriter;
use crate::{
    changes::{ChangeOrigin, CheckedTag, PushRows, PushTransactions, TagPlanner, TagTarget},
    content::uncondemned,
    tables::{
        BlobTable, DeletedManifestTable, LinkTable, ManifestTable, RepositoryTable, TagTable,
        projection_mark,
        rows::{BytesLocation, ImageOrigin, LinkRow, ManifestRow, RepositoryRow, TagRow},
    },
};

impl ManifestWriter {
    pub(super) async fn try_push(
        &self,
        mut planner: TagPlanner<'_>,
        manifest: &Manifest,
        push: &mut ManifestPush,
        row: &ManifestRow,
    ) -> Result<CommitOutcome> {
        let TagPlanner { cx, repository, .. } = planner;
        let (found, events) =
            tokio::try_join!(self.found_rows(repository, manifest, push), planner.events())?;
        let tags = check_tags(&mut planner, manifest, push, &found).await?;
        let is_new_repository = !found.contains(RepositoryTable::key(repository));
        // Pulls of upstream images always work.
        if let Some(limit) = &self.repository_limit
            && push.origin == ManifestOrigin::Client
            && is_new_repository
        {
            limit.admit(repository).await?;
        }
        let key = ManifestTable::key(repository, &push.digest);
        let before = found.get(key.clone()).ok().flatten().map(|row| row.value);
        let as_stored = self.settle_media_type(repository, push, row, before.as_ref()).await?;
        let manifest = as_stored.as_ref().unwrap_or(manifest);
        // Clients still pin the image when it gets a tag, and when it loses that again.
        let is_pinned = row.is_pinned || before.is_some_and(|before| before.is_pinned);
        let row =
            &ManifestRow { is_pinned, media_type: push.media_type.to_string(), ..row.clone() };
        let mut rows = PushRows::new(repository, manifest, &push.digest, row);
        // A row that is only created is in no cache, so no read lease has to be revoked. And without a tag,
        // only the push that creates the manifest has an event.
        let is_new = !found.contains(key.clone());
        if let Some(own) =
            rows.own.first_mut().filter(|_| is_new || tags.is_empty() && !events.is_empty())
        {
            own.expect = found.unchanged(&key.raw);
        }
        self.take_up_blobs(&mut rows, repository, manifest, push.origin, &found).await?;
        self.take_up_manifests(&mut rows, repository, manifest, &found)?;

        rows.own.extend(row.address(repository, &push.digest).iter().map(uncondemned));
        if is_new_repository {
            // The push may be backdated. An index of a removed repository has to be older than this.
            let created_unix_ms = self.content.wall.unix_ms();
            rows.own.push(
                RepositoryTable::key(repository)
                    .create(&RepositoryRow { created_unix_ms, index: None }),
            );
            rows.own.extend(events.repository_created());
        }
        if tags.is_empty() {
            rows.own.extend(self.content.candidate(repository, &push.digest));
            if is_new {
                rows.own.extend(events.audited_push(&push.digest.to_string(), &push.digest));
                rows.own.extend(events.image_updated(
                    &push.digest.to_string(),
                    &push.digest,
                    &row.media_type,
                ));
            }
        }
        let target = TagTarget {
            digest: push.digest,
            media_type: &row.media_type,
            manifest: Some(manifest),
            row: TagRow::pushed_with(&push.digest, row),
        };
        let (tags, stamp) = planner.point(tags, &target, &events).await?;
        rows.tags = tags;
        rows.own.extend(stamp);
        let mark = projection_mark(repository, &push.digest);
        let ending = self.operations.ending(cx);
        let pending = self.layouts.journal_push(repository, (manifest, push, row), &found)?;
        let is_large = rows.len() + 1 + ending.iter().len() > self.content.metadata.changes_max();
        let outcome = if is_large {
            self.push_in_steps(&planner, rows, &mark, ending, push).await?
        } else {
            let mut transaction = rows.into_transaction();
            transaction.changes.extend(ending);
            transaction.push(mark);
            planner.commit(transaction).await?
        };
        // A deleted manifest counts until garbage collection removes it.
        let was_counted =
            !is_new || found.contains(DeletedManifestTable::key(repository, &push.digest));
        if !was_counted && outcome == CommitOutcome::Committed {
            self.quotas.count_added_manifest(repository, row.size);
        }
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
    ) -> crate::Result<RowSet> {
        let tags = push.tags.iter().map(|pushed| TagTable::key(repository, &pushed.tag).raw);
        let blobs = manifest.blobs.iter().flat_map(|blob| {
            [LinkTable::key(repository, &blob.digest).raw, BlobTable::key(&blob.digest).raw]
        });
        let children = manifest.children.iter().filter(|_| self.content.kept_for.is_some());
        let children = children.map(|child| ManifestTable::key(repository, &child.digest).raw);
        let own = [
            ManifestTable::key(repository, &push.digest).raw,
            RepositoryTable::key(repository).raw,
        ];
        let deleted = self
            .quotas
            .has_quotas()
            .then(|| DeletedManifestTable::key(repository, &push.digest).raw);
        self.content
            .metadata
            .read_set(tags.chain(blobs).chain(children).chain(own).chain(deleted).collect())
            .await
    }

    /// Writes the rows of all blobs that the manifest needs again, so that a concurrent deletion of
    /// one conflicts.
    async fn take_up_blobs(
        &self,
        rows: &mut PushRows,
        repository: &RepositoryName,
        manifest: &Manifest,
        origin: ManifestOrigin,
        found: &RowSet,
    ) -> Result<()> {
        for blob in blobs_of(manifest) {
            let (repository, digest) = (repository.clone(), blob.digest);
            let size = match found.get(LinkTable::key(&repository, &digest))? {
                Some(TableRow { key, value: known, .. }) => {
                    let no_candidate = self.blob_writer.no_candidate(&repository, &digest, &known);
                    let link = LinkRow { touched_unix_ms: self.content.wall.unix_ms(), ..known };
                    if !self.is_held(&digest, &link, found).await? {
                        self.blob_writer.drop_lost_link(&repository, &digest).await?;
                        return Err(RegistryError::ManifestBlobUnknown { repository, digest });
                    }
                    rows.touch(&digest, key.put_if(RowCondition::Present, &link));
                    no_candidate.into_iter().for_each(|change| rows.touch(&digest, change));
                    link.size
                }
                // The content of an artifact may be a manifest.
                None => match self
                    .content
                    .metadata
                    .read(ManifestTable::key(&repository, &digest))
                    .await?
                {
                    Some(row) => {
                        rows.touch(&digest, row.replace(&row));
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
    /// `content/links.rs`.
    async fn is_held(
        &self,
        digest: &Digest,
        link: &LinkRow,
        found: &RowSet,
    ) -> crate::Result<bool> {
        if link.location() == BytesLocation::Own {
            return Ok(!link.damaged);
        }
        let Some(blob) = found.get(BlobTable::key(digest))? else { return Ok(false) };
        if blob.leaving || blob.damaged { self.content.stays(digest).await } else { Ok(true) }
    }

    /// Writes the manifests that an index lists again, so that garbage collection cannot remove one
    /// of them at the same time.
    fn take_up_manifests(
        &self,
        rows: &mut PushRows,
        repository: &RepositoryName,
        manifest: &Manifest,
        found: &RowSet,
    ) -> crate::Result<()> {
        for child in &manifest.children {
            if let Some(known) = found.get(ManifestTable::key(repository, &child.digest))? {
                // It no longer waits for an index.
                let touched_unix_ms = known.touched_unix_ms.min(self.content.wall.unix_ms());
                rows.touch(
                    &child.digest,
                    known.replace(&ManifestRow { touched_unix_ms, ..known.value.clone() }),
                );
            }
        }
        Ok(())
    }

    async fn push_in_steps(
        &self,
        planner: &TagPlanner<'_>,
        rows: PushRows,
        mark: &RowChange,
        ending: Option<RowChange>,
        push: &mut ManifestPush,
    ) -> crate::Result<CommitOutcome> {
        self.content.metadata.apply([mark.clone()]).await?;
        let Some(set) = self.content.metadata.get(&mark.key).await? else {
            return Ok(CommitOutcome::Conflict);
        };
        let PushTransactions { before, last, after } =
            rows.steps(mark, set.version, ending, self.content.metadata.changes_max());
        for transaction in before.into_iter().chain([last]).chain(after) {
            let written: Vec<Tag> = transaction
                .changes
                .iter()
                .filter_map(|change| Some(TagTable::id(&change.key)?.1))
                .collect();
            if planner.commit(transaction).await? == CommitOutcome::Conflict {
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

/// Fails if the push may only create a tag that exists, or may only move one that does not. Writing an
/// immutable tag again moves nothing, so that needs no permission to move.
fn check_permission(
    repository: &RepositoryName,
    checked: &CheckedTag,
    digest: &Digest,
) -> Result<()> {
    let (repository, tag) = (repository.clone(), checked.push.tag.clone());
    match (checked.push.rule, &checked.current) {
        (TagRule::New, Some(row)) if !checked.is_fixed || row.digest != digest.into() => {
            Err(RegistryError::TagExists { repository, tag })
        }
        (TagRule::Existing, None) => Err(RegistryError::TagUnknown { repository, tag }),
        _ => Ok(()),
    }
}

/// Fails if an ordinary image would take a tag that cosign needs. The tag could never change again,
/// so nobody could sign the image that it names.
fn check_signature_tag(manifest: &Manifest, tag: &Tag) -> Result<()> {
    let is_of_cosign = matches!(tag.as_str().rsplit_once('.'), Some((_, "sig" | "att")));
    if !is_of_cosign || tag.digest_in_name().is_none() || manifest.is_attachment() {
        return Ok(());
    }
    let reason = format!(
        "tag {tag} is reserved for a signature or attestation, and an ordinary image there would be immutable: use another tag"
    );
    Err(RegistryError::ManifestInvalid { reason: InvalidManifest::Schema { reason } })
}

/// Checks the tags of a push against the rules and the client's permissions. Takes those out of the push
/// that it must leave alone.
async fn check_tags(
    planner: &mut TagPlanner<'_>,
    manifest: &Manifest,
    push: &mut ManifestPush,
    found: &RowSet,
) -> Result<Vec<CheckedTag>> {
    let TagPlanner { repository, origin, .. } = *planner;
    let mut tags = Vec::with_capacity(push.tags.len());
    for pushed in &push.tags {
        let current = found.get(TagTable::key(repository, &pushed.tag))?;
        // The copy of an upstream image leaves the tags alone that clients pushed.
        let is_pushed = current.as_ref().is_some_and(|row| row.provenance() == ImageOrigin::Pushed);
        if !(is_pushed && matches!(origin, ChangeOrigin::Upstream))
            && tags.iter().all(|(known, _): &(TagPush, _)| known.tag != pushed.tag)
        {
            tags.push((pushed.clone(), current));
        }
    }
    push.tags = tags.iter().map(|(pushed, _)| pushed.clone()).collect();
    let tags = planner.check(tags, &push.digest, Some(manifest)).await?;
    for tag in &tags {
        if tag.is_fixed
            && tag.current.is_none()
            && push.origin == ManifestOrigin::Client
            && matches!(origin, ChangeOrigin::Client)
        {
            check_signature_tag(manifest, &tag.push.tag)?;
        }
        check_permission(repository, tag, &push.digest)?;
    }
    Ok(tags)
}
