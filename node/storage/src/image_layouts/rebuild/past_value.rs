//! The earlier values of tags that a merge keeps in the tag history.

use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::metadata::RowChange;

use crate::tables::{
    TagHistoryTable,
    rows::{PastTagRow, TagRow},
};

/// A value that a tag would have now without a later push or an immutable tag rule. Users can restore it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PastValue {
    pub(super) tag: Tag,
    pub(super) digest: Digest,
    pub(super) pushed_unix_ms: u64,
}

impl PastValue {
    /// Returns the row by which users find the value.
    pub(super) fn remember(&self, name: &RepositoryName, now_unix_ms: u64) -> RowChange {
        let tag = TagRow {
            digest: (&self.digest).into(),
            pushed_unix_ms: self.pushed_unix_ms,
            ..TagRow::default()
        };
        let past = PastTagRow { tag, ..PastTagRow::default() };
        TagHistoryTable::key(name, &self.tag, &now_unix_ms).put(&past)
    }
}
