//! The earlier values of tags that a merge keeps in the tag history.

use prost::Message;
use zot_oci::{Digest, RepositoryName, Tag};

use crate::metadata::{
    RowCondition, RowKey, Transaction,
    rows::{PastTagRow, TagRow},
};

/// A value that a tag had, or would have now without a later push. Users can restore it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PastValue {
    pub(super) tag: Tag,
    pub(super) digest: Digest,
    pub(super) pushed_unix_ms: u64,
}

impl PastValue {
    /// Adds the row by which users find the value.
    pub(super) fn remember(
        &self,
        transaction: &mut Transaction,
        name: &RepositoryName,
        now_unix_ms: u64,
    ) {
        let tag = TagRow {
            digest: (&self.digest).into(),
            pushed_unix_ms: self.pushed_unix_ms,
            ..TagRow::default()
        };
        let past = PastTagRow { tag, replaced_by: String::new(), was_deleted: false };
        transaction.put(
            RowKey::PastTag(name.clone(), self.tag.clone(), now_unix_ms),
            RowCondition::Anything,
            past.encode_to_vec(),
        );
    }
}
