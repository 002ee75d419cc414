//! Builds rustls configurations from PEM files. Every error names its file.

use std::path::Path;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ConfigBuilder, ServerConfig};

use super::{
    TlsError, TlsFiles, TrustedCertificates,
    pem_files::{certificates, private_key},
};

/// Reads the files and builds the configuration. HTTP/2 is preferred to HTTP/1.1.
pub(super) fn server_config(files: &TlsFiles) -> Result<ServerConfig, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let chain = certificates(&files.cert)?;
    let key = private_key(&files.key)?;
    let verifier = client_verifier(files, &provider)?;
    let versions = if files.offer.tls12 { vec![&TLS13, &TLS12] } else { vec![&TLS13] };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions)
        .map_err(TlsError::Versions)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(chain, key)
        .map_err(|source| TlsError::Pair {
            cert: files.cert.clone(),
            key: files.key.clone(),
            source,
        })?;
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
    let made = builder.with_client_auth_cert(certificates(cert)?, private_key(key)?);
    made.map_err(|source| TlsError::Pair { cert: cert.into(), key: key.into(), source })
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
