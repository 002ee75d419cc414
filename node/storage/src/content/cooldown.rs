//! Stores how long new upstream images have been in `cooldown`. Only the pull-through cache
//! interprets the records.
//!
//! While the successor of an image waits, clients get the image that is here. So its tag has to
//! stay, whatever retention or a full cache would remove.

use std::collections::HashSet;

use bytes::Bytes;
use prost::Message;
use zot_contract::CallContext;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use super::ContentStore;
use crate::{
    Result, RetentionDecision,
    cleanup::ImageTimes,
    metadata::{CommitOutcome, RowCondition, RowKey, RowRange, Transaction},
};

/// The beginning of the names of all records.
const PREFIX: &str = "cooldown/";
/// Separates the repository and the tag or digest in a name. Neither contains it.
const SEPARATOR: char = '#';
/// Records read at a time.
const PAGE: usize = 1000;

/// The pull-through cache's record of a tag or an upstream image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CooldownRecord {
    /// The cache's own encoding.
    pub record: Bytes,
    /// The time until which the tag here has to stay, in milliseconds since the Unix epoch; zero if
    /// it need not.
    pub needed_until_unix_ms: u64,
}

/// An image that begins to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewWait {
    /// The image.
    pub digest: Digest,
    /// When clients get it, in milliseconds since the Unix epoch; nothing if time alone does not
    /// end the wait.
    pub until_unix_ms: Option<u64>,
}

/// Row of [`RowKey::Progress`] for a tag or an image.
#[derive(Clone, PartialEq, Message)]
struct CooldownRow {
    #[prost(uint64, tag = "1")]
    needed_until_unix_ms: u64,
    #[prost(bytes = "bytes", tag = "2")]
    record: Bytes,
}

impl ContentStore {
    /// The time of day by the clock of the store, in milliseconds since the Unix epoch.
    pub fn now_unix_ms(&self) -> u64 {
        self.wall.unix_ms()
    }

    /// Returns the record of a tag or an image, and its version.
    #[boxed]
    pub async fn cooldown_record(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<(CooldownRecord, u64)>> {
        let key = key(repository, reference);
        let Some(row) = self.metadata.get(&key).await? else { return Ok(None) };
        let version = row.version;
        Ok(Some((row.read::<CooldownRow>(&key)?.into(), version)))
    }

    /// Replaces a record, or removes it. Returns false and changes nothing if it does not have the
    /// `expected` version; `None` is an absent record. `news` becomes an event.
    #[boxed]
    pub async fn save_cooldown_record(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        record: Option<CooldownRecord>,
        expected: Option<u64>,
        news: Option<NewWait>,
    ) -> Result<bool> {
        let mut transaction = Transaction::new();
        let (key, expect) = (
            key(repository, reference),
            expected.map_or(RowCondition::Absent, RowCondition::Version),
        );
        match record {
            Some(CooldownRecord { record, needed_until_unix_ms }) => {
                let row = CooldownRow { needed_until_unix_ms, record };
                transaction.put(key, expect, row.encode_to_vec());
            }
            None => transaction.delete(key, expect),
        }
        if let Some(NewWait { digest, until_unix_ms }) = news {
            let events = self.new_events(&CallContext::internal(), repository).await?;
            let reference = reference.to_string();
            transaction.changes.extend(events.image_waits(&reference, &digest, until_unix_ms));
        }
        Ok(self.metadata.commit(transaction).await? == CommitOutcome::Committed)
    }

    /// Returns the records of a repository, or of all.
    #[boxed]
    pub async fn cooldown_records(
        &self,
        repository: Option<&RepositoryName>,
    ) -> Result<Vec<(RepositoryName, ManifestReference, CooldownRecord)>> {
        let prefix = repository
            .map_or_else(|| PREFIX.to_owned(), |name| format!("{PREFIX}{name}{SEPARATOR}"));
        let mut records = Vec::new();
        let mut rows = self.metadata.scan_all(RowRange::Progress(prefix, None), PAGE);
        while let Some((key, row)) = rows.next().await? {
            let record: CooldownRow = row.read(&key)?;
            let RowKey::Progress(name) = key else { continue };
            if let Some((repository, reference)) = named(&name) {
                records.push((repository, reference, record.into()));
            }
        }
        Ok(records)
    }

    /// Whether a manifest that is here lists this one.
    #[boxed]
    pub async fn is_listed(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        let mut keys =
            self.metadata.all_keys(RowRange::References(repository.clone(), *digest, None), PAGE);
        while let Some(key) = keys.next().await? {
            let RowKey::Reference(_, _, index) = key else { continue };
            if self.manifest_row(repository, &index).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the tags of a repository whose images clients get while newer ones wait.
    pub(crate) async fn former_tags(&self, repository: &RepositoryName) -> Result<HashSet<Tag>> {
        let (records, now) = (self.cooldown_records(Some(repository)).await?, self.wall.unix_ms());
        let needed = records.into_iter().filter(|(.., record)| record.needed_until_unix_ms > now);
        let tags = needed.filter_map(|(_, reference, _)| match reference {
            ManifestReference::Tag(tag) => Some(tag),
            ManifestReference::Digest(_) => None,
        });
        Ok(tags.collect())
    }

    /// Changes the decisions to remove such tags.
    pub(crate) async fn keep_former_tags(
        &self,
        repository: &RepositoryName,
        images: &[ImageTimes],
        verdicts: &mut [RetentionDecision],
    ) -> Result<()> {
        if verdicts.iter().all(|verdict| verdict.keeps) {
            return Ok(());
        }
        let former = self.former_tags(repository).await?;
        for (image, verdict) in images.iter().zip(verdicts).filter(|(_, verdict)| !verdict.keeps) {
            if image.tag.as_ref().is_some_and(|tag| former.contains(tag)) {
                *verdict = RetentionDecision::kept("served while its successor is in `cooldown`");
            }
        }
        Ok(())
    }
}

impl From<CooldownRow> for CooldownRecord {
    fn from(CooldownRow { needed_until_unix_ms, record }: CooldownRow) -> Self {
        Self { record, needed_until_unix_ms }
    }
}

fn key(repository: &RepositoryName, reference: &ManifestReference) -> RowKey {
    RowKey::Progress(format!("{PREFIX}{repository}{SEPARATOR}{reference}"))
}

fn named(name: &str) -> Option<(RepositoryName, ManifestReference)> {
    let (repository, reference) = name.strip_prefix(PREFIX)?.split_once(SEPARATOR)?;
    Some((repository.parse().ok()?, reference.parse().ok()?))
}
