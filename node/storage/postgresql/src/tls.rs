//! TLS between the client library and rustls.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use aws_lc_rs::digest;
use futures::future::BoxFuture;
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, InvalidDnsNameError, ServerName},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;
use x509_parser::{oid_registry as oid, parse_x509_certificate};
use zot_config::postgresql::{PostgresTls, PostgresTlsMode};
use zot_runtime::tls::{TlsError, TrustedCertificates, client_of_any_server, with_certificate};

/// Begins TLS on connections to servers.
#[derive(Clone)]
pub(crate) struct PostgresTlsConnector(TlsConnector);

/// The handshake with one server.
pub(crate) struct TlsHandshake {
    connector: TlsConnector,
    name: ServerName<'static>,
}

/// An encrypted connection.
pub(crate) struct EncryptedStream<S>(tokio_rustls::client::TlsStream<S>);

impl PostgresTlsConnector {
    /// Reads the files of the settings.
    pub(crate) fn new(settings: &PostgresTls) -> Result<Self, TlsError> {
        let client = if settings.mode.verifies() {
            let trusted = match &settings.ca_certificates {
                Some(path) => TrustedCertificates::read(path)?,
                None => TrustedCertificates::of_system(),
            };
            match (settings.mode, &settings.ca_certificates) {
                (PostgresTlsMode::VerifyFull, Some(_)) => trusted.client_with_common_name()?,
                (PostgresTlsMode::VerifyFull, None) => trusted.client()?,
                _ => trusted.client_of_any_name()?,
            }
        } else {
            client_of_any_server()?
        };
        let mut config: ClientConfig = match &settings.certificate {
            Some((certificate, key)) => with_certificate(client, certificate, key)?,
            None => client.with_no_client_auth(),
        };
        if settings.is_direct {
            // Servers accept a direct handshake only with this protocol.
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(Self(Arc::new(config).into()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> MakeTlsConnect<S>
    for PostgresTlsConnector
{
    type Stream = EncryptedStream<S>;
    type TlsConnect = TlsHandshake;
    type Error = InvalidDnsNameError;

    fn make_tls_connect(&mut self, host: &str) -> Result<TlsHandshake, Self::Error> {
        // Sockets in the file system have no host, and no TLS either.
        let name = if host.is_empty() { "localhost" } else { host };
        Ok(TlsHandshake { connector: self.0.clone(), name: ServerName::try_from(name.to_owned())? })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for TlsHandshake {
    type Stream = EncryptedStream<S>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Stream>>;

    fn connect(self, stream: S) -> Self::Future {
        Box::pin(
            async move { Ok(EncryptedStream(self.connector.connect(self.name, stream).await?)) },
        )
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream for EncryptedStream<S> {
    /// Ties the login to the server's certificate (RFC 5929, `tls-server-end-point`).
    fn channel_binding(&self) -> ChannelBinding {
        let (_, session) = self.0.get_ref();
        let certificate = session.peer_certificates().and_then(|chain| chain.first());
        certificate
            .and_then(fingerprint)
            .map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// Hashes a certificate like its signature, as far as the algorithm has one hash.
fn fingerprint(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    let signed_with = &parsed.signature_algorithm.algorithm;
    let is_any_of = |known: &[oid::Oid<'_>]| known.contains(signed_with);
    let algorithm = if is_any_of(&[
        oid::OID_PKCS1_SHA1WITHRSA,
        oid::OID_PKCS1_SHA256WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA256,
    ]) {
        &digest::SHA256
    } else if is_any_of(&[oid::OID_PKCS1_SHA384WITHRSA, oid::OID_SIG_ECDSA_WITH_SHA384]) {
        &digest::SHA384
    } else if is_any_of(&[oid::OID_PKCS1_SHA512WITHRSA, oid::OID_SIG_ECDSA_WITH_SHA512]) {
        &digest::SHA512
    } else {
        return None;
    };
    Some(digest::digest(algorithm, certificate).as_ref().to_vec())
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for EncryptedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for EncryptedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
