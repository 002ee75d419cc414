//! Event rows.

use prost::Message;

use super::DigestField;

/// Row of [`RowKey::Event`](crate::metadata::RowKey::Event).
#[derive(Clone, PartialEq, Message)]
pub(crate) struct EventRow {
    /// A UUID, the same for all sinks.
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(uint64, tag = "2")]
    pub(crate) unix_ms: u64,
    #[prost(enumeration = "EventType", tag = "3")]
    pub(crate) kind: i32,
    /// The tag or digest by which the change named the image, or the name of a robot account.
    #[prost(string, tag = "4")]
    pub(crate) reference: String,
    #[prost(message, optional, tag = "5")]
    pub(crate) digest: Option<DigestField>,
    #[prost(string, tag = "6")]
    pub(crate) media_type: String,
    /// The user who made the change; empty if unknown.
    #[prost(string, tag = "7")]
    pub(crate) actor: String,
    #[prost(message, optional, tag = "8")]
    pub(crate) client: Option<ClientField>,
    /// The manifest, if it was refused and is small.
    #[prost(bytes = "bytes", tag = "9")]
    pub(crate) manifest: bytes::Bytes,
    /// The numbers of vulnerabilities, if the image was scanned.
    #[prost(message, optional, tag = "10")]
    pub(crate) scan: Option<ScanField>,
    /// The end of the wait, if the image waits and time alone ends that; or a robot's expiry.
    #[prost(uint64, optional, tag = "11")]
    pub(crate) until_unix_ms: Option<u64>,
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
}

/// The numbers of vulnerabilities within a row.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ScanField {
    /// By severity, the lowest first.
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) counts: Vec<u64>,
    #[prost(uint64, tag = "2")]
    pub(crate) fixable: u64,
}

/// The request of a client within a row.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ClientField {
    #[prost(string, tag = "1")]
    pub(crate) address: String,
    #[prost(string, tag = "2")]
    pub(crate) method: String,
    #[prost(string, tag = "3")]
    pub(crate) user_agent: String,
    #[prost(string, tag = "4")]
    pub(crate) host: String,
}
