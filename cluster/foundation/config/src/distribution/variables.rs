//! The `REGISTRY_*` environment variables. Each names a setting by its path, and overrides the file.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::{Map, Value, json};

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::source::ConfigFormat;

const PREFIX: &str = "REGISTRY_";

/// Names the configuration file.
pub(super) const CONFIGURATION_PATH: &str = "REGISTRY_CONFIGURATION_PATH";

/// Variables that are no settings. Podman and skopeo read their logins from the last one.
const NO_SETTINGS: [&str; 3] = [CONFIGURATION_PATH, "REGISTRY_VERSION", "REGISTRY_AUTH_FILE"];

/// The top-level keys of releases 2 and 3, GitLab's `database`, and our own section.
const SECTIONS: [&str; 18] = [
    "auth",
    "catalog",
    "compatibility",
    "database",
    "health",
    "http",
    "log",
    "loglevel",
    "middleware",
    "notifications",
    "policy",
    "proxy",
    "redis",
    "reporting",
    "storage",
    "tags",
    "validation",
    "zot",
];

/// Parts of names that differ from their keys in the file.
const RENAMED: [(&str, &str); 4] = [
    ("eventconfig", "events"),
    ("filecheckers", "file"),
    ("httpcheckers", "http"),
    ("tcpcheckers", "tcp"),
];

/// The most parts of a name. The deepest setting has six.
const PARTS_MAX: usize = 16;

/// The `REGISTRY_*` variables of an environment, without those that Kubernetes sets for services.
#[derive(Clone, Default)]
pub struct DistributionVariables(BTreeMap<String, String>);

impl DistributionVariables {
    /// Picks them from names and values.
    pub fn new(variables: impl IntoIterator<Item = (String, String)>) -> Self {
        let is_ours = |name: &str| {
            name.starts_with(PREFIX) && !NO_SETTINGS.contains(&name) && !is_of_service(name)
        };
        Self(variables.into_iter().filter(|(name, _)| is_ours(name)).collect())
    }

    /// Those of this process.
    #[must_use]
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        Self::new(std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }

    /// The variables that name a setting, in the order in which they apply: a section comes before
    /// its keys, and a list's entry 2 before its entry 10.
    fn settings(&self) -> Vec<(&str, Vec<String>, &str)> {
        let all = self.0.iter().map(|(name, value)| (name.as_str(), path_of(name), value.as_str()));
        let mut settings: Vec<_> = all.filter(|(_, path, _)| is_setting(path)).collect();
        settings.sort_by_cached_key(|(_, path, _)| {
            path.iter().map(|part| (part.parse::<usize>().ok(), part.clone())).collect::<Vec<_>>()
        });
        settings
    }

    pub(super) fn has_settings(&self) -> bool {
        !self.settings().is_empty()
    }

    /// The names of those that set the setting at a dotted path, a part of it, or its section.
    pub(super) fn names_for(&self, setting: &str) -> Vec<&str> {
        let wanted: Vec<&str> = setting.split('.').collect();
        let concerns = |path: &[String]| path.iter().zip(&wanted).all(|(one, other)| one == other);
        let settings = self.settings().into_iter();
        settings.filter(|(_, path, _)| concerns(path)).map(|(name, ..)| name).collect()
    }

    /// Warns that a configuration of zot does not follow them.
    pub(crate) fn warn_of_no_effect(&self, report: &ConfigReport) {
        let names: Vec<&str> = self.settings().into_iter().map(|(name, ..)| name).collect();
        if !names.is_empty() {
            let message = "has no effect: the variables of Distribution apply only to its config.yml, and this is a \
                           configuration of zot. Move the settings into the file";
            report.warning(&KeyPath::of(&names.join(", ")), message);
        }
    }

    /// Writes their values into the tree of Distribution's settings.
    pub(super) fn apply(&self, tree: &mut Value, report: &ConfigReport) {
        for name in self.0.keys().filter(|name| !is_setting(&path_of(name))) {
            report.warning(&KeyPath::of(name), "is no setting of Distribution, and has no effect");
        }
        name_drivers(tree);
        for (name, path, text) in self.settings() {
            match place(tree, &path) {
                Ok(setting) => *setting = value_of(text),
                Err(message) => report.problem(&KeyPath::of(name), message),
            }
            name_drivers(tree);
        }
    }
}

/// Shows only the names, because values may be passwords.
impl fmt::Debug for DistributionVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// Whether Kubernetes or a Docker link sets a variable for a service named `registry`,
/// `registry-auth` or the like.
fn is_of_service(name: &str) -> bool {
    name.ends_with("_SERVICE_HOST") || name.split('_').any(|part| part == "PORT")
}

fn path_of(name: &str) -> Vec<String> {
    let name = name.strip_prefix(PREFIX).unwrap_or(name).to_lowercase();
    let key = |part| RENAMED.iter().find(|(field, _)| *field == part).map_or(part, |(_, key)| *key);
    name.split('_').map(|part| key(part).to_owned()).collect()
}

fn is_setting(path: &[String]) -> bool {
    path.len() <= PARTS_MAX && path.first().is_some_and(|first| SECTIONS.contains(&first.as_str()))
}

/// `auth: htpasswd` and `storage: s3` stand for a section with only that driver.
fn name_drivers(tree: &mut Value) {
    for key in ["auth", "storage"] {
        if let Some(section) = tree.get_mut(key)
            && let Some(driver) = section.as_str()
        {
            *section = if driver.is_empty() { Value::Null } else { json!({driver: {}}) };
        }
    }
}

/// Finds a setting in the tree, and creates the sections and list entries above it.
fn place<'t>(tree: &'t mut Value, path: &[String]) -> Result<&'t mut Value, &'static str> {
    let Some((key, rest)) = path.split_first() else { return Ok(tree) };
    let index = key.parse::<usize>().ok();
    if tree.is_null() {
        *tree = if index.is_some() { Value::Array(Vec::new()) } else { Value::Object(Map::new()) };
    }
    let next = match (tree, index) {
        (Value::Object(entries), _) => {
            // A key in another case, such as that of a header, gives way to the variable.
            let known = entries.keys().find(|name| name.eq_ignore_ascii_case(key)).cloned();
            let old = known.and_then(|known| entries.remove(&known));
            entries.entry(key.clone()).or_insert(old.unwrap_or_default())
        }
        (Value::Array(elements), Some(index)) => {
            if index == elements.len() {
                elements.push(Value::Null);
            }
            elements
                .get_mut(index)
                .ok_or("skips an entry of a list: number them from 0 without gaps")?
        }
        _ => return Err("names a key inside a setting that is not a section"),
    };
    place(next, rest)
}

/// A value is YAML. Numbers stay text, so that a password such as `007` is unchanged.
fn value_of(text: &str) -> Value {
    if text.trim().is_empty() {
        return Value::Null;
    }
    match ConfigFormat::Yaml.value_of(text) {
        Some(value @ (Value::Object(_) | Value::Array(_))) => value,
        Some(Value::Bool(on)) if text.trim() == on.to_string() => on.into(),
        Some(Value::String(unquoted)) if text.trim_start().starts_with(['"', '\'']) => {
            unquoted.into()
        }
        _ => text.trim().into(),
    }
}
