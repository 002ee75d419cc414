//! One end of a lane. It reads in large pieces and passes them on without a copy, or leaves the
//! bytes in the kernel.

use std::{
    io::{self, IoSlice},
    os::fd::AsFd as _,
    time::Duration,
};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::FutureExt as _;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest},
    net::TcpStream,
    time::timeout,
};
use zot_contract::{BlobPiece, HELD_BYTES_MAX, KernelBytes, PipePool};

use super::{
    READ_BYTES, WRITE_IDLE_MAX,
    frame::{FrameHeader, HEADER_BYTES, NoFrame},
};
use crate::PlaneConnection;

/// The size of the buffer for messages. A small blob fits into it with its header.
const MESSAGE_ROOM_BYTES: usize = 16 * 1024;
/// The fewest missing bytes for which a pipe is used. It takes less time to read fewer bytes than
/// to move them into a pipe and out of it.
const PIPED_BYTES_MIN: u64 = 64 * 1024;
/// The fewest bytes before the data of a blob of 16 KiB or more: two frame headers and a
/// `ReadBlobHeader`.
const BEGINNING_BYTES: usize = 14;
/// The least free room in the buffer for which a read is worth it, if more bytes are to come.
const ROOM_BYTES_MIN: usize = 64 * 1024;
/// How long bytes wait for more, to go through a pipe together: each move costs as much as many
/// bytes.
const WAIT_FOR_OTHERS_MAX: Duration = Duration::from_millis(2);

/// One end of a lane, with the received bytes that are not handled yet.
pub(super) struct LaneConnection {
    io: PlaneConnection,
    bytes: BytesMut,
    /// How many bytes must have arrived before the kernel wakes the reader.
    wakes_at: usize,
    /// How long the reader waits for the next byte.
    idle_timeout: Duration,
}

impl LaneConnection {
    pub(super) fn new(io: PlaneConnection, idle_timeout: Duration) -> Self {
        Self { io, bytes: BytesMut::new(), wakes_at: 1, idle_timeout }
    }

    /// Returns the next header. `missing` is the number of bytes of the blob that are still to
    /// come. If there are many, a plain lane leaves the data after the header in the kernel.
    pub(super) async fn header(&mut self, missing: u64) -> io::Result<FrameHeader> {
        loop {
            if let Some(header) = FrameHeader::take(&mut self.bytes).map_err(invalid)? {
                return Ok(header);
            }
            if self.is_plain() && missing >= PIPED_BYTES_MIN {
                self.fill_up_to(HEADER_BYTES).await?;
            } else {
                self.fill(MESSAGE_ROOM_BYTES).await?;
            }
        }
    }

    /// Returns a message of `length` bytes.
    pub(super) async fn message(&mut self, length: usize) -> io::Result<Bytes> {
        while self.bytes.len() < length {
            self.fill(length - self.bytes.len()).await?;
        }
        let message = self.bytes.split_to(length).freeze();
        if self.bytes.is_empty() && length > MESSAGE_ROOM_BYTES {
            // An idle lane must not keep the memory of a large manifest.
            self.bytes = BytesMut::new();
        }
        Ok(message)
    }

    /// Returns at most `most` bytes: those that have arrived, or else those that arrive next.
    /// `missing` is the number of bytes that are still to come in all. If there are many, they stay
    /// in the kernel, in `pipes`.
    pub(super) async fn some(
        &mut self,
        most: usize,
        missing: u64,
        pipes: &PipePool,
    ) -> io::Result<BlobPiece> {
        if self.bytes.is_empty() {
            if missing >= PIPED_BYTES_MIN
                && let Some(held) = self.piped(most, pipes).await?
            {
                return Ok(BlobPiece::Held(held));
            }
            let missing = usize::try_from(missing).unwrap_or(READ_BYTES);
            self.fill(missing.clamp(MESSAGE_ROOM_BYTES, READ_BYTES)).await?;
        } else if self.bytes.len() < most.min(BEGINNING_BYTES) {
            // The rest of a small blob has usually arrived with its beginning. If this read fails,
            // the next one reports the error.
            drop(self.fill(MESSAGE_ROOM_BYTES).now_or_never());
        }
        Ok(self.bytes.split_to(self.bytes.len().min(most)).freeze().into())
    }

    /// Moves at most `most` of the next bytes into a pipe, many at once if they arrive fast.
    /// Returns `None` if that is not possible.
    async fn piped(&mut self, most: usize, pipes: &PipePool) -> io::Result<Option<KernelBytes>> {
        self.wake_at(most.min(READ_BYTES));
        let mut within = WAIT_FOR_OTHERS_MAX;
        while let Some(socket) = self.io.plain_socket() {
            match timeout(within, socket.async_io(Interest::READABLE, || pipes.fill(socket, most)))
                .await
            {
                Ok(filled) => return Ok(filled?.map(KernelBytes::Pipe)),
                Err(_) if within == self.idle_timeout => return Err(io::ErrorKind::TimedOut.into()),
                Err(_) => {
                    self.wake_at(1);
                    within = self.idle_timeout;
                }
            }
        }
        Ok(None)
    }

    /// Returns whether there are no unhandled bytes and the other end has not closed the lane.
    pub(super) fn is_quiet(&mut self) -> bool {
        self.bytes.is_empty() && self.io.read(&mut [0]).now_or_never().is_none()
    }

    /// Ends when the other end closes the lane without sending more.
    pub(super) async fn closed(&mut self) -> io::Error {
        if self.bytes.is_empty() {
            match self.io.read_buf(&mut self.bytes).await {
                Ok(0) => return io::ErrorKind::UnexpectedEof.into(),
                Err(error) => return error,
                Ok(_) => {}
            }
        }
        std::future::pending().await
    }

    /// Waits until bytes arrive.
    pub(super) async fn begin(&mut self) -> io::Result<()> {
        if self.bytes.is_empty() { self.fill(MESSAGE_ROOM_BYTES).await } else { Ok(()) }
    }

    /// Waits until a response begins. A plain lane leaves the data of a large blob in the kernel.
    pub(super) async fn wait_for_response(&mut self, is_blob: bool) -> io::Result<()> {
        if is_blob && self.is_plain() && self.bytes.is_empty() {
            self.fill_up_to(BEGINNING_BYTES).await
        } else {
            self.begin().await
        }
    }

    /// Writes all of `bytes`, as fast as the other end takes them.
    pub(super) async fn write(&mut self, mut bytes: impl bytes::Buf) -> io::Result<()> {
        while bytes.has_remaining() {
            let wrote = timeout(WRITE_IDLE_MAX, self.io.write_buf(&mut bytes)).await;
            if wrote.map_err(|_| io::ErrorKind::TimedOut)?? == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
        }
        self.io.flush().await
    }

    /// Returns whether the lane is a plain TCP connection: the kernel can then move its bytes
    /// without copying them into this process.
    pub(super) fn is_plain(&self) -> bool {
        self.io.plain_socket().is_some()
    }

    /// Writes `head`, then all of `held` straight from the place where the kernel keeps it. Both
    /// are sent together, because waking the other end costs as much as many bytes. For plain lanes
    /// only.
    pub(super) async fn write_held(
        &mut self,
        mut head: BytesMut,
        mut held: KernelBytes,
    ) -> io::Result<()> {
        while head.has_remaining() {
            let sent = self
                .send(|socket| zot_os::current().send_more(socket.as_fd(), &[IoSlice::new(&head)]))
                .await?;
            head.advance(sent);
        }
        while held.length() > 0 {
            self.send(|socket| held.send(socket, HELD_BYTES_MAX)).await?;
        }
        Ok(())
    }

    /// Waits until the other end takes more bytes, and sends some with `call`.
    async fn send(
        &mut self,
        mut call: impl FnMut(&TcpStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let socket = self.io.plain_socket().ok_or(io::ErrorKind::Unsupported)?;
        timeout(WRITE_IDLE_MAX, socket.async_io(Interest::WRITABLE, || call(socket)))
            .await
            .map_err(|_| io::ErrorKind::TimedOut)?
    }

    /// Sets how many bytes must have arrived before the kernel wakes the reader. Unhandled bytes
    /// that the kernel still holds count. For plain lanes only. If the kernel does not support
    /// this, any byte wakes the reader.
    fn wake_at(&mut self, bytes: usize) {
        if self.wakes_at != bytes
            && let Some(socket) = self.io.plain_socket()
            && zot_os::current().set_receive_low_water(socket.as_fd(), bytes)
        {
            self.wakes_at = bytes;
        }
    }

    /// Reads once. If the buffer has too little free room, it first gets room for `room` bytes.
    async fn fill(&mut self, room: usize) -> io::Result<()> {
        if self.bytes.capacity() - self.bytes.len() < ROOM_BYTES_MIN.min(room) {
            // This reuses the buffer's memory if all bytes in it were dropped.
            self.bytes.reserve(room);
        }
        self.read(self.bytes.capacity() - self.bytes.len()).await
    }

    /// Reads once, and not more than is needed to have `count` bytes.
    async fn fill_up_to(&mut self, count: usize) -> io::Result<()> {
        self.read(count.saturating_sub(self.bytes.len())).await
    }

    /// Reads once, at most `most` bytes.
    async fn read(&mut self, most: usize) -> io::Result<()> {
        let there = self.io.read_buf(&mut (&mut self.bytes).limit(most)).now_or_never();
        let came = match there {
            Some(came) => came?,
            None => {
                self.wake_at(1);
                timeout(self.idle_timeout, self.io.read_buf(&mut (&mut self.bytes).limit(most)))
                    .await
                    .map_err(|_| io::ErrorKind::TimedOut)??
            }
        };
        // A read without bytes means that the other end closed the lane.
        if came == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }
}

fn invalid(no_frame: NoFrame) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, no_frame)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use zot_proto::v1;

    use super::*;
    use crate::lanes::frame::FrameKind;

    /// Returns both ends of a plain lane.
    async fn plain() -> (LaneConnection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (near, far) =
            tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
        (
            LaneConnection::new(PlaneConnection::plain(near.unwrap()), Duration::from_secs(60)),
            far.unwrap().0,
        )
    }

    #[tokio::test]
    async fn of_a_large_blob_all_bytes_stay_with_the_system_and_a_small_one_comes_whole() {
        let ((mut lane, mut far), pipes) = (plain().await, PipePool::default());
        for size in [1, 1000, 100_000_usize] {
            let mut response = BytesMut::new();
            FrameKind::Header.put_message(
                &v1::ReadBlobHeader { size: size as u64, is_unverified: false },
                &mut response,
            );
            FrameKind::Data.put(size as u32, &mut response);
            response.resize(response.len() + size, b'x');
            let read = async {
                lane.wait_for_response(true).await.unwrap();
                let header = lane.header(0).await.unwrap();
                lane.message(header.length).await.unwrap();
                let mut missing = lane.header(size as u64).await.unwrap().length;
                while missing > 0 {
                    let piece = lane.some(missing, size as u64, &pipes).await.unwrap();
                    missing -= piece.length() as usize;
                    assert!(
                        if size < 100_000 {
                            missing == 0
                        } else {
                            matches!(piece, BlobPiece::Held(_))
                        },
                        "{size}: {piece:?}"
                    );
                }
            };
            tokio::join!(read, far.write_all(&response)).1.unwrap();
        }
    }

    #[tokio::test]
    async fn few_bytes_wake_nobody_who_waits_for_many_until_he_waits_for_few() {
        let (mut lane, mut far) = plain().await;
        lane.wake_at(READ_BYTES);
        far.write_all(&[b'x'; 100]).await.unwrap();
        let socket = lane.io.plain_socket().unwrap();
        assert!(timeout(Duration::from_millis(50), socket.readable()).await.is_err());
        lane.wake_at(1);
        lane.io.plain_socket().unwrap().readable().await.unwrap();
    }

    #[tokio::test]
    async fn few_bytes_are_not_held_back_whatever_was_waited_for_before() {
        let ((mut lane, mut far), pipes) = (plain().await, PipePool::default());
        for missing in [0, u64::MAX] {
            lane.wake_at(READ_BYTES);
            far.write_all(&[FrameKind::Data as u8, 0, 1, 0, 0]).await.unwrap();
            assert_eq!(lane.header(missing).await.unwrap().length, 64 * 1024);
        }
        let (piece, wrote) =
            tokio::join!(lane.some(HELD_BYTES_MAX, u64::MAX, &pipes), far.write_all(b"some"));
        wrote.unwrap();
        let piece = piece.unwrap();
        assert!(matches!(&piece, BlobPiece::Held(_)) && piece.length() == 4, "{piece:?}");
        lane.wake_at(READ_BYTES);
        far.write_all(b"message").await.unwrap();
        assert_eq!(lane.message(7).await.unwrap(), "message");
    }
}
