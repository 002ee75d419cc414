//! The rows that a change writes for other sites: its stamp, and an entry in each queue.

use std::collections::BTreeMap;

use uuid::Uuid;
use zot_contract::CallContext;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_ports::metadata::{RowChange, RowCondition};

use super::{OwnSite, ReplicationLog, StampedChange, change::stamp_key, read::StampedState};
use crate::{
    Result,
    tables::{
        EventTable,
        rows::{EventRow, ImageOrigin, StampRow, TagRow},
    },
};

/// A change that is being made at this site.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OwnChange<'a> {
    /// The push of a manifest, with the row of its tags, and its subject if it has one.
    Push(&'a Digest, &'a TagRow, Option<Digest>),
    /// A deletion by a client. It names the subject of a manifest that has one.
    Deletion(&'a CallContext, Option<Digest>),
}

/// The time in the stamp of a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StampTime {
    Now,
    /// That of the original push. A restored image must not replace what happened at other sites since.
    Original,
}

impl ReplicationLog {
    /// Returns the rows that make a change of tags and manifests known to other sites, for each of
    /// them in their order. Costs nothing for a repository that is not replicated.
    pub(crate) async fn stamps(
        &self,
        repository: &RepositoryName,
        references: &[ManifestReference],
        change: OwnChange<'_>,
        time: StampTime,
    ) -> Result<Vec<Vec<RowChange>>> {
        let Some(site) = self.site.as_deref() else { return Ok(Vec::new()) };
        // A backup may have copies of upstream images too, which concern only this site.
        let stays_here =
            matches!(change, OwnChange::Push(_, row, _) if row.provenance() == ImageOrigin::Copied);
        let Some(queues) = (site.queues)(repository).filter(|_| !stays_here) else {
            return Ok(Vec::new());
        };
        let states = self.stamped_states(site, repository, references).await?;
        let rows = references.iter().zip(states).map(|(reference, state)| {
            let stamped = self.stamped(site, reference, change, time, &state);
            stamped.map_or_else(Vec::new, |stamped| {
                self.stamp_rows(site, repository, &stamped, state.unchanged, &queues)
            })
        });
        Ok(rows.collect())
    }

    /// Gives a change its position after the last one. Returns nothing if it is no news to other sites.
    fn stamped(
        &self,
        site: &OwnSite,
        reference: &ManifestReference,
        change: OwnChange<'_>,
        time: StampTime,
        state: &StampedState,
    ) -> Option<StampedChange> {
        let last = state.last.as_ref();
        let (digest, user, made_unix_ms, subject) = match change {
            OwnChange::Push(digest, row, subject) => {
                (Some(*digest), row.pushed_by.clone(), row.pushed_unix_ms, subject)
            }
            OwnChange::Deletion(cx, subject) => {
                (None, cx.subject.name().to_owned(), self.content.wall.unix_ms(), subject)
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
        let is_restored = time == StampTime::Original;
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
            OwnChange::Push(_, row, _) => stamped.after_arrival(row.arrival),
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
        let unix_ms = self.content.wall.unix_ms();
        let number = site.events.number(unix_ms, Uuid::new_v4());
        // An entry only names what changed. The other site reads the state when it gets to it.
        let entry =
            EventRow { unix_ms, reference: change.reference.to_string(), ..Default::default() };
        let stamp = stamp_key(repository, &change.reference)
            .put_if(unchanged, &StampRow::new(change, number));
        let entries =
            queues.iter().map(|queue| EventTable::key(queue, repository, &number).create(&entry));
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
