//! The rows in which `zot-projects` keeps projects, roles, robots and their audit log. A registry
//! does not interpret them.

use bytes::Bytes;

use crate::ListPage;

/// The most rows that one transaction writes. Every database has room for them.
pub const PROJECT_WRITES_MAX: usize = 96;

/// The largest value of a row. Every store has room for it.
pub const PROJECT_ROW_BYTES_MAX: usize = 300 << 10;

/// The most rows that one call reads.
pub const PROJECT_READS_MAX: usize = 250;

/// A response ends after the row with which its values exceed this size.
pub const PROJECT_RESPONSE_BYTES: usize = 2 << 20;

/// A stored row.
#[derive(Clone, PartialEq, Eq)]
pub struct ProjectRow {
    /// Its key: printable ASCII, at most 512 bytes.
    pub key: String,
    /// Its value, which is not empty.
    pub value: Bytes,
}

/// The rows whose keys begin with a text and are longer, in bytewise order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProjectRowRange {
    /// The beginning of the keys.
    pub prefix: String,
    /// The rest of the key after which the range starts; empty for the whole range.
    pub after: String,
    /// The most rows, up to [`PROJECT_READS_MAX`].
    pub rows_max: usize,
}

/// A condition on a row.
#[derive(Clone, PartialEq, Eq)]
pub enum ProjectRowCondition {
    /// Always holds.
    Anything,
    /// The row does not exist.
    Absent,
    /// The row has this value.
    Value(Bytes),
}

/// A change to one row.
#[derive(Clone, PartialEq, Eq)]
pub struct ProjectRowWrite {
    /// The key of the row.
    pub key: String,
    /// The condition on the row before the change.
    pub expect: ProjectRowCondition,
    /// The new value; `None` removes the row.
    pub value: Option<Bytes>,
}

impl ProjectRowWrite {
    /// Writes a row, whatever it was before.
    pub fn put(key: String, value: Bytes) -> Self {
        Self { key, expect: ProjectRowCondition::Anything, value: Some(value) }
    }

    /// Removes a row, if it exists.
    pub fn delete(key: String) -> Self {
        Self { key, expect: ProjectRowCondition::Anything, value: None }
    }
}

impl ProjectRowCondition {
    /// Whether the condition holds for a row with this value; `None` is an absent row.
    pub fn holds(&self, value: Option<&Bytes>) -> bool {
        match self {
            Self::Anything => true,
            Self::Absent => value.is_none(),
            Self::Value(expected) => value == Some(expected),
        }
    }
}

impl ProjectRowRange {
    /// The most rows of a response.
    pub fn limit(&self) -> usize {
        self.rows_max.min(PROJECT_READS_MAX)
    }

    /// Cuts the first rows of the range to a result page. `rows` has one more than the limit, if
    /// the range has.
    pub fn page(&self, mut rows: Vec<ProjectRow>) -> ListPage<ProjectRow> {
        let fitting = project_rows_that_fit(rows.iter().map(|row| row.value.len()));
        let length = fitting.min(self.limit());
        let more = rows.len() > length;
        rows.truncate(length);
        ListPage { entries: rows, more }
    }
}

/// The number of the first rows with these sizes that one response has.
pub fn project_rows_that_fit(sizes: impl Iterator<Item = usize>) -> usize {
    let mut bytes = 0;
    let fits = |size: &usize| {
        let has_room = bytes <= PROJECT_RESPONSE_BYTES;
        bytes += size;
        has_room
    };
    sizes.take(PROJECT_READS_MAX).take_while(fits).count()
}

/// Values have secrets.
impl std::fmt::Debug for ProjectRow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProjectRow").field("key", &self.key).finish_non_exhaustive()
    }
}

/// A push or a deletion in the audit log of a project. Newer entries sort first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageAuditEntry {
    /// Its place in the log. Newer entries have smaller positions.
    pub position: u64,
    /// The time of the change, in milliseconds since the Unix epoch.
    pub unix_ms: u64,
    /// The user; empty for the registry itself and for anonymous clients.
    pub actor: String,
    /// The ID of the request.
    pub request: String,
    /// Whether it is a deletion, instead of a push.
    pub is_deletion: bool,
    /// The repository.
    pub repository: String,
    /// The tag, or else the digest.
    pub reference: String,
    /// The digest of the manifest.
    pub digest: String,
}
