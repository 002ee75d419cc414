//! Verifies the content of backups against its digests.

use std::collections::{BTreeMap, HashSet};

use futures::{StreamExt, TryStreamExt, stream};
use zot_macros::boxed;
use zot_oci::{Digest, DigestHasher};
use zot_ports::{Error, Result, backups::BackupFiles, drivers::Progress};
use zot_runtime::telemetry::chain;

use super::{
    BackupName, BackupRecord,
    record::{content_file, read_repository},
    shown::image_name,
};

/// Files read at a time.
const READS_AT_A_TIME: usize = 4;

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CheckedBackups {
    /// How many files were read.
    pub files: usize,
    /// Their bytes.
    pub bytes: u64,
    /// Damaged and missing files.
    pub damaged: Vec<DamagedCopy>,
}

/// A file of a backup that is damaged or missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DamagedCopy {
    /// The content.
    pub digest: Digest,
    /// The damage.
    pub reason: String,
    /// A backup that needs it.
    pub backup: BackupName,
    /// The image or repository that has it there.
    pub of: String,
}

/// Content that a check reads, with what needs it.
struct NeededContent {
    size: u64,
    backup: BackupName,
    of: String,
}

impl CheckedBackups {
    /// Reads all content of some backups. What the registry could not read when the backup was made
    /// is not reported again.
    #[boxed]
    pub async fn read(
        files: &dyn BackupFiles,
        backups: &[(BackupName, BackupRecord)],
        progress: Progress<'_>,
    ) -> Result<Self> {
        let (needed, mut checked) = needed(files, backups).await?;
        let all: u64 = needed.values().map(|content| content.size).sum();
        let reading = stream::iter(needed).map(|(digest, content)| async move {
            (digest, flaw(files, &digest, content.size).await, content)
        });
        let mut reading = std::pin::pin!(reading.buffer_unordered(READS_AT_A_TIME));
        while let Some((digest, flaw, NeededContent { size, backup, of })) = reading.next().await {
            checked.files += 1;
            checked.bytes += size;
            progress(checked.bytes as usize, all as usize);
            if let Some(reason) = flaw? {
                checked.damaged.push(DamagedCopy { digest, reason, backup, of });
            }
        }
        checked
            .damaged
            .sort_by(|one, other| (&one.backup, &one.of).cmp(&(&other.backup, &other.of)));
        Ok(checked)
    }

    /// Removes damaged files, so that the next backup copies them again.
    #[boxed]
    pub async fn remove_damaged(&self, files: &dyn BackupFiles) -> Result<()> {
        for damaged in &self.damaged {
            files.remove(&content_file(&damaged.digest)).await?;
        }
        files.sync().await
    }
}

/// The content of backups, and records that are damaged.
async fn needed(
    files: &dyn BackupFiles,
    backups: &[(BackupName, BackupRecord)],
) -> Result<(BTreeMap<Digest, NeededContent>, CheckedBackups)> {
    let mut needed = BTreeMap::new();
    let mut checked = CheckedBackups::default();
    let mut seen = HashSet::new();
    for (name, backup) in backups {
        let lost: HashSet<&str> =
            backup.incomplete.iter().map(|image| image.lacks.as_str()).collect();
        let mut need = |digest: Digest, size, of: String| {
            if !lost.contains(digest.to_string().as_str()) {
                needed.entry(digest).or_insert_with(|| NeededContent {
                    size,
                    backup: name.clone(),
                    of,
                });
            }
        };
        need(backup.users.digest, backup.users.size, "the user records".to_owned());
        if let Some(content) = &backup.image_use {
            need(content.digest, content.size, "the images in use".to_owned());
        }
        if let Some(projects) = &backup.projects {
            need(projects.digest, projects.size, "the projects".to_owned());
        }
        // Backups share the records of repositories that did not change.
        for repository in
            backup.repositories.iter().filter(|repository| seen.insert(repository.record.digest))
        {
            match read_repository(files, repository).await {
                Ok(record) => {
                    record.manifests.iter().for_each(|entry| {
                        need(entry.digest, entry.size, image_name(&repository.name, entry))
                    });
                    record
                        .blobs
                        .iter()
                        .for_each(|blob| need(blob.digest, blob.size, repository.name.to_string()));
                }
                Err(error @ Error::Damaged { .. }) => checked.damaged.push(DamagedCopy {
                    digest: repository.record.digest,
                    reason: chain(&error).to_string(),
                    backup: name.clone(),
                    of: repository.name.to_string(),
                }),
                Err(error) => return Err(error),
            }
        }
    }
    Ok((needed, checked))
}

/// The damage of a file, if there is any.
async fn flaw(files: &dyn BackupFiles, digest: &Digest, size: u64) -> Result<Option<String>> {
    let Some(mut content) = files.open(&content_file(digest)).await? else {
        return Ok(Some("it is missing".to_owned()));
    };
    let mut hasher = DigestHasher::new(digest.algorithm());
    let mut bytes = 0;
    loop {
        match content.try_next().await {
            Ok(Some(piece)) => {
                bytes += piece.len() as u64;
                hasher.update(&piece);
            }
            Ok(None) if bytes != size => {
                return Ok(Some(format!("it has {bytes} bytes instead of {size}")));
            }
            Ok(None) => {
                return Ok((hasher.finish() != *digest)
                    .then(|| "its content does not match its digest".to_owned()));
            }
            Err(error @ (Error::Damaged { .. } | Error::File { .. })) => {
                return Ok(Some(chain(&error).to_string()));
            }
            Err(error) => return Err(error),
        }
    }
}
