//! Writes events in the transactions of their changes.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use uuid::Uuid;
use zot_contract::{CallContext, ClientRequest, ManifestPush};
use zot_oci::{Digest, RepositoryName};

use super::{EventSinks, ScanSummary};
use crate::{
    ContentStore, Result,
    metadata::{
        INLINE_BYTES_MAX, RowChange, RowCondition, RowKey, RowRange, RowWrite,
        rows::event::{ClientField, EventRow, EventType, ScanField},
    },
};

/// Rows read at a time to find events with greater numbers. There are some only if the clock of
/// another process is ahead.
const NEWER_AT_A_TIME: usize = 10;

/// The events of one change. Without sinks there are none.
#[derive(Debug)]
pub(crate) struct NewEvents<'a>(Option<EventWriter<'a>>);

#[derive(Debug)]
struct EventWriter<'a> {
    sinks: Arc<EventSinks>,
    repository: &'a RepositoryName,
    /// The part of the row that all events of the change have in common.
    common: EventRow,
}

impl ContentStore {
    /// Writes the events of later changes for the sinks with these identifiers, in all handles.
    pub fn replace_event_sinks(&self, sinks: Vec<u64>) {
        self.events.store((!sinks.is_empty()).then(|| Arc::new(EventSinks::new(sinks))));
    }

    /// Begins the events of a change that a call makes in a repository. Costs nothing without
    /// sinks.
    pub(crate) async fn new_events<'a>(
        &'a self,
        cx: &CallContext,
        repository: &'a RepositoryName,
    ) -> Result<NewEvents<'a>> {
        let Some(sinks) = self.events.load_full() else { return Ok(NewEvents(None)) };
        let unix_ms = self.wall.unix_ms();
        for sink in &sinks.ids {
            let newer =
                || RowRange::Events(*sink, Some((repository.clone(), sinks.newest(unix_ms))));
            while let Some(number) =
                self.metadata.keys(&newer(), NEWER_AT_A_TIME).await?.iter().rev().find_map(|key| {
                    match key {
                        RowKey::Event(of, name, number) if of == sink && name == repository => {
                            Some(*number)
                        }
                        _ => None,
                    }
                })
            {
                sinks.pass(number);
            }
        }
        let common = EventRow { unix_ms, ..EventRow::default() };
        // What the registry does for itself has no user, and no client.
        let common = if cx.is_internal {
            common
        } else {
            EventRow { actor: cx.subject.name().to_owned(), client: client(cx), ..common }
        };
        Ok(NewEvents(Some(EventWriter { sinks, repository, common })))
    }

    /// Returns the rows that report a removed tag or manifest.
    pub(crate) async fn image_deleted(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &str,
        digest: &Digest,
    ) -> Result<Vec<RowChange>> {
        if self.events.load().is_none() {
            return Ok(Vec::new());
        }
        let media_type = self
            .manifest_row(repository, digest)
            .await?
            .map(|(row, _)| row.media_type)
            .unwrap_or_default();
        let events = self.new_events(cx, repository).await?;
        Ok(events.image(EventType::ImageDeleted, reference, digest, &media_type))
    }
}

impl NewEvents<'_> {
    /// Returns the rows that report the repository's creation.
    pub(crate) fn repository_created(&self) -> Vec<RowChange> {
        self.note(|common| EventRow { kind: EventType::RepositoryCreated.into(), ..common })
    }

    /// Returns the rows that report a new manifest, or of the new manifest of a tag.
    pub(crate) fn image_updated(
        &self,
        reference: &str,
        digest: &Digest,
        media_type: &str,
    ) -> Vec<RowChange> {
        self.image(EventType::ImageUpdated, reference, digest, media_type)
    }

    /// Returns the rows that report a refused image.
    pub(crate) fn image_refused(&self, reference: &str, push: &ManifestPush) -> Vec<RowChange> {
        let manifest =
            if push.bytes.len() <= INLINE_BYTES_MAX { push.bytes.clone() } else { Bytes::new() };
        self.note(|common| EventRow {
            kind: EventType::ImageRefused.into(),
            reference: reference.to_owned(),
            digest: Some((&push.digest).into()),
            media_type: push.media_type.to_string(),
            manifest,
            ..common
        })
    }

    /// Returns the rows that report a scan.
    pub(crate) fn image_scanned(
        &self,
        reference: &str,
        digest: &Digest,
        media_type: &str,
        scan: ScanSummary,
    ) -> Vec<RowChange> {
        self.note(|common| EventRow {
            kind: EventType::ImageScanned.into(),
            reference: reference.to_owned(),
            digest: Some(digest.into()),
            media_type: media_type.to_owned(),
            scan: Some(ScanField { counts: scan.counts.to_vec(), fixable: scan.fixable }),
            ..common
        })
    }

    /// Returns the rows that report a new upstream image that waits.
    pub(crate) fn image_waits(
        &self,
        tag: &str,
        digest: &Digest,
        until_unix_ms: Option<u64>,
    ) -> Vec<RowChange> {
        self.note(|common| EventRow {
            kind: EventType::ImageWaits.into(),
            reference: tag.to_owned(),
            digest: Some(digest.into()),
            until_unix_ms,
            ..common
        })
    }

    fn image(
        &self,
        kind: EventType,
        reference: &str,
        digest: &Digest,
        media_type: &str,
    ) -> Vec<RowChange> {
        self.note(|common| EventRow {
            kind: kind.into(),
            reference: reference.to_owned(),
            digest: Some(digest.into()),
            media_type: media_type.to_owned(),
            ..common
        })
    }

    /// Returns a row for each sink.
    fn note(&self, row: impl FnOnce(EventRow) -> EventRow) -> Vec<RowChange> {
        let Some(EventWriter { sinks, repository, common }) = &self.0 else { return Vec::new() };
        let id = Uuid::new_v4();
        let number = sinks.number(common.unix_ms, id);
        let value =
            Bytes::from(row(EventRow { id: id.to_string(), ..common.clone() }).encode_to_vec());
        let change = |sink: &u64| {
            let key = RowKey::Event(*sink, (*repository).clone(), number);
            // Another process may have taken the number in the same millisecond. Then the change
            // starts over.
            RowChange { key, expect: RowCondition::Absent, write: RowWrite::Put(value.clone()) }
        };
        sinks.ids.iter().map(change).collect()
    }
}

fn client(cx: &CallContext) -> Option<ClientField> {
    let ClientRequest { address, method, user_agent, host } = cx.client.as_deref()?.clone();
    Some(ClientField { address, method, user_agent, host })
}
