//! Distribution's section `http`.

use serde_json::json;

use super::translator::SettingsTranslator;
use crate::http::{DISTRIBUTION, DOCKER_SCHEMA_2};

/// The address of Distribution's image.
const ADDRESS: &str = ":5000";

/// The host of an address that names none.
const ALL_ADDRESSES: &str = "0.0.0.0";

/// The ciphers of TLS 1.2 that the registry offers, each with ECDHE.
const CIPHERS: [&str; 3] = ["AES_128_GCM", "AES_256_GCM", "CHACHA20_POLY1305"];

/// Translates the section.
pub(super) fn translate(settings: &mut SettingsTranslator<'_>) {
    let is_tcp = settings.text("http.net").is_none_or(|net| net.starts_with("tcp"));
    let address = settings.text("http.addr").unwrap_or_else(|| ADDRESS.to_owned());
    match host_and_port(&address) {
        _ if !is_tcp => {
            settings.refuse(
                "http.net",
                "only `tcp` is supported: let a reverse proxy serve the socket",
            );
        }
        Some((host, port)) => {
            settings.set("http.addr", "http.address", host.trim_matches(['[', ']']));
            settings.set("http.addr", "http.port", port);
        }
        None => settings.refuse("http.addr", "must be `HOST:PORT` or `:PORT`"),
    }
    settings.set("", "http.compat", json!([DOCKER_SCHEMA_2, DISTRIBUTION]));
    settings.rename("http.host", "http.externalUrl");
    settings.rename("http.headers", "http.headers");
    if let Some(timeout) = settings.duration("http.draintimeout") {
        settings.set("http.draintimeout", "http.limits.drainTimeout", timeout);
    }
    if settings.text("http.prefix").is_some_and(|prefix| prefix != "/") {
        let message = "is not supported: the API is always at /v2/. Remove it, and let the proxy remove the prefix";
        settings.refuse("http.prefix", message);
    }
    // Uploads need no signed state, URLs are always relative, and HTTP/2 works without TLS too.
    settings.ignore(&["http.secret", "http.relativeurls", "http.h2c"]);
    translate_tls(settings);
    translate_debug_port(settings);
}

/// Splits an address of Go, in which no host means all addresses.
fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((if host.is_empty() { ALL_ADDRESSES } else { host }, port.parse().ok()?))
}

fn translate_tls(settings: &mut SettingsTranslator<'_>) {
    settings.rename("http.tls.certificate", "http.tls.cert");
    settings.rename("http.tls.key", "http.tls.key");
    if settings.ours("http.tls").is_some() {
        // So that a problem with the missing one of the two names the variable of the other.
        settings.set("http.tls", "http.tls", json!({}));
    }
    let message = "is not supported: get the certificate with an ACME client, and set `http.tls.certificate` and `http.tls.key`";
    // Distribution uses Let's Encrypt only with a cache file.
    settings.refuse_if_set("http.tls.letsencrypt.cachefile", message);
    settings.ignore(&["http.tls.letsencrypt"]);
    translate_client_certificates(settings);
    let version = settings.text("http.tls.minimumtls");
    let suites = settings.texts("http.tls.ciphersuites");
    let has_http2 = !settings.flag("http.http2.disabled");
    if settings.ours("http.tls").is_none() {
        return;
    }
    if !has_http2 {
        settings.set("", "http.tls.http2", false);
    }
    match version.as_deref() {
        // Cipher suites are a setting of older versions only.
        Some("tls1.3") => return settings.set("", "http.tls.minVersion", "tls1.3"),
        None | Some("tls1.2") => {}
        Some("tls1.0" | "tls1.1") => {
            settings.warn("http.tls.minimumtls", "has no effect: clients need at least TLS 1.2");
        }
        Some(_) => settings.refuse("http.tls.minimumtls", "must be `tls1.2` or `tls1.3`"),
    }
    let is_allowed = |cipher: &&str| {
        suites.iter().any(|suite| suite.starts_with("TLS_ECDHE_") && suite.contains(*cipher))
    };
    if !suites.is_empty() && !CIPHERS.iter().all(is_allowed) {
        let message = format!(
            "turns TLS 1.2 off, so clients need TLS 1.3. To keep TLS 1.2, allow the ECDHE suites with {}",
            CIPHERS.join(", ")
        );
        settings.warn("http.tls.ciphersuites", &message);
        settings.set("", "http.tls.minVersion", "tls1.3");
    }
}

/// In Distribution, a client certificate is a condition for connecting, and replaces no login.
fn translate_client_certificates(settings: &mut SettingsTranslator<'_>) {
    let files = settings.texts("http.tls.clientcas");
    let mut mode = settings.text("http.tls.clientauth");
    if !files.is_empty() && mode.take_if(|mode| *mode == "require-any-client-cert").is_some() {
        let message =
            "is stricter than in Distribution: client certificates must chain to `clientcas`";
        settings.warn("http.tls.clientauth", message);
    }
    match (&files[..], mode.as_deref()) {
        // These modes admit every client that sends no certificate.
        ([], _) | (_, Some("request-client-cert" | "verify-client-cert-if-given")) => {}
        ([file], None | Some("require-and-verify-client-cert")) => {
            settings.set("http.tls.clientcas", "http.tls.cacert", file.as_str());
            settings.set("http.tls.clientcas", "http.tls.clientAuth", "require");
        }
        (_, None | Some("require-and-verify-client-cert")) => {
            let message = "supports only one file: put all CA certificates into it";
            settings.refuse("http.tls.clientcas", message);
        }
        (_, Some(_)) => {
            let message = "is not supported: use `require-and-verify-client-cert`";
            settings.refuse("http.tls.clientauth", message);
        }
    }
}

/// The debug port has `/debug/health` for probes, so it opens even if Prometheus is not enabled.
fn translate_debug_port(settings: &mut SettingsTranslator<'_>) {
    let message = "is not supported, so the debug port stays closed: remove it, and put a reverse proxy in front of the port";
    if settings.warn_if_set("http.debug.tls", message) {
        return settings.ignore(&["http.debug"]);
    }
    if let Some(address) = settings.text("http.debug.addr") {
        match host_and_port(&address) {
            // The default file of `registry:3` has port 5001, which users also give the registry.
            Some((ALL_ADDRESSES, port @ 1..))
                if settings.ours("http.port") == Some(&json!(port)) =>
            {
                let message = "has the port of `http.addr`, so there is no metrics port";
                settings.warn("http.debug.addr", message);
            }
            Some((host, port)) => {
                let listen = format!("{host}:{port}");
                settings.set("http.debug.addr", "extensions.metrics.prometheus.listen", listen);
                if settings.flag("http.debug.prometheus.enabled") {
                    settings
                        .rename("http.debug.prometheus.path", "extensions.metrics.prometheus.path");
                } else {
                    settings.set("", "extensions.metrics.enable", false);
                }
            }
            None => settings.refuse("http.debug.addr", "must be `HOST:PORT` or `:PORT`"),
        }
    }
    settings.ignore(&["http.debug.prometheus"]);
}
