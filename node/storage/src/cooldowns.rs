//! Stores how long new upstream images have been in `cooldown`. Only the pull-through cache
//! interprets the records.
//!
//! While the successor of an image waits, clients get the image that is here. So its tag has to
//! stay, whatever retention or a full cache would remove.

use std::{collections::HashSet, sync::Arc};

use bytes::Bytes;
use zot_contract::CallContext;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_ports::metadata::RowCondition;

use super::ContentStore;
use crate::{
    Result,
    events::EventOutbox,
    tables::{CooldownTable, rows::CooldownRow},
};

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

/// The cooldown records of a store.
#[derive(Debug, Clone)]
pub struct Cooldowns {
    pub(crate) content: ContentStore,
    pub(crate) events: Arc<EventOutbox>,
}

impl Cooldowns {
    /// Returns the record of a tag or an image, and its version.
    #[boxed]
    pub async fn cooldown_record(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<(CooldownRecord, u64)>> {
        Ok(self
            .content
            .metadata
            .read(CooldownTable::key(repository, reference))
            .await?
            .map(|row| (row.value.into(), row.version)))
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
        let (key, expect) =
            (CooldownTable::key(repository, reference), RowCondition::unchanged(expected));
        let mut changes = vec![match record {
            Some(CooldownRecord { record, needed_until_unix_ms }) => {
                key.put_if(expect, &CooldownRow { needed_until_unix_ms, record })
            }
            None => key.delete_if(expect),
        }];
        if let Some(NewWait { digest, until_unix_ms }) = news {
            let events = self.events.new_events(&CallContext::internal(), repository).await?;
            let reference = reference.to_string();
            changes.extend(events.image_waits(&reference, &digest, until_unix_ms));
        }
        self.content.metadata.apply(changes).await
    }

    /// Returns the records of a repository, or of all.
    #[boxed]
    pub async fn cooldown_records(
        &self,
        repository: Option<&RepositoryName>,
    ) -> Result<Vec<(RepositoryName, ManifestReference, CooldownRecord)>> {
        let start = repository.map(|name| format!("{name}#")).unwrap_or_default();
        let rows = self
            .content
            .metadata
            .rows(CooldownTable::starting_with(&start, None), PAGE)
            .all()
            .await?;
        Ok(rows
            .into_iter()
            .map(|((repository, reference), row)| (repository, reference, row.value.into()))
            .collect())
    }

    /// Returns the tags of a repository whose images clients get while newer ones wait.
    pub async fn former_tags(&self, repository: &RepositoryName) -> Result<HashSet<Tag>> {
        let records = self.cooldown_records(Some(repository)).await?;
        let now = self.content.wall.unix_ms();
        let needed = records.into_iter().filter(|(.., record)| record.needed_until_unix_ms > now);
        let tags = needed.filter_map(|(_, reference, _)| match reference {
            ManifestReference::Tag(tag) => Some(tag),
            ManifestReference::Digest(_) => None,
        });
        Ok(tags.collect())
    }
}

impl From<CooldownRow> for CooldownRecord {
    fn from(CooldownRow { needed_until_unix_ms, record }: CooldownRow) -> Self {
        Self { record, needed_until_unix_ms }
    }
}
