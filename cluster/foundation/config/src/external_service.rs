//! A service that a process connects to, with the setting that names it.

use url::Url;

use crate::key_path::KeyPath;

/// A service that a process connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalService {
    /// The setting with its address.
    pub path: KeyPath,
    /// `host:port`.
    pub address: String,
}

impl ExternalService {
    /// The service at a host and port.
    pub(crate) fn at(path: KeyPath, host: &str, port: u16) -> Self {
        let address = if host.contains(':') && !host.starts_with('[') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        Self { path, address }
    }

    /// The service at a URL. Without a scheme, it is read as one of `scheme`.
    pub(crate) fn at_url(path: KeyPath, url: &str, scheme: &str) -> Option<Self> {
        let url = if url.contains("://") {
            Url::parse(url)
        } else {
            Url::parse(&format!("{scheme}://{url}"))
        }
        .ok()?;
        let address = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
        Some(Self { path, address })
    }
}
