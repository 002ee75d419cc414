//! Writes events in the transactions of their changes.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::try_join_all;
use uuid::Uuid;
use zot_contract::{CallContext, ClientRequest, ManifestPush};
use zot_oci::{Digest, RepositoryName};
use zot_ports::metadata::{INLINE_BYTES_MAX, RowChange};

use super::{
    EventOutbox, EventQueue, EventRouter, EventSinks, EventType, ScanSummary, audit::position_text,
};
use crate::{
    Error, Result,
    tables::{
        EventTable, ImageAuditTable,
        rows::{ClientField, EventRow, ImageAuditRow, ScanField},
    },
};

/// Rows read at a time to find events with greater numbers. There are some only if the clock of
/// another process is ahead.
const NEWER_AT_A_TIME: usize = 10;

/// When a client may try again if the sinks of its repository are unknown.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The events and the audit entries of one change.
#[derive(Debug, Default)]
pub(crate) struct NewEvents<'a>(Option<EventWriter<'a>>);

#[derive(Debug)]
struct EventWriter<'a> {
    sinks: Arc<EventSinks>,
    queues: Vec<EventQueue>,
    repository: &'a RepositoryName,
    /// The part of the row that all events of the change have in common.
    common: EventRow,
    audit: Option<AuditTarget<'a>>,
}

/// The audit log that a change is written to.
#[derive(Debug)]
struct AuditTarget<'a> {
    outbox: &'a EventOutbox,
    log: String,
    request: String,
    is_internal: bool,
}

impl EventOutbox {
    /// Writes the events of later changes for the sinks that `router` chooses, in all handles.
    pub fn replace_event_router(&self, router: Option<Arc<dyn EventRouter>>) {
        self.sinks.store(router.map(|router| Arc::new(EventSinks::new(router))));
    }

    /// Begins the events of a change that a call makes in a repository. Costs nothing without
    /// sinks.
    pub(crate) async fn new_events<'a>(
        &'a self,
        cx: &CallContext,
        repository: &'a RepositoryName,
    ) -> Result<NewEvents<'a>> {
        let Some(sinks) = self.sinks.load_full() else { return Ok(NewEvents(None)) };
        let queues = sinks.router.queues(repository).await;
        let queues =
            queues.map_err(|error| Error::unavailable("list of webhooks", RETRY_AFTER, error))?;
        let audit = sinks.router.audit_log(repository).map(|log| AuditTarget {
            outbox: self,
            log,
            request: cx.request.to_string(),
            is_internal: cx.is_internal,
        });
        if queues.is_empty() && audit.is_none() {
            return Ok(NewEvents(None));
        }
        let unix_ms = self.content.wall.unix_ms();
        let passes: Vec<_> = queues
            .iter()
            .map(|queue| self.pass_newer_events(&sinks, queue.id, repository, unix_ms))
            .collect();
        try_join_all(passes).await?;
        let common = EventRow { unix_ms, ..EventRow::default() };
        // What the registry does for itself has no user, and no client.
        let common = if cx.is_internal {
            common
        } else {
            EventRow { actor: cx.subject.name().to_owned(), client: client(cx), ..common }
        };
        Ok(NewEvents(Some(EventWriter { sinks, queues, repository, common, audit })))
    }

    /// Makes later numbers greater than those of the repository's events that wait for a sink.
    async fn pass_newer_events(
        &self,
        sinks: &EventSinks,
        sink: u64,
        repository: &RepositoryName,
        unix_ms: u64,
    ) -> Result<()> {
        loop {
            let newer = EventTable::after(sink, Some((repository.clone(), sinks.newest(unix_ms))));
            let events = self.content.metadata.ids(newer, NEWER_AT_A_TIME).page().await?;
            let greatest =
                events.iter().rfind(|(queue, name, _)| *queue == sink && name == repository);
            let Some(&(.., number)) = greatest else { return Ok(()) };
            sinks.pass(number);
        }
    }

    /// Returns the rows that report a removed tag or manifest.
    pub async fn image_deleted(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        reference: &str,
        digest: &Digest,
    ) -> Result<Vec<RowChange>> {
        let events = self.new_events(cx, repository).await?;
        let mut rows = Vec::from_iter(events.audit_entry(reference, digest, true));
        if events.is_empty() {
            return Ok(rows);
        }
        let media_type = self
            .content
            .manifest_row(repository, digest)
            .await?
            .map(|row| row.media_type)
            .unwrap_or_default();
        rows.extend(events.image(EventType::ImageDeleted, reference, digest, &media_type));
        Ok(rows)
    }
}

impl NewEvents<'_> {
    /// Whether no sink gets events of the repository.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(|writer| writer.queues.is_empty())
    }

    /// Returns the audit entry for a push, if the repository has an audit log.
    pub(crate) fn audited_push(&self, reference: &str, digest: &Digest) -> Option<RowChange> {
        self.audit_entry(reference, digest, false)
    }

    fn audit_entry(
        &self,
        reference: &str,
        digest: &Digest,
        is_deletion: bool,
    ) -> Option<RowChange> {
        let EventWriter { sinks, repository, common, audit, .. } = self.0.as_ref()?;
        // Nobody pushed a copy of an upstream image.
        let audit = audit.as_ref().filter(|audit| is_deletion || !audit.is_internal)?;
        audit.outbox.note_audit_entry(&audit.log);
        let row = ImageAuditRow {
            unix_ms: common.unix_ms,
            actor: common.actor.clone(),
            request: audit.request.clone(),
            is_deletion,
            repository: repository.to_string(),
            reference: reference.to_owned(),
            digest: digest.into(),
        };
        let position = position_text(u64::MAX - sinks.number(common.unix_ms, Uuid::new_v4()));
        Some(ImageAuditTable::key(&audit.log, &position).create(&row))
    }

    /// Returns the rows that report that a robot account expires soon.
    pub(crate) fn robot_expiring(&self, id: Uuid, robot: &str, unix_ms: u64) -> Vec<RowChange> {
        self.note_as(id, |common| EventRow {
            kind: EventType::RobotExpiring.into(),
            reference: robot.to_owned(),
            until_unix_ms: Some(unix_ms),
            ..common
        })
    }

    /// Returns the rows that report that a quota is nearly full or full.
    pub(crate) fn quota(
        &self,
        kind: EventType,
        name: &str,
        used_bytes: u64,
        limit_bytes: u64,
    ) -> Vec<RowChange> {
        self.note(|common| EventRow {
            kind: kind.into(),
            reference: name.to_owned(),
            used_bytes,
            limit_bytes,
            ..common
        })
    }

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

    /// Returns a row for each sink that wants the event.
    fn note(&self, row: impl FnOnce(EventRow) -> EventRow) -> Vec<RowChange> {
        if self.is_empty() { Vec::new() } else { self.note_as(Uuid::new_v4(), row) }
    }

    fn note_as(&self, id: Uuid, row: impl FnOnce(EventRow) -> EventRow) -> Vec<RowChange> {
        let Some(EventWriter { sinks, queues, repository, common, .. }) = &self.0 else {
            return Vec::new();
        };
        let number = sinks.number(common.unix_ms, id);
        let row = row(EventRow { id: id.to_string(), ..common.clone() });
        let kind = row.kind();
        let wants = |queue: &&EventQueue| queue.types.as_ref().is_none_or(|it| it.contains(&kind));
        let change = |queue: &EventQueue| {
            // Another process may have taken the number in the same millisecond. Then the change
            // starts over.
            EventTable::key(&queue.id, repository, &number).create(&row)
        };
        queues.iter().filter(wants).map(change).collect()
    }
}

fn client(cx: &CallContext) -> Option<ClientField> {
    let ClientRequest { address, method, user_agent, host } = cx.client.as_deref()?.clone();
    Some(ClientField { address, method, user_agent, host })
}
