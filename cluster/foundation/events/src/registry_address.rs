//! The address of this registry, as events name it.

use zot_config::Config;

/// The settings from which events take the registry's host and URLs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegistryAddress {
    /// `http.externalUrl`. Without it, URLs have `scheme` and the host of the request.
    external_url: String,
    scheme: &'static str,
    listen: String,
    /// `extensions.events.source`.
    source: Option<String>,
}

impl RegistryAddress {
    /// Reads the settings.
    pub fn of(config: &Config) -> Self {
        let http = &config.http;
        Self {
            external_url: http.external_url.clone(),
            scheme: if http.tls.is_some() { "https" } else { "http" },
            listen: http.listen_address(),
            source: config.extensions.events.as_ref().and_then(|events| events.source.clone()),
        }
    }

    /// The host and port in the names of images. `requested` is the host of the client's request,
    /// which is empty if no client made the change.
    pub fn host<'a>(&'a self, requested: &'a str) -> &'a str {
        let external = self.external_url.split('/').nth(2).unwrap_or_default();
        [external, requested].into_iter().find(|host| !host.is_empty()).unwrap_or(&self.listen)
    }

    pub(crate) fn url(&self, requested: &str, path: &str) -> String {
        match (self.external_url.as_str(), requested) {
            ("", "") => path.to_owned(),
            ("", host) => format!("{}://{host}{path}", self.scheme),
            (base, _) => format!("{base}{path}"),
        }
    }

    pub(crate) fn source(&self) -> &str {
        self.source.as_deref().unwrap_or(&self.listen)
    }
}
