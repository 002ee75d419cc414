//! TLS for connections to a sink (`tlsconfig`).

use rustls::ClientConfig;
use zot_config::extensions::EventTls;
use zot_runtime::tls::{TlsError, TrustedCertificates, with_certificate};

/// Returns the configuration of a client, without ALPN protocols. Without a CA in the settings,
/// those of the system count.
pub(crate) fn client(settings: Option<&EventTls>) -> Result<ClientConfig, TlsError> {
    let authority = settings.and_then(|tls| tls.ca_cert_file.as_deref());
    let builder = authority
        .map_or_else(|| Ok(TrustedCertificates::of_system()), TrustedCertificates::read)?
        .client()?;
    match settings.and_then(|tls| tls.cert_file.as_deref().zip(tls.key_file.as_deref())) {
        Some((cert, key)) => with_certificate(builder, cert, key),
        None => Ok(builder.with_no_client_auth()),
    }
}
