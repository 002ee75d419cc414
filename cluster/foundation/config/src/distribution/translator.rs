//! The state of a translation: the settings of Distribution that are left, and ours so far.

use serde_json::{Map, Value};

use super::variables::DistributionVariables;
use crate::Config;
use crate::key_path::{KeyPath, fold};
use crate::report::ConfigReport;
use crate::setting::boolean;
use crate::source::tree::has_leaf;

/// Moves settings from Distribution's tree to ours. Both are addressed by dotted paths, in which a
/// number is an entry of a list.
pub(super) struct SettingsTranslator<'a> {
    theirs: Value,
    ours: Value,
    /// Our keys, each with the setting that it comes from.
    origins: Vec<(KeyPath, String)>,
    variables: &'a DistributionVariables,
    report: &'a ConfigReport,
}

impl<'a> SettingsTranslator<'a> {
    pub(super) fn new(
        theirs: Value,
        variables: &'a DistributionVariables,
        report: &'a ConfigReport,
    ) -> Self {
        Self { theirs, ours: Value::Object(Map::new()), origins: Vec::new(), variables, report }
    }

    /// Finds a setting. Keys are case-sensitive, as in Distribution. A value in the place of a
    /// section is a problem: `readonly: true` must not pass for a registry that takes pushes.
    fn find(&mut self, path: &str) -> Option<&mut Value> {
        let mut end = 0;
        for key in path.split('.') {
            let section = &path[..end];
            let found = self.theirs.pointer_mut(&pointer(section))?;
            let is_list = found.is_array() && key.parse::<usize>().is_ok();
            if !found.is_object() && !is_list && !found.take().is_null() {
                self.refuse(section, "must be a section with keys");
            }
            end += key.len() + usize::from(end > 0);
        }
        self.theirs.pointer_mut(&pointer(path)).filter(|value| !value.is_null())
    }

    /// Removes a setting and returns it, unless it is absent or empty text.
    pub(super) fn take(&mut self, path: &str) -> Option<Value> {
        self.find(path).map(Value::take).filter(|value| value != "")
    }

    /// Removes settings that need no translation.
    pub(super) fn ignore(&mut self, paths: &[&str]) {
        for path in paths {
            self.take(path);
        }
    }

    /// Takes a text. A problem does not show the value, which may be a password.
    pub(super) fn text(&mut self, path: &str) -> Option<String> {
        let value = self.take(path)?;
        let text = scalar(&value);
        if text.is_none() {
            self.refuse(path, "must be a text: put it in quotes");
        }
        text
    }

    /// Takes a list of texts, or a single text.
    pub(super) fn texts(&mut self, path: &str) -> Vec<String> {
        let texts = match self.take(path) {
            None => Some(Vec::new()),
            Some(Value::Array(elements)) => elements.iter().map(scalar).collect(),
            Some(value) => scalar(&value).map(|text| vec![text]),
        };
        if texts.is_none() {
            self.refuse(path, "must be a list of texts");
        }
        texts.unwrap_or_default()
    }

    /// Takes a boolean, also in the words of YAML 1.1. An absent one is false.
    pub(super) fn flag(&mut self, path: &str) -> bool {
        self.optional_flag(path).unwrap_or(false)
    }

    /// Takes a boolean that may be absent.
    pub(super) fn optional_flag(&mut self, path: &str) -> Option<bool> {
        let flag = yaml_boolean(&self.take(path)?);
        if flag.is_none() {
            self.refuse(path, "must be `true` or `false`");
        }
        flag
    }

    /// Takes a boolean that grants something. Distribution reads any other value as false, even
    /// `"true"` in quotes.
    pub(super) fn permission(&mut self, path: &str) -> bool {
        let Some(value) = self.take(path) else { return false };
        let flag = yaml_boolean(&value).filter(|_| value != "true");
        if flag.is_none() {
            let message = "is off, as in Distribution: write `true` or `false`, without quotes";
            self.warn(path, message);
        }
        flag.unwrap_or(false)
    }

    /// Takes a duration. A number without a unit is in nanoseconds, also in a variable.
    pub(super) fn duration(&mut self, path: &str) -> Option<Value> {
        let value = self.take(path)?;
        let nanoseconds = value.as_str().and_then(|text| text.parse::<i64>().ok());
        Some(nanoseconds.map_or(value, Value::from))
    }

    /// The keys of a section, which stays.
    pub(super) fn keys(&mut self, path: &str) -> Vec<String> {
        match self.find(path) {
            None => Vec::new(),
            Some(Value::Object(entries)) => entries.keys().cloned().collect(),
            Some(_) => {
                self.refuse_if_set(path, "must be a section with keys");
                Vec::new()
            }
        }
    }

    /// The paths of the entries of a list that are not `disabled`. The others are removed.
    pub(super) fn enabled_entries(&mut self, path: &str) -> Vec<String> {
        let count = match self.find(path) {
            None => 0,
            Some(Value::Array(elements)) => elements.len(),
            Some(_) => {
                self.refuse_if_set(path, "must be a list");
                0
            }
        };
        let mut enabled = Vec::new();
        for entry in (0..count).map(|index| format!("{path}.{index}")) {
            if self.flag(&format!("{entry}.disabled")) {
                self.take(&entry);
            } else {
                enabled.push(entry);
            }
        }
        enabled
    }

    /// Sets a key of ours because of the setting `origin`, or of none if that is empty.
    pub(super) fn set(&mut self, origin: &str, path: &str, value: impl Into<Value>) {
        let nested = path.rsplit('.').fold(value.into(), |inner, key| {
            Value::Object(Map::from_iter([(key.to_owned(), inner)]))
        });
        merge(&mut self.ours, nested);
        if !origin.is_empty() {
            self.origins.push((KeyPath::of(path), origin.to_owned()));
        }
    }

    /// Moves a setting to a key of ours, if it is there.
    pub(super) fn rename(&mut self, origin: &str, path: &str) {
        if let Some(value) = self.take(origin) {
            self.set(origin, path, value);
        }
    }

    /// The value of a key of ours.
    pub(super) fn ours(&self, path: &str) -> Option<&Value> {
        path.split('.').try_fold(&self.ours, |section, key| {
            let found = section.as_object()?.iter().find(|(name, _)| fold(name) == fold(key));
            found.map(|(_, value)| value).filter(|value| !value.is_null())
        })
    }

    /// Applies the section `zot`, whose keys are ours, over the translation.
    pub(super) fn overlay(&mut self, own: Value) {
        if own.is_object() {
            merge(&mut self.ours, own);
        } else {
            self.refuse("zot", "must be a section with keys of zot's configuration");
        }
    }

    /// Stops the start because of a setting.
    pub(super) fn refuse(&self, path: &str, message: &str) {
        self.report.problem(&KeyPath::of(path), format!("{message}{}", self.set_by(path)));
    }

    /// Removes a setting, and stops the start if it has any value.
    pub(super) fn refuse_if_set(&mut self, path: &str, message: &str) {
        if self.take(path).is_some_and(|value| has_value(&value)) {
            self.refuse(path, message);
        }
    }

    /// Removes a setting, and warns if it has any value. Returns whether it has.
    pub(super) fn warn_if_set(&mut self, path: &str, message: &str) -> bool {
        let is_set = self.take(path).is_some_and(|value| has_value(&value));
        if is_set {
            self.warn(path, message);
        }
        is_set
    }

    pub(super) fn warn(&self, path: &str, message: &str) {
        self.report.warning(&KeyPath::of(path), format!("{message}{}", self.set_by(path)));
    }

    /// Names the variables of a setting, for the end of a message.
    fn set_by(&self, path: &str) -> String {
        let names = self.variables.names_for(path);
        if names.is_empty() { String::new() } else { format!(" (see {})", names.join(", ")) }
    }

    /// Warns of the settings that are left, and checks the result. Returns it with its file.
    pub(super) fn finish(self) -> (Config, Value) {
        self.warn_of_unknown(&self.theirs, "");
        let checks = ConfigReport::default();
        let config = Config::check_tree(&self.ours, &checks);
        let (problems, warnings) = checks.into_parts();
        for problem in problems {
            self.report.problem(&problem.path, problem.message + &self.origin_of(&problem.path));
        }
        for warning in warnings {
            self.report.warning(&warning.path, warning.message + &self.origin_of(&warning.path));
        }
        (config, self.ours)
    }

    /// Names the setting that a key of ours comes from, for the end of a message.
    fn origin_of(&self, path: &KeyPath) -> String {
        let found = self.origins.iter().rev().find(|(ours, _)| path.is_within(ours));
        found.map_or_else(String::new, |(_, origin)| {
            format!("; it comes from Distribution's `{origin}`{}", self.set_by(origin))
        })
    }

    fn warn_of_unknown(&self, left: &Value, path: &str) {
        let below = |key: &str| KeyPath::of(path).key(key).as_str().to_owned();
        match left {
            Value::Null => {}
            Value::Object(entries) => {
                entries.iter().for_each(|(key, value)| self.warn_of_unknown(value, &below(key)));
            }
            Value::Array(elements) if !elements.iter().any(|element| scalar(element).is_some()) => {
                for (index, element) in elements.iter().enumerate() {
                    self.warn_of_unknown(element, &below(&index.to_string()));
                }
            }
            _ => self.warn(path, "is no setting of Distribution, and has no effect"),
        }
    }
}

/// The JSON pointer of a dotted path.
fn pointer(path: &str) -> String {
    if path.is_empty() {
        return String::new();
    }
    format!("/{}", path.replace('~', "~0").replace('/', "~1").replace('.', "/"))
}

/// A boolean, also in the words of YAML 1.1.
fn yaml_boolean(value: &Value) -> Option<bool> {
    match value.as_str().map(fold).as_deref() {
        Some("y" | "yes" | "on") => Some(true),
        Some("n" | "no" | "off") => Some(false),
        _ => boolean(value),
    }
}

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

/// Whether a setting says anything. Templates leave empty texts and lists.
fn has_value(value: &Value) -> bool {
    match value {
        Value::Object(entries) => entries.values().any(has_value),
        Value::Array(elements) => elements.iter().any(has_value),
        other => has_leaf(other) && other != "",
    }
}

/// Merges sections key by key. Any other value replaces the old one.
fn merge(old: &mut Value, new: Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in new {
                let key =
                    old.keys().find(|known| fold(known) == fold(&key)).cloned().unwrap_or(key);
                merge(old.entry(key).or_insert(Value::Null), value);
            }
        }
        (old, new) => *old = new,
    }
}
