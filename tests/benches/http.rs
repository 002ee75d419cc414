//! An HTTP/1.1 client that needs as little processor time as possible, because it shares the cores
//! with the measured server: a blocking socket, one write for each request, and bodies that are
//! dropped as they arrive. hyper's client takes two to three times as much for a small request.

use std::{
    io::{self, BufRead, BufReader, IoSlice, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::{Duration, Instant},
};

use rustix::net::{self, AddressFamily, SocketType};

use crate::content::Blob;

/// The most bytes that one read fetches.
const RECEIVE_BYTES: usize = 256 << 10;
/// A server that is silent for this time has failed.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The size of a chunk, similar to real clients that copy a stream.
const CHUNK_BYTES: usize = 1 << 16;

/// The body of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Body<'a> {
    None,
    Bytes(&'a [u8]),
    /// A blob whose length is sent first.
    Sized(&'a Blob),
    /// A blob of unknown length, as from a client that compresses while it sends.
    Chunked(&'a Blob),
}

/// A response.
#[derive(Debug, Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    head: String,
    /// When the first byte of the body came.
    pub(crate) first_byte: Option<Instant>,
    /// The length of the body in bytes.
    pub(crate) bytes: u64,
    /// The body, if the caller asked for it or it describes an error.
    pub(crate) body: Vec<u8>,
}

/// A client's connection to one server, which the first request opens.
#[derive(Debug)]
pub(crate) struct Connection {
    address: SocketAddr,
    /// The client's own address, unless the kernel chooses it.
    pub(crate) source: Option<Ipv4Addr>,
    stream: Option<BufReader<TcpStream>>,
}

impl Connection {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, source: None, stream: None }
    }

    /// Sends a request and reads its response. `headers` are whole lines. Keeps the body only if
    /// `keep` is set.
    pub(crate) fn exchange(
        &mut self,
        (method, target): (&str, &str),
        headers: &str,
        body: Body<'_>,
        keep: bool,
    ) -> io::Result<Response> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => open(self.address, self.source)?,
        };
        let head = format!("{method} {target} HTTP/1.1\r\nHost: {}\r\n{headers}", self.address);
        send(stream.get_mut(), head, body)?;
        let response = Response::read(&mut stream, method != "HEAD", keep)?;
        if response.header("connection") != Some("close") {
            self.stream = Some(stream);
        }
        Ok(response)
    }
}

fn open(address: SocketAddr, source: Option<Ipv4Addr>) -> io::Result<BufReader<TcpStream>> {
    let stream = match source {
        None => TcpStream::connect(address)?,
        Some(source) => {
            let socket = net::socket(AddressFamily::INET, SocketType::STREAM, None)?;
            net::bind(&socket, &SocketAddr::from((source, 0)))?;
            net::connect(&socket, &address)?;
            TcpStream::from(socket)
        }
    };
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    stream.set_write_timeout(Some(SILENCE_MAX))?;
    Ok(BufReader::with_capacity(RECEIVE_BYTES, stream))
}

/// Sends the whole request with as few system calls as possible.
fn send(stream: &mut TcpStream, mut head: String, body: Body<'_>) -> io::Result<()> {
    head += &match body {
        Body::None if !head.starts_with('P') => "\r\n".to_owned(),
        Body::None => "Content-Length: 0\r\n\r\n".to_owned(),
        Body::Bytes(bytes) => format!("Content-Length: {}\r\n\r\n", bytes.len()),
        Body::Sized(blob) => format!("Content-Length: {}\r\n\r\n", blob.size()),
        Body::Chunked(_) => "Transfer-Encoding: chunked\r\n\r\n".to_owned(),
    };
    let (lines, mut slices): (Vec<String>, _);
    match body {
        Body::None => slices = Vec::new(),
        Body::Bytes(bytes) => slices = vec![bytes],
        Body::Sized(blob) => slices = blob.pieces(usize::MAX).collect(),
        Body::Chunked(blob) => {
            let chunks = || blob.pieces(CHUNK_BYTES);
            lines = chunks().map(|chunk| format!("{:x}\r\n", chunk.len())).collect();
            let framed = lines.iter().zip(chunks());
            slices = framed.flat_map(|(line, chunk)| [line.as_bytes(), chunk, b"\r\n"]).collect();
            slices.push(b"0\r\n\r\n");
        }
    }
    slices.insert(0, head.as_bytes());
    let mut slices: Vec<_> = slices.into_iter().map(IoSlice::new).collect();
    let mut left = &mut slices[..];
    while !left.is_empty() {
        match stream.write_vectored(left)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut left, written),
        }
    }
    Ok(())
}

impl Response {
    fn read(from: &mut impl BufRead, has_body: bool, keep: bool) -> io::Result<Self> {
        let mut response = Self::default();
        while !response.head.ends_with("\r\n\r\n") {
            if from.read_line(&mut response.head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let status = response.head.get("HTTP/1.1 ".len()..).and_then(|rest| rest.get(..3));
        response.status = status.and_then(|status| status.parse().ok()).unwrap_or_default();
        let keep = keep || response.status >= 400;
        let length = response.header("content-length").and_then(|length| length.parse().ok());
        if has_body && let Some(length) = length {
            response.take(from, length, keep)?;
        } else if has_body && response.header("transfer-encoding").is_some() {
            loop {
                let mut line = String::new();
                from.read_line(&mut line)?;
                let length = u64::from_str_radix(line.trim_end(), 16).map_err(io::Error::other)?;
                response.take(from, length, keep)?;
                from.read_line(&mut line)?;
                if length == 0 {
                    break;
                }
            }
        }
        Ok(response)
    }

    /// Returns the value of the first header with a name, in lower case or not.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    /// Reads exactly `length` bytes of the body.
    fn take(&mut self, from: &mut impl BufRead, length: u64, keep: bool) -> io::Result<()> {
        let mut body = from.take(length);
        loop {
            let piece = body.fill_buf()?;
            let read = piece.len();
            if read == 0 {
                break;
            }
            self.first_byte.get_or_insert_with(Instant::now);
            if keep {
                self.body.extend_from_slice(piece);
            }
            body.consume(read);
        }
        self.bytes += length;
        if body.limit() == 0 { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> io::Result<(Response, usize)> {
        let mut left = text.as_bytes();
        Response::read(&mut left, true, true).map(|response| (response, left.len()))
    }

    #[test]
    fn a_body_ends_where_its_response_says() {
        let (sized, left) = read("HTTP/1.1 200 OK\r\ncontent-LENGTH: 3\r\n\r\nabcHTTP").unwrap();
        assert_eq!((sized.status, &sized.body[..], left), (200, &b"abc"[..], 4));
        let chunks = "2\r\nab\r\n1\r\nc\r\n0\r\n\r\nX";
        let text = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}");
        let (chunked, left) = read(&text).unwrap();
        assert_eq!((&chunked.body[..], chunked.bytes, left), (&b"abc"[..], 3, 1));
        assert!(read("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc").is_err());
    }
}
