//! Sink names: one for display, and one for the rows of queued events.

use aws_lc_rs::digest::{SHA256, digest};
use url::Url;
use zot_config::extensions::{EventSink, SinkFormat, SinkKind};

/// Returns where a sink is, for logs. Its path and login are left out, because they may be secrets.
pub fn place(settings: &EventSink) -> String {
    let place = |url: &Url| {
        let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
        format!("{}://{}{port}", url.scheme(), url.host_str().unwrap_or_default())
    };
    settings.urls().iter().map(place).collect::<Vec<_>>().join(",")
}

/// Identifies a sink by its type, address, channel and format. It stays the same if the login
/// changes, in every process and release.
pub fn identifier(settings: &EventSink) -> u64 {
    let kind = settings.kind.map(SinkKind::name).unwrap_or_default();
    let mut name = format!("{kind}\n{}", settings.channel.as_deref().unwrap_or_default());
    for mut url in settings.urls() {
        // They fail only for URLs without a host, which have no login.
        let _ = (url.set_username(""), url.set_password(None));
        name.extend(["\n", url.as_str()]);
    }
    if settings.format != SinkFormat::CloudEvents {
        name.extend(["\n", settings.format.as_str()]);
    }
    digest(&SHA256, name.as_bytes())
        .as_ref()
        .iter()
        .take(8)
        .fold(0, |id, byte| id << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use zot_config::Secret;

    use super::*;

    fn sink(kind: SinkKind, address: &str, channel: &str) -> EventSink {
        EventSink {
            kind: Some(kind),
            address: Secret::new(address),
            channel: Some(channel.to_owned()),
            ..EventSink::default()
        }
    }

    #[test]
    fn logs_do_not_show_secrets() {
        assert_eq!(
            place(&sink(SinkKind::Http, "https://u:p@hooks.example:8443/secret?key=1", "")),
            "https://hooks.example:8443"
        );
        assert_eq!(place(&sink(SinkKind::Nats, "u:p@a:1, nats://b", "")), "nats://a:1,nats://b");
    }

    #[test]
    fn a_sink_keeps_its_identifier_if_only_the_login_changes() {
        let id = |address, channel| identifier(&sink(SinkKind::Nats, address, channel));
        assert_eq!(id("nats://a:b@host:4222", "x"), id("host:4222", "x"));
        assert_ne!(id("host:4222", "x"), id("host:4222", "y"));
        assert_ne!(id("host:4222", "x"), id("host:4223", "x"));
        // Rows in stores have this number.
        assert_eq!(id("nats://127.0.0.1:4222", "alerts"), 17_838_520_051_901_990_722);
    }
}
