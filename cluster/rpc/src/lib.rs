//! The internal plane: how gateways and nodes talk to each other.
//!
//! [`RemoteRegistry`] is a [`zot_contract::Registry`] that sends its calls to another process, and
//! [`serve()`] serves any registry to it. Both ends pass the contract's test suite together.
//! [`ClusterClient`] and [`PeerTransport`] call a node's [`ClusterPlane`]. A [`NodeDialer`] makes
//! the connections. Most calls are gRPC. Blobs and the most frequent requests use lanes:
//! connections to the same port that carry bytes without HTTP/2. `zot-proto` defines the messages.
//!
//! # What holds on the wire
//! - **Errors keep their type.** A [`zot_contract::RegistryError`] arrives as the same variant,
//!   with its causes as text. If the connection fails, the error is
//!   [`zot_contract::RegistryError::Unavailable`] because of [`UnreachablePeer`].
//! - **A truncated transfer is an error.** An upload marks its end, the bytes of a blob are
//!   counted, and a result page of referrers marks its last part.
//! - **Sizes are limited.** A message has at most [`MESSAGE_BYTES_MAX`] bytes and a manifest at
//!   most [`MANIFEST_BYTES_MAX`]. Flow control limits what is in flight. When a process has no free
//!   lane, it uses gRPC.
//! - **Calls time out.** A call without a stream ends at its
//!   [deadline](RemoteRegistry::with_deadline), which the server knows too. A stream may take as
//!   long as it needs, but a download ends after [`READ_IDLE_MAX`] without data, an upload after
//!   five minutes, and every call on a connection after three seconds without a response to a ping.
//! - **Both ends know each other.** Every call carries a signed claim or a proof that its sender
//!   knows the cluster secret. With TLS, both ends also check certificates, and the node's must
//!   name the host that was dialed. New certificate files apply to the next connection.
//! - **A starting node reports its progress** ([`serve_start`]). It is as unreachable as one that
//!   does not run, so that callers fail over to another one.
//! - **Neighbouring releases understand each other.** A process that does not know lanes is read by
//!   gRPC. An error of an unknown kind arrives as unavailable or internal, as its sender marked it.
//!   A method that has moved to another service is also served at its old path (`legacy_paths`).
//!
//! # Files
//! | file | has |
//! |---|---|
//! | `calls/` | the table from which both ends of each registry call are generated |
//! | `client/`, `server/` | the rest of both ends: deadlines, streams and the cluster service |
//! | `status/` | maps errors to gRPC statuses |
//! | `convert/` | converts the cluster's types |
//! | `transport/` | opens connections |
//! | `lanes/` | lanes, which `docs/design/lanes.md` explains |
//! | `legacy_paths.rs` | the method paths of the previous release |

mod calls;
mod client;
mod convert;
mod flow;
mod lanes;
mod legacy_paths;
mod plane;
mod proof;
mod serve;
mod server;
mod starting_node;
mod status;
mod transport;

use std::time::Duration;

pub use client::{
    ClusterClient, DEADLINE, LostNodes, PeerError, PeerTransport, RemoteRegistry, fetch_views,
    notify_members,
};
pub use plane::{ClusterPlane, PlaneError, updates, views_of};
pub use serve::{ServeError, ServeOutcome, serve, serve_connections};
pub use server::PlaneServices;
pub use starting_node::serve_start;
pub use status::{StartingNode, UnreachablePeer};
pub use transport::{
    InvalidAddress, MANIFEST_BYTES_MAX, MESSAGE_BYTES_MAX, NodeDialer, PIECE_BYTES_MAX,
    PlaneConnection, PlaneNetwork,
};

/// How long the next piece of a download may take.
pub const READ_IDLE_MAX: Duration = Duration::from_secs(60);
