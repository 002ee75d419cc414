//! The log line that tells users how to reach the registry that they have started.

use std::net::SocketAddr;

use zot_config::Config;

/// The address of the registry for users.
#[derive(Debug)]
pub(crate) struct Announcement {
    address: SocketAddr,
    /// Whether the system chose the port.
    is_port_chosen: bool,
    /// The URL to open.
    url: String,
    has_web_ui: bool,
}

impl Announcement {
    /// The announcement of a process that listens at `address`.
    pub(crate) fn of(config: &Config, address: SocketAddr) -> Self {
        let http = &config.http;
        let scheme = if http.tls.is_some() { "https" } else { "http" };
        let url = match http.external_url.as_str() {
            "" if address.ip().is_unspecified() => {
                format!("{scheme}://localhost:{}", address.port())
            }
            "" => format!("{scheme}://{address}"),
            url => url.to_owned(),
        };
        let has_web_ui = config.extensions.ui.as_ref().is_some_and(|ui| ui.enable);
        Self { address, is_port_chosen: http.port == 0, url, has_web_ui }
    }

    /// Logs the address. The command to push comes last, where users see it.
    pub(crate) fn make(&self) {
        let Self { address, is_port_chosen, .. } = self;
        if *is_port_chosen {
            tracing::info!(port = address.port(), address = %address.ip(), "port is unspecified, listening on kernel chosen port");
        } else {
            tracing::info!(port = address.port(), address = %address.ip(), "listening");
        }
        tracing::info!("{}", self.text());
    }

    fn text(&self) -> String {
        // Names of images have no scheme.
        let host = self.url.split_once("://").map_or(self.url.as_str(), |(_, host)| host);
        let served = if self.has_web_ui { " (registry and web UI)" } else { "" };
        format!("Ready on {}{served}. Push with: docker push {host}/NAME:TAG", self.url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_one_that_can_be_used_as_it_stands() {
        let text = |external_url: &str, address: &str| {
            let mut config = Config::default();
            config.http.external_url = external_url.to_owned();
            Announcement::of(&config, address.parse().unwrap()).text()
        };
        assert_eq!(
            text("", "0.0.0.0:8082"),
            "Ready on http://localhost:8082. Push with: docker push localhost:8082/NAME:TAG"
        );
        assert_eq!(
            text("", "[::]:80"),
            "Ready on http://localhost:80. Push with: docker push localhost:80/NAME:TAG"
        );
        assert_eq!(
            text("", "192.0.2.1:5000"),
            "Ready on http://192.0.2.1:5000. Push with: docker push 192.0.2.1:5000/NAME:TAG"
        );
        assert_eq!(
            text("https://r.example", "0.0.0.0:80"),
            "Ready on https://r.example. Push with: docker push r.example/NAME:TAG"
        );
    }
}
