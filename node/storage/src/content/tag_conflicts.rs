//! Immutable tags that differ between replication sites. Each site keeps its own tag, and records
//! the value of the other site until the two agree.

use prost::Message;
use zot_contract::{TagConflict, TagStatus};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::ContentStore;
use crate::{
    Result,
    metadata::{
        RowCondition, RowKey, Transaction,
        rows::{DigestField, TagRow},
    },
};

/// The values of a tag at two sites. A tag without a digest does not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComparedTag {
    /// The tag.
    pub tag: Tag,
    /// Its manifest at this site.
    pub here: Option<Digest>,
    /// Its manifest at the other site.
    pub there: Option<Digest>,
}

/// Row of [`RowKey::Progress`] for a tag that differs at another site.
#[derive(Clone, PartialEq, Message)]
struct TagConflictRow {
    #[prost(string, tag = "1")]
    site: String,
    /// The row says nothing about a later value of the tag here.
    #[prost(message, optional, tag = "2")]
    here: Option<DigestField>,
    #[prost(message, optional, tag = "3")]
    there: Option<DigestField>,
    #[prost(uint64, tag = "4")]
    since_unix_ms: u64,
}

impl ContentStore {
    /// Returns the tags that must not get the value that they have at a site, each with whether
    /// that is new. Records these conflicts, and removes those that have ended.
    #[boxed]
    pub async fn compare_immutable_tags(
        &self,
        repository: &RepositoryName,
        site: &str,
        tags: Vec<ComparedTag>,
    ) -> Result<Vec<(ComparedTag, bool)>> {
        let (mut protected, mut keys) = (Vec::new(), Vec::new());
        for compared in tags {
            if self.protection_by_name(repository, &compared.tag)?.is_protected() {
                keys.push(conflict_key(repository, &compared.tag));
                protected.push(compared);
            }
        }
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let rows = self.metadata.get_many(&keys).await?;
        let (mut conflicts, mut changes) = (Vec::new(), Transaction::new());
        for ((compared, key), row) in protected.into_iter().zip(keys).zip(rows) {
            let known: Option<TagConflictRow> = row.map(|row| row.read(&key)).transpose()?;
            let ComparedTag { here, there, .. } = compared;
            if here == there
                || !self.forbids_tag_change(repository, &compared.tag, here, there).await?
            {
                if known.is_some_and(|known| known.site == site) {
                    changes.delete(key, RowCondition::Anything);
                }
                continue;
            }
            let found = TagConflictRow {
                site: site.to_owned(),
                here: here.as_ref().map(Into::into),
                there: there.as_ref().map(Into::into),
                since_unix_ms: self.wall.unix_ms(),
            };
            // Of several sites that differ, the first one stays on record.
            let is_new = known.is_none_or(|known| {
                known.here != found.here || known.site == site && known.there != found.there
            });
            if is_new {
                changes.put(key, RowCondition::Anything, found.encode_to_vec());
            }
            conflicts.push((compared, is_new));
        }
        self.commit_each(changes).await?;
        Ok(conflicts)
    }

    /// Returns those of `tags` that exist and are immutable.
    #[boxed]
    pub(crate) async fn tag_statuses(
        &self,
        repository: &RepositoryName,
        tags: &[Tag],
    ) -> Result<Vec<TagStatus>> {
        let (mut statuses, mut keys) = (Vec::new(), Vec::new());
        for tag in tags {
            let key = RowKey::Tag(repository.clone(), tag.clone());
            if self.protection_by_name(repository, tag)?.is_protected() && !keys.contains(&key) {
                keys.extend([key, conflict_key(repository, tag)]);
            }
        }
        if keys.is_empty() {
            return Ok(statuses);
        }
        let rows = self.metadata.get_many(&keys).await?;
        for (keys, rows) in keys.chunks(2).zip(rows.chunks(2)) {
            let ([key @ RowKey::Tag(_, tag), conflict_key], [Some(row), conflict]) = (keys, rows)
            else {
                continue;
            };
            let here = row.read::<TagRow>(key)?.digest;
            let protection =
                self.tag_protection(repository, tag, &Digest::try_from(&here)?).await?;
            let known: Option<TagConflictRow> =
                conflict.as_ref().map(|row| row.read(conflict_key)).transpose()?;
            let conflict = match known.filter(|known| known.here.as_ref() == Some(&here)) {
                Some(TagConflictRow { site, there, since_unix_ms, .. }) => {
                    let digest = there.as_ref().map(Digest::try_from).transpose()?;
                    Some(TagConflict { site, digest, since_unix_ms })
                }
                None => None,
            };
            if protection.is_protected() {
                statuses.push(TagStatus { tag: tag.clone(), protection, conflict });
            }
        }
        Ok(statuses)
    }
}

fn conflict_key(repository: &RepositoryName, tag: &Tag) -> RowKey {
    RowKey::Progress(format!("tag-conflicts/{repository}#{tag}"))
}
