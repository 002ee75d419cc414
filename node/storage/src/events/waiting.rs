//! The event queue of a sink.

use std::collections::BTreeSet;

use bytes::Bytes;
use tokio::sync::watch;
use zot_contract::ClientRequest;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use super::{Event, EventImage, EventKind, ScanSummary};
use crate::{
    ContentStore, Error, Result,
    metadata::{
        Row, RowCondition, RowKey, RowRange, Transaction,
        rows::event::{ClientField, EventRow, EventType, ScanField},
    },
};

/// Events read at a time.
const PAGE: usize = 100;

/// Keys read at a time to find the queues that have events.
const QUEUE_PAGE: usize = 20;

/// The place of an event among those that wait for a sink.
pub type EventPlace = (RepositoryName, u64);

impl ContentStore {
    /// Returns a receiver that changes when this process has written events; nothing if it writes
    /// none.
    pub fn new_event_signal(&self) -> Option<watch::Receiver<()>> {
        self.events.load_full().map(|sinks| sinks.signal())
    }

    /// Returns the identifiers of the queues that have events. It reads few keys of each.
    #[boxed]
    pub async fn waiting_queues(&self) -> Result<BTreeSet<u64>> {
        let (mut queues, mut from) = (BTreeSet::new(), Some(0));
        while let Some(first) = from {
            let keys = self.metadata.keys(&RowRange::Events(first, None), QUEUE_PAGE).await?;
            let is_full = keys.len() == QUEUE_PAGE;
            for key in keys {
                if let RowKey::Event(queue, ..) = key {
                    queues.insert(queue);
                }
            }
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
        after: Option<EventPlace>,
    ) -> Result<(Vec<Event>, Option<EventPlace>)> {
        let rows = self.metadata.scan(&RowRange::Events(sink, after), PAGE).await?;
        let is_full = rows.len() == PAGE;
        let (mut events, mut next) = (Vec::with_capacity(rows.len()), None);
        for (key, row) in rows {
            let RowKey::Event(of, repository, number) = &key else { continue };
            if *of != sink {
                return Ok((events, None));
            }
            next = Some((repository.clone(), *number));
            events.extend(read(&key, &row, repository, *number)?);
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
        let mut removal = Transaction::new();
        numbers.iter().for_each(|number| {
            removal.delete(RowKey::Event(sink, repository.clone(), *number), RowCondition::Anything)
        });
        self.commit_each(removal).await
    }

    /// Returns the bytes of a manifest, even if a client has deleted it; nothing if it was removed
    /// or is damaged.
    #[boxed]
    pub async fn event_manifest(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Bytes>> {
        let row = match self.manifest_row(repository, digest).await? {
            Some((row, _)) => Some(row),
            None => self.deleted_manifest(repository, digest).await?,
        };
        let Some(row) = row else { return Ok(None) };
        match self.manifest_bytes(repository, digest, &row).await {
            Ok(bytes) => Ok(Some(bytes)),
            Err(Error::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Reads an event. Returns nothing for a kind that this release does not know: a later release
/// sends it, or it expires.
fn read(
    key: &RowKey,
    row: &Row,
    repository: &RepositoryName,
    number: u64,
) -> Result<Option<Event>> {
    let row: EventRow = row.read(key)?;
    let (
        kind,
        EventRow {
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
            ..
        },
    ) = (row.kind(), row);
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
