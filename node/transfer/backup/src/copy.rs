//! Copies listed content to the backup files, except what an earlier backup has stored.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;
use futures::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use zot_oci::{Descriptor, Digest, DigestAlgorithm, RepositoryName};
use zot_ports::{
    Error, Result,
    backups::{
        BackupFiles, FORMAT_VERSION, FORMAT_WITH_BLAKE3, FORMAT_WITH_PROJECTS,
        FORMAT_WITHOUT_BLAKE3, encode, from_bytes,
    },
    blobs::{BlobStore, in_memory},
    drivers::Progress,
};
use zot_runtime::{tasks::spawn, telemetry::chain};

use super::{
    ContentPart, KeptBytes,
    files::{Flaw, checked},
    gathered::GatheredRepository,
    incomplete::find_incomplete,
    part::FoundBytes,
    record::{
        BackedUpRepository, BackupName, BackupRecord, UserRows, content_file, described, names,
    },
    shown::write_index,
};

/// Files copied at a time. Disks make several durable at once, and remote stores serve many
/// requests as fast as one.
const COPIES_AT_A_TIME: usize = 16;

/// Finds the blob store of a repository.
pub type BlobsOf<'a> = &'a (dyn Fn(&RepositoryName) -> Arc<dyn BlobStore> + Send + Sync);

/// Writes one backup.
pub struct BackupWriter {
    files: Arc<dyn BackupFiles>,
    name: BackupName,
    /// The content that the files have, or will have once the copies in progress have ended.
    known: HashMap<Digest, KnownContent>,
    record: BackupRecord,
    users: UserRows,
    projects: UserRows,
    image_use: UserRows,
    repository: Option<GatheredRepository>,
    /// Repositories with images that name absent blobs.
    doubtful: HashSet<RepositoryName>,
    copying: FuturesUnordered<BoxFuture<'static, Result<CopiedFile>>>,
    /// Content that the registry could not read, with the reasons.
    lost: HashMap<Digest, String>,
    copied: CopiedContent,
}

/// Content of the backup's files.
struct KnownContent {
    size: u64,
    /// Whether this backup refers to it.
    is_counted: bool,
}

/// The result of a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopiedContent {
    /// How many files were copied.
    pub files: usize,
    /// Their bytes.
    pub bytes: u64,
}

/// The outcome of one copy.
struct CopiedFile {
    digest: Digest,
    size: u64,
    /// Why the registry could not read it, if it could not.
    flaw: Option<String>,
}

impl BackupWriter {
    /// Begins a backup. `source` names the registry for people, and `origin` identifies it.
    pub async fn begin(
        files: Arc<dyn BackupFiles>,
        source: String,
        origin: String,
    ) -> Result<Self> {
        let taken = names(files.as_ref()).await?;
        let mut known = HashMap::new();
        for algorithm in DigestAlgorithm::ALL {
            for (name, size) in files.list(&format!("blobs/{algorithm}")).await? {
                if let Ok(digest) = format!("{algorithm}:{name}").parse() {
                    known.insert(digest, KnownContent { size, is_counted: false });
                }
            }
        }
        let users = described(Digest::sha256(b""), 0);
        let record = BackupRecord {
            version: FORMAT_WITHOUT_BLAKE3,
            source,
            origin: Some(origin),
            bytes: 0,
            repositories: Vec::new(),
            users,
            projects: None,
            image_use: None,
            incomplete: Vec::new(),
        };
        Ok(Self {
            files,
            name: BackupName::next(&taken, SystemTime::now()),
            known,
            record,
            users: UserRows::new(),
            projects: UserRows::new(),
            image_use: UserRows::new(),
            repository: None,
            doubtful: HashSet::new(),
            copying: FuturesUnordered::new(),
            lost: HashMap::new(),
            copied: CopiedContent::default(),
        })
    }

    /// The bytes that some parts would add to the files. Fails if there is no room for them.
    pub async fn check_room(
        &self,
        parts: impl Iterator<Item = Result<ContentPart>>,
    ) -> Result<u64> {
        let mut missing = 0;
        let mut seen = HashSet::new();
        for part in parts {
            if let ContentPart::Manifest { content, .. } | ContentPart::Blob { content, .. } = part?
                && !self.has(&content)
                && seen.insert(content.digest)
            {
                missing += content.size;
            }
        }
        match self.files.room().await? {
            Some(room) if room < missing => {
                let [missing, room] = [missing, room].map(|bytes| bytes / 1_000_000);
                Err(Error::backups(
                    self.files.location(),
                    format!("this one needs {missing} MB more, and {room} MB are free"),
                ))
            }
            _ => Ok(missing),
        }
    }

    fn has(&self, content: &Descriptor) -> bool {
        self.known.get(&content.digest).is_some_and(|known| known.size == content.size)
    }

    /// Copies the listed parts, and describes them as a backup. Reports how many of `missing` bytes
    /// were copied.
    pub async fn copy(
        mut self,
        parts: impl Iterator<Item = Result<ContentPart>> + Send,
        blobs_of: BlobsOf<'_>,
        missing: u64,
        progress: Progress<'_>,
    ) -> Result<(BackupName, BackupRecord, CopiedContent)> {
        for part in parts {
            self.take(part?, blobs_of)?;
            while self.copying.len() >= COPIES_AT_A_TIME {
                self.settle_one().await?;
            }
            progress(self.copied.bytes as usize, missing.max(self.copied.bytes) as usize);
        }
        self.end_repository()?;
        let users = encode(&self.users)?;
        self.record.users = self.store(users);
        if !self.projects.is_empty() {
            // An earlier release would take their file for garbage.
            let projects = encode(&self.projects)?;
            self.record.projects = Some(self.store(projects));
            self.record.version = FORMAT_WITH_PROJECTS;
        }
        if !self.image_use.is_empty() {
            let image_use = encode(&self.image_use)?;
            self.record.image_use = Some(self.store(image_use));
            self.record.version = FORMAT_VERSION;
        }
        while !self.copying.is_empty() {
            self.settle_one().await?;
            progress(self.copied.bytes as usize, missing.max(self.copied.bytes) as usize);
        }
        let doubtful =
            self.record.repositories.iter().filter(|repository| {
                !self.lost.is_empty() || self.doubtful.contains(&repository.name)
            });
        self.record.incomplete =
            find_incomplete(self.files.as_ref(), doubtful.collect(), &self.lost).await?;
        // First the content, then what refers to it.
        self.files.sync().await?;
        self.files.write(&self.name.file(), from_bytes(encode(&self.record)?)).await?;
        write_index(&self.files, &self.record).await?;
        self.files.sync().await?;
        Ok((self.name, self.record, self.copied))
    }

    fn take(&mut self, part: ContentPart, blobs_of: BlobsOf<'_>) -> Result<()> {
        match part {
            ContentPart::User { name, record } => {
                // The first store has the users.
                self.users.entry(name.to_string()).or_insert(record);
            }
            ContentPart::ImageUse { key, value } => {
                self.image_use.entry(key).or_insert(value);
            }
            ContentPart::Project { key, value } => {
                self.projects.entry(key).or_insert(value);
            }
            ContentPart::Repository { name, private_upstream } => {
                self.end_repository()?;
                let blobs_of = blobs_of(&name);
                self.repository = Some(GatheredRepository::new(name, blobs_of, private_upstream));
            }
            ContentPart::Manifest { content, pushed, bytes } => {
                if let Some(repository) = &mut self.repository {
                    repository.note_needs(&content, &bytes)?;
                    repository.manifests.insert(content.digest, (content.clone(), pushed));
                }
                self.add(&content, bytes)?;
            }
            ContentPart::Tag { tag, manifest, pushed } => {
                if let Some(repository) = &mut self.repository {
                    repository.tags.entry(manifest).or_default().push((tag, pushed));
                }
            }
            ContentPart::Blob { content, bytes } => {
                // Garbage, and the layers of images that are being pushed, are left out.
                if let Some(repository) =
                    self.repository.as_mut().filter(|repository| repository.names(&content.digest))
                {
                    repository.blobs.insert(content.digest, content.clone());
                    self.add(&content, bytes)?;
                }
            }
            ContentPart::End => {}
        }
        Ok(())
    }

    /// Counts content for this backup. Returns whether it has to be copied.
    fn count(&mut self, content: &Descriptor) -> bool {
        if content.digest.algorithm() == DigestAlgorithm::Blake3 {
            self.record.version = FORMAT_WITH_BLAKE3;
        }
        let is_new = !self.has(content);
        let counted = KnownContent { size: content.size, is_counted: true };
        let before = self.known.insert(content.digest, counted).filter(|before| before.is_counted);
        if before.is_none() {
            self.record.bytes += content.size;
        }
        is_new
    }

    /// Copies content of the current repository, unless the files have it.
    fn add(&mut self, content: &Descriptor, bytes: KeptBytes) -> Result<()> {
        if !self.count(content) {
            return Ok(());
        }
        let Some(GatheredRepository { name, blobs_of, .. }) = &self.repository else {
            return Ok(());
        };
        let blobs = Arc::clone(blobs_of);
        let files = Arc::clone(&self.files);
        let found = bytes.find(name, &content.digest)?;
        self.begin_copy(copy_content(files, blobs, content.digest, content.size, found));
        Ok(())
    }

    /// Stores content that this backup has made.
    fn store(&mut self, bytes: Bytes) -> Descriptor {
        let content = described(Digest::sha256(&bytes), bytes.len() as u64);
        if self.count(&content) {
            let (files, Descriptor { digest, size, .. }) =
                (Arc::clone(&self.files), content.clone());
            let storing = async move {
                files.write(&content_file(&digest), from_bytes(bytes)).await.map(|()| CopiedFile {
                    digest,
                    size,
                    flaw: None,
                })
            };
            self.begin_copy(storing);
        }
        content
    }

    /// Copies in a task of its own, so that several cores hash.
    fn begin_copy(&mut self, copy: impl Future<Output = Result<CopiedFile>> + Send + 'static) {
        let copying = spawn(copy);
        self.copying.push(
            async move { copying.await.map_err(|error| Error::Interrupted(error.into()))? }.boxed(),
        );
    }

    async fn settle_one(&mut self) -> Result<()> {
        if let Some(CopiedFile { digest, size, flaw }) = self.copying.next().await.transpose()? {
            match flaw {
                None => {
                    self.copied.files += 1;
                    self.copied.bytes += size;
                }
                Some(flaw) => {
                    self.lost.insert(digest, flaw);
                }
            }
        }
        Ok(())
    }

    fn end_repository(&mut self) -> Result<()> {
        let Some(repository) = self.repository.take() else { return Ok(()) };
        if repository.lacks_blobs() {
            self.doubtful.insert(repository.name.clone());
        }
        let (name, record) = repository.into_record();
        let tags = record.tags();
        let record = self.store(encode(&record)?);
        self.record.repositories.push(BackedUpRepository { name, tags, record });
        Ok(())
    }
}

/// Copies content and checks its digest. What cannot be read is read a second time, since the
/// memory or the network may have been at fault.
async fn copy_content(
    files: Arc<dyn BackupFiles>,
    blobs: Arc<dyn BlobStore>,
    digest: Digest,
    size: u64,
    found: FoundBytes,
) -> Result<CopiedFile> {
    let mut last = None;
    for _ in 0..2 {
        let content = match &found {
            FoundBytes::InMemory(bytes) => Ok(from_bytes(bytes.clone())),
            FoundBytes::Stored(_) if size == 0 => Ok(stream::empty().boxed()),
            FoundBytes::Stored(at) => blobs.read_original(at, size).await.map(in_memory),
        };
        let flaw = Flaw::default();
        let failure = match content {
            Err(error) => error,
            Ok(content) => match files
                .write(&content_file(&digest), checked(content, digest, flaw.clone()))
                .await
            {
                Ok(()) => return Ok(CopiedFile { digest, size, flaw: None }),
                Err(error) => flaw.lock().take().ok_or(error)?,
            },
        };
        // Without a response from the store, nothing is known about its content.
        if !matches!(failure, Error::Damaged { .. } | Error::File { .. }) {
            return Err(failure);
        }
        last = Some(chain(&failure).to_string());
    }
    Ok(CopiedFile { digest, size, flaw: last })
}
