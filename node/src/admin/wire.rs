//! The protocol of the control socket: requests and responses as JSON Lines.
//!
//! The caller sends one [`SocketRequest`]. The process sends [`SocketResponse`]s, the last of which
//! is [`SocketResponse::Done`] or [`SocketResponse::Failed`]. While it has nothing to say, it sends
//! [`SocketResponse::Working`] every few seconds, so that silence means that it hangs.

use std::io;

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
};
use zot_admin::{AdminEvent, AdminMessage, AdminOperation, SILENCE_MAX};
use zot_contract::BoxError;

/// The version of this protocol. New requests and responses need no new one.
const VERSION: u32 = 1;

/// The longest line. Requests have a few names, and responses are sent in parts.
pub(super) const LINE_BYTES_MAX: usize = 1 << 20;

/// The first and only line of a caller.
#[derive(Serialize, Deserialize)]
struct SocketRequest {
    version: u32,
    /// Read in a second step, because another release may have requests that this one does not
    /// know.
    request: Value,
}

/// An [`AdminMessage`] as the socket has it, also in the previous release.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum SocketResponse {
    Answer(AdminEvent),
    Working,
    Done,
    Failed(String),
}

impl From<AdminMessage> for SocketResponse {
    fn from(message: AdminMessage) -> Self {
        match message {
            AdminMessage::Event(event) => Self::Answer(event),
            AdminMessage::Heartbeat {} => Self::Working,
            AdminMessage::Done {} => Self::Done,
            AdminMessage::Failed(reason) => Self::Failed(reason),
        }
    }
}

/// Writes the line of a request.
pub(super) fn call(request: &AdminOperation) -> Result<Vec<u8>, BoxError> {
    line(&SocketRequest { version: VERSION, request: serde_json::to_value(request)? })
}

/// Reads the line of a request. The error is for the caller.
pub(super) fn read_call(line: &[u8]) -> Result<AdminOperation, String> {
    let SocketRequest { version, request } = serde_json::from_slice(line)
        .map_err(|error| format!("the request is not a JSON object with a version: {error}"))?;
    let other_release = "restart the registry with the release of this command";
    if version != VERSION {
        return Err(format!(
            "the running registry understands version {VERSION} of requests, and this command sent version {version}: {other_release}"
        ));
    }
    AdminOperation::deserialize(request).map_err(|error| {
        format!("the running registry does not know this request ({error}): {other_release}")
    })
}

/// Writes one value as a line.
pub(super) fn line(value: &impl Serialize) -> Result<Vec<u8>, BoxError> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    Ok(line)
}

/// Writes a line, unless the other end does not read it.
pub(super) async fn send(writer: &mut (impl AsyncWrite + Unpin), line: &[u8]) -> io::Result<()> {
    in_time(writer.write_all(line)).await
}

/// Reads a line with a value. Returns nothing at the end.
pub(super) async fn receive<T: DeserializeOwned>(
    reader: &mut (impl AsyncBufRead + Unpin),
) -> io::Result<Option<T>> {
    let line = receive_line(reader).await?;
    Ok(line.map(|line| serde_json::from_slice(&line)).transpose()?)
}

/// Reads a line. Returns nothing at the end.
///
/// # Errors
/// Fails if the line is too long, or does not arrive in time, or ends early.
pub(super) async fn receive_line(
    reader: &mut (impl AsyncBufRead + Unpin),
) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let mut limited = reader.take(LINE_BYTES_MAX as u64);
    in_time(limited.read_until(b'\n', &mut line)).await?;
    match line.pop() {
        None => Ok(None),
        Some(b'\n') => Ok(Some(line)),
        Some(_) if limited.limit() == 0 => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("a line has more than {LINE_BYTES_MAX} bytes"),
        )),
        Some(_) => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(SILENCE_MAX, work).await?
}
