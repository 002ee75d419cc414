//! Both ends of a connection, with settings for large transfers.

mod connection;
mod dialer;
mod incoming;
mod rewound;
mod sorted;

use std::time::Duration;

use tonic::transport::Server;

pub use connection::PlaneConnection;
pub(crate) use dialer::NodeDestination;
pub use dialer::{InvalidAddress, NodeDialer, PlaneNetwork};
pub(crate) use incoming::incoming;
pub(crate) use sorted::sorted;

/// The most bytes of a message in either direction. A manifest or a full page of the catalog fits;
/// blobs need many messages.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The most bytes of a manifest, which leaves room in its message for tags and the context.
pub const MANIFEST_BYTES_MAX: usize = 15 * 1024 * 1024;
/// The most bytes of a blob in one message. Measured as the best size: larger pieces are copied
/// more often.
pub const PIECE_BYTES_MAX: usize = 256 * 1024;

/// How many bytes may be in flight in one stream. A slow reader costs as much memory. With a round
/// trip of 1 ms this allows 1 GB/s.
const STREAM_WINDOW_BYTES: u32 = 1024 * 1024;
/// The most calls on one connection at a time. Others wait.
pub(crate) const STREAMS_MAX: u32 = 1000;
/// How many calls on a connection may be cancelled before a busy node has examined them. One more
/// ends the connection with all of its calls. The default of 20 protects against strangers;
/// gateways cancel a call for every client that goes away, and when another member was faster.
const GIVEN_UP_MAX: usize = 10 * STREAMS_MAX as usize;
/// How many bytes may be in flight on a connection. With less than the sum of all streams, a few
/// slow readers could block the others.
const CONNECTION_WINDOW_BYTES: u32 = STREAMS_MAX * STREAM_WINDOW_BYTES;
/// The default of 16 KiB costs a header and a wake-up for every 16 KiB of a blob.
const FRAME_BYTES_MAX: u32 = 1024 * 1024;
/// Room for the details of an error. `proto/src/convert/error.rs` limits their texts.
const HEADER_LIST_BYTES_MAX: u32 = 64 * 1024;

/// How often a node is pinged, even on an idle connection. A ping has 17 bytes.
pub(crate) const PING_EVERY: Duration = Duration::from_secs(1);
/// How long the response to a ping may take. Both together detect a node that is stopped or cut
/// off: soon enough for a client to be served by another node, and late enough for a node that is
/// only busy.
pub(crate) const PONG_WITHIN: Duration = Duration::from_secs(2);
/// How often a node pings its callers. No request waits for that: it only cleans up after callers
/// that vanished, such as their uploads.
const CALLER_PING_EVERY: Duration = Duration::from_secs(5);
/// How long the response of a caller may take.
const CALLER_PONG_WITHIN: Duration = Duration::from_secs(5);

/// Returns a server with settings that match those of [`NodeDialer`].
pub(crate) fn server() -> Server {
    Server::builder()
        .max_concurrent_streams(STREAMS_MAX)
        .http2_max_pending_accept_reset_streams(Some(GIVEN_UP_MAX))
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(CALLER_PING_EVERY))
        .http2_keepalive_timeout(Some(CALLER_PONG_WITHIN))
}
