//! A request body that records since when its client has been slow to send, so that a crowded server
//! can evict the connection.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use super::activity::{ConnectionActivity, Moment};

/// Fewer bytes do not end a wait, or a client could trickle them.
const PROGRESS_BYTES_MIN: usize = 8 * 1024;

pub(super) struct WatchedRequestBody {
    body: Incoming,
    activity: Arc<ConnectionActivity>,
    /// What the activity sees: `since` while the server waits for the client, and otherwise 0.
    waiting: Arc<AtomicU64>,
    /// The first wait after the last progress, and the bytes that have come since.
    since: Option<Moment>,
    received: usize,
}

impl WatchedRequestBody {
    pub(super) fn new(
        body: Incoming,
        activity: Arc<ConnectionActivity>,
        waiting: Arc<AtomicU64>,
    ) -> Self {
        Self { body, activity, waiting, since: None, received: 0 }
    }
}

impl Body for WatchedRequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Self { body, activity, waiting, since, received } = self.get_mut();
        let Poll::Ready(frame) = Pin::new(body).poll_frame(cx) else {
            waiting.store(*since.get_or_insert_with(|| activity.now()), Relaxed);
            return Poll::Pending;
        };
        waiting.store(0, Relaxed);
        *received +=
            frame.iter().flatten().filter_map(Frame::data_ref).map(Bytes::len).sum::<usize>();
        if *received >= PROGRESS_BYTES_MIN {
            (*since, *received) = (None, 0);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
