//! `http.tls`: the registry's certificate, and the CA for client certificates.

use std::path::PathBuf;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

section! {
    /// Certificate and key in PEM; a checked configuration has both or no such section.
    pub struct HttpTls {
        /// File with the certificate chain, the registry's own certificate first.
        "cert" => cert: PathBuf = PathBuf::new();
        /// File with the private key.
        "key" => key: PathBuf = PathBuf::new();
        /// CA certificate file that verifies client certificates. Clients without a certificate
        /// must authenticate another way.
        "cacert" => cacert: Option<PathBuf> = None;
    }
}

impl HttpTls {
    /// Refuses a certificate without a key and a key without a certificate: the registry would
    /// serve plain HTTP.
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        for (key, file, other) in [("cert", &self.cert, "key"), ("key", &self.key, "cert")] {
            if file.as_os_str().is_empty() {
                report.problem(&path.key(key), format!("TLS needs both `cert` and `key`, set it beside `{other}` or remove the section"));
            }
        }
    }
}
