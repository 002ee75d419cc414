//! Certificates that the configuration names as trusted.
//!
//! Most are CA certificates. But `openssl req -x509` makes a self-signed certificate that is marked
//! as a CA, and people use it directly for a server or a client. Standard verification refuses such
//! a certificate, so it is accepted here if it exactly matches a configured one.

use std::path::Path;
use std::sync::{Arc, LazyLock};

use rustls::client::{
    WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    RootCertStore, SignatureScheme, client::danger::HandshakeSignatureValid,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use x509_parser::{parse_x509_certificate, time::ASN1Time, x509::X509Version};

use super::verifier::{self, AcceptServer, ShownCertificate};
use super::{TlsClients, TlsError, common_name, pem_files};

/// Certificates that are trusted: servers and clients are accepted if they show one of these, or
/// one that was issued by one of these.
#[derive(Clone, Debug)]
pub struct TrustedCertificates {
    authorities: RootCertStore,
    certificates: Vec<CertificateDer<'static>>,
}

/// The peer's certificate has no issuer but itself.
#[derive(Debug, thiserror::Error)]
#[error("the certificate is self-signed; configure it as a trusted certificate to accept it")]
struct SignsItself;

/// The server's certificate has a format without extensions, which cannot be verified.
#[derive(Debug, thiserror::Error)]
#[error("the certificate is X.509 version 1; issue it again with a subjectAltName extension")]
struct Version1;

impl TrustedCertificates {
    /// Reads the certificates of a PEM file.
    ///
    /// # Errors
    /// The file is unreadable or too large, is not PEM, or has no usable certificate.
    pub fn read(path: &Path) -> Result<Self, TlsError> {
        Self::new(pem_files::certificates(path)?, path)
    }

    /// Parses certificates in PEM. `place` names their file, or the setting that holds them, in
    /// errors.
    ///
    /// # Errors
    /// The text is not PEM, or has no usable certificate.
    pub fn from_pem(pem: &[u8], place: &Path) -> Result<Self, TlsError> {
        Self::new(pem_files::parse_certificates(pem, place)?, place)
    }

    /// Returns the CAs of this system, which may have none. They are read once for the whole
    /// process.
    pub fn of_system() -> Self {
        static SYSTEM: LazyLock<TrustedCertificates> =
            LazyLock::new(TrustedCertificates::load_system);
        SYSTEM.clone()
    }

    /// Adds the certificates of `others`.
    #[must_use]
    pub fn and(mut self, others: Self) -> Self {
        self.authorities.roots.extend(others.authorities.roots);
        self.certificates.extend(others.certificates);
        self
    }

    /// Begins the TLS configuration of a client that accepts servers by these certificates and no
    /// others. It has no ALPN protocols yet.
    ///
    /// # Errors
    /// The cryptography provider lacks TLS 1.2 and 1.3.
    pub fn client(self) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
        verifier::client(self)
    }

    /// Begins the TLS configuration of a client that accepts servers by these certificates,
    /// whatever their names are.
    ///
    /// # Errors
    /// The cryptography provider lacks TLS 1.2 and 1.3.
    pub fn client_of_any_name(
        self,
    ) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
        verifier::client(AnyName(self))
    }

    /// Like [`Self::client`], but a certificate without an alternative name may name the server in
    /// its common name, as libpq allows. Only for private CAs: name constraints do not cover it.
    ///
    /// # Errors
    /// The cryptography provider lacks TLS 1.2 and 1.3.
    pub fn client_with_common_name(
        self,
    ) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
        verifier::client(WithCommonName(self))
    }

    /// Makes a server accept clients by these certificates.
    pub(super) fn client_verifier(
        self,
        clients: TlsClients,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<dyn ClientCertVerifier>, rustls::server::VerifierBuilderError> {
        let builder = WebPkiClientVerifier::builder_with_provider(
            Arc::new(self.authorities.clone()),
            Arc::clone(provider),
        );
        let is_optional = clients == TlsClients::Any;
        let builder = if is_optional { builder.allow_unauthenticated() } else { builder };
        let algorithms = provider.signature_verification_algorithms;
        Ok(Arc::new(ClientVerifier {
            by_authority: builder.build()?,
            trusted: self,
            are_servers: clients == TlsClients::Members,
            algorithms,
        }))
    }

    fn load_system() -> Self {
        let found = rustls_native_certs::load_native_certs();
        for error in &found.errors {
            tracing::debug!(%error, "could not load a system certificate, ignoring it");
        }
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(found.certs.iter().cloned());
        Self { authorities, certificates: found.certs }
    }

    /// Old bundles have certificates that nothing can read any more: one that is usable is enough.
    fn new(certificates: Vec<CertificateDer<'static>>, place: &Path) -> Result<Self, TlsError> {
        let mut authorities = RootCertStore::empty();
        let mut unusable = None;
        for certificate in &certificates {
            if let Err(error) = authorities.add(certificate.clone()) {
                tracing::warn!(file = %place.display(), %error, "a trusted certificate cannot be used, ignoring it");
                unusable = Some(error);
            }
        }
        match unusable {
            Some(source) if authorities.is_empty() => {
                Err(TlsError::Trusted { path: place.into(), source: source.into() })
            }
            _ => Ok(Self { authorities, certificates }),
        }
    }

    fn accept_any_name(&self, shown: &ShownCertificate<'_>) -> Result<(), Error> {
        verify_server_cert_signed_by_trust_anchor(
            &parse(shown.certificate)?,
            &self.authorities,
            shown.intermediates,
            shown.now,
            shown.algorithms.all,
        )
        .or_else(|refusal| self.accept_named(shown.certificate, shown.now, refusal))
    }

    /// Accepts a certificate that does not chain to a CA, if it is exactly one of these and within
    /// its dates. Returns `refusal` otherwise.
    fn accept_named(
        &self,
        shown: &CertificateDer<'_>,
        now: UnixTime,
        refusal: Error,
    ) -> Result<(), Error> {
        let Ok((_, parsed)) = parse_x509_certificate(shown) else { return Err(refusal) };
        let now =
            i64::try_from(now.as_secs()).ok().and_then(|now| ASN1Time::from_timestamp(now).ok());
        if !now.is_some_and(|now| parsed.validity().is_valid_at(now)) {
            return Err(refusal);
        }
        if self.certificates.iter().any(|trusted| trusted == shown) {
            return Ok(());
        }
        let signs_itself = parsed.issuer() == parsed.subject();
        Err(if signs_itself { Error::Other(OtherError(Arc::new(SignsItself))) } else { refusal })
    }
}

impl AcceptServer for TrustedCertificates {
    fn accept(&self, shown: &ShownCertificate<'_>) -> Result<(), Error> {
        self.accept_any_name(shown)?;
        verify_server_name(&ParsedCertificate::try_from(shown.certificate)?, shown.name)
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'a>) -> Result<ParsedCertificate<'a>, Error> {
    ParsedCertificate::try_from(certificate).map_err(|error| {
        match parse_x509_certificate(certificate) {
            Ok((_, parsed)) if parsed.version() == X509Version::V1 => {
                Error::Other(OtherError(Arc::new(Version1)))
            }
            _ => error,
        }
    })
}

/// Accepts servers by these certificates, and by an alternative or the common name.
#[derive(Debug)]
struct WithCommonName(TrustedCertificates);

impl AcceptServer for WithCommonName {
    fn accept(&self, shown: &ShownCertificate<'_>) -> Result<(), Error> {
        if common_name::matches(shown.certificate, shown.name) {
            self.0.accept_any_name(shown)
        } else {
            self.0.accept(shown)
        }
    }
}

/// Accepts servers by these certificates, whatever their names are.
#[derive(Debug)]
struct AnyName(TrustedCertificates);

impl AcceptServer for AnyName {
    fn accept(&self, shown: &ShownCertificate<'_>) -> Result<(), Error> {
        self.0.accept_any_name(shown)
    }
}

#[derive(Debug)]
struct ClientVerifier {
    by_authority: Arc<dyn ClientCertVerifier>,
    trusted: TrustedCertificates,
    /// Whether clients are servers too. They show one certificate in both roles, and most CAs make
    /// it for servers only.
    are_servers: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    fn accept_server(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = ParsedCertificate::try_from(shown)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.trusted.authorities,
            intermediates,
            now,
            self.algorithms.all,
        )
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.by_authority.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.by_authority.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.by_authority
            .verify_client_cert(shown, intermediates, now)
            .or_else(|refusal| {
                let is_server =
                    self.are_servers && self.accept_server(shown, intermediates, now).is_ok();
                if is_server { Ok(ClientCertVerified::assertion()) } else { Err(refusal) }
            })
            .or_else(|refusal| {
                self.trusted
                    .accept_named(shown, now, refusal)
                    .map(|()| ClientCertVerified::assertion())
            })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authority.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_authority.supported_verify_schemes()
    }
}
