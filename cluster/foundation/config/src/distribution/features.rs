//! Distribution's other sections: logs, the pull-through cache, notifications, and the features
//! that this registry lacks.

use serde_json::{Map, Value, json};

use super::translator::SettingsTranslator;
use crate::setting::duration;

/// The default of `proxy.ttl`.
const TTL: &str = "168h";

/// Settings that stop the start, each with the alternative.
const UNSUPPORTED: [(&str, &str); 8] = [
    ("reporting", "use the metrics or OpenTelemetry traces"),
    ("health.file", "stop the process to take it out of a load balancer"),
    ("health.http", "let the load balancer check the other service"),
    ("health.tcp", "let the load balancer check the other service"),
    ("policy", "remove it; all repositories accept all kinds of artifacts"),
    ("proxy.exec", "set `proxy.username` and `proxy.password`"),
    ("validation.manifests.urls.deny", "remove it; URLs of foreign layers are not checked"),
    ("validation.manifests.indexes.platformlist", "remove it; sparse indexes are accepted"),
];

/// Patterns of `validation.manifests.urls.allow` that allow every URL.
const ANY_URL: [&str; 6] = [".*", "^.*$", ".+", "^https?://", "^https?://.*", "^https?://.*$"];

/// Translates the sections. `deletes` says whether deletion is enabled.
pub(super) fn translate(settings: &mut SettingsTranslator<'_>, deletes: bool) {
    translate_log(settings);
    refuse_unsupported(settings);
    translate_proxy(settings, deletes);
    translate_notifications(settings);
    // Results come in pages of any size, and `/readyz` checks the storage.
    settings.ignore(&["catalog.maxentries", "tags.maxtags", "health.storagedriver"]);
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

fn refuse_unsupported(settings: &mut SettingsTranslator<'_>) {
    if settings.flag("validation.disabled") && !settings.flag("validation.enabled") {
        settings.ignore(&["validation"]);
    }
    settings.ignore(&["validation.enabled"]);
    for (path, instead) in UNSUPPORTED {
        settings.refuse_if_set(path, &format!("is not supported: {instead}"));
    }
    let lists = ["log.hooks", "middleware.registry", "middleware.repository", "middleware.storage"];
    for list in lists {
        for entry in settings.enabled_entries(list) {
            settings.refuse_if_set(&entry, "is not supported: remove it, or set `disabled`");
        }
    }
    let path = "validation.manifests.urls.allow";
    let allowed = settings.texts(path);
    if !allowed.is_empty() && !allowed.iter().any(|pattern| ANY_URL.contains(&pattern.as_str())) {
        settings
            .refuse(path, "is not supported: remove it; URLs of foreign layers are not checked");
    }
    let path = "validation.manifests.indexes.platforms";
    if settings.text(path).is_some_and(|platforms| !platforms.eq_ignore_ascii_case("none")) {
        settings.refuse(path, "only `none` is supported: remove it; sparse indexes are accepted");
    }
    if settings.flag("compatibility.schema1.enabled") {
        let message = "is not supported: remove it; images of Docker schema 1 are not served";
        settings.refuse("compatibility.schema1.enabled", message);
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
    for key in ["username", "password"] {
        if let Some(text) = settings.text(&format!("proxy.{key}")) {
            upstream[key] = text.into();
        }
    }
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
            let policy = json!({"repositories": ["**"], "keepTags": [used], "keepUntagged": used});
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
