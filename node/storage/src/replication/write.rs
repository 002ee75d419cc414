//! The rows that a change writes for other sites: its stamp, and an entry in each queue.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use uuid::Uuid;
use zot_contract::CallContext;
use zot_oci::{Digest, ManifestReference, RepositoryName};

use super::{
    OwnSite, StampedChange,
    change::{StampRow, stamp_key},
    read::StampedState,
    source::ChangeSource,
};
use crate::{
    ContentStore, Result,
    metadata::{
        RowChange, RowCondition, RowKey, RowWrite,
        rows::{ImageOrigin, ManifestRow, event::EventRow},
    },
};

/// A change that is being made at this site.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OwnChange<'a> {
    /// The push of a manifest with this row.
    Push(&'a Digest, &'a ManifestRow),
    /// A deletion by a client. It names the subject of a manifest that has one.
    Deletion(&'a CallContext, Option<Digest>),
}

impl ContentStore {
    /// Returns the rows that make a change of tags and manifests known to other sites, for each of
    /// them in their order. Costs nothing for a repository that is not replicated.
    pub(crate) async fn stamps(
        &self,
        repository: &RepositoryName,
        references: &[ManifestReference],
        change: OwnChange<'_>,
    ) -> Result<Vec<Vec<RowChange>>> {
        let Some(site) = self.site.as_deref() else { return Ok(Vec::new()) };
        if let ChangeSource::OtherSite(received) = &self.source {
            let (changed, rows) = received.as_ref();
            let of = |reference| if reference == changed { rows.clone() } else { Vec::new() };
            return Ok(references.iter().map(of).collect());
        }
        // Copies of upstream images, and what retention removes, concern only this site.
        let stays_here = match change {
            OwnChange::Push(_, row) => row.provenance() == ImageOrigin::Copied,
            OwnChange::Deletion(cx, _) => cx.is_internal,
        };
        let Some(queues) = (site.queues)(repository).filter(|_| !stays_here) else {
            return Ok(Vec::new());
        };
        let states = self.stamped_states(site, repository, references).await?;
        let rows = references.iter().zip(states).map(|(reference, state)| {
            let stamped = self.stamped(site, reference, change, &state);
            stamped.map_or_else(Vec::new, |stamped| {
                self.stamp_rows(site, repository, &stamped, state.unchanged, &queues)
            })
        });
        Ok(rows.collect())
    }

    /// Gives a change its place after the last one. Returns nothing if it is no news to other sites.
    fn stamped(
        &self,
        site: &OwnSite,
        reference: &ManifestReference,
        change: OwnChange<'_>,
        state: &StampedState,
    ) -> Option<StampedChange> {
        let last = state.last.as_ref();
        let (digest, user, made_unix_ms, subject) = match change {
            OwnChange::Push(digest, row) => {
                let subject = row.subject.as_ref().and_then(|subject| subject.try_into().ok());
                (Some(*digest), row.pushed_by.clone(), row.pushed_unix_ms, subject)
            }
            OwnChange::Deletion(cx, subject) => {
                (None, cx.subject.name().to_owned(), self.wall.unix_ms(), subject)
            }
        };
        let now = StampedChange {
            reference: reference.clone(),
            digest,
            time: site.clock.unix_ms(),
            is_estimated: false,
            site: site.name.clone(),
            replaced: BTreeMap::new(),
            user,
            made_unix_ms,
            subject: subject.filter(|_| matches!(reference, ManifestReference::Digest(_))),
        };
        let is_restored = matches!(self.source, ChangeSource::Backup);
        let stamped = match (last, digest) {
            (None, Some(_)) if is_restored => now.estimated_at(site),
            (Some(last), Some(_)) if is_restored && last.digest == digest => return None,
            (None, Some(_)) => now,
            // Only a copy of an upstream image is deleted.
            (None, None) => return None,
            // A deletion follows at once on the push that it deletes, so that it loses against
            // every push that is later than that one.
            (Some(last), None) if !last.is_estimated => {
                StampedChange { time: 0, ..now }.following(last)
            }
            (Some(last), _) => now.following(last),
        };
        Some(match change {
            OwnChange::Push(_, row) => stamped.after_arrival(row.arrival),
            OwnChange::Deletion(..) => stamped,
        })
    }

    /// Returns the stamp of a change, and its entries in `queues`.
    pub(crate) fn stamp_rows(
        &self,
        site: &OwnSite,
        repository: &RepositoryName,
        change: &StampedChange,
        unchanged: RowCondition,
        queues: &[u64],
    ) -> Vec<RowChange> {
        let unix_ms = self.wall.unix_ms();
        let number = site.events.number(unix_ms, Uuid::new_v4());
        // An entry only names what changed. The other site reads the state when it gets to it.
        let entry =
            EventRow { unix_ms, reference: change.reference.to_string(), ..Default::default() };
        let entry = Bytes::from(entry.encode_to_vec());
        let stamp = RowChange {
            key: stamp_key(repository, &change.reference),
            expect: unchanged,
            write: RowWrite::Put(StampRow::new(change, number).encode_to_vec().into()),
        };
        let entries = queues.iter().map(|queue| RowChange {
            key: RowKey::Event(*queue, repository.clone(), number),
            expect: RowCondition::Absent,
            write: RowWrite::Put(entry.clone()),
        });
        [stamp].into_iter().chain(entries).collect()
    }
}

impl OwnSite {
    /// Returns the queues for a change that came from the site with the queue `from`.
    pub(crate) fn onward_queues(&self, repository: &RepositoryName, from: u64) -> Vec<u64> {
        let mut queues = (self.queues)(repository).unwrap_or_default();
        queues.retain(|queue| *queue != from);
        queues
    }
}
