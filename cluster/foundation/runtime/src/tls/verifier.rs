//! The common part of all TLS clients: versions, and the check that a server has the key of its
//! certificate.

use std::fmt;
use std::sync::Arc;

use rustls::client::WantsClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::TlsError;

/// Decides by its certificate whether a server is accepted.
pub(super) trait AcceptServer: fmt::Debug + Send + Sync + 'static {
    /// Whether servers must prove that they have the key of the certificate.
    fn checks_key(&self) -> bool {
        true
    }

    /// Returns why the server is not accepted, if it is not.
    fn accept(&self, shown: &ShownCertificate<'_>) -> Result<(), Error>;
}

/// The certificate that a server shows, and what it is checked against.
pub(super) struct ShownCertificate<'a> {
    pub(super) certificate: &'a CertificateDer<'a>,
    pub(super) intermediates: &'a [CertificateDer<'a>],
    /// The name that the client asked for.
    pub(super) name: &'a ServerName<'a>,
    pub(super) now: UnixTime,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

/// Begins the configuration of a client that connects to the servers that `accepted` accepts.
pub(super) fn client(
    accepted: impl AcceptServer,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
    let provider = aws_lc_rs::default_provider();
    let verifier =
        ServerVerifier { accepted, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let builder = builder.with_protocol_versions(&[&TLS13, &TLS12]).map_err(TlsError::Versions)?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)))
}

/// Begins the configuration of a client that connects to any server, for settings such as
/// `tlsVerify: false`.
///
/// # Errors
/// The cryptography provider lacks TLS 1.2 and 1.3.
pub fn client_of_any_server() -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
    client(AnyServer)
}

/// Accepts every certificate. The key is not checked: that would protect nothing, and would refuse
/// old certificates that cannot be parsed.
#[derive(Debug)]
struct AnyServer;

impl AcceptServer for AnyServer {
    fn checks_key(&self) -> bool {
        false
    }

    fn accept(&self, _: &ShownCertificate<'_>) -> Result<(), Error> {
        Ok(())
    }
}

#[derive(Debug)]
struct ServerVerifier<A> {
    accepted: A,
    algorithms: WebPkiSupportedAlgorithms,
}

impl<A: AcceptServer> ServerCertVerifier for ServerVerifier<A> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.accepted.accept(&ShownCertificate {
            certificate,
            intermediates,
            name,
            now,
            algorithms: self.algorithms,
        })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !self.accepted.checks_key() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if !self.accepted.checks_key() {
            return Ok(HandshakeSignatureValid::assertion());
        }
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
