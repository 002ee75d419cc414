//! Warns about settings that have no effect.

use serde_json::Value;

use crate::Config;
use crate::key_path::{KeyPath, fold};
use crate::report::ConfigReport;
use crate::setting::boolean;

/// The values of a key that turn its feature on.
#[derive(Clone, Copy)]
enum EnablingValues {
    /// Any but empty text, zero and an empty list.
    IfNotEmpty,
    /// This boolean.
    If(bool),
    /// Any text but this one and the empty one.
    Unless(&'static str),
}

/// The sections of stores, and those of their storage drivers.
const STORES: &[&str] = &["storage", "storage.subPaths.*"];
const DRIVERS: &[&str] = &["storage.storageDriver", "storage.subPaths.*.storageDriver"];
/// The sections of upstreams.
const UPSTREAMS: &[&str] = &["extensions.sync.registries.*"];

const NOTHING_IS_COPIED: &str = "objects are never copied";

/// Keys without an effect: their sections, the values for which users are warned, and the reason.
const NO_EFFECT: &[(&[&str], &str, EnablingValues, &str)] = &[
    (&["storage"], "fastRestart", EnablingValues::If(true), "startup is always fast"),
    (
        STORES,
        "hydrateBlobOnRead",
        EnablingValues::If(true),
        "a repository serves only the blobs that were pushed to it or mounted into it",
    ),
    (STORES, "gcMaxSchedulerDelay", EnablingValues::IfNotEmpty, "garbage collection paces itself"),
    (DRIVERS, "v4auth", EnablingValues::If(false), "requests are always signed with version 4"),
    (DRIVERS, "multipartcopychunksize", EnablingValues::IfNotEmpty, NOTHING_IS_COPIED),
    (DRIVERS, "multipartcopymaxconcurrency", EnablingValues::IfNotEmpty, NOTHING_IS_COPIED),
    (DRIVERS, "multipartcopythresholdsize", EnablingValues::IfNotEmpty, NOTHING_IS_COPIED),
    (DRIVERS, "loglevel", EnablingValues::Unless("off"), "`log.level` applies instead"),
    (
        UPSTREAMS,
        "syncTimeout",
        EnablingValues::IfNotEmpty,
        "a transfer may take any time while it makes progress",
    ),
    (
        &["extensions.search.cve.trivy"],
        "includeDevDeps",
        EnablingValues::If(true),
        "Trivy finds no development dependencies in images",
    ),
    (UPSTREAMS, "preserveDigest", EnablingValues::If(false), "images are never converted"),
];

/// Keys of stores that need `gc`.
const SWEEPS: [&str; 3] = ["gcDelay", "gcInterval", "gcTimeWindow"];

/// Warns of settings that are accepted and have no effect.
pub(crate) fn warn(tree: &Value, config: &Config, report: &ConfigReport) {
    for (sections, key, asks, reason) in NO_EFFECT {
        let found = sections.iter().flat_map(|section| matches(tree, &format!("{section}.{key}")));
        for (path, _) in found.filter(|(_, value)| asks.of(value)) {
            report.warning(&path, format!("has no effect: {reason}"));
        }
    }
    let stores = STORES.iter().flat_map(|stores| matches(tree, stores));
    for (path, section) in stores
        .filter(|(path, _)| config.storage.stores().any(|(at, store)| at == *path && !store.gc))
    {
        for key in SWEEPS
            .into_iter()
            .filter(|key| child(section, key).is_some_and(|(_, value)| !is_empty(value)))
        {
            report.warning(&path.key(key), "has no effect because `gc` is off");
        }
    }
}

impl EnablingValues {
    fn of(self, value: &Value) -> bool {
        match self {
            Self::IfNotEmpty => !is_empty(value),
            Self::If(wanted) => boolean(value) == Some(wanted),
            Self::Unless(word) => {
                !is_empty(value)
                    && value.as_str().is_none_or(|text| !text.eq_ignore_ascii_case(word))
            }
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => matches!(text.as_str(), "" | "0"),
        Value::Array(elements) => elements.is_empty(),
        _ => false,
    }
}

/// Non-boolean values count as enabled; the parser rejects them.
fn enabled(section: &Value) -> Option<bool> {
    child(section, "enable").map(|(_, value)| boolean(value).unwrap_or(true))
}

/// The values that match a pattern and are not null, each with its path.
fn matches<'a>(tree: &'a Value, pattern: &str) -> Vec<(KeyPath, &'a Value)> {
    let mut found = vec![(KeyPath::root(), tree)];
    for component in pattern.split('.') {
        found = found.iter().flat_map(|(path, value)| step(path, value, component)).collect();
    }
    found
}

fn step<'a>(path: &KeyPath, value: &'a Value, component: &str) -> Vec<(KeyPath, &'a Value)> {
    match value {
        // The keys of a disabled section do not matter.
        Value::Object(_) if enabled(value) == Some(false) => Vec::new(),
        Value::Array(elements) if component == "*" => {
            elements.iter().enumerate().map(|(index, value)| (path.index(index), value)).collect()
        }
        Value::Object(entries) if component == "*" => entries
            .iter()
            .filter(|(_, value)| !value.is_null())
            .map(|(name, value)| (path.entry(name), value))
            .collect(),
        _ => child(value, component)
            .map(|(_, value)| (path.key(component), value))
            .into_iter()
            .collect(),
    }
}

fn child<'a>(value: &'a Value, key: &str) -> Option<(&'a String, &'a Value)> {
    let folded = fold(key);
    value.as_object()?.iter().find(|(name, value)| !value.is_null() && fold(name) == folded)
}
