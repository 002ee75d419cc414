//! Restores repositories and users from a backup.
//!
//! A restore adds what is missing and removes nothing. A tag that a client has pushed since keeps
//! its manifest, unless the caller wants it replaced. Content counts as missing also if the
//! metadata has it and the store has lost its bytes. A restore is safe to repeat, and to run beside
//! clients and other processes: every step is an ordinary push.

use std::{collections::HashMap, ops::AddAssign};

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use zot_contract::{
    Blobs as _, CallContext, CallSubject, ManifestPush, OriginalPush, RegistryError, RequestId,
    TagPush, TagRule, UploadChunk, Uploads as _, UserName,
};
use zot_graph::{
    DestinationState, GraphDestination, GraphError, GraphManifest, GraphOptions, GraphSource,
    copy_graph,
};
use zot_macros::boxed;
use zot_maintenance::{ContentPresence, Scrubber};
use zot_oci::{Descriptor, Digest, ManifestKind, RepositoryName, Tag};
use zot_ports::{
    Error, Result,
    backups::{BackupFiles, decode},
    metadata::RowValue,
};
use zot_runtime::telemetry::{AUDITED, chain};
use zot_storage::{
    Engine, PrivateMarks,
    tables::{
        UserTable,
        rows::{ImageOrigin, UserRow, user_record},
    },
};

use super::{
    BackupRecord, PushOrigin, RepositoryRecord,
    part::decoded,
    record::{UserRows, content_file, media_type, read_content, read_manifest, tag_of},
    tagged::reachable_from_tags,
};

/// The user who restored content, in the history of tags and in logs.
const COMMAND_LINE: &str = "zot restore";

/// Images that are restored at a time.
const MANIFESTS_AT_A_TIME: usize = 8;

/// The choices of a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RestoreOptions {
    /// Whether tags that point to other manifests point to those of the backup again.
    pub replaces_tags: bool,
    /// Whether nothing is changed, and the result says what would be.
    pub is_dry_run: bool,
}

/// The restored content of a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoredContent {
    /// Restored tags.
    pub tags: Vec<Tag>,
    /// Tags that stay as clients have pushed them since.
    pub kept: Vec<Tag>,
    /// Restored manifests.
    pub manifests: usize,
    /// Restored blobs.
    pub blobs: usize,
    /// The bytes of these blobs.
    pub bytes: u64,
    /// The restored blobs and manifests that the repository had, but whose bytes were lost.
    pub repaired: usize,
    /// Images that could not be restored, with the reasons.
    pub failures: Vec<(Digest, String)>,
    /// The same for images that no tag depends on.
    pub untagged_failures: Vec<(Digest, String)>,
}

impl AddAssign for RestoredContent {
    fn add_assign(&mut self, other: Self) {
        self.tags.extend(other.tags);
        self.kept.extend(other.kept);
        self.manifests += other.manifests;
        self.blobs += other.blobs;
        self.bytes += other.bytes;
        self.repaired += other.repaired;
        self.failures.extend(other.failures);
        self.untagged_failures.extend(other.untagged_failures);
    }
}

/// Restores one repository.
struct RepositoryRestore<'a> {
    engine: &'a Engine,
    scrubber: Scrubber,
    files: &'a dyn BackupFiles,
    name: &'a RepositoryName,
    options: RestoreOptions,
    cx: CallContext,
    /// The blobs of the repository in the backup, each with its size and a cell that is set once it
    /// is restored. Images share blobs.
    blobs: HashMap<Digest, (u64, OnceCell<()>)>,
    /// The same for manifests, each with its entries: one for each of its tags.
    manifests: HashMap<Digest, (Vec<&'a Descriptor>, OnceCell<()>)>,
    restored: Mutex<RestoredContent>,
}

/// Restores a repository, as far as it lacks content.
#[boxed]
pub async fn restore_repository(
    engine: &Engine,
    files: &dyn BackupFiles,
    name: &RepositoryName,
    backup: &RepositoryRecord,
    options: RestoreOptions,
) -> Result<RestoredContent> {
    if let Some(host) = backup.private_upstream.as_ref().filter(|_| !options.is_dry_run) {
        PrivateMarks(&*engine.content.metadata).mark(name, host).await?;
    }
    let mut manifests: HashMap<Digest, (Vec<&Descriptor>, OnceCell<()>)> = HashMap::new();
    for entry in &backup.manifests {
        manifests.entry(entry.digest).or_default().0.push(entry);
    }
    let blobs =
        backup.blobs.iter().map(|blob| (blob.digest, (blob.size, OnceCell::new()))).collect();
    let cx = CallContext::new(CallSubject::of_name(COMMAND_LINE), RequestId::new(COMMAND_LINE));
    let restored = Mutex::default();
    let restore = RepositoryRestore {
        engine,
        scrubber: Scrubber::new(engine),
        files,
        name,
        options,
        cx,
        blobs,
        manifests,
        restored,
    };
    let mut restored = restore.run().await?;
    if !restored.failures.is_empty() {
        let reachable = reachable_from_tags(files, backup).await?;
        (restored.failures, restored.untagged_failures) =
            restored.failures.into_iter().partition(|(digest, _)| reachable.contains(digest));
    }
    if !options.is_dry_run {
        engine.layouts.repair(name).await?;
    }
    Ok(restored)
}

/// Restores the user records who have none. Their browser sessions stay ended. Returns how
/// many.
#[boxed]
pub async fn restore_users(
    engine: &Engine,
    files: &dyn BackupFiles,
    backup: &BackupRecord,
    options: RestoreOptions,
) -> Result<usize> {
    let rows: UserRows = decode(&read_content(files, &backup.users.digest).await?, || {
        "user records in the backup".to_owned()
    })?;
    let mut restored = 0;
    for (name, row) in rows {
        let name: UserName = name
            .parse()
            .map_err(|error| Error::damaged(format!("user `{name}` in the backup"), error))?;
        let key = UserTable::key(&name);
        if options.is_dry_run {
            restored += usize::from(!engine.content.metadata.exists(key).await?);
            continue;
        }
        let row = UserRow::from_row(decoded(&row)?)
            .map_err(|error| Error::damaged(format!("row of {key:?} in the backup"), error))?;
        let mut user = user_record(row, &key.raw)?;
        (user.sessions, user.sessions_valid_from_unix_ms) =
            (Vec::new(), engine.content.wall.unix_ms());
        restored +=
            usize::from(engine.content.metadata.apply([key.create(&UserRow::from(&user))]).await?);
    }
    Ok(restored)
}

impl RepositoryRestore<'_> {
    async fn run(self) -> Result<RestoredContent> {
        let (mut images, mut indexes) = (Vec::new(), Vec::new());
        for entry in self.manifests.values().filter_map(|(entries, _)| entries.first()) {
            let kind = media_type(entry).ok().and_then(|found| ManifestKind::of(&found));
            let list = if kind == Some(ManifestKind::Index) { &mut indexes } else { &mut images };
            list.push((PushOrigin::from_entry(entry).unix_ms, entry.digest));
        }
        // Indexes come last, so that one damaged platform does not keep the others from their tag.
        for mut digests in [images, indexes] {
            digests.sort_unstable();
            let this = &self;
            let restoring = stream::iter(digests)
                .map(|(_, digest)| async move { (digest, this.restore(digest).await) });
            let mut restoring = std::pin::pin!(restoring.buffer_unordered(MANIFESTS_AT_A_TIME));
            while let Some((digest, outcome)) = restoring.next().await {
                match outcome {
                    Ok(()) => {}
                    Err(RestoreFailure::Image(why)) => {
                        self.restored.lock().failures.push((digest, why))
                    }
                    Err(RestoreFailure::Store(error)) => return Err(error),
                }
            }
        }
        let mut restored = self.restored.into_inner();
        restored.tags.sort_unstable();
        restored.kept.sort_unstable();
        restored.failures.sort();
        Ok(restored)
    }

    /// Restores an image. Its attachments are images of the backup too.
    async fn restore(&self, digest: Digest) -> Attempt<()> {
        let root = self.read(digest).await?.ok_or_else(|| not_in_backup(&digest))?;
        // The copy omits only what the registry that made the backup lacked too, and what has failed.
        copy_graph(self, self, &root, GraphOptions::without_attachments().unlimited())
            .await
            .map(drop)
    }

    async fn read(&self, digest: Digest) -> Result<Option<GraphManifest>> {
        match self.manifests.get(&digest).and_then(|(entries, _)| entries.first()) {
            Some(entry) => read_manifest(self.files, entry).await.map(Some),
            None => Ok(None),
        }
    }

    /// Restores a manifest with its tags, as far as the repository lacks them.
    async fn restore_manifest(
        &self,
        manifest: &GraphManifest,
        entries: &[&Descriptor],
    ) -> Attempt<()> {
        let presence = self.scrubber.manifest_presence(self.name, &manifest.digest).await?;
        let mut restored = RestoredContent::default();
        for entry in entries {
            let Some(tag) = tag_of(entry) else { continue };
            let rules = &self.engine.immutable_tags;
            let next = Some(manifest.digest);
            let current = self.engine.content.tagged_digest(self.name, &tag).await?;
            if current == next {
                continue;
            }
            rules.refresh_tag_rules(false).await?;
            let is_free = (current.is_none() || self.options.replaces_tags)
                && !rules.forbids_tag_change(self.name, &tag, current, next).await?;
            let is_restored = is_free
                && (self.options.is_dry_run || self.push(manifest, entry, Some(&tag)).await?);
            if is_restored { &mut restored.tags } else { &mut restored.kept }.push(tag);
        }
        if let Some(entry) = entries.first().filter(|_| presence != ContentPresence::Stored) {
            if restored.tags.is_empty() && !self.options.is_dry_run {
                self.push(manifest, entry, None).await?;
            }
            restored.manifests += 1;
            restored.repaired += usize::from(presence == ContentPresence::Lost);
        }
        *self.restored.lock() += restored;
        Ok(())
    }

    async fn push(
        &self,
        manifest: &GraphManifest,
        entry: &Descriptor,
        tag: Option<&Tag>,
    ) -> Attempt<bool> {
        let rule = if self.options.replaces_tags { TagRule::Any } else { TagRule::New };
        let tags = Vec::from_iter(tag.map(|tag| TagPush { tag: tag.clone(), rule }));
        let PushOrigin { unix_ms, is_exact, is_pinned, is_copied, user } =
            PushOrigin::from_entry(entry);
        let push = ManifestPush {
            tags,
            original: Some(OriginalPush { unix_ms, is_exact, is_pinned }),
            ..manifest.to_push()
        };
        let provenance = if is_copied { ImageOrigin::Copied } else { ImageOrigin::Pushed };
        match self
            .engine
            .manifest_writer()
            .push_restored(&self.cx, self.name, push, &user, provenance)
            .await
        {
            Err(RegistryError::TagExists { .. } | RegistryError::TagImmutable { .. }) => {
                return Ok(false);
            }
            pushed => pushed?,
        }
        if let Some(tag) = tag {
            tracing::info!(target: AUDITED, repository = %self.name, %tag, digest = %manifest.digest, "restored a tag from a backup");
        }
        Ok(true)
    }

    /// Restores a blob of the backup, unless the repository has it.
    async fn restore_blob(&self, digest: Digest, size: u64) -> Attempt<()> {
        let presence = self.scrubber.blob_presence(self.name, &digest).await?;
        // Renewing the link keeps garbage collection from removing it before the manifest is there.
        if presence == ContentPresence::Stored
            && self.engine.content.renewed_link(self.name, &digest).await?.is_some()
        {
            return Ok(());
        }
        let is_lost = presence == ContentPresence::Lost;
        if !self.options.is_dry_run {
            if is_lost {
                self.upload(digest, size).await?;
                self.scrubber.settle_repaired(self.name, &digest).await?;
            } else if !self.engine.mount_blob(&self.cx, self.name, &digest, None).await? {
                self.upload(digest, size).await?;
            }
        }
        let repaired = usize::from(is_lost);
        *self.restored.lock() +=
            RestoredContent { blobs: 1, bytes: size, repaired, ..Default::default() };
        Ok(())
    }

    /// Uploads a blob from the backup.
    async fn upload(&self, digest: Digest, size: u64) -> Attempt<()> {
        let content = self.files.open(&content_file(&digest)).await?;
        let content = content.ok_or_else(|| not_in_backup(&digest))?;
        let upload = self.engine.open_upload(&self.cx, self.name, digest.algorithm()).await?;
        let chunk = UploadChunk {
            at: None,
            length: Some(size),
            stream: content.map_err(Into::into).boxed(),
        };
        if let Err(error) =
            self.engine.finish_upload(&self.cx, self.name, upload, chunk, &digest).await
        {
            // The upload may be gone already.
            self.engine.cancel_upload(&self.cx, self.name, upload).await.ok();
            return Err(error.into());
        }
        Ok(())
    }
}

#[boxed]
impl GraphSource for RepositoryRestore<'_> {
    type Error = RestoreFailure;

    async fn manifest(&self, listed: &Descriptor) -> Attempt<Option<GraphManifest>> {
        // An index may list a manifest that was only uploaded as a blob.
        if !self.manifests.contains_key(&listed.digest)
            && let Some((size, done)) = self.blobs.get(&listed.digest)
        {
            done.get_or_try_init(|| self.restore_blob(listed.digest, *size)).await?;
        }
        let has_failed = self.restored.lock().failures.iter().any(|(of, _)| *of == listed.digest);
        Ok(if has_failed { None } else { self.read(listed.digest).await? })
    }
}

/// Content of the backup counts as present only after this restore has checked it: the metadata may
/// have it although its bytes are lost.
#[boxed]
impl<S: GraphSource<Error = RestoreFailure>> GraphDestination<S> for RepositoryRestore<'_> {
    type Error = RestoreFailure;

    async fn manifest_state(&self, digest: &Digest) -> Attempt<DestinationState> {
        Ok(self.manifests.get(digest).is_some_and(|(_, done)| done.initialized()).into())
    }

    async fn blob_state(&self, digest: &Digest) -> Attempt<DestinationState> {
        let blob = self.blobs.get(digest).map(|(_, done)| done);
        let is_present = match blob.or_else(|| self.manifests.get(digest).map(|(_, done)| done)) {
            Some(done) => done.initialized(),
            None => {
                self.scrubber.blob_presence(self.name, digest).await? == ContentPresence::Stored
            }
        };
        Ok(is_present.into())
    }

    async fn copy_blob(&self, _: &S, blob: &Descriptor) -> Attempt<bool> {
        if let Some((size, done)) = self.blobs.get(&blob.digest) {
            done.get_or_try_init(|| self.restore_blob(blob.digest, *size)).await?;
        } else if self.manifests.contains_key(&blob.digest) {
            // The content of an artifact may be a manifest.
            self.restore(blob.digest).await?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Attempt<()> {
        let Some((entries, done)) = self.manifests.get(&manifest.digest) else { return Ok(()) };
        done.get_or_try_init(|| self.restore_manifest(manifest, entries)).await.map(drop)
    }
}

fn not_in_backup(digest: &Digest) -> Error {
    Error::damaged(format!("blob {digest}"), "the backup does not have it")
}

/// Why something could not be restored.
enum RestoreFailure {
    /// The backup lacks a part of the image, or the registry refuses it. Others can still be
    /// restored.
    Image(String),
    /// The registry's store cannot be used.
    Store(Error),
}

impl From<Error> for RestoreFailure {
    fn from(error: Error) -> Self {
        match error {
            // Only the backup is read as files here.
            Error::Damaged { .. } | Error::File { .. } => Self::Image(chain(&error).to_string()),
            error => Self::Store(error),
        }
    }
}

impl From<GraphError> for RestoreFailure {
    fn from(error: GraphError) -> Self {
        match error {
            GraphError::BlobMissing { blob, .. } => not_in_backup(&blob).into(),
            error => Self::Image(chain(&error).to_string()),
        }
    }
}

impl From<zot_contract::RegistryError> for RestoreFailure {
    fn from(error: zot_contract::RegistryError) -> Self {
        match error {
            zot_contract::RegistryError::Unavailable { what, retry_after, source } => {
                Self::Store(Error::Unavailable { what, retry_after, source })
            }
            error => Self::Image(chain(&error).to_string()),
        }
    }
}

type Attempt<T> = std::result::Result<T, RestoreFailure>;
