//! Separates lanes from HTTP/2 by their first bytes: both use one port.

use std::{future, io, time::Duration};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use tokio::{io::AsyncReadExt as _, sync::mpsc, time::timeout};
use tonic::transport::server::Connected as _;

use super::{
    connection::PlaneConnection,
    rewound::{PREFACE, RewoundConnection},
};
use crate::lanes::MAGIC;

/// How long the first bytes may take.
const BEGIN_WITHIN: Duration = Duration::from_secs(5);
/// The most connections at a time whose first bytes are awaited.
const UNSORTED_MAX: usize = 1024;

/// Returns the connections that speak HTTP/2. Lanes go to `lanes`, if it has room. Everything else
/// is closed.
pub(crate) fn sorted(
    incoming: impl Stream<Item = io::Result<PlaneConnection>> + Send,
    lanes: mpsc::Sender<PlaneConnection>,
) -> impl Stream<Item = io::Result<PlaneConnection>> + Send {
    let begun = incoming.map(begun).buffer_unordered(UNSORTED_MAX);
    begun.filter_map(move |begun| {
        future::ready(match begun {
            Ok(Some(ClassifiedConnection::Http2(connection))) => Some(Ok(connection)),
            Ok(Some(ClassifiedConnection::Lane(connection))) => {
                // A gateway whose lane is closed uses gRPC.
                drop(lanes.try_send(connection));
                None
            }
            Ok(None) => None,
            Err(error) => Some(Err(error)),
        })
    })
}

/// A connection whose kind is known.
enum ClassifiedConnection {
    Http2(PlaneConnection),
    Lane(PlaneConnection),
}

/// Reads the first bytes of a connection. Returns `None` if they do not come in time or have no
/// meaning.
async fn begun(incoming: io::Result<PlaneConnection>) -> io::Result<Option<ClassifiedConnection>> {
    let mut connection = incoming?;
    let mut first = [0; MAGIC.len()];
    if !matches!(timeout(BEGIN_WITHIN, connection.read_exact(&mut first)).await, Ok(Ok(_))) {
        return Ok(None);
    }
    Ok(match &first {
        MAGIC => Some(ClassifiedConnection::Lane(connection)),
        first if PREFACE.starts_with(first) => {
            let read = Bytes::from_static(&PREFACE[..MAGIC.len()]);
            let caller = connection.connect_info();
            Some(ClassifiedConnection::Http2(
                PlaneConnection::new(RewoundConnection { read, sent: 0, connection })
                    .made_by(caller),
            ))
        }
        _ => {
            tracing::debug!(
                "closed a connection to the internal plane that is neither HTTP/2 nor a lane"
            );
            None
        }
    })
}
