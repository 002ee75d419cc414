//! The event queue of a sink.

use std::collections::BTreeSet;

use tokio::sync::watch;
use zot_contract::ClientRequest;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_ports::metadata::TableRow;

use super::{Event, EventImage, EventKind, EventOutbox, EventType, ScanSummary};
use crate::{
    Error, Result,
    tables::{
        EventTable,
        rows::{ClientField, EventRow, ScanField},
    },
};

/// Events read at a time.
const PAGE: usize = 100;

/// Keys read at a time to find the queues that have events.
const QUEUE_PAGE: usize = 20;

/// The position of an event among those that wait for a sink.
pub type EventPosition = (RepositoryName, u64);

impl EventOutbox {
    /// Returns a receiver that changes when this process has written events; nothing if it writes
    /// none.
    pub fn new_event_signal(&self) -> Option<watch::Receiver<()>> {
        self.sinks.load_full().map(|sinks| sinks.signal())
    }

    /// Returns the identifiers of the queues that have events. It reads few keys of each.
    #[boxed]
    pub async fn waiting_queues(&self) -> Result<BTreeSet<u64>> {
        let (mut queues, mut from) = (BTreeSet::<u64>::new(), Some(0));
        while let Some(first) = from {
            let events = self
                .content
                .metadata
                .ids(EventTable::after(first, None), QUEUE_PAGE)
                .page()
                .await?;
            let is_full = events.len() == QUEUE_PAGE;
            queues.extend(events.iter().map(|(queue, ..)| queue));
            from = queues.last().filter(|_| is_full).and_then(|last| last.checked_add(1));
        }
        Ok(queues)
    }

    /// Returns some events that wait for a sink, by repository and number, and where to continue;
    /// `None` at the end.
    #[boxed]
    pub async fn waiting_events(
        &self,
        sink: u64,
        after: Option<EventPosition>,
    ) -> Result<(Vec<Event>, Option<EventPosition>)> {
        let rows = self.content.metadata.rows(EventTable::after(sink, after), PAGE).page().await?;
        let is_full = rows.len() == PAGE;
        let (mut events, mut next) = (Vec::with_capacity(rows.len()), None);
        for ((queue, repository, number), row) in rows {
            if queue != sink {
                return Ok((events, None));
            }
            next = Some((repository.clone(), number));
            events.extend(read(row, &repository, number)?);
        }
        Ok((events, next.filter(|_| is_full)))
    }

    /// Removes events of a repository, by number, that the sink has received or does not want.
    #[boxed]
    pub async fn forget_events(
        &self,
        sink: u64,
        repository: &RepositoryName,
        numbers: &[u64],
    ) -> Result<()> {
        let removals =
            numbers.iter().map(|number| EventTable::key(&sink, repository, number).delete());
        self.content.metadata.apply_each(removals.collect()).await
    }
}

/// Reads an event. Returns nothing for a kind that this release does not know: a later release
/// sends it, or it expires.
fn read(
    TableRow { key, value: row, .. }: TableRow<EventTable>,
    repository: &RepositoryName,
    number: u64,
) -> Result<Option<Event>> {
    let kind = row.kind();
    let EventRow {
        id,
        unix_ms,
        reference,
        digest,
        media_type,
        actor,
        client,
        manifest,
        scan,
        until_unix_ms,
        used_bytes,
        limit_bytes,
        ..
    } = row;
    let image = || {
        let digest = digest
            .as_ref()
            .ok_or_else(|| Error::damaged(format!("row of {key:?}"), "it has no digest"))?;
        let reference = reference.clone();
        Ok::<_, Error>(EventImage { reference, digest: digest.try_into()?, media_type })
    };
    let kind = match kind {
        EventType::Unknown => return Ok(None),
        EventType::RepositoryCreated => EventKind::RepositoryCreated,
        EventType::ImageUpdated => EventKind::ImageUpdated(image()?),
        EventType::ImageDeleted => EventKind::ImageDeleted(image()?),
        EventType::ImageScanned => {
            let ScanField { counts, fixable } = scan.unwrap_or_default();
            let counts = counts.try_into().map_err(|_| {
                Error::damaged(format!("row of {key:?}"), "it has no vulnerability counts")
            })?;
            EventKind::ImageScanned(image()?, ScanSummary { counts, fixable })
        }
        EventType::ImageWaits => EventKind::ImageWaits(image()?, until_unix_ms),
        EventType::ImageRefused => EventKind::ImageRefused(image()?, manifest),
        EventType::QuotaNearlyFull | EventType::QuotaFull => {
            let is_full = kind == EventType::QuotaFull;
            EventKind::Quota { name: reference.clone(), is_full, used_bytes, limit_bytes }
        }
        EventType::RobotExpiring => {
            EventKind::RobotExpiring(reference.clone(), until_unix_ms.unwrap_or_default())
        }
    };
    let client = client.map(|ClientField { address, method, user_agent, host }| ClientRequest {
        address,
        method,
        user_agent,
        host,
    });
    Ok(Some(Event { id, unix_ms, repository: repository.clone(), number, kind, actor, client }))
}
