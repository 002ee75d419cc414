//! `http.tls`: the registry's certificate, and the CA for client certificates.

use std::path::PathBuf;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::word::words;

section! {
    /// Certificate and key in PEM; a checked configuration has both or no such section.
    pub struct HttpTls {
        /// File with the certificate chain, the registry's own certificate first.
        "cert" => cert: PathBuf = PathBuf::new();
        /// File with the private key.
        "key" => key: PathBuf = PathBuf::new();
        /// CA certificate file that verifies client certificates.
        "cacert" => cacert: Option<PathBuf> = None;
        /// Whether a client certificate is a login, or a condition for connecting.
        "clientAuth" => client_auth: ClientCertificateUse = ClientCertificateUse::Login;
        /// Oldest accepted version of TLS.
        "minVersion" => min_version: TlsVersion = TlsVersion::V12;
        /// Whether clients are offered HTTP/2.
        "http2" => http2: bool = true;
    }
}

words! {
    /// The purpose of client certificates.
    pub enum ClientCertificateUse {
        /// A certificate authenticates its user. Clients without one must authenticate another way.
        "login" => Login,
        /// Only clients with a certificate can connect. It authenticates no user.
        "require" => Require,
    }
}

words! {
    /// A version of TLS.
    pub enum TlsVersion {
        /// TLS 1.2.
        "tls1.2" => V12,
        /// TLS 1.3.
        "tls1.3" => V13,
    }
}

impl HttpTls {
    /// Whether only clients with a certificate can connect.
    #[must_use]
    pub fn requires_certificates(&self) -> bool {
        self.client_auth == ClientCertificateUse::Require
    }

    /// Whether a client certificate authenticates its user.
    pub(crate) fn authenticates_users(&self) -> bool {
        self.cacert.is_some() && !self.requires_certificates()
    }

    /// Refuses a certificate without a key and a key without a certificate: the registry would
    /// serve plain HTTP.
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        for (key, file, other) in [("cert", &self.cert, "key"), ("key", &self.key, "cert")] {
            if file.as_os_str().is_empty() {
                report.problem(&path.key(key), format!("TLS needs both `cert` and `key`, set it beside `{other}` or remove the section"));
            }
        }
        if self.requires_certificates() && self.cacert.is_none() {
            let message = "needs `cacert`, which verifies the client certificates";
            report.problem(&path.key("clientAuth"), message);
        }
    }
}
