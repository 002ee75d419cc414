//! TLS for servers, and for peers that are client and server: certificate and key from PEM files,
//! optional client certificates, and a reload when a file changes.

mod common_name;
mod identity;
mod itself;
mod load;
mod pem_files;
mod source;
mod trusted;
mod verifier;

use std::path::{Path, PathBuf};

pub use itself::connect_to_itself;
pub use load::with_certificate;
pub use source::TlsSource;
pub use trusted::TrustedCertificates;
pub use verifier::client_of_any_server;

/// The largest PEM file, in bytes. A bundle of all public CAs is a fifth of it.
pub const PEM_BYTES_MAX: u64 = 1024 * 1024;

/// The files for the TLS of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate chain, the server's own certificate first.
    pub cert: PathBuf,
    /// The private key: PKCS #8, PKCS #1 or SEC 1.
    pub key: PathBuf,
    /// Trusted certificates: a client's certificate must be one of them, or chain to one.
    pub client_ca: Option<PathBuf>,
    /// The clients that are accepted if there are trusted certificates.
    pub clients: TlsClients,
    /// The protocols that clients are offered.
    pub offer: TlsOffer,
}

/// The clients that a server with trusted certificates accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsClients {
    /// Those with a client certificate, and those without any certificate.
    Any,
    /// Those with a client certificate.
    Certified,
    /// Members of the cluster, which may show a certificate for servers.
    Members,
}

/// The protocols that a server offers beside TLS 1.3 and HTTP/1.1; by default all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsOffer {
    /// TLS 1.2.
    pub tls12: bool,
    /// HTTP/2.
    pub http2: bool,
}

impl Default for TlsOffer {
    fn default() -> Self {
        Self { tls12: true, http2: true }
    }
}

impl TlsFiles {
    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        [&self.cert, &self.key].into_iter().chain(&self.client_ca).map(PathBuf::as_path)
    }
}

/// TLS files that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("read `{}`", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// A file is larger than [`PEM_BYTES_MAX`].
    #[error("read `{}`: more than {PEM_BYTES_MAX} bytes", path.display())]
    TooLarge {
        /// The file.
        path: PathBuf,
    },
    /// A file is not PEM.
    #[error("parse `{}` as PEM", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
        /// The problem.
        #[source]
        source: rustls_pki_types::pem::Error,
    },
    /// A file holds PEM, but no certificate or key.
    #[error("find a {wanted} in `{}`", path.display())]
    Missing {
        /// The file.
        path: PathBuf,
        /// `certificate` or `private key`.
        wanted: &'static str,
    },
    /// Certificate and key are not usable together: they do not match, or one of them is malformed.
    #[error("use certificate `{}` with key `{}`", cert.display(), key.display())]
    Pair {
        /// The certificate's file.
        cert: PathBuf,
        /// The key's file.
        key: PathBuf,
        /// The problem.
        #[source]
        source: rustls::Error,
    },
    /// A certificate has an RSA key that the cryptography provider refuses.
    #[error(
        "the certificate `{}` has an RSA key of {bits} bits: issue a new one with at least 2048 bits, or with an ECDSA key",
        cert.display()
    )]
    ShortKey {
        /// The certificate's file.
        cert: PathBuf,
        /// The length of the key.
        bits: usize,
    },
    /// The certificate of a cluster member has a format that other members cannot verify.
    #[error(
        "the certificate `{}` is X.509 version 1: issue it again with a subjectAltName extension",
        cert.display()
    )]
    Version1 {
        /// The certificate's file.
        cert: PathBuf,
    },
    /// No trusted certificate of a file is usable.
    #[error("use the trusted certificates in `{}`", path.display())]
    Trusted {
        /// The file.
        path: PathBuf,
        /// The problem.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The cryptography provider has none of the protocol versions.
    #[error("set TLS 1.2 and 1.3")]
    Versions(#[source] rustls::Error),
}

/// Makes aws-lc-rs the process's cryptography provider, for libraries that do not take one. More
/// calls have no effect.
pub fn install_provider() {
    // An error means that one is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
}

#[cfg(test)]
mod tests;
