//! Events in zot's format.

use serde::Serialize;
use zot_config::extensions::{EventsConfig, SinkEventType};
use zot_contract::ClientRequest;
use zot_events::CloudEvent;
use zot_findings::Severity;
use zot_storage::{Event, EventImage, EventKind, ScanSummary};
use zot_timing::rfc3339;

/// The default start of event types, as zot's.
const TYPE_PREFIX: &str = "zotregistry";

/// The type of a test event, without the prefix.
pub(super) const TEST_TYPE: &str = "webhook.test";

/// The names by which receivers tell this registry's events from those of others.
#[derive(Debug, Clone, Default)]
pub(super) struct EventNaming {
    source: Option<String>,
    type_prefix: Option<String>,
}

impl EventNaming {
    pub(super) fn of(config: &EventsConfig) -> Self {
        let set = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
        Self { source: set(&config.source), type_prefix: set(&config.type_prefix) }
    }
}

/// The data of an event.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EventPayload<'a> {
    name: &'a str,
    #[serde(flatten)]
    image: Option<EventImageReference<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    manifest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    summary: Option<EventVulnerabilityCounts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    robot: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    actor: Option<EventActor<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<EventRequest<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EventImageReference<'a> {
    reference: &'a str,
    digest: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    media_type: Option<&'a str>,
}

/// The numbers of vulnerabilities.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct EventVulnerabilityCounts {
    count: u64,
    fixable_count: u64,
    unknown_count: u64,
    low_count: u64,
    medium_count: u64,
    high_count: u64,
    critical_count: u64,
    max_severity: &'static str,
}

impl From<ScanSummary> for EventVulnerabilityCounts {
    fn from(ScanSummary { counts, fixable }: ScanSummary) -> Self {
        let [unknown_count, low_count, medium_count, high_count, critical_count] = counts;
        let worst =
            counts.iter().rposition(|count| *count > 0).and_then(|at| Severity::ALL.get(at));
        Self {
            count: counts.iter().sum(),
            fixable_count: fixable,
            unknown_count,
            low_count,
            medium_count,
            high_count,
            critical_count,
            max_severity: worst.map_or("NONE", |worst| worst.name()),
        }
    }
}

#[derive(Serialize)]
struct EventActor<'a> {
    name: &'a str,
}

#[derive(Serialize)]
struct EventRequest<'a> {
    addr: &'a str,
    method: &'a str,
    useragent: &'a str,
}

impl<'a> From<&'a ClientRequest> for EventRequest<'a> {
    fn from(ClientRequest { address, method, user_agent, .. }: &'a ClientRequest) -> Self {
        Self { addr: address, method, useragent: user_agent }
    }
}

/// The type of an event, without the prefix.
pub(super) fn type_name(event: &Event) -> &'static str {
    filtered_type(event).map_or(TEST_TYPE, SinkEventType::as_str)
}

/// The type by which filters select an event. A test has none.
pub(super) fn filtered_type(event: &Event) -> Option<SinkEventType> {
    Some(match &event.kind {
        EventKind::RepositoryCreated => SinkEventType::RepositoryCreated,
        EventKind::ImageUpdated(_) => SinkEventType::ImageUpdated,
        EventKind::ImageDeleted(_) => SinkEventType::ImageDeleted,
        EventKind::ImageScanned(..) => SinkEventType::ImageScanned,
        EventKind::ImageWaits(..) => SinkEventType::ImageWaiting,
        EventKind::ImageRefused(..) => SinkEventType::ImageLintFailed,
        EventKind::RobotExpiring(..) => SinkEventType::RobotExpiring,
        EventKind::Quota { is_full: false, .. } => SinkEventType::QuotaNearlyFull,
        EventKind::Quota { is_full: true, .. } => SinkEventType::QuotaFull,
        EventKind::Test => return None,
    })
}

/// The image of an event, if it is about one.
pub(super) fn image(event: &Event) -> Option<&EventImage> {
    match &event.kind {
        EventKind::ImageUpdated(image)
        | EventKind::ImageDeleted(image)
        | EventKind::ImageScanned(image, _)
        | EventKind::ImageWaits(image, _)
        | EventKind::ImageRefused(image, _) => Some(image),
        EventKind::RepositoryCreated
        | EventKind::RobotExpiring(..)
        | EventKind::Quota { .. }
        | EventKind::Test => None,
    }
}

/// Returns the message for an event, with the bytes of its manifest.
pub(super) fn message(
    event: &Event,
    manifest: Option<&[u8]>,
    naming: &EventNaming,
) -> serde_json::Result<CloudEvent> {
    let (kind, image) = (type_name(event), image(event));
    let (robot, expires_at) = match &event.kind {
        EventKind::RobotExpiring(robot, unix_ms) => {
            (Some(robot.as_str()), Some(rfc3339(*unix_ms).to_string()))
        }
        _ => (None, None),
    };
    let refused = match &event.kind {
        EventKind::ImageRefused(_, manifest) if !manifest.is_empty() => Some(&manifest[..]),
        _ => None,
    };
    let summary = match &event.kind {
        EventKind::ImageScanned(_, summary) => Some(EventVulnerabilityCounts::from(*summary)),
        _ => None,
    };
    let until = match event.kind {
        EventKind::ImageWaits(_, Some(until_unix_ms)) => Some(rfc3339(until_unix_ms).to_string()),
        _ => None,
    };
    let image = image.map(|EventImage { reference, digest, media_type }| EventImageReference {
        reference,
        digest: digest.to_string(),
        media_type: (!matches!(event.kind, EventKind::ImageWaits(..)))
            .then_some(media_type.as_str()),
    });
    let mut data = serde_json::to_value(EventPayload {
        name: event.repository.as_str(),
        image,
        summary,
        until,
        robot,
        expires_at,
        manifest: manifest.or(refused).map(|bytes| String::from_utf8_lossy(bytes).into_owned()),
        actor: Some(event.actor.as_str())
            .filter(|name| !name.is_empty())
            .map(|name| EventActor { name }),
        request: event.client.as_ref().map(EventRequest::from),
    })?;
    if let EventKind::Quota { name, used_bytes, limit_bytes, .. } = &event.kind {
        data["quota"] = name.as_str().into();
        data["usedBytes"] = (*used_bytes).into();
        data["limitBytes"] = (*limit_bytes).into();
    }
    let kind = format!("{}.{kind}", naming.type_prefix.as_deref().unwrap_or(TYPE_PREFIX));
    Ok(CloudEvent {
        id: event.id.clone(),
        kind,
        source: naming.source.clone(),
        unix_ms: event.unix_ms,
        data,
    })
}
