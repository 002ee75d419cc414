//! The files that describe backups. Their format is versioned, and other tools can read it: see
//! `docs/operations/backup-and-disaster-recovery.md`.

use std::{
    fmt,
    str::FromStr,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use zot_graph::GraphManifest;
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, MediaType, RepositoryName, Tag, media_types};
use zot_ports::{
    Error, Result,
    backups::{BACKUPS, BackupFiles, FORMAT_VERSION, VersionedFile, decode, newer},
};
use zot_runtime::telemetry::chain;
use zot_storage::REFERENCE_NAME;
use zot_timing::unix_ms;

/// The annotations that say when and by whom a tag or manifest was pushed, and that it is a copy
/// from an upstream.
const PUSHED: &str = "dev.zotregistry.backup.pushed";
const PUSHED_BY: &str = "dev.zotregistry.backup.pushed-by";
const COPIED: &str = "dev.zotregistry.backup.copied";

/// The annotations that say that the push time is no estimate, and that the manifest stays without a
/// tag.
const EXACT: &str = "dev.zotregistry.backup.pushed-exact";
const PINNED: &str = "dev.zotregistry.backup.pinned";

/// The media type of content whose type does not matter.
pub(super) const BYTES: &str = "application/octet-stream";

/// How far a name may be ahead of the time and still delay the next. A later one is from a wrong
/// clock.
const AHEAD_MAX_SECONDS: u64 = 60;

/// The name of a backup: the time at which it began, like `2026-12-22T21-41-08Z`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupName(String);

impl BackupName {
    pub(super) fn at(time: SystemTime) -> Self {
        Self(humantime::format_rfc3339_seconds(time).to_string().replace(':', "-"))
    }

    /// Returns the name of a backup that begins `now`. Backups in quick succession take the following
    /// seconds, so the name must also sort after those, even if `--keep` has freed an earlier one.
    pub(super) fn next(taken: &[Self], now: SystemTime) -> Self {
        let after = |seconds| Self::at(now + Duration::from_secs(seconds));
        let last = (0..=AHEAD_MAX_SECONDS).rfind(|seconds| taken.contains(&after(*seconds)));
        let mut seconds = last.unwrap_or(0);
        while taken.contains(&after(seconds)) {
            seconds += 1;
        }
        after(seconds)
    }

    /// The name of the file that describes the backup.
    pub(super) fn file(&self) -> String {
        format!("{BACKUPS}/{self}.json")
    }

    pub(super) fn of_file(file: &str) -> Option<Self> {
        file.strip_suffix(".json")?.parse().ok()
    }
}

impl FromStr for BackupName {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let is_like = |(found, pattern): (u8, u8)| {
            if pattern == b'0' { found.is_ascii_digit() } else { found == pattern }
        };
        let pattern = b"0000-00-00T00-00-00Z";
        if text.len() == pattern.len() && text.bytes().zip(*pattern).all(is_like) {
            Ok(Self(text.to_owned()))
        } else {
            Err(format!(
                "`{}` is not the name of a backup, like 2026-12-22T21-41-08Z",
                text.escape_debug()
            ))
        }
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// One backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRecord {
    /// The version of the format.
    pub version: u32,
    /// The stores that were copied, for people.
    pub source: String,
    /// Distinguishes the registry from others with the same source. Earlier releases recorded none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The bytes of all content that the backup refers to.
    pub bytes: u64,
    /// Its repositories, by name.
    pub repositories: Vec<BackedUpRepository>,
    /// The content with the user records.
    pub users: Descriptor,
    /// The content with the projects, roles and robots, if the registry has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub projects: Option<Descriptor>,
    /// The content with the sources of images in use, if the registry has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_use: Option<Descriptor>,
    /// Images that are not whole, because the registry could not read a part of them.
    #[serde(default)]
    pub incomplete: Vec<IncompleteImage>,
}

/// A repository in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackedUpRepository {
    /// Its name.
    #[serde(with = "text")]
    pub name: RepositoryName,
    /// How many tags it has.
    pub tags: usize,
    /// The content with its [`RepositoryRecord`].
    pub record: Descriptor,
}

/// An image that lacks some content in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IncompleteImage {
    /// The repository with the tag or digest.
    pub image: String,
    /// The missing content.
    pub lacks: String,
    /// Why it is missing.
    pub reason: String,
    /// Whether no tag depends on the image. Such damage does not fail the backup.
    #[serde(default)]
    pub untagged: bool,
}

/// The record of a repository: an image index that lists each manifest once for each of its tags,
/// with the blobs of the repository beside them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RepositoryRecord {
    schema_version: u32,
    media_type: String,
    /// The manifests.
    pub manifests: Vec<Descriptor>,
    /// The blobs.
    #[serde(default)]
    pub blobs: Vec<Descriptor>,
    /// The host of the upstream with `clientCredentials` from which the repository has content.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub private_upstream: Option<String>,
}

impl RepositoryRecord {
    pub(super) fn new(manifests: Vec<Descriptor>, blobs: Vec<Descriptor>) -> Self {
        Self {
            schema_version: 2,
            media_type: media_types::OCI_INDEX.to_string(),
            manifests,
            blobs,
            private_upstream: None,
        }
    }

    /// All content of the repository. Manifests with several tags are repeated.
    pub fn contents(&self) -> impl Iterator<Item = &Descriptor> {
        self.manifests.iter().chain(&self.blobs)
    }

    /// How many tags the repository has.
    pub fn tags(&self) -> usize {
        self.manifests.iter().filter(|entry| entry.annotations.contains_key(REFERENCE_NAME)).count()
    }
}

/// The origin of a tag or a manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushOrigin {
    /// When it was pushed, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The user who pushed it; empty if unknown.
    pub user: String,
    /// Whether it was copied from an upstream.
    pub is_copied: bool,
    /// Whether the time is known, instead of estimated. Earlier releases do not say.
    #[serde(default)]
    pub is_exact: bool,
    /// Whether the manifest stays without a tag.
    #[serde(default)]
    pub is_pinned: bool,
}

impl PushOrigin {
    /// Adds the origin, and the tag if there is one, to an entry of a repository's record.
    pub(super) fn annotate(&self, entry: &Descriptor, tag: Option<&str>) -> Descriptor {
        let mut entry = entry.clone();
        let mut add = |name: &str, value: String| entry.annotations.insert(name.to_owned(), value);
        if let Some(tag) = tag {
            add(REFERENCE_NAME, tag.to_owned());
        }
        add(PUSHED, zot_timing::rfc3339_millis(self.unix_ms).to_string());
        if !self.user.is_empty() {
            add(PUSHED_BY, self.user.clone());
        }
        let flags = [(COPIED, self.is_copied), (EXACT, self.is_exact), (PINNED, self.is_pinned)];
        for (name, _) in flags.into_iter().filter(|(_, is_set)| *is_set) {
            add(name, true.to_string());
        }
        entry
    }

    /// Reads the origin from an entry. Without a time, it is as old as possible.
    pub(super) fn from_entry(entry: &Descriptor) -> Self {
        let annotation =
            |name: &str| entry.annotations.get(name).map(String::as_str).unwrap_or_default();
        let time = humantime::parse_rfc3339(annotation(PUSHED)).unwrap_or(SystemTime::UNIX_EPOCH);
        Self {
            unix_ms: unix_ms(time),
            user: annotation(PUSHED_BY).to_owned(),
            is_copied: annotation(COPIED) == "true",
            is_exact: annotation(EXACT) == "true",
            is_pinned: annotation(PINNED) == "true",
        }
    }
}

/// The tag of an entry, if it has one that can be used.
pub(super) fn tag_of(entry: &Descriptor) -> Option<Tag> {
    entry.annotations.get(REFERENCE_NAME)?.parse().ok()
}

/// The user records: the row of each, in base64, by name.
pub(super) type UserRows = std::collections::BTreeMap<String, String>;

/// The name of the file with some content.
pub(super) fn content_file(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm(), digest.hex())
}

/// Describes content that has no type of its own.
pub(super) fn described(digest: Digest, size: u64) -> Descriptor {
    Descriptor {
        media_type: BYTES.to_owned(),
        digest,
        size,
        artifact_type: None,
        annotations: zot_oci::Annotations::new(),
    }
}

/// Reads the descriptions of all backups, the oldest first.
///
/// # Errors
/// Fails if one of them is damaged, or if a newer release wrote it.
#[boxed]
pub async fn read_backups(files: &dyn BackupFiles) -> Result<Vec<(BackupName, BackupRecord)>> {
    let FoundBackups { readable, unreadable } = find_backups(files).await?;
    match unreadable.into_iter().next() {
        Some((_, reason)) => Err(Error::backups(files.location(), reason)),
        None => Ok(readable),
    }
}

/// The backups in a directory or a bucket, the oldest first.
#[derive(Debug, Default)]
pub struct FoundBackups {
    /// Those with their descriptions.
    pub readable: Vec<(BackupName, BackupRecord)>,
    /// Those whose description is damaged or from a newer release, with the reason and the remedy.
    pub unreadable: Vec<(BackupName, String)>,
}

/// Reads the descriptions of all backups. One that is unreadable does not hide the others.
#[boxed]
pub async fn find_backups(files: &dyn BackupFiles) -> Result<FoundBackups> {
    let mut found = FoundBackups::default();
    for name in names(files).await? {
        match read_backup(files, &name).await {
            Ok(record) => found.readable.push((name, record)),
            Err(error @ Error::Damaged { .. }) => {
                let reason = chain(&error).to_string();
                let file = name.file();
                let reason = format!("{reason}; to give this backup up, delete `{file}`");
                found.unreadable.push((name, reason));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

/// The names of all backups, the oldest first.
pub(super) async fn names(files: &dyn BackupFiles) -> Result<Vec<BackupName>> {
    let mut names: Vec<_> = files
        .list(BACKUPS)
        .await?
        .iter()
        .filter_map(|(name, _)| BackupName::of_file(name))
        .collect();
    names.sort_unstable();
    Ok(names)
}

/// Reads the description of a backup.
///
/// # Errors
/// Fails if there is no such backup, if its description is damaged, or if a newer release wrote it.
#[boxed]
pub async fn read_backup(files: &dyn BackupFiles, name: &BackupName) -> Result<BackupRecord> {
    let what = || format!("backup {name}");
    let found = files
        .read(&name.file())
        .await?
        .ok_or_else(|| Error::damaged(what(), "there is no such backup"))?;
    let VersionedFile { version } = decode(&found, what)?;
    if version > FORMAT_VERSION {
        return Err(Error::damaged(what(), newer(version)));
    }
    decode(&found, what)
}

/// Reads the record of a repository, and checks its digest.
#[boxed]
pub async fn read_repository(
    files: &dyn BackupFiles,
    repository: &BackedUpRepository,
) -> Result<RepositoryRecord> {
    let what = || format!("record of repository {} in the backup", repository.name);
    decode(&read_content(files, &repository.record.digest).await?, what)
}

/// Reads small content, and checks its digest.
pub(super) async fn read_content(files: &dyn BackupFiles, digest: &Digest) -> Result<Bytes> {
    let what = || format!("content {digest} in the backup");
    let found = files
        .read(&content_file(digest))
        .await?
        .ok_or_else(|| Error::damaged(what(), "it is missing"))?;
    if Digest::of(digest.algorithm(), &found) == *digest {
        Ok(found)
    } else {
        Err(Error::damaged(what(), "its content does not match its digest"))
    }
}

/// Reads the manifest of an entry.
pub(super) async fn read_manifest(
    files: &dyn BackupFiles,
    entry: &Descriptor,
) -> Result<GraphManifest> {
    let bytes = read_content(files, &entry.digest).await?;
    Ok(GraphManifest::new(entry.digest, media_type(entry)?, bytes)?)
}

/// The media type of an entry, if it is valid.
pub(super) fn media_type(entry: &Descriptor) -> Result<MediaType> {
    entry
        .media_type
        .parse()
        .map_err(|error| Error::damaged(format!("entry of manifest {}", entry.digest), error))
}

/// Writes a value as its text, and checks it when it is read.
pub(super) mod text {
    use std::{fmt::Display, str::FromStr};

    use serde::{Deserialize, Deserializer, Serializer, de::Error as _};

    pub(crate) fn serialize<T: Display, S: Serializer>(
        value: &T,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub(crate) fn deserialize<'de, T: FromStr<Err: Display>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<T, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_sorts_after_that_of_a_backup_a_moment_before() {
        let now = SystemTime::now();
        let after = |seconds| BackupName::at(now + Duration::from_secs(seconds));
        assert_eq!(BackupName::next(&[after(0)], now), after(1));
        assert_eq!(BackupName::next(&[after(1)], now), after(2));
        assert_eq!(BackupName::next(&[after(3600)], now), after(0));
    }
}
