//! Event rows.

use prost::Message;

use super::DigestField;

/// Row of [`EventTable`](crate::tables::EventTable).
#[derive(Clone, PartialEq, Message)]
pub struct EventRow {
    /// A UUID, the same for all sinks.
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(uint64, tag = "2")]
    pub unix_ms: u64,
    #[prost(enumeration = "EventType", tag = "3")]
    pub kind: i32,
    /// The tag or digest by which the change named the image, or the name of a robot account or a quota.
    #[prost(string, tag = "4")]
    pub reference: String,
    #[prost(message, optional, tag = "5")]
    pub digest: Option<DigestField>,
    #[prost(string, tag = "6")]
    pub media_type: String,
    /// The user who made the change; empty if unknown.
    #[prost(string, tag = "7")]
    pub actor: String,
    #[prost(message, optional, tag = "8")]
    pub client: Option<ClientField>,
    /// The manifest, if it was refused and is small.
    #[prost(bytes = "bytes", tag = "9")]
    pub manifest: bytes::Bytes,
    /// The numbers of vulnerabilities, if the image was scanned.
    #[prost(message, optional, tag = "10")]
    pub scan: Option<ScanField>,
    /// The end of the wait, if the image waits and time alone ends that; or a robot's expiry.
    #[prost(uint64, optional, tag = "11")]
    pub until_unix_ms: Option<u64>,
    /// The usage and the size of a quota.
    #[prost(uint64, tag = "12")]
    pub used_bytes: u64,
    #[prost(uint64, tag = "13")]
    pub limit_bytes: u64,
}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum EventType {
    /// A later release wrote the row.
    Unknown = 0,
    /// A repository got its first image.
    RepositoryCreated = 1,
    /// A tag or a manifest was pushed.
    ImageUpdated = 2,
    /// A tag or a manifest was removed.
    ImageDeleted = 3,
    /// An image lacked annotations.
    ImageRefused = 4,
    /// An image was scanned.
    ImageScanned = 5,
    /// An upstream image entered its cooldown.
    ImageWaits = 6,
    /// A robot account expires soon.
    RobotExpiring = 7,
    /// A quota is nearly full.
    QuotaNearlyFull = 8,
    /// A quota is full.
    QuotaFull = 9,
}

/// The numbers of vulnerabilities within a row.
#[derive(Clone, PartialEq, Message)]
pub struct ScanField {
    /// By severity, the lowest first.
    #[prost(uint64, repeated, tag = "1")]
    pub counts: Vec<u64>,
    #[prost(uint64, tag = "2")]
    pub fixable: u64,
}

/// The request of a client within a row.
#[derive(Clone, PartialEq, Message)]
pub struct ClientField {
    #[prost(string, tag = "1")]
    pub address: String,
    #[prost(string, tag = "2")]
    pub method: String,
    #[prost(string, tag = "3")]
    pub user_agent: String,
    #[prost(string, tag = "4")]
    pub host: String,
}

/// The row for a webhook or a robot account.
#[derive(Clone, PartialEq, Message)]
pub struct EventRecordRow {
    /// The time of the last delivery, or of the expiry.
    #[prost(uint64, tag = "1")]
    pub unix_ms: u64,
    /// The newest first.
    #[prost(message, repeated, tag = "2")]
    pub deliveries: Vec<DeliveryField>,
}

/// A [`zot_contract::WebhookDelivery`] within a row.
#[derive(Clone, PartialEq, Message)]
pub struct DeliveryField {
    #[prost(uint64, tag = "1")]
    pub unix_ms: u64,
    #[prost(string, tag = "2")]
    pub event_id: String,
    #[prost(string, tag = "3")]
    pub event_type: String,
    #[prost(string, tag = "4")]
    pub repository: String,
    #[prost(string, tag = "5")]
    pub reference: String,
    #[prost(string, tag = "6")]
    pub outcome: String,
    #[prost(uint32, tag = "7")]
    pub attempts: u32,
    #[prost(uint32, tag = "8")]
    pub duration_ms: u32,
    #[prost(string, tag = "9")]
    pub response: String,
}

/// Row of [`ImageAuditTable`](crate::tables::ImageAuditTable).
#[derive(Clone, PartialEq, Message)]
pub struct ImageAuditRow {
    #[prost(uint64, tag = "1")]
    pub unix_ms: u64,
    #[prost(string, tag = "2")]
    pub actor: String,
    #[prost(string, tag = "3")]
    pub request: String,
    #[prost(bool, tag = "4")]
    pub is_deletion: bool,
    #[prost(string, tag = "5")]
    pub repository: String,
    #[prost(string, tag = "6")]
    pub reference: String,
    #[prost(message, required, tag = "7")]
    pub digest: DigestField,
}
