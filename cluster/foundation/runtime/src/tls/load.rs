//! Builds rustls configurations from PEM files. Every error names its file.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ConfigBuilder, ServerConfig};

use super::{TlsClients, TlsError, TlsFiles, TrustedCertificates, identity};

/// Reads the files and builds the configuration. HTTP/2 is preferred to HTTP/1.1.
pub(super) fn server_config(files: &TlsFiles) -> Result<ServerConfig, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let own = identity::read(&files.cert, &files.key, &provider)?;
    if own.cert.first().is_some_and(identity::is_version_1) {
        if files.clients == TlsClients::Members {
            return Err(TlsError::Version1 { cert: files.cert.clone() });
        }
        tracing::warn!(cert = %files.cert.display(), "the certificate is X.509 version 1, which most clients accept only from an insecure registry: issue it again with a subjectAltName extension");
    }
    let verifier = client_verifier(files, &provider)?;
    let versions = if files.offer.tls12 { vec![&TLS13, &TLS12] } else { vec![&TLS13] };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(TlsError::Versions)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    let http2 = files.offer.http2.then(|| b"h2".to_vec());
    config.alpn_protocols = http2.into_iter().chain([b"http/1.1".to_vec()]).collect();
    Ok(config)
}

/// Builds the configuration for connections to peers: shows the same certificate, and accepts
/// servers by the certificates in `trusted`. HTTP/2 only.
pub(super) fn client_config(files: &TlsFiles, trusted: &Path) -> Result<ClientConfig, TlsError> {
    let mut config =
        with_certificate(TrustedCertificates::read(trusted)?.client()?, &files.cert, &files.key)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

/// Finishes the configuration of a client that shows a certificate.
///
/// # Errors
/// A file is unreadable or malformed, or certificate and key do not match.
pub fn with_certificate(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    cert: &Path,
    key: &Path,
) -> Result<ClientConfig, TlsError> {
    let own = identity::read(cert, key, builder.crypto_provider())?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))))
}

fn client_verifier(
    files: &TlsFiles,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let Some(path) = files.client_ca.as_deref() else {
        return Ok(WebPkiClientVerifier::no_client_auth());
    };
    let verifier = TrustedCertificates::read(path)?.client_verifier(files.clients, provider);
    verifier.map_err(|source| TlsError::Trusted { path: path.into(), source: source.into() })
}
