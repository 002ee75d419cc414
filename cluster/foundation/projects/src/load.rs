//! Brings a snapshot up to date: by the journal if that leads from it to the head, and else by
//! reading all records.
//!
//! Records are read after the head, so each is at least as new as the snapshot's position says.

use std::collections::BTreeSet;

use zot_config::projects::ProjectsConfig;
use zot_contract::Result;
use zot_macros::boxed;

use crate::{
    entry::RecordSource,
    layout::{JournalPosition, JournalRow, RECORDS, RecordKey, decode, journal_key},
    rows::{StoredRows, range_of},
    snapshot::ProjectSnapshot,
};

/// The number of transactions that the journal keeps.
pub(crate) const JOURNAL_ROWS: u64 = 1000;

/// Reads all records.
#[boxed]
pub(crate) async fn load(
    rows: &StoredRows,
    config: &ProjectsConfig,
    head: JournalPosition,
) -> Result<ProjectSnapshot> {
    let mut more = head.revision > 0;
    let (mut snapshot, mut range) =
        (ProjectSnapshot::of_file(config).successor(head), range_of(RECORDS));
    while more {
        let page = rows.next_page(&mut range).await?;
        for row in &page.entries {
            let (change, info) = RecordKey::parse(&row.key)?.change(Some(&row.value))?;
            if snapshot.info_before(&change).is_some_and(|it| it.source == RecordSource::File) {
                tracing::warn!(
                    record = row.key.as_str(),
                    "the configuration file hides a stored project or role of the same name: its stored members and settings have no effect"
                );
            }
            snapshot.apply(change, info);
        }
        more = page.more;
    }
    Ok(snapshot)
}

/// Reads the records that changed since a snapshot. Returns nothing if the journal does not say
/// which: the snapshot is too old, or the rows were restored.
#[boxed]
pub(crate) async fn update(
    rows: &StoredRows,
    base: &ProjectSnapshot,
    head: &JournalPosition,
) -> Result<Option<ProjectSnapshot>> {
    if !(1..=JOURNAL_ROWS).contains(&head.revision.saturating_sub(base.revision())) {
        return Ok(None);
    }
    let journal: Vec<String> = (base.revision() + 1..=head.revision).map(journal_key).collect();
    let values = rows.get_many(&journal).await?;
    let (mut id, mut changed) = (base.position().id.clone(), BTreeSet::new());
    for (key, value) in journal.iter().zip(values) {
        let Some(value) = value else { return Ok(None) };
        let row: JournalRow = decode(key, &value)?;
        if row.parent != id {
            return Ok(None);
        }
        id = row.id;
        changed.extend(row.keys);
    }
    if id != head.id {
        return Ok(None);
    }
    let changed: Vec<String> = changed.into_iter().collect();
    let values = rows.get_many(&changed).await?;
    let mut next = base.successor(head.clone());
    for (key, value) in changed.iter().zip(values) {
        let (change, info) = RecordKey::parse(key)?.change(value.as_ref())?;
        next.apply(change, info);
    }
    Ok(Some(next))
}
