//! Reads all rows of a range, one result page at a time.

use zot_macros::boxed;

use super::{MetadataStore, Row, RowCursor, RowKey, RowRange, key::RowKind};
use crate::{Error, Result};

/// Rows of one kind that are read one result page at a time.
#[derive(Debug, Clone)]
pub enum RowSource {
    /// A range, in order.
    Range(RowRange),
    /// All rows after a cursor, in no order: see [`MetadataStore::walk`].
    Walk(RowKind, Option<RowCursor>),
}

impl From<RowRange> for RowSource {
    fn from(range: RowRange) -> Self {
        Self::Range(range)
    }
}

impl From<RowKind> for RowSource {
    fn from(kind: RowKind) -> Self {
        Self::Walk(kind, None)
    }
}

/// Reads rows or keys. It holds one result page, and requests the next one only when that is used up.
pub struct RangeReader<'a, T> {
    metadata: &'a dyn MetadataStore,
    /// The part that was not requested yet; `None` after the last page.
    rest: Option<Result<RowSource>>,
    page_entries: usize,
    page: std::vec::IntoIter<T>,
}

/// An entry of a scan: a row with its key, or only the key.
#[boxed]
pub trait RangeEntry: Sized + Send {
    /// Reads the first `limit` entries of a range.
    async fn read_page(
        metadata: &dyn MetadataStore,
        range: &RowRange,
        limit: usize,
    ) -> Result<Vec<Self>>;

    /// Turns a row into an entry.
    fn from_row(row: (RowKey, Row)) -> Self;

    /// Returns the key of the entry.
    fn row_key(&self) -> &RowKey;
}

impl dyn MetadataStore + '_ {
    /// Reads all rows of a range, `page_entries` at a time.
    pub fn scan_all(
        &self,
        range: impl Into<RowSource>,
        page_entries: usize,
    ) -> RangeReader<'_, (RowKey, Row)> {
        RangeReader::new(self, range.into(), page_entries)
    }

    /// Reads all keys of a range, `page_entries` at a time.
    pub fn all_keys(
        &self,
        range: impl Into<RowSource>,
        page_entries: usize,
    ) -> RangeReader<'_, RowKey> {
        RangeReader::new(self, range.into(), page_entries)
    }
}

impl<'a, T: RangeEntry> RangeReader<'a, T> {
    fn new(metadata: &'a dyn MetadataStore, source: RowSource, page_entries: usize) -> Self {
        Self { metadata, rest: Some(Ok(source)), page_entries, page: Vec::new().into_iter() }
    }

    /// Returns the next entry, or `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<T>> {
        if self.page.as_slice().is_empty() {
            self.page = self.next_page().await?.unwrap_or_default().into_iter();
        }
        Ok(self.page.next())
    }

    /// Requests the next result page, which is never empty. Returns `None` at the end of the range.
    pub async fn next_page(&mut self) -> Result<Option<Vec<T>>> {
        while let Some(source) = self.rest.take() {
            let page = match source? {
                RowSource::Range(range) => {
                    let page = T::read_page(self.metadata, &range, self.page_entries).await?;
                    let last = page.last().filter(|_| page.len() == self.page_entries);
                    self.rest =
                        last.map(|last| after(&range, last.row_key()).map(RowSource::Range));
                    page
                }
                RowSource::Walk(kind, cursor) => {
                    let (rows, next) = self.metadata.walk(kind, cursor.as_ref()).await?;
                    self.rest = next.map(|next| Ok(RowSource::Walk(kind, Some(next))));
                    rows.into_iter().map(T::from_row).collect()
                }
            };
            if !page.is_empty() {
                return Ok(Some(page));
            }
        }
        Ok(None)
    }
}

/// Returns the part of `range` that follows its row `last`.
fn after(range: &RowRange, last: &RowKey) -> Result<RowRange> {
    Ok(match (range, last.clone()) {
        (_, RowKey::Repository(name)) => RowRange::Repositories(Some(name.to_string())),
        (_, RowKey::Tag(name, tag)) => RowRange::Tags(name, Some(tag.to_string())),
        (_, RowKey::Manifest(name, digest)) => RowRange::Manifests(name, Some(digest)),
        (_, RowKey::Referrer(name, subject, by)) => RowRange::Referrers(name, subject, Some(by)),
        (_, RowKey::Reference(name, target, by)) => RowRange::References(name, target, Some(by)),
        (_, RowKey::Link(name, digest)) => RowRange::Links(name, Some(digest)),
        (_, RowKey::User(name)) => RowRange::Users(Some(name.as_str().to_owned())),
        (_, RowKey::Condemned(place)) => RowRange::Condemned(Some(place)),
        (_, RowKey::Holder(digest, name)) => RowRange::Holders(digest, Some(name)),
        (_, RowKey::PastTag(name, tag, until)) => RowRange::PastTags(name, Some((tag, until))),
        (_, RowKey::Pulls(name, pulled)) => RowRange::Pulls(name, Some(pulled.to_string())),
        (_, RowKey::Candidate(since, name, digest)) => {
            RowRange::Candidates(Some((since, name, digest)))
        }
        (_, RowKey::Operation(id)) => RowRange::Operations(Some(id)),
        (_, RowKey::Unprojected(name, digest)) => RowRange::Unprojected(Some((name, digest))),
        (_, RowKey::Damaged(digest)) => RowRange::Damaged(Some(digest)),
        (_, RowKey::Event(sink, name, number)) => RowRange::Events(sink, Some((name, number))),
        (RowRange::Progress(prefix, _), RowKey::Progress(name)) => {
            RowRange::Progress(prefix.clone(), Some(name))
        }
        (RowRange::Projects(prefix, _), RowKey::Project(key)) if key.starts_with(prefix) => {
            RowRange::Projects(prefix.clone(), key[prefix.len()..].to_owned())
        }
        _ => return Err(Error::metadata("read")(format!("cannot continue a scan after {last:?}"))),
    })
}

#[boxed]
impl RangeEntry for (RowKey, Row) {
    async fn read_page(
        metadata: &dyn MetadataStore,
        range: &RowRange,
        limit: usize,
    ) -> Result<Vec<Self>> {
        metadata.scan(range, limit).await
    }

    fn from_row(row: Self) -> Self {
        row
    }

    fn row_key(&self) -> &RowKey {
        &self.0
    }
}

#[boxed]
impl RangeEntry for RowKey {
    async fn read_page(
        metadata: &dyn MetadataStore,
        range: &RowRange,
        limit: usize,
    ) -> Result<Vec<Self>> {
        metadata.keys(range, limit).await
    }

    fn from_row((key, _): (RowKey, Row)) -> Self {
        key
    }

    fn row_key(&self) -> &RowKey {
        self
    }
}

#[cfg(test)]
mod tests {
    use zot_oci::{Digest, RepositoryName};

    use super::*;
    use crate::metadata::{MemoryMetadata, RowCondition, Transaction};

    /// Returns every range that can be read whole, with the key of its row `number`.
    fn ranges(number: u8) -> Vec<(RowRange, RowKey)> {
        let (app, fixed) = (|| "app".parse::<RepositoryName>().unwrap(), Digest::sha256(b""));
        let (text, digest) = (format!("n{number}"), Digest::sha256(&[number]));
        let (name, tag) = (|| text.parse().unwrap(), || text.parse::<zot_oci::Tag>().unwrap());
        vec![
            (RowRange::Repositories(None), RowKey::Repository(name())),
            (RowRange::Tags(app(), None), RowKey::Tag(app(), tag())),
            (RowRange::Manifests(app(), None), RowKey::Manifest(app(), digest)),
            (RowRange::Referrers(app(), fixed, None), RowKey::Referrer(app(), fixed, digest)),
            (RowRange::References(app(), fixed, None), RowKey::Reference(app(), fixed, digest)),
            (RowRange::Links(app(), None), RowKey::Link(app(), digest)),
            (RowRange::Users(None), RowKey::User(text.parse().unwrap())),
            (RowRange::Condemned(None), RowKey::Condemned(text.clone())),
            (RowRange::Holders(fixed, None), RowKey::Holder(fixed, name())),
            (RowRange::PastTags(app(), None), RowKey::PastTag(app(), tag(), 1)),
            (RowRange::Pulls(app(), None), RowKey::Pulls(app(), tag().into())),
            (RowRange::Damaged(None), RowKey::Damaged(digest)),
            (RowRange::Events(0, None), RowKey::Event(u64::from(number / 2), app(), number.into())),
            (RowRange::Progress("a/".into(), None), RowKey::Progress(format!("a/{text}"))),
            (RowRange::Projects("a/".into(), String::new()), RowKey::Project(format!("a/{text}"))),
        ]
    }

    #[tokio::test]
    async fn pages_of_any_size_give_the_rows_of_one_scan() {
        let metadata: &dyn MetadataStore = &MemoryMetadata::default();
        let mut rows = Transaction::new();
        for (_, key) in (0..6).flat_map(ranges) {
            rows.put(key, RowCondition::Absent, "value");
        }
        metadata.commit(rows).await.unwrap();
        for (range, _) in ranges(0) {
            let expected = metadata.scan(&range, 100).await.unwrap();
            assert_eq!(expected.len(), 6, "{range:?}");
            for page_entries in [1, 3, 4, 6, 7] {
                let mut rows = metadata.scan_all(range.clone(), page_entries);
                let mut keys = metadata.all_keys(range.clone(), page_entries);
                for entry in &expected {
                    assert_eq!(rows.next().await.unwrap().as_ref(), Some(entry));
                    assert_eq!(keys.next().await.unwrap().as_ref(), Some(&entry.0));
                }
                assert_eq!((rows.next().await.unwrap(), keys.next().await.unwrap()), (None, None));
            }
        }
    }
}
