//! The client for other registries: the upstreams of the pull-through cache and scheduled sync, the
//! sites and targets of replication, and the source of `zot migrate`. All log in and connect in the
//! same way, and fail with a [`PeerError`].
//!
//! | file | has |
//! |---|---|
//! | `registry/` | [`RegistryClient`], which reads from a registry and its mirrors; start here |
//! | `host/` | one of its hosts: redirects, backoff and rate limits |
//! | `direct.rs` | requests with any method, for pushes and for messages to sites |
//! | `login/` | passwords, tokens and credential helpers, and which hosts get them |
//! | `connection/` | TLS, proxies, and the addresses that a registry may name |
//! | `download/` | stores a blob here once, while clients read it |
//! | `site.rs`, `push_target/`, `source.rs` | the clients for replication and migration |

mod cache_chain;
mod connection;
mod deadlines;
mod direct;
mod download;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod host;
mod host_failure;
mod login;
mod merged_referrers;
mod metrics;
mod pager;
mod push_target;
mod registry;
mod request;
mod site;
mod source;
mod traffic;

pub use cache_chain::{CacheChain, is_request_of_site};
pub use connection::{ClientError, InvalidRegistry};
pub use deadlines::{CLIENT_TIMEOUT, RequestDeadlines};
pub use download::{RunningDownload, RunningDownloads, StorageAvailability, prepare_directory};
pub use error::{PeerError, RETRY_AFTER, is_absence};
pub use host::RequestAllowance;
pub use merged_referrers::merge_referrers;
pub use push_target::{OutgoingBlob, TargetClient, TargetState};
pub use registry::{RegistryClient, RemoteRepository};
pub use site::{SiteClient, SiteDownloads, SiteLink};
pub use source::{SourceBlob, SourceClient, SourceManifest};
pub use traffic::{TrafficTotals, UpstreamTraffic};
