//! Immutable tags: the checks that every transaction makes which moves or deletes a tag.
//!
//! The rules come from outside, by repository and tag name. The content of a tag decides whether it
//! is a signature, which no rule protects.
//!
//! A tag that cannot move may still be deleted. The deletion then writes a *tombstone* with the
//! tag's digest, and only that digest can create the tag again.

use std::{
    fmt::Debug,
    sync::{Arc, OnceLock},
};

use zot_contract::TagProtection;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::RowChange;

use super::ContentStore;
use crate::{Error, Result, tables::TombstoneTable};

mod conflicts;

pub use conflicts::ComparedTag;

/// The immutable tag rules of all repositories.
#[boxed]
pub trait ImmutableTagRules: Debug + Send + Sync {
    /// Brings the rules up to date. Before a change that `is_destructive`, they must include every
    /// rule that was saved so far. Otherwise, they may be a few seconds old.
    async fn refresh(&self, is_destructive: bool) -> Result<()>;

    /// Returns the changes that the rules forbid for a tag of this name, without any I/O.
    ///
    /// # Errors
    /// The rules are not known yet.
    fn protection(&self, repository: &RepositoryName, tag: &Tag) -> Result<TagProtection>;
}

/// Applies the rules to the tags of a store. Clones share the rules.
#[derive(Debug, Clone)]
pub struct ImmutableTags {
    pub(crate) content: ContentStore,
    /// Every tag may change without them.
    rules: Arc<OnceLock<Arc<dyn ImmutableTagRules>>>,
}

impl ImmutableTags {
    pub(crate) fn new(content: ContentStore) -> Self {
        Self { content, rules: Arc::default() }
    }

    /// Enforces `rules` in all handles from now on. Only the first call has an effect.
    pub fn enforce_immutable_tags(&self, rules: Arc<dyn ImmutableTagRules>) {
        self.rules.get_or_init(|| rules);
    }

    /// Brings the rules up to date before a change of tags, which `is_destructive` if it moves or
    /// deletes one.
    pub async fn refresh_tag_rules(&self, is_destructive: bool) -> Result<()> {
        match self.rules.get() {
            Some(rules) => rules.refresh(is_destructive).await,
            None => Ok(()),
        }
    }

    /// Returns the protection that the name of a tag has.
    pub fn protection_by_name(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<TagProtection> {
        match self.rules.get() {
            Some(rules) => rules.protection(repository, tag),
            None => Ok(TagProtection::default()),
        }
    }

    /// Returns the protection of a tag that points to `digest`.
    pub async fn tag_protection(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<TagProtection> {
        let protection = self.protection_by_name(repository, tag)?;
        if protection.is_protected() && self.is_attached_by(repository, tag, digest).await? {
            return Ok(TagProtection::default());
        }
        Ok(protection)
    }

    /// Whether a tag attaches its manifest to another image, as those of cosign do.
    #[boxed]
    pub(crate) async fn is_attached_by(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Result<bool> {
        if tag.digest_in_name().is_none() {
            return Ok(false);
        }
        let Some(row) = self.content.manifest_row(repository, digest).await? else {
            return Ok(false);
        };
        match self.content.parsed_manifest(repository, digest, &row).await {
            Ok(manifest) => Ok(manifest.attached_to(digest, tag).is_some()),
            Err(Error::Damaged { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the only manifest that a tag may point to, if there is one. `current` is the
    /// manifest that it points to.
    #[boxed]
    pub async fn fixed_digest(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        current: Option<Digest>,
    ) -> Result<Option<Digest>> {
        if !self.protection_by_name(repository, tag)?.prevents_move {
            return Ok(None);
        }
        match current {
            Some(digest) if self.is_attached_by(repository, tag, &digest).await? => Ok(None),
            Some(digest) => Ok(Some(digest)),
            None => Ok(self.tombstone(repository, tag).await?.0),
        }
    }

    /// Whether the rules forbid a tag that points to `current` to point to `next`. A tag without a
    /// digest does not exist. This only predicts: the transaction of the change decides.
    #[boxed]
    pub async fn forbids_tag_change(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        current: Option<Digest>,
        next: Option<Digest>,
    ) -> Result<bool> {
        match (current, next) {
            (_, Some(next)) => {
                Ok(self.fixed_digest(repository, tag, current).await?.is_some_and(|it| it != next))
            }
            (Some(current), None) => {
                Ok(self.tag_protection(repository, tag, &current).await?.prevents_delete)
            }
            (None, None) => Ok(false),
        }
    }

    /// Returns the digest in the tombstone of a tag, and the change that removes the tombstone if it
    /// is still as it was read.
    pub(crate) async fn tombstone(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
    ) -> Result<(Option<Digest>, RowChange)> {
        let key = TombstoneTable::key(repository, tag);
        Ok(match self.content.metadata.read(key.clone()).await? {
            Some(row) => (Some(Digest::try_from(&row.digest)?), row.delete()),
            None => (None, key.expect_absent()),
        })
    }
}
