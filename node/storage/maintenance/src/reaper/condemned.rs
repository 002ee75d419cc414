//! Removes bytes that no row refers to. A process stored them and died before it committed their
//! rows, or the rows were deleted since.
//!
//! A push stores bytes first and commits their rows later, and its process may pause in between for
//! any time. So a missing row alone is no reason to remove bytes. Cleanup takes two runs:
//!
//! 1. It *condemns* the location of the bytes, a `place` or a key, with a row. Every push needs this row to
//!    be absent when it commits rows that refer to the bytes, so from now on no row can come to
//!    refer to them.
//! 2. A later run looks for references again. If there is none, it notes in the row that the bytes
//!    are removed, then removes them. If a push committed just before step 1, the row is
//!    deleted, which *keeps* the bytes.
//!
//! Both steps also ask the image layouts, so that nothing is removed on the word of the rows alone.
//!
//! Step 2 changes the row only in the version that was read before the references were. So a
//! process that paused meanwhile and was replaced by another neither removes kept bytes nor
//! keeps removed ones.
//!
//! The row stays for as long as a paused process may come back. Stores need not support conditional
//! deletion: a deletion that arrives late finds nothing new, because no `place` is used twice, and
//! bytes for a condemned key are stored at a `place` instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_ports::{
    BlobAddress, Error, Result,
    metadata::{RowKind, TableRow},
};
use zot_storage::{
    format::complete_version,
    tables::{CondemnedTable, rows::CondemnedRow},
};

use super::{BytesReaper, address};
use crate::{garbage::after, hold::CollectionHold};

/// Rows of condemned locations read at a time.
const CONDEMNED_PAGE: usize = 1000;

/// Sizes of objects requested at a time.
const SIZES_AT_A_TIME: usize = 16;

/// The most condemned locations held at a time: 10 MB at some 100 bytes each. Later runs handle the
/// others.
const CONDEMNED_MAX: usize = 100_000;

/// How long the row of a condemned location stays after its bytes were removed. No process pauses for
/// so long and then continues a push.
const REMOVED_KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// A run may always condemn this many locations, even if they are more than half: so many processes
/// may well have died at once.
const CONDEMNED_ANYHOW: usize = 100;

impl BytesReaper {
    /// Condemns those of `locations` that no row refers to, and removes or keeps what earlier calls
    /// condemned. Returns how many locations it emptied.
    ///
    /// The keys of bytes without a `place` count as locations. Holds all of `locations` in memory and reads
    /// all rows of blobs and manifests, so it is for the background only.
    pub async fn reap(&self, locations: impl IntoIterator<Item = String> + Send) -> Result<usize> {
        self.content.expect_sole_writer().await?;
        self.layouts.compare_layouts().await?;
        let Some(rows) = complete_version(self.content.metadata.as_ref()).await? else {
            return Ok(0);
        };
        if CollectionHold::exists(&self.content).await? {
            return Ok(0);
        }
        let condemned = self.condemned_locations().await?;
        let mut unreferenced: BTreeSet<String> =
            locations.into_iter().filter(|location| !location.is_empty()).collect();
        let listed = unreferenced.len();
        unreferenced.extend(condemned.keys().cloned());
        if !unreferenced.is_empty() {
            self.drop_referenced(&mut unreferenced).await?;
            self.drop_referenced_by_layouts(&mut unreferenced).await?;
        }
        // A rebuild may have started meanwhile: its rows do not refer to everything yet.
        if complete_version(self.content.metadata.as_ref()).await? != Some(rows)
            || !self.layouts.has_all_rows()
        {
            return Ok(0);
        }
        let mut emptied = 0;
        for (location, row) in &condemned {
            let is_unreferenced = unreferenced.remove(location);
            emptied += usize::from(self.settle(location, row, is_unreferenced).await?);
        }
        check_share(unreferenced.len(), listed)?;
        for location in unreferenced {
            emptied += usize::from(self.content.condemn(location).await?);
        }
        Ok(emptied)
    }

    /// Condemned locations whose bytes are still there, up to the limit. Deletes rows that have served
    /// their purpose.
    async fn condemned_locations(&self) -> Result<BTreeMap<String, TableRow<CondemnedTable>>> {
        let mut locations = BTreeMap::new();
        let mut rows = self.content.metadata.rows(CondemnedTable::all(), CONDEMNED_PAGE);
        while let Some((location, row)) = rows.next().await? {
            if row.removed
                && after(row.since_unix_ms, REMOVED_KEPT_FOR) < self.content.wall.unix_ms()
            {
                self.content.metadata.apply([row.delete()]).await?;
            } else if !row.removed && locations.len() < CONDEMNED_MAX {
                locations.insert(location, row);
            }
        }
        Ok(locations)
    }

    /// Removes from `locations` those that a row refers to.
    async fn drop_referenced(&self, locations: &mut BTreeSet<String>) -> Result<()> {
        for kind in RowKind::ALL {
            let mut after = None;
            while !locations.is_empty() {
                let (rows, next) = self.content.metadata.walk(kind, after.as_ref()).await?;
                for (key, row) in rows {
                    if let Some(at) = address(&key, &row)? {
                        locations.remove(at.as_str());
                    }
                }
                after = next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Removes from `locations` those that an image layout points to. The rows may be an old copy, and
    /// a writer that has no heartbeat may have pushed the images.
    async fn drop_referenced_by_layouts(&self, locations: &mut BTreeSet<String>) -> Result<()> {
        let Some(layouts) = self.layouts.store().filter(|_| !locations.is_empty()) else {
            return Ok(());
        };
        let measuring = stream::iter(locations.clone()).map(|location| async move {
            let size = self.content.blobs.size(&BlobAddress::unknown_at(location.clone())).await?;
            Ok::<_, Error>(size.map(|size| (location, size)))
        });
        let sizes: Vec<_> = measuring.buffer_unordered(SIZES_AT_A_TIME).try_collect().await?;
        let sizes = sizes.into_iter().flatten().collect();
        let kept = layouts.referenced_places(&sizes).await?;
        if let Some(example) = kept.first() {
            tracing::warn!(
                objects = kept.len(),
                example,
                "image layouts need objects that the metadata does not know, so cleanup keeps them. Check that no other registry writes to this bucket"
            );
        }
        locations.retain(|location| !kept.contains(location));
        Ok(())
    }

    /// Removes the bytes at a condemned location, or keeps it if a row refers to them. Returns
    /// whether it removed them.
    async fn settle(
        &self,
        location: &str,
        row: &TableRow<CondemnedTable>,
        is_unreferenced: bool,
    ) -> Result<bool> {
        let removed = CondemnedRow { removed: true, ..row.value.clone() };
        let change = if is_unreferenced { row.replace(&removed) } else { row.delete() };
        let settled = self.content.metadata.apply([change]).await?;
        if settled && is_unreferenced {
            self.content.delete_bytes(&BlobAddress::unknown_at(location.to_owned())).await?;
        }
        Ok(settled && is_unreferenced)
    }

    /// Removes the bytes at a location that was condemned just now, or keeps it. Returns whether it
    /// removed them.
    pub(super) async fn settle_condemned(
        &self,
        location: &str,
        is_unreferenced: bool,
    ) -> Result<bool> {
        let Some(row) = self.content.metadata.read(CondemnedTable::key(location)).await? else {
            return Ok(false);
        };
        Ok(row.removed || self.settle(location, &row, is_unreferenced).await?)
    }
}

/// Refuses to condemn more than half of what is listed: rows that cannot be read are a likelier
/// cause than so many unfinished uploads.
fn check_share(unreferenced: usize, listed: usize) -> Result<()> {
    if unreferenced <= CONDEMNED_ANYHOW || unreferenced <= listed / 2 {
        return Ok(());
    }
    let reason = format!(
        "no row refers to {unreferenced} of {listed} old objects in the store, which is more than half, so cleanup removes nothing. \
         Does the metadata belong to this store?"
    );
    Err(Error::damaged("list of objects", reason))
}
