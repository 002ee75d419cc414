//! Removes bytes that no row refers to. A process stored them and died before it committed their
//! rows, or the rows were deleted since.
//!
//! A push stores bytes first and commits their rows later, and its process may pause in between for
//! any time. So a missing row alone is no reason to remove bytes. Cleanup takes two runs:
//!
//! 1. It *condemns* the place of the bytes, or their key, with a row. Every push needs this row to
//!    be absent when it commits rows that refer to the bytes, so from now on no row can come to
//!    refer to them.
//! 2. A later run looks for references again. If there is none, it notes in the row that the bytes
//!    are removed, then removes them. If a push committed just before step 1, the place is
//!    *pardoned*: the row is deleted.
//!
//! Both steps also ask the image layouts, so that nothing is removed on the word of the rows alone.
//!
//! Step 2 changes the row only in the version that was read before the references were. So a
//! process that paused meanwhile and was replaced by another neither removes pardoned bytes nor
//! pardons removed ones.
//!
//! The row stays for as long as a paused process may come back. Stores need not support conditional
//! deletion: a deletion that arrives late finds nothing new, because no place is used twice, and
//! bytes for a condemned key are stored at a place instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message;
use zot_ports::{
    BlobAddress,
    metadata::{CommitOutcome, Row, RowCondition, RowKey, RowKind, RowRange, Transaction},
};

use crate::{
    Error, GarbageCollector, Result,
    format::complete_version,
    tables::rows::{BlobRow, CondemnedRow, DeletedRow, LinkRow, ManifestRow},
};

/// Rows of condemned places read at a time.
const CONDEMNED_PAGE: usize = 1000;

/// Sizes of objects requested at a time.
const SIZES_AT_A_TIME: usize = 16;

/// The most condemned places held at a time: 10 MB at some 100 bytes each. Later runs handle the
/// others.
const CONDEMNED_MAX: usize = 100_000;

/// How long the row of a condemned place stays after its bytes were removed. No process pauses for
/// so long and then continues a push.
const REMOVED_KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// A run may always condemn this many places, even if they are more than half: so many processes
/// may well have died at once.
const CONDEMNED_ANYHOW: usize = 100;

/// A condemned place whose bytes are still there.
struct CondemnedPlace {
    version: u64,
    row: CondemnedRow,
}

impl GarbageCollector {
    /// Condemns those of `places` that no row refers to, and removes or pardons what earlier calls
    /// condemned. Returns how many places it emptied.
    ///
    /// The keys of bytes without a place count as places. Holds all of `places` in memory and reads
    /// all rows of blobs and manifests, so it is for the background only.
    pub async fn reap_places(
        &self,
        places: impl IntoIterator<Item = String> + Send,
    ) -> Result<usize> {
        self.content.expect_sole_writer().await?;
        self.layouts.compare_layouts().await?;
        let Some(rows) = complete_version(self.content.metadata.as_ref()).await? else {
            return Ok(0);
        };
        if self.content.is_collection_held().await? {
            return Ok(0);
        }
        let condemned = self.condemned_places().await?;
        let mut unreferenced: BTreeSet<String> =
            places.into_iter().filter(|place| !place.is_empty()).collect();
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
        for (place, row) in &condemned {
            let is_unreferenced = unreferenced.remove(place);
            emptied += usize::from(self.settle(place, row, is_unreferenced).await?);
        }
        check_share(unreferenced.len(), listed)?;
        for place in unreferenced {
            emptied += usize::from(self.content.condemn(place).await?);
        }
        Ok(emptied)
    }

    /// Condemned places whose bytes are still there, up to the limit. Deletes rows that have served
    /// their purpose.
    async fn condemned_places(&self) -> Result<BTreeMap<String, CondemnedPlace>> {
        let mut places = BTreeMap::new();
        let mut rows = self.content.metadata.scan_all(RowRange::Condemned(None), CONDEMNED_PAGE);
        while let Some((key, row)) = rows.next().await? {
            let condemned =
                CondemnedPlace { version: row.version, row: row.read::<CondemnedRow>(&key)? };
            let RowKey::Condemned(place) = key else { continue };
            if condemned.row.removed {
                self.forget_removed(&place, &condemned).await?;
            } else if places.len() < CONDEMNED_MAX {
                places.insert(place, condemned);
            }
        }
        Ok(places)
    }

    /// Deletes the row of a removed place once no paused process can come back for it.
    async fn forget_removed(&self, place: &str, condemned: &CondemnedPlace) -> Result<()> {
        let age_ms = self.content.wall.unix_ms().saturating_sub(condemned.row.since_unix_ms);
        if u128::from(age_ms) > REMOVED_KEPT_FOR.as_millis() {
            let mut transaction = Transaction::new();
            transaction.delete(
                RowKey::Condemned(place.to_owned()),
                RowCondition::Version(condemned.version),
            );
            self.content.metadata.commit(transaction).await?;
        }
        Ok(())
    }

    /// Removes from `places` those that a row refers to.
    async fn drop_referenced(&self, places: &mut BTreeSet<String>) -> Result<()> {
        for kind in RowKind::ALL {
            let mut after = None;
            while !places.is_empty() {
                let (rows, next) = self.content.metadata.walk(kind, after.as_ref()).await?;
                for (key, row) in rows {
                    if let Some(at) = address(&key, &row)? {
                        places.remove(at.as_str());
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

    /// Removes from `places` those that an image layout points to. The rows may be an old copy, and
    /// a writer that has no heartbeat may have pushed the images.
    async fn drop_referenced_by_layouts(&self, places: &mut BTreeSet<String>) -> Result<()> {
        let Some(layouts) = self.layouts.store().filter(|_| !places.is_empty()) else {
            return Ok(());
        };
        let measuring = stream::iter(places.clone()).map(|place| async move {
            let size = self.content.blobs.size(&BlobAddress::unknown_at(place.clone())).await?;
            Ok::<_, Error>(size.map(|size| (place, size)))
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
        places.retain(|place| !kept.contains(place));
        Ok(())
    }

    /// Removes the bytes at a condemned place, or pardons it if a row refers to them. Returns
    /// whether it removed them.
    async fn settle(
        &self,
        place: &str,
        condemned: &CondemnedPlace,
        is_unreferenced: bool,
    ) -> Result<bool> {
        let key = RowKey::Condemned(place.to_owned());
        let expect = RowCondition::Version(condemned.version);
        let mut transaction = Transaction::new();
        if is_unreferenced {
            transaction.put(
                key,
                expect,
                CondemnedRow { removed: true, ..condemned.row.clone() }.encode_to_vec(),
            );
        } else {
            transaction.delete(key, expect);
        }
        let settled = self.content.metadata.commit(transaction).await? == CommitOutcome::Committed;
        if settled && is_unreferenced {
            self.content.delete_bytes(&BlobAddress::unknown_at(place.to_owned())).await?;
        }
        Ok(settled && is_unreferenced)
    }

    /// Removes the bytes at a place that was condemned just now, or pardons it. Returns whether it
    /// removed them.
    pub(super) async fn settle_condemned(
        &self,
        place: &str,
        is_unreferenced: bool,
    ) -> Result<bool> {
        let key = RowKey::Condemned(place.to_owned());
        let Some(row) = self.content.metadata.get(&key).await? else { return Ok(false) };
        let condemned = CondemnedPlace { version: row.version, row: row.read(&key)? };
        if condemned.row.removed {
            Ok(true)
        } else {
            self.settle(place, &condemned, is_unreferenced).await
        }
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

/// The address of the bytes that a row refers to; nothing if the row itself holds them.
fn address(key: &RowKey, row: &Row) -> Result<Option<BlobAddress>> {
    Ok(match key {
        RowKey::Blob(digest) => row.read::<BlobRow>(key)?.address(digest),
        RowKey::Link(name, digest) => row.read::<LinkRow>(key)?.address(name, digest),
        RowKey::Manifest(name, digest) => row.read::<ManifestRow>(key)?.address(name, digest),
        RowKey::Deleted(name, digest) => {
            row.read::<DeletedRow>(key)?.manifest.address(name, digest)
        }
        _ => None,
    })
}
