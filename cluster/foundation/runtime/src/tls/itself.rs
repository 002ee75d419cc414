//! TLS to a process on the same host that has the same certificate files.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::Arc;

use rustls::{CertificateError, ClientConfig, Error};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::verifier::{self, AcceptServer, ShownCertificate};
use super::{TlsError, TlsFiles, identity, load, pem_files};

/// Connects over `stream` to the server that uses these files. It accepts only the certificate in
/// them, even if that names another host or has expired. If clients need a certificate, it sends
/// the same one.
///
/// # Errors
/// The files are unusable, or the other end is not that server or refuses.
pub async fn connect_to_itself<S: AsyncRead + AsyncWrite + Unpin>(
    files: &TlsFiles,
    stream: S,
) -> io::Result<TlsStream<S>> {
    let connector = TlsConnector::from(Arc::new(config(files).map_err(io::Error::other)?));
    connector.connect(ServerName::from(IpAddr::from(Ipv4Addr::LOCALHOST)), stream).await
}

fn config(files: &TlsFiles) -> Result<ClientConfig, TlsError> {
    let builder = verifier::client(OwnCertificate(own_certificate(&files.cert)?))?;
    if files.client_ca.is_none() {
        return Ok(builder.with_no_client_auth());
    }
    load::with_certificate(builder, &files.cert, &files.key)
}

fn own_certificate(path: &Path) -> Result<CertificateDer<'static>, TlsError> {
    let first = pem_files::certificates(path)?.into_iter().next();
    first.ok_or_else(|| TlsError::Missing { path: path.into(), wanted: "certificate" })
}

/// Accepts one certificate.
#[derive(Debug)]
struct OwnCertificate(CertificateDer<'static>);

impl AcceptServer for OwnCertificate {
    /// rustls cannot read the key of a certificate of version 1.
    fn checks_key(&self) -> bool {
        !identity::is_version_1(&self.0)
    }

    fn accept(&self, shown: &ShownCertificate<'_>) -> Result<(), Error> {
        if *shown.certificate == self.0 {
            Ok(())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }
}
