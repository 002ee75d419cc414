//! Webhooks: the hosts that projects may reach, filters, and secrets. No test here opens a socket.

use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::{Value, json};
use url::Url;
use zot_config::{
    Secret,
    extensions::{HostMatch, WebhookHost, WebhookHosts},
    projects::{Project, ProjectWebhook},
};

use crate::{extensions, good, problems};

fn hosts(entries: &[&str]) -> WebhookHosts {
    entries.iter().map(|entry| entry.parse::<WebhookHost>().unwrap()).collect()
}

#[test]
fn a_url_needs_a_listed_host_and_port() {
    use HostMatch::{Listed, Localhost, Wildcard};
    let listed = hosts(&["CI.example", "*.apps.example:8443", "10.1.0.0/16", "[fd12::1]:80"]);
    let (any, local) = (hosts(&["*"]), hosts(&["*", "localhost:81", "127.0.0.1:82"]));
    for (hosts, url, expected) in [
        (&listed, "https://ci.example./hook", Some(Listed)),
        (&listed, "http://ci.example:8080", Some(Listed)),
        (&listed, "http://xci.example", None),
        (&listed, "http://ci.example.other.example", None),
        (&listed, "http://ci.example@other.example", None),
        (&listed, "https://a.b.apps.example:8443", Some(Wildcard)),
        (&listed, "https://a.apps.example", None),
        (&listed, "https://apps.example:8443", None),
        (&listed, "https://myapps.example:8443", None),
        (&listed, "http://10.1.2.3:9", Some(Listed)),
        (&listed, "http://[::ffff:10.1.2.3]", Some(Listed)),
        (&listed, "http://10.2.0.1", None),
        (&listed, "http://[fd12::1]", Some(Listed)),
        (&listed, "http://[fd12::1]:81", None),
        (&listed, "http://203.0.113.7", None),
        (&any, "https://hooks.example", Some(Wildcard)),
        (&any, "http://203.0.113.7", Some(Wildcard)),
        (&any, "http://2130706433", None),
        (&any, "http://0x7f.1", None),
        (&any, "http://[::1]", None),
        (&any, "http://192.168.0.1", None),
        (&local, "http://localhost:81", Some(Localhost)),
        (&local, "http://localhost:82", Some(Wildcard)),
        (&local, "http://127.0.0.1:82", Some(Listed)),
        (&local, "http://127.0.0.1:81", None),
        (&WebhookHosts::default(), "https://hooks.example", None),
    ] {
        assert_eq!(hosts.find(&Url::parse(url).unwrap()), expected, "{url}");
    }
}

#[test]
fn a_name_may_resolve_to_internal_addresses_only_if_the_list_says_so() {
    let hosts = hosts(&["*", "10.9.0.0/16"]);
    // Whether a name may have the address if a wildcard matches it, and if it is listed.
    for (address, expected) in [
        ("203.0.113.7", [true, true]),
        ("2001:db8::1", [true, true]),
        ("10.9.0.1", [true, true]),
        ("10.8.0.1", [false, true]),
        ("172.31.0.1", [false, true]),
        ("100.64.0.1", [false, true]),
        ("fd12::1", [false, true]),
        ("64:ff9b::a08:1", [false, true]),
        ("127.0.0.2", [false, false]),
        ("0.0.0.0", [false, false]),
        ("::", [false, false]),
        ("::ffff:127.0.0.1", [false, false]),
        ("2002:7f00:1::", [false, false]),
        ("169.254.1.1", [false, false]),
        ("fe80::1", [false, false]),
        ("224.0.0.1", [false, false]),
    ] {
        let allows = |found| hosts.allows_address(found, address.parse().unwrap(), 443);
        assert_eq!([HostMatch::Wildcard, HostMatch::Listed].map(allows), expected, "{address}");
    }
}

#[test]
fn malformed_entries_are_refused() {
    for entry in ["", "https://ci.example", "ci.example/hook", "a*.example", "*.10.0.0.1", "a:b"] {
        assert!(entry.parse::<WebhookHost>().is_err(), "{entry}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(55), ..ProptestConfig::default() })]

    #[test]
    fn an_entry_is_shown_as_it_is_read(text in "(\\*|\\.|a|B|10|0|:|::|/|\\[|\\]|-|ä|%41){0,9}") {
        if let Ok(entry) = text.parse::<WebhookHost>() {
            prop_assert_eq!(entry.to_string().parse::<WebhookHost>(), Ok(entry));
        }
    }
}

#[test]
fn the_filters_of_a_sink_must_fit_its_format() {
    let sink = |more: &str| {
        let sink = format!(r#"{{"address": "http://h.example", "channel": "a", {more}}}"#);
        problems(&extensions(&format!(r#"{{"events": {{"enable": true, "sinks": [{sink}]}}}}"#)))
    };
    assert!(sink(r#""type": "http", "format": "harbor", "types": ["image.updated"]"#).is_empty());
    for (more, expected) in [
        (r#""type": "http", "types": ["push"]"#, "`image.updated`"),
        (r#""type": "http", "format": "harbor", "types": ["robot.expiring"]"#, "has no event"),
        (r#""type": "http", "repositories": ["{a"]"#, "syntax error"),
        (r#""type": "nats", "format": "harbor""#, "only for the type `http`"),
        (r#""type": "nats", "secret": "s""#, "only for the type `http`"),
    ] {
        let found = sink(more);
        assert!(found.len() == 1 && found[0].contains(expected), "{more}: {found:?}");
    }
}

#[test]
fn a_webhook_needs_a_plain_url_and_a_valid_header() {
    for (webhook, expected) in [
        (json!({"url": "file:///etc/hosts"}), "must be a URL"),
        (json!({"url": "https://a:b@h.example"}), "must have no login"),
        (json!({"url": "https://h.example", "authorization": "a\r\nHost: b"}), "printable"),
    ] {
        let mut webhook: ProjectWebhook = serde_json::from_value(webhook).unwrap();
        webhook.name = "ci".to_owned();
        let found = Project { webhooks: vec![webhook], ..Project::named("team") }.problems();
        assert!(found.len() == 1 && found[0].message.contains(expected), "{found:?}");
    }
}

#[test]
fn a_masked_header_is_not_kept_for_another_host() {
    let webhook = |url: &str, header: &str| ProjectWebhook {
        url: url.to_owned(),
        authorization: Some(Secret::new(header)),
        ..ProjectWebhook::default()
    };
    let stored = webhook("https://ci.example/a", "Bearer 7");
    let mut moved = webhook("https://ci.example/b", "******");
    moved.keep_secrets(Some(&stored)).unwrap();
    assert_eq!(moved.authorization, stored.authorization);
    webhook("https://other.example/a", "******").keep_secrets(Some(&stored)).unwrap_err();
    webhook("https://ci.example/a", "******").keep_secrets(None).unwrap_err();
}

#[test]
fn the_webhooks_of_the_file_need_allowed_hosts_and_are_masked_in_logs() {
    let file = |hosts: Value| {
        let webhook = json!({"name": "ci", "url": "https://ci.example/T0KEN"});
        let projects = json!({"limits": {"webhookHosts": hosts}, "static": [{"name": "a", "webhooks": [webhook]}]});
        json!({"storage": {"rootDirectory": "/tmp/zot"}, "projects": projects}).to_string()
    };
    let found = problems(&file(json!([])));
    assert!(
        found.len() == 1 && found[0].contains("may not reach https://ci.example:"),
        "{found:?}"
    );
    let logged = serde_json::to_string(&good(&file(json!(["ci.example"]))).config).unwrap();
    assert!(logged.contains("ci.example") && !logged.contains("T0KEN"), "{logged}");
}
