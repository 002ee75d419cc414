//! The contract of a registry, for all implementations: a storage engine on this machine, a node
//! across the network, a cluster, or memory.
//!
//! [`Registry`] combines eight roles: [`Blobs`], [`Uploads`], [`Manifests`], [`Catalog`],
//! [`Images`], [`Users`], [`ProjectStorage`] and [`RegistryAdministration`]. `calls/table.rs`
//! declares them. The HTTP layer holds an `Arc<dyn Registry>` and does not depend on the
//! implementation. The documentation of these traits is the contract. One [`suite`] tests it, and
//! every implementation must pass. [`MemoryRegistry`] is the shortest implementation. A wrapper
//! implements [`RegistryGate`] instead of the roles, and writes only the methods that it changes.
//!
//! # Rules for every method
//! - **Three results.** A lookup finds something, finds nothing ([`RegistryError::BlobUnknown`] and
//!   similar errors), or fails ([`RegistryError::Unavailable`], [`RegistryError::Internal`]). A
//!   failure is never reported as "not found".
//! - **Acknowledged is durable.** When a method that changes something returns `Ok`, the change
//!   survives a crash of any process.
//! - **Moved, not absent.** In a cluster, a node that does not have the repository returns
//!   [`RegistryError::Moved`] to callers with an older view. Callers that send no view, such as
//!   clients, never get this error.
//! - **Linearizable.** Every call that starts after a change has returned sees the change,
//!   unless it [allows stale responses](CallContext::allows_stale).
//! - **Once.** All attempts at one [`OperationAttempt`] together move tags or delete something at
//!   most once, and never after one of them has returned. Content may be stored again under its
//!   digest.
//!
//! # Files
//! | file | has |
//! |---|---|
//! | `calls/table.rs`, `calls/declare.rs` | the calls, and the macro that expands their table |
//! | `error.rs` | the single error type |
//! | `piece/` | streamed bytes, and `GrowingFile`, with one writer and many concurrent readers |
//! | `segments/` | splits a read into segments, and checks the digest of the joined bytes |
//! | `memory/`, `suite/` | `MemoryRegistry` and the contract suite, behind the `testing` feature |

mod blob_url;
mod blobs;
mod calls;
mod catalog;
mod changes;
mod context;
mod error;
mod image_use;
mod images;
mod leases;
mod manifests;
#[cfg(any(test, feature = "testing"))]
mod memory;
mod paging;
mod piece;
mod policies;
mod projects;
mod segments;
#[cfg(any(test, feature = "testing"))]
pub mod suite;
mod upload_id;
mod uploads;
mod upstream_access;
mod user_name;
mod users;
mod webhooks;

pub use blob_url::{BlobUrl, InvalidBlobUrl};
pub use blobs::{BlobBody, BlobInfo, BlobRequest, BlobStream, FetchedBlob, SegmentRole};
pub use calls::*;
pub use catalog::{ListPage, PAGE_ENTRIES_MAX, PageRequest, REFERRERS_BYTES_MAX, ReferrersPage};
pub use changes::RegistryChanges;
pub use context::{
    CallContext, CallRouting, CallSubject, ClientRequest, InvalidTraceParent, LastUploadWrite,
    OperationAttempt, OperationId, RequestId, SealedClaim, TraceParent,
};
pub use error::{
    BoxError, OutOfReach, RegistryError, Result, USER_RECORD_BYTES_MAX, UntrustedTokenService,
};
pub use image_use::*;
pub use images::{
    DESCRIBED_BYTES_MAX, DESCRIBED_INDEXES_MAX, DESCRIBED_MAX, DESCRIBED_REFERRERS_MAX,
    DESCRIPTIONS_BYTES_MAX, DescribedImage, PAST_TAGS_MAX, PastTag, TaggedImage,
    described_referrer,
};
pub use leases::{
    CACHED_PULLS_MAX, CachedPulls, LeaseGrant, LeaseRenewal, LeaseRevocation, LeaseStep,
};
pub use manifests::{
    ManifestCollisionPolicy, ManifestInfo, ManifestOrigin, ManifestPush, OriginalPush,
    PushedManifest, SITE_MESSAGE_BYTES_MAX, StoredManifest, TagPush, TagRule,
};
#[cfg(any(test, feature = "testing"))]
pub use memory::MemoryRegistry;
pub use paging::{PageEntry, list_all, list_pages};
pub use piece::{
    BlobPiece, FilePart, GrowingFile, GrowingFileError, GrowingFileReader, HELD_BYTES_MAX,
    KernelBytes, PipePart, PipePool, in_memory,
};
pub use policies::{
    DESCRIBED_TAGS_MAX, HELD_UNTIL_CONFIRMED_UNIX_MS, PREVIEWED_REMOVALS_MAX, QuotaKind,
    QuotaStatus, RetentionPreview, RetentionRemoval, TAG_RULES_VALID_FOR, TagConflict,
    TagProtection, TagStatus,
};
pub use projects::{
    ImageAuditEntry, PROJECT_READS_MAX, PROJECT_RESPONSE_BYTES, PROJECT_ROW_BYTES_MAX,
    PROJECT_WRITES_MAX, ProjectRow, ProjectRowCondition, ProjectRowRange, ProjectRowWrite,
    project_rows_that_fit,
};
pub use segments::{
    DigestCheck, DigestCheckError, OpenedSegment, PieceStream, SEGMENT_BYTES, first_segment_of,
    read_segments, segment_number,
};
pub use upload_id::UploadId;
pub use uploads::{UploadChunk, UploadStatus};
pub use upstream_access::{UpstreamAccess, UpstreamLogin, UpstreamProbe};
pub use user_name::{InvalidUserName, USER_NAME_BYTES_MAX, UserName};
pub use users::{
    ApiKey, FoundUser, GatewayValue, SessionMark, TrustedKey, UserRecord, UserRevision,
};
pub use webhooks::{DeliveryOutcome, WEBHOOK_DELIVERIES_MAX, WebhookDelivery};
