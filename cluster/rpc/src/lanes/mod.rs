//! Lanes: connections of the internal plane for the bytes of blobs and for the most frequent small
//! requests.
//!
//! They cost less than gRPC. HTTP/2 copies bytes at both ends and wakes both ends for every few of
//! them, which costs more than all other work of a pull. A small request over HTTP/2 costs up to
//! twice as much as over a lane.
//!
//! Both ends begin a lane with [`MAGIC`]. HTTP/2 never begins like that, so both protocols share
//! one port and its certificates. After that, a lane carries one request and its response at a
//! time, in [frames](frame). The response is one of these:
//!
//! - the header of a blob and its data
//! - the presigned URL of a blob
//! - the message that gRPC would respond with
//! - a refusal, with the same details as over gRPC
//!
//! Since a lane has one response at a time, a slow reader holds up no other request, and no more
//! bytes are in flight than the kernel buffers for one connection.
//!
//! A lane has no pings. While the serving process waits for its disk, it sends
//! [heartbeats](frame::FrameKind::Alive). The requesting process treats silence like a missing
//! pong. If the other end has no room for another lane, the request goes over gRPC.

mod connection;
mod frame;
mod pool;
mod served;

use std::time::Duration;

use crate::transport::{PING_EVERY, PONG_WITHIN};

pub(crate) use self::{frame::MAGIC, pool::LanePool, served::serve_all};

/// How often the serving process sends a heartbeat while it has nothing else to send.
const ALIVE_EVERY: Duration = PING_EVERY;
/// How long the requesting process waits for a byte.
const SILENCE_MAX: Duration = PING_EVERY.saturating_add(PONG_WITHIN);
/// How long a write waits for the other end to take more bytes. Gateways have shorter limits for
/// their clients.
const WRITE_IDLE_MAX: Duration = Duration::from_secs(600);
/// How long the requesting process keeps an idle lane.
const RESTS_MAX: Duration = Duration::from_secs(30);
/// How long the serving process waits for the next request. This is longer than `RESTS_MAX`, so
/// that it does not close a lane that is just being used.
const REQUEST_IDLE_MAX: Duration = Duration::from_secs(60);
/// How long a request may take to arrive completely.
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
/// How many bytes are read at a time: as many as a piece of a file has, so that a piece wakes its
/// reader about once.
const READ_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
