//! Immutable tags that differ between replication sites. Each site keeps its own tag, and records
//! the value of the other site until the two agree.

use zot_contract::{TagConflict, TagStatus};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};

use super::ImmutableTags;
use crate::{
    Result,
    tables::{TagConflictTable, TagTable, rows::TagConflictRow},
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

impl ImmutableTags {
    /// Returns the tags that must not get the value that they have at a site, each with whether
    /// that is new. Records these conflicts, and removes those that have ended.
    #[boxed]
    pub async fn compare_immutable_tags(
        &self,
        repository: &RepositoryName,
        site: &str,
        tags: Vec<ComparedTag>,
    ) -> Result<Vec<(ComparedTag, bool)>> {
        let mut protected = Vec::new();
        for compared in tags {
            if self.protection_by_name(repository, &compared.tag)?.is_protected() {
                protected.push(compared);
            }
        }
        let key = |compared: &ComparedTag| TagConflictTable::key(repository, &compared.tag);
        let rows = self.content.metadata.read_many(protected.iter().map(key)).await?;
        let mut conflicts = Vec::new();
        let mut changes = Vec::new();
        for (compared, known) in protected.into_iter().zip(rows) {
            let ComparedTag { here, there, .. } = compared;
            if here == there
                || !self.forbids_tag_change(repository, &compared.tag, here, there).await?
            {
                if known.is_some_and(|known| known.site == site) {
                    changes.push(key(&compared).delete());
                }
                continue;
            }
            let found = TagConflictRow {
                site: site.to_owned(),
                here: here.as_ref().map(Into::into),
                there: there.as_ref().map(Into::into),
                since_unix_ms: self.content.wall.unix_ms(),
            };
            // Of several sites that differ, the first one stays on record.
            let is_new = known.is_none_or(|known| {
                known.here != found.here || known.site == site && known.there != found.there
            });
            if is_new {
                changes.push(key(&compared).put(&found));
            }
            conflicts.push((compared, is_new));
        }
        self.content.metadata.apply_each(changes).await?;
        Ok(conflicts)
    }

    /// Returns those of `tags` that exist and are immutable.
    #[boxed]
    pub(crate) async fn tag_statuses(
        &self,
        repository: &RepositoryName,
        tags: &[Tag],
    ) -> Result<Vec<TagStatus>> {
        let mut protected = Vec::new();
        for tag in tags {
            if self.protection_by_name(repository, tag)?.is_protected() && !protected.contains(&tag)
            {
                protected.push(tag);
            }
        }
        let keys = protected.iter().flat_map(|tag| {
            [TagTable::key(repository, tag).raw, TagConflictTable::key(repository, tag).raw]
        });
        let rows = self.content.metadata.read_set(keys.collect()).await?;
        let mut statuses = Vec::new();
        for tag in protected {
            let Some(row) = rows.get(TagTable::key(repository, tag))? else { continue };
            let protection = self.tag_protection(repository, tag, &row.target()?).await?;
            let known = rows.get(TagConflictTable::key(repository, tag))?.map(|row| row.value);
            let conflict = match known.filter(|known| known.here.as_ref() == Some(&row.digest)) {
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
