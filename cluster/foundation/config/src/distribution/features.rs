//! Distribution's other sections: logs, health checks, middleware, the pull-through cache,
//! notifications, and the features that this registry lacks.

use serde_json::{Map, Value, json};

use super::translator::SettingsTranslator;
use crate::setting::duration;

/// The default of `proxy.ttl`.
const TTL: &str = "168h";

/// Settings for monitoring that this registry lacks, each with the alternative.
const WITHOUT_EFFECT: [(&str, &str); 3] = [
    ("reporting", "use the metrics or OpenTelemetry traces"),
    ("health.http", "let the load balancer check the other service"),
    ("health.tcp", "let the load balancer check the other service"),
];

/// Distribution's storage middleware. Each only changes the URL that blob downloads are redirected to.
const REDIRECTING: [&str; 4] = ["alicdn", "cloudfront", "redirect", "rewrite"];

/// Translates the sections. `deletes` says whether deletion is enabled.
pub(super) fn translate(settings: &mut SettingsTranslator<'_>, deletes: bool) {
    translate_log(settings);
    translate_health(settings);
    translate_middleware(settings);
    report_unsupported(settings);
    translate_proxy(settings, deletes);
    translate_notifications(settings);
    // Results come in pages of any size.
    settings.ignore(&["catalog.maxentries", "tags.maxtags"]);
}

fn translate_log(settings: &mut SettingsTranslator<'_>) {
    settings.set("", "log.level", "info");
    settings.rename("loglevel", "log.level");
    settings.rename("log.level", "log.level");
    let format = settings.text("log.formatter").unwrap_or_else(|| "text".to_owned());
    let format = if format == "logstash" { "json" } else { &format };
    settings.set("log.formatter", "log.format", format);
    if settings.flag("log.accesslog.disabled") {
        let message = "has no effect: set `log.level` to `warn` for a log without requests";
        settings.warn("log.accesslog.disabled", message);
    }
    settings.ignore(&["log.fields", "log.reportcaller"]);
}

fn translate_health(settings: &mut SettingsTranslator<'_>) {
    let mut files = Vec::new();
    for check in settings.enabled_entries("health.file") {
        files.extend(settings.text(&format!("{check}.file")));
        settings.ignore(&[&format!("{check}.interval"), &format!("{check}.threshold")]);
    }
    if !files.is_empty() {
        settings.set("health.file", "http.maintenanceFiles", files);
    }
    // `/readyz` checks the storage.
    settings.ignore(&["health.storagedriver"]);
}

fn translate_middleware(settings: &mut SettingsTranslator<'_>) {
    let unsupported = "is not supported: remove it, or set `disabled`";
    for entry in settings.enabled_entries("middleware.storage") {
        match settings.text(&format!("{entry}.name")) {
            Some(name) if REDIRECTING.contains(&name.as_str()) => {
                // Clients may have no access to the bucket itself.
                settings.set("", "storage.redirectBlobURL", false);
                let message = "has no effect: the registry serves blobs itself, without redirects";
                settings.warn(&entry, message);
            }
            Some(_) => settings.refuse(&entry, unsupported),
            None => settings.refuse_if_set(&entry, unsupported),
        }
        settings.ignore(&[&entry]);
    }
    // Only custom builds of Distribution have these, and they may restrict access.
    for list in ["middleware.registry", "middleware.repository"] {
        for entry in settings.enabled_entries(list) {
            settings.refuse_if_set(&entry, unsupported);
        }
    }
}

fn report_unsupported(settings: &mut SettingsTranslator<'_>) {
    for (path, instead) in WITHOUT_EFFECT {
        settings.warn_if_set(path, &format!("has no effect: {instead}"));
    }
    for hook in settings.enabled_entries("log.hooks") {
        settings.warn_if_set(&hook, "has no effect: send alerts from the log or the metrics");
    }
    if settings.flag("compatibility.schema1.enabled") {
        let message = "has no effect: images of Docker schema 1 are not served. If you have any, push them again with a current client";
        settings.warn("compatibility.schema1.enabled", message);
    }
    if settings.flag("database.enabled") {
        let message = "belongs to GitLab's registry, whose tags are in its database: move the images over HTTP with `zot migrate`";
        settings.refuse("database.enabled", message);
    }
    settings.ignore(&["compatibility.schema1", "database"]);
}

fn translate_proxy(settings: &mut SettingsTranslator<'_>, deletes: bool) {
    let Some(url) = settings.text("proxy.remoteurl") else { return settings.ignore(&["proxy"]) };
    let mut upstream = json!({"urls": [url], "onDemand": true});
    match (settings.text("proxy.username"), settings.text("proxy.password")) {
        (Some(username), Some(password)) => {
            upstream["username"] = username.into();
            upstream["password"] = password.into();
        }
        (None, None) => {}
        (username, _) => {
            let missing = if username.is_some() { "proxy.password" } else { "proxy.username" };
            let message = "is empty, so pulls from the upstream are anonymous, as in Distribution";
            settings.warn(missing, message);
        }
    }
    // Distribution has no such key: it sends the password to any token service.
    let token_hosts = settings.texts("proxy.trustedtokenhosts");
    if !token_hosts.is_empty() {
        upstream["trustedTokenHosts"] = token_hosts.into();
    }
    let message = "is not supported: set `proxy.username` and `proxy.password`";
    settings.refuse_if_set("proxy.exec", message);
    settings.set("proxy", "extensions.sync.registries", json!([upstream]));
    settings.set("", "http.readOnly", true);
    settings.ignore(&["proxy.cachewritetimeout"]);
    // Without deletion, Distribution's cache cannot expire anything.
    let Some(ttl) = settings.text("proxy.ttl").or_else(|| deletes.then(|| TTL.to_owned())) else {
        let message = "is not set, and deletion is off, so cached images never expire. Set it to `168h`, for example";
        return settings.warn("proxy.ttl", message);
    };
    match ttl.parse().ok().or_else(|| duration::parse(&ttl)) {
        Some(..=0) => {}
        Some(nanoseconds) => {
            let ttl = duration::write(std::time::Duration::from_nanos(nanoseconds.unsigned_abs()));
            let used = json!({"pulledWithin": ttl});
            // Expiry that empties a repository is normal in a cache, so it is not held.
            let policy = json!({"repositories": ["**"], "keepTags": [used], "keepUntagged": used, "holdFor": "0s"});
            settings.set("proxy.ttl", "storage.retention.policies", json!([policy]));
        }
        None => settings.refuse("proxy.ttl", "must be a duration such as `168h`"),
    }
}

fn translate_notifications(settings: &mut SettingsTranslator<'_>) {
    let references = settings.flag("notifications.events.includereferences");
    let endpoints = settings.enabled_entries("notifications.endpoints");
    let sinks: Vec<Value> =
        endpoints.iter().map(|endpoint| sink(settings, endpoint, references)).collect();
    if !sinks.is_empty() {
        let events = json!({"enable": true, "sinks": sinks});
        settings.set("notifications.endpoints", "extensions.events", events);
    }
}

fn sink(settings: &mut SettingsTranslator<'_>, endpoint: &str, references: bool) -> Value {
    let key = |key: &str| format!("{endpoint}.{key}");
    let mut media_types = settings.texts(&key("ignoredmediatypes"));
    media_types.extend(settings.texts(&key("ignore.mediatypes")));
    let actions = settings.texts(&key("ignore.actions"));
    let mut sink = json!({
        "type": "http",
        "format": "distribution",
        "address": settings.text(&key("url")),
        "headers": settings.take(&key("headers")).map(joined),
        "timeout": settings.duration(&key("timeout")),
        "ignoreActions": actions,
        "ignoreMediaTypes": media_types,
        "includeReferences": references,
    });
    // Queued events are retried with a backoff of our own.
    settings.ignore(&[&key("name"), &key("threshold"), &key("maxretries"), &key("backoff")]);
    if let Some(keys) = sink.as_object_mut() {
        keys.retain(|_, value| !value.is_null());
    }
    sink
}

/// Joins the values of each header. Anything else stays, so that the check of sinks reports it.
fn joined(headers: Value) -> Value {
    let Value::Object(headers) = headers else { return headers };
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let join = |(name, values): (String, Value)| match values {
        Value::Array(values) => {
            (name, values.iter().map(text).collect::<Vec<_>>().join(", ").into())
        }
        value => (name, value),
    };
    Value::Object(headers.into_iter().map(join).collect::<Map<_, _>>())
}
