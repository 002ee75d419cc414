//! A minimal NATS client connection, for publishing only.

use std::{
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use rustls::{ClientConfig, pki_types::ServerName};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;
use url::Url;
use zot_config::extensions::{EventCredentials, EventSink};

use super::credentials::NatsLogin;
use crate::{BoxError, OpenSinkError, event::SOURCE};

/// The port of servers whose address has none.
const PORT: u16 = 4222;

/// The known schemes of addresses.
const SCHEMES: [&str; 2] = ["nats", "tls"];

/// The longest wait for a server's greeting. One with `handshake_first` in its settings for TLS
/// says nothing before the handshake.
const GREETED_WITHIN: Duration = Duration::from_secs(3);

/// The header of every message. By it, receivers distinguish events with all their attributes from
/// mere data.
const HEADER: &[u8] = b"NATS/1.0\r\nContent-Type: application/cloudevents+json\r\n\r\n";

/// A part of the server's response to a message that is too large.
const TOO_LARGE: &str = "Maximum Payload Violation";

/// The longest line that a server may send, in bytes. Its first one lists all members of its
/// cluster.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// A server, or the members of a cluster of servers.
pub(super) struct NatsServer {
    addresses: Vec<Url>,
    credentials: Option<EventCredentials>,
    tls: TlsConnector,
    /// Whether TLS is configured. The server may ask for it too.
    wants_tls: bool,
    /// Whether the last connection began with TLS, before the server's greeting.
    begins_with_tls: AtomicBool,
}

/// A connection that has logged in.
pub(super) struct NatsConnection {
    stream: BufReader<Box<dyn NatsStream>>,
    /// The largest message that the server accepts, in bytes. It may change at any time.
    bytes_max: usize,
    /// Whether the server accepts messages with headers.
    takes_headers: bool,
}

pub(super) trait NatsStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> NatsStream for S {}

/// A message was not published.
#[derive(Debug)]
pub(super) enum NatsPublishError {
    /// The message has more bytes than the server accepts; with the limit, if it is known.
    TooLarge(String),
    /// The server refuses the login or the subject.
    Denied(String),
    /// The connection cannot be used any more.
    Broken(BoxError),
}

impl<E: Into<BoxError>> From<E> for NatsPublishError {
    fn from(error: E) -> Self {
        Self::Broken(error.into())
    }
}

/// The greeting of a server. It comes again after the login if the account has other limits, and
/// whenever something changes.
#[derive(Deserialize)]
pub(super) struct NatsInfoMessage {
    /// The largest message in bytes; -1 for any size.
    max_payload: Option<i64>,
    #[serde(default)]
    headers: bool,
    #[serde(default)]
    tls_required: bool,
    #[serde(default)]
    nonce: String,
}

/// The first line of a client.
#[derive(Serialize)]
struct NatsConnectMessage {
    verbose: bool,
    pedantic: bool,
    name: &'static str,
    lang: &'static str,
    version: &'static str,
    protocol: u8,
    headers: bool,
    #[serde(flatten)]
    login: NatsLogin,
}

impl NatsServer {
    pub(super) fn new(settings: &EventSink, tls: ClientConfig) -> Result<Self, OpenSinkError> {
        let addresses = settings.urls();
        if addresses.is_empty() || !addresses.iter().all(|url| SCHEMES.contains(&url.scheme())) {
            return Err(OpenSinkError::Address { expected: "nats:// or tls://" });
        }
        Ok(Self {
            addresses,
            credentials: settings.credentials.clone(),
            tls: Arc::new(tls).into(),
            wants_tls: settings.tls.is_some(),
            begins_with_tls: AtomicBool::new(false),
        })
    }

    /// Connects to the first address that responds, and logs in. Each address gets an equal share
    /// of the time.
    pub(super) async fn connect(
        &self,
        within: Duration,
    ) -> Result<NatsConnection, NatsPublishError> {
        let mut failed = NatsPublishError::Broken("there is no address".into());
        let share = within / u32::try_from(self.addresses.len()).unwrap_or(u32::MAX).max(1);
        for address in &self.addresses {
            match timeout(share, self.connect_to(address, share)).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(failure)) => failed = failure,
                Err(late) => failed = late.into(),
            }
        }
        Err(failed)
    }

    async fn connect_to(
        &self,
        address: &Url,
        within: Duration,
    ) -> Result<NatsConnection, NatsPublishError> {
        let host =
            address.host_str().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
        let stream = TcpStream::connect((host, address.port().unwrap_or(PORT))).await?;
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(Box::new(stream) as Box<dyn NatsStream>);
        // If that fails, the server may have been configured anew, and the next connection waits
        // for the greeting.
        let begins_with_tls = self.begins_with_tls.swap(false, Relaxed);
        let greeting_wait =
            if begins_with_tls { Duration::ZERO } else { GREETED_WITHIN.min(within / 3) };
        let greeting = timeout(greeting_wait, read_greeting(&mut stream)).await.ok().transpose()?;
        if greeting
            .as_ref()
            .is_none_or(|info| self.wants_tls || info.tls_required || address.scheme() == "tls")
        {
            let name = ServerName::try_from(host.to_owned())?;
            stream = BufReader::new(Box::new(self.tls.connect(name, stream.into_inner()).await?));
        }
        let info = match greeting {
            Some(info) => info,
            None => {
                let info = read_greeting(&mut stream).await?;
                self.begins_with_tls.store(true, Relaxed);
                info
            }
        };
        let login = NatsLogin::new(self.credentials.as_ref(), address, &info.nonce)?;
        NatsConnection::log_in(stream, &info, login).await
    }
}

impl NatsConnection {
    /// Logs in to a server that has sent its greeting.
    pub(super) async fn log_in(
        stream: BufReader<Box<dyn NatsStream>>,
        greeting: &NatsInfoMessage,
        login: NatsLogin,
    ) -> Result<Self, NatsPublishError> {
        let connect = NatsConnectMessage {
            verbose: false,
            pedantic: false,
            name: SOURCE,
            lang: "rust",
            version: env!("CARGO_PKG_VERSION"),
            protocol: 1,
            headers: true,
            login,
        };
        let mut connection = Self {
            stream,
            bytes_max: greeting.bytes_max().unwrap_or(usize::MAX),
            takes_headers: greeting.headers,
        };
        let line = format!("CONNECT {}\r\n", serde_json::to_string(&connect)?);
        connection.send(&[line.as_bytes()]).await?;
        // The limits of the account follow the response to the login.
        connection.send(&[]).await?;
        Ok(connection)
    }

    /// Publishes a message, and returns when the server has it.
    pub(super) async fn publish(
        &mut self,
        subject: &str,
        message: &[u8],
    ) -> Result<(), NatsPublishError> {
        if message.len() > self.bytes_max {
            return Err(NatsPublishError::TooLarge(format!(
                "the server accepts up to {}",
                self.bytes_max
            )));
        }
        let with_header = HEADER.len() + message.len();
        if self.takes_headers && with_header <= self.bytes_max {
            let request = format!("HPUB {subject} {} {with_header}\r\n", HEADER.len());
            return self.send(&[request.as_bytes(), HEADER, message, b"\r\n"]).await;
        }
        self.send(&[format!("PUB {subject} {}\r\n", message.len()).as_bytes(), message, b"\r\n"])
            .await
    }

    /// Sends requests and a ping, and waits for the response to it.
    async fn send(&mut self, requests: &[&[u8]]) -> Result<(), NatsPublishError> {
        let written = self.write(&[&requests.concat()[..], b"PING\r\n"].concat()).await;
        let mut denied: Option<String> = None;
        loop {
            let line = match read_line(&mut self.stream).await {
                Ok(line) => line,
                // The server explains why it closes a connection, perhaps before it has read
                // everything.
                Err(error) => {
                    return Err(match denied {
                        Some(response) if response.contains(TOO_LARGE) => {
                            NatsPublishError::TooLarge(format!("the server responded: {response}"))
                        }
                        Some(response) => NatsPublishError::Broken(response.into()),
                        None => written.err().unwrap_or(error).into(),
                    });
                }
            };
            match line.split(' ').next().unwrap_or_default() {
                "PONG" => {
                    return denied
                        .map_or(Ok(()), |response| Err(NatsPublishError::Denied(response)));
                }
                "PING" => self.write(b"PONG\r\n").await?,
                "INFO" => {
                    self.bytes_max =
                        NatsInfoMessage::parse(&line)?.bytes_max().unwrap_or(self.bytes_max)
                }
                "-ERR" => denied = Some(line.trim_start_matches("-ERR").trim().to_owned()),
                // A confirmation.
                _ => {}
            }
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }
}

impl NatsInfoMessage {
    fn parse(line: &str) -> Result<Self, BoxError> {
        Ok(serde_json::from_str(line.strip_prefix("INFO ").ok_or("it is not a NATS server")?)?)
    }

    /// The size of the largest message, if the server says something about it.
    fn bytes_max(&self) -> Option<usize> {
        self.max_payload.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
    }
}

pub(super) async fn read_greeting(
    stream: &mut BufReader<Box<dyn NatsStream>>,
) -> Result<NatsInfoMessage, BoxError> {
    NatsInfoMessage::parse(&read_line(stream).await?)
}

/// Reads a line, without its end.
async fn read_line(stream: &mut BufReader<Box<dyn NatsStream>>) -> io::Result<String> {
    let mut line = String::new();
    stream.take(LINE_BYTES_MAX).read_line(&mut line).await?;
    match line.strip_suffix('\n') {
        Some(line) => Ok(line.trim_end().to_owned()),
        None if line.is_empty() => {
            Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the server closed the connection"))
        }
        None => Err(io::Error::new(io::ErrorKind::InvalidData, "the server sent a malformed line")),
    }
}

impl fmt::Debug for NatsServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts: Vec<_> = self.addresses.iter().map(Url::host_str).collect();
        f.debug_struct("NatsServer").field("hosts", &hosts).finish_non_exhaustive()
    }
}

impl fmt::Debug for NatsConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NatsConnection").field("bytes_max", &self.bytes_max).finish_non_exhaustive()
    }
}
