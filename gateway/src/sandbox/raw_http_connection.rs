//! A client that sends the given bytes as they are, well-formed or not.

use std::{net::SocketAddr, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::PATIENCE;

/// An open connection.
pub(crate) struct RawHttpConnection(TcpStream);

impl RawHttpConnection {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self(TcpStream::connect(address).await.unwrap())
    }

    /// The client's own address, as the server sees it.
    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// Sends bytes. The server may have closed the connection already.
    pub(crate) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        let _ = timeout(PATIENCE, self.0.write_all(bytes.as_ref())).await.unwrap();
    }

    /// Whether the server sends anything, or closes, within a time.
    pub(crate) async fn responds_within(&self, time: Duration) -> bool {
        timeout(time, self.0.readable()).await.is_ok()
    }

    /// Reads until `end` has come.
    pub(crate) async fn read_until(&mut self, end: &str) -> String {
        self.try_read_until(end).await.unwrap()
    }

    /// Like [`Self::read_until`], but returns an error if the connection ends first.
    pub(crate) async fn try_read_until(&mut self, end: &str) -> Result<String, String> {
        let mut read = Vec::new();
        while !read.ends_with(end.as_bytes()) {
            match timeout(PATIENCE, self.0.read_u8()).await.unwrap() {
                Ok(byte) => read.push(byte),
                Err(error) => {
                    return Err(format!("{error} after {:?}", String::from_utf8_lossy(&read)));
                }
            }
        }
        Ok(String::from_utf8(read).unwrap())
    }

    /// Reads the head of a response.
    pub(crate) async fn read_head(&mut self) -> String {
        self.read_until("\r\n\r\n").await.to_ascii_lowercase()
    }

    /// Reads until the server closes or resets the connection.
    pub(crate) async fn read_to_end(&mut self) -> Vec<u8> {
        let mut read = Vec::new();
        let _ = timeout(PATIENCE, self.0.read_to_end(&mut read)).await.unwrap();
        read
    }
}
