//! Checks whether the process of a configuration is ready on this host: `/readyz` for supervisors
//! that can only run commands.

use std::io;

use anyhow::{Context as _, bail};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};
use zot_config::http::HttpConfig;
use zot_macros::boxed;
use zot_process::http_tls_files;
use zot_runtime::tls::connect_to_itself;

/// The longest accepted response to `/readyz`. Real ones are far shorter.
const RESPONSE_BYTES_MAX: u64 = 16 * 1024;

/// Asks the process that listens at the address of `http`, on this host. The error says why it is
/// not ready.
#[boxed]
pub async fn ready(http: &HttpConfig) -> anyhow::Result<()> {
    let address = http.local_address();
    let socket =
        TcpStream::connect(&address).await.with_context(|| format!("connect to {address}"))?;
    let response = match http_tls_files(http) {
        None => request_readiness(socket).await,
        Some(files) => {
            request_readiness(
                connect_to_itself(&files, socket)
                    .await
                    .with_context(|| format!("complete the tls handshake with {address}"))?,
            )
            .await
        }
    };
    let response = response.with_context(|| format!("send a request to {address}"))?;
    let status = response.split(' ').nth(1).unwrap_or_default();
    if status != "200" {
        bail!("{address} returned {status} for /readyz");
    }
    Ok(())
}

async fn request_readiness(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<String> {
    stream
        .write_all(b"GET /readyz HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
        .await?;
    stream.flush().await?;
    let mut response = Vec::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}
