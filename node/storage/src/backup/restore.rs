//! Restores repositories and users from a backup.
//!
//! A restore adds what is missing and removes nothing. A tag that a client has pushed since keeps
//! its manifest, unless the caller wants it replaced. Content counts as missing also if the
//! metadata has it and the store has lost its bytes. A restore is safe to repeat, and to run beside
//! clients and other processes: every step is an ordinary push.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ops::AddAssign,
};

use futures::{StreamExt, TryStreamExt, stream};
use prost::Message as _;
use tokio::sync::OnceCell;
use zot_contract::{
    Blobs as _, CallContext, CallSubject, RequestId, UploadChunk, Uploads as _, UserName,
};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, Manifest, RepositoryName, Tag};

use super::{
    BackupFiles, BackupRecord, PushOrigin, RepositoryRecord,
    part::decoded,
    record::{UserRows, content_file, decode, media_type, read_content, tag_of},
    tagged::reachable_from_tags,
};
use crate::{
    Engine, Error, Result,
    cleanup::AUDITED,
    engine::RestoredManifest,
    error::chain,
    metadata::{
        CommitOutcome, RowCondition, RowKey, Transaction,
        rows::user::{UserRow, record},
    },
    scrub::ContentPresence,
};

/// The user who restored content, in the history of tags and in logs.
const COMMAND_LINE: &str = "zot restore";

/// Manifests, and blobs of each, that are restored at a time.
const MANIFESTS_AT_A_TIME: usize = 8;
const BLOBS_AT_A_TIME: usize = 4;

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
    files: &'a dyn BackupFiles,
    name: &'a RepositoryName,
    options: RestoreOptions,
    cx: CallContext,
    /// The blobs of the repository in the backup, each with its size and a cell that is set once it
    /// is restored. Images share blobs.
    blobs: HashMap<Digest, (u64, OnceCell<()>)>,
    /// The entries of each manifest: one for each of its tags.
    entries: BTreeMap<Digest, Vec<Descriptor>>,
}

impl Engine {
    /// Restores a repository, as far as it lacks content.
    #[boxed]
    pub async fn restore_repository(
        &self,
        files: &dyn BackupFiles,
        name: &RepositoryName,
        backup: &RepositoryRecord,
        options: RestoreOptions,
    ) -> Result<RestoredContent> {
        let mut entries: BTreeMap<Digest, Vec<Descriptor>> = BTreeMap::new();
        backup
            .manifests
            .iter()
            .for_each(|entry| entries.entry(entry.digest).or_default().push(entry.clone()));
        let blobs =
            backup.blobs.iter().map(|blob| (blob.digest, (blob.size, OnceCell::new()))).collect();
        let cx = CallContext::new(CallSubject::of_name(COMMAND_LINE), RequestId::new(COMMAND_LINE));
        let restore = RepositoryRestore { engine: self, files, name, options, cx, blobs, entries };
        let mut restored = restore.run().await?;
        if !restored.failures.is_empty() {
            let reachable = reachable_from_tags(files, backup).await?;
            (restored.failures, restored.untagged_failures) =
                restored.failures.into_iter().partition(|(digest, _)| reachable.contains(digest));
        }
        if let Some(projector) = self.content.projector.as_ref().filter(|_| !options.is_dry_run) {
            projector.repair_layout(name).await?;
        }
        Ok(restored)
    }

    /// Restores the user records who have none. Their browser sessions stay ended. Returns how
    /// many.
    #[boxed]
    pub async fn restore_users(
        &self,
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
            let key = RowKey::User(name);
            if options.is_dry_run {
                restored += usize::from(self.content.metadata.get(&key).await?.is_none());
                continue;
            }
            let row = UserRow::decode(decoded(&row)?)
                .map_err(|error| Error::damaged(format!("row of {key:?} in the backup"), error))?;
            let mut user = record(row, &key)?;
            (user.sessions, user.sessions_valid_from_unix_ms) =
                (Vec::new(), self.content.wall.unix_ms());
            let mut addition = Transaction::new();
            addition.put(key, RowCondition::Absent, UserRow::from(&user).encode_to_vec());
            restored += usize::from(
                self.content.metadata.commit(addition).await? == CommitOutcome::Committed,
            );
        }
        Ok(restored)
    }

    /// Whether other processes can have the same repositories, because the metadata is in a
    /// service.
    pub fn is_shared(&self) -> bool {
        !self.content.has_local_metadata()
    }
}

impl RepositoryRestore<'_> {
    async fn run(&self) -> Result<RestoredContent> {
        let mut restored = RestoredContent::default();
        let mut later: HashMap<Digest, Vec<Digest>> = HashMap::new();
        let digests: Vec<Digest> = self.entries.keys().copied().collect();
        let restoring = stream::iter(digests)
            .map(|digest| async move { (digest, self.restore(digest, false).await) });
        let mut restoring = std::pin::pin!(restoring.buffer_unordered(MANIFESTS_AT_A_TIME));
        while let Some((digest, outcome)) = restoring.next().await {
            match outcome? {
                ManifestRestoreOutcome::Done(some) => restored += some,
                ManifestRestoreOutcome::Needs(others) => {
                    later.insert(digest, others);
                }
            }
        }
        // Manifests that others need come first.
        let (mut left, mut seen): (Vec<Digest>, HashSet<Digest>) =
            (later.keys().copied().collect(), HashSet::new());
        while let Some(digest) = left.last().copied() {
            if seen.insert(digest) {
                left.extend(
                    later
                        .get(&digest)
                        .into_iter()
                        .flatten()
                        .filter(|other| later.contains_key(other) && !seen.contains(other)),
                );
                continue;
            }
            left.pop();
            if later.remove(&digest).is_some()
                && let ManifestRestoreOutcome::Done(some) = self.restore(digest, true).await?
            {
                restored += some;
            }
        }
        restored.tags.sort_unstable();
        restored.kept.sort_unstable();
        restored.failures.sort();
        Ok(restored)
    }

    /// Restores a manifest with its blobs and tags. Unless the manifests that it needs are there,
    /// only returns these.
    async fn restore(
        &self,
        digest: Digest,
        others_are_there: bool,
    ) -> Result<ManifestRestoreOutcome> {
        match self.try_restore(digest, others_are_there).await {
            Ok(restored) => Ok(restored),
            Err(RestoreFailure::Image(reason)) => {
                Ok(ManifestRestoreOutcome::Done(RestoredContent {
                    failures: vec![(digest, reason)],
                    ..RestoredContent::default()
                }))
            }
            Err(RestoreFailure::Store(error)) => Err(error),
        }
    }

    async fn try_restore(
        &self,
        digest: Digest,
        others_are_there: bool,
    ) -> Attempt<ManifestRestoreOutcome> {
        let entries = self.entries.get(&digest).map(Vec::as_slice).unwrap_or_default();
        let Some(entry) = entries.first() else {
            return Ok(ManifestRestoreOutcome::Done(RestoredContent::default()));
        };
        let (bytes, media_type) = (read_content(self.files, &digest).await?, media_type(entry)?);
        let manifest = Manifest::parse_served(&media_type, &bytes)
            .map_err(|error| Error::damaged(format!("manifest {digest}"), error))?;
        let named = manifest
            .blobs
            .iter()
            .chain(&manifest.non_distributable)
            .chain(&manifest.children)
            .map(|content| content.digest);
        let (others, mut blobs): (Vec<Digest>, Vec<Digest>) =
            named.partition(|named| self.entries.contains_key(named));
        if !others.is_empty() && !others_are_there {
            return Ok(ManifestRestoreOutcome::Needs(others));
        }
        self.check_blobs_outside_backup(&manifest).await?;
        blobs.sort_unstable();
        blobs.dedup();
        let mut restored = RestoredContent::default();
        let restoring = stream::iter(blobs)
            .map(|blob| self.restore_blob(blob))
            .buffer_unordered(BLOBS_AT_A_TIME);
        for some in restoring.try_collect::<Vec<_>>().await? {
            restored += some;
        }
        let presence = self.engine.content.manifest_presence(self.name, &digest).await?;
        let manifest = RestoredManifest { digest, media_type, bytes };
        self.restore_tags(&manifest, entries, &mut restored).await?;
        if presence != ContentPresence::Stored {
            if restored.tags.is_empty() && !self.options.is_dry_run {
                self.push(&manifest, entry, None).await?;
            }
            restored.manifests += 1;
            restored.repaired += usize::from(presence == ContentPresence::Lost);
        }
        Ok(ManifestRestoreOutcome::Done(restored))
    }

    /// Fails if a manifest needs a blob that neither the backup nor the registry has.
    async fn check_blobs_outside_backup(&self, manifest: &Manifest) -> Attempt<()> {
        for digest in manifest.blobs.iter().map(|blob| &blob.digest) {
            if !self.blobs.contains_key(digest)
                && !self.entries.contains_key(digest)
                && self.engine.content.blob_presence(self.name, digest).await?
                    != ContentPresence::Stored
            {
                return Err(not_in_backup(digest).into());
            }
        }
        Ok(())
    }

    async fn restore_tags(
        &self,
        manifest: &RestoredManifest,
        entries: &[Descriptor],
        restored: &mut RestoredContent,
    ) -> Attempt<()> {
        for (entry, tag) in entries.iter().filter_map(|entry| Some((entry, tag_of(entry)?))) {
            let is_free = match self.engine.content.tagged_digest(self.name, &tag).await? {
                Some(digest) if digest == manifest.digest => continue,
                Some(_) => self.options.replaces_tags,
                None => true,
            };
            let is_restored = is_free
                && (self.options.is_dry_run || self.push(manifest, entry, Some(&tag)).await?);
            if is_restored { &mut restored.tags } else { &mut restored.kept }.push(tag);
        }
        Ok(())
    }

    async fn push(
        &self,
        manifest: &RestoredManifest,
        entry: &Descriptor,
        tag: Option<&Tag>,
    ) -> Attempt<bool> {
        let with_rule = tag.map(|tag| (tag, self.options.replaces_tags));
        let is_pushed = self
            .engine
            .push_restored(&self.cx, self.name, manifest, &PushOrigin::of(entry), with_rule)
            .await?;
        if let Some(tag) = tag.filter(|_| is_pushed) {
            tracing::info!(target: AUDITED, repository = %self.name, %tag, digest = %manifest.digest, "restored a tag from a backup");
        }
        Ok(is_pushed)
    }

    /// Restores a blob of the backup, unless the repository has it. Only the first image that needs
    /// a blob counts it.
    async fn restore_blob(&self, digest: Digest) -> Attempt<RestoredContent> {
        let mut restored = RestoredContent::default();
        if let Some((size, done)) = self.blobs.get(&digest) {
            let result = &mut restored;
            let restoring = async move {
                self.restore_blob_once(digest, *size).await.map(|some| *result = some)
            };
            done.get_or_try_init(|| restoring).await?;
        }
        Ok(restored)
    }

    async fn restore_blob_once(&self, digest: Digest, size: u64) -> Attempt<RestoredContent> {
        let presence = self.engine.content.blob_presence(self.name, &digest).await?;
        // `has_blob` also keeps garbage collection from removing it before the manifest is there.
        if presence == ContentPresence::Stored && self.engine.has_blob(self.name, &digest).await? {
            return Ok(RestoredContent::default());
        }
        let is_lost = presence == ContentPresence::Lost;
        let repaired = usize::from(is_lost);
        let restored = RestoredContent { blobs: 1, bytes: size, repaired, ..Default::default() };
        if self.options.is_dry_run {
            return Ok(restored);
        }
        if is_lost {
            self.upload(digest, size).await?;
            self.engine.content.settle_repaired(self.name, &digest).await?;
        } else if !self.engine.mount_blob(&self.cx, self.name, &digest, None).await? {
            self.upload(digest, size).await?;
        }
        Ok(restored)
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

fn not_in_backup(digest: &Digest) -> Error {
    Error::damaged(format!("blob {digest}"), "the backup does not have it")
}

/// The outcome for one manifest.
enum ManifestRestoreOutcome {
    Done(RestoredContent),
    /// These manifests have to be restored first.
    Needs(Vec<Digest>),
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
            Error::Damaged { .. } | Error::File { .. } => Self::Image(chain(&error)),
            error => Self::Store(error),
        }
    }
}

impl From<zot_contract::RegistryError> for RestoreFailure {
    fn from(error: zot_contract::RegistryError) -> Self {
        match error {
            zot_contract::RegistryError::Unavailable { what, retry_after, source } => {
                Self::Store(Error::Unavailable { what, retry_after, source })
            }
            error => Self::Image(chain(&error)),
        }
    }
}

type Attempt<T> = std::result::Result<T, RestoreFailure>;
