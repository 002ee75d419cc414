//! Sections: objects with fixed keys, each with a type and a default. Upper and lower case do not
//! matter in keys.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{ConfigValue, Setting};
use crate::key_path::{KeyPath, fold};
use crate::nearest::nearest;
use crate::report::ConfigReport;

/// An object of the file, with the keys that are not read yet.
pub(crate) struct ConfigSection<'a> {
    path: KeyPath,
    report: &'a ConfigReport,
    entries: BTreeMap<String, (&'a str, &'a Value)>,
    known: Vec<&'static str>,
}

impl<'a> ConfigSection<'a> {
    /// Opens an object. Reports any other value, and keys that differ only in case.
    pub(crate) fn open(found: &ConfigValue<'a>) -> Option<Self> {
        let Value::Object(object) = found.value else {
            found.expected("an object");
            return None;
        };
        let mut entries = BTreeMap::new();
        for (key, value) in object.iter().filter(|(_, value)| !value.is_null()) {
            if let Some((twin, _)) = entries.insert(fold(key), (key.as_str(), value)) {
                found.report.problem(
                    &found.path.key(key),
                    format!("is the same key as `{twin}`: upper and lower case do not matter"),
                );
            }
        }
        Some(Self { path: found.path.clone(), report: found.report, entries, known: Vec::new() })
    }

    /// Reads the value of a key, or returns `default` if it is absent or invalid. `keys` lists the
    /// key and then its older names.
    pub(crate) fn take<T: Setting>(&mut self, keys: &[&'static str], default: T) -> T {
        let Some((value, path)) = self.take_value(keys) else { return default };
        T::read(&ConfigValue { value, path: &path, report: self.report }).unwrap_or(default)
    }

    /// The part of [`Self::take`] that is compiled once for all types.
    fn take_value(&mut self, keys: &[&'static str]) -> Option<(&'a Value, KeyPath)> {
        let given: Vec<&Value> = keys
            .iter()
            .filter_map(|key| self.entries.remove(&fold(key)))
            .map(|(_, value)| value)
            .collect();
        self.known.extend(keys);
        let path = self.path.key(keys.first()?);
        if given.len() > 1 {
            self.report.problem(&path, format!("given more than once, as {}", quoted(keys)));
        }
        Some((given.first()?, path))
    }

    /// Accepts keys that have no effect.
    pub(crate) fn ignore(&mut self, keys: &[&'static str]) {
        for key in keys {
            self.entries.remove(&fold(key));
        }
    }

    /// Reports every key that was not read.
    pub(crate) fn finish(self) {
        for (key, _) in self.entries.values() {
            self.report.problem(&self.path.key(key), unknown(key, &self.known));
        }
    }

    /// Warns of every key that was not read. zot passes some sections to drivers, and files may
    /// still have keys of older drivers.
    pub(crate) fn finish_leniently(self) {
        for (key, _) in self.entries.values() {
            self.report.warning(
                &self.path.key(key),
                format!("{}; it has no effect", unknown(key, &self.known)),
            );
        }
    }
}

fn quoted(keys: &[&str]) -> String {
    keys.iter().map(|key| format!("`{key}`")).collect::<Vec<_>>().join(" and ")
}

fn unknown(key: &str, known: &[&str]) -> String {
    nearest(key, known).map_or_else(
        || "unknown key".to_owned(),
        |near| format!("unknown key, did you mean `{near}`?"),
    )
}

/// A struct whose fields are the keys of a section.
pub(crate) trait SectionKeys: Sized {
    /// Reads this struct's keys from an open section. Absent and invalid values come from
    /// `defaults`.
    fn take(section: &mut ConfigSection<'_>, defaults: Self) -> Self;

    /// Adds this struct's keys to `shown`.
    fn show_into(&self, shown: &mut Map<String, Value>);

    /// Adds the schemas of this struct's keys to `keys`, with its values as their defaults.
    fn describe_into(&self, keys: &mut Map<String, Value>);
}

/// Reads a whole section that consists of the keys of `T` and no others.
pub(crate) fn read<T: SectionKeys>(found: &ConfigValue<'_>, defaults: T) -> Option<T> {
    let mut section = ConfigSection::open(found)?;
    let read = T::take(&mut section, defaults);
    section.finish();
    Some(read)
}

/// Shows the keys of `T` as an object.
pub(crate) fn show<T: SectionKeys>(section: &T) -> Value {
    let mut shown = Map::new();
    section.show_into(&mut shown);
    Value::Object(shown)
}

/// The schema of an object with the keys of `T` and no others.
pub(crate) fn schema<T: SectionKeys>(defaults: &T) -> Value {
    let mut keys = Map::new();
    defaults.describe_into(&mut keys);
    super::schema::object(keys)
}

/// Declares a section as a table of keys, each with its field, type and default.
///
/// An older name that is still accepted follows the key after `or`.
macro_rules! section {
    (
        $(#[$meta:meta])*
        pub struct $name:ident {
            $( $(#[doc = $text:literal])+ $key:literal $(or $older:literal)* => $field:ident: $type:ty = $default:expr; )*
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $( $(#[doc = $text])+ pub $field: $type, )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $( $field: $default, )* }
            }
        }

        impl $crate::setting::section::SectionKeys for $name {
            fn take(section: &mut $crate::setting::section::ConfigSection<'_>, defaults: Self) -> Self {
                Self { $( $field: section.take(&[$key $(, $older)*], defaults.$field), )* }
            }

            fn show_into(&self, shown: &mut serde_json::Map<String, serde_json::Value>) {
                $(
                    let value = $crate::setting::Setting::show(&self.$field);
                    if !value.is_null() {
                        shown.insert($key.to_owned(), value);
                    }
                )*
            }

            fn describe_into(&self, keys: &mut serde_json::Map<String, serde_json::Value>) {
                $( $crate::setting::schema::describe(keys, &[$key $(, $older)*], concat!($($text),+), &self.$field); )*
            }
        }

        impl $crate::setting::Setting for $name {
            fn read(found: &$crate::setting::ConfigValue<'_>) -> Option<Self> {
                $crate::setting::section::read(found, Self::default())
            }

            fn show(&self) -> serde_json::Value {
                $crate::setting::section::show(self)
            }

            fn schema() -> serde_json::Value {
                $crate::setting::section::schema(&Self::default())
            }

            fn compare(&self, other: &Self, path: &$crate::key_path::KeyPath, differing: &mut Vec<$crate::key_path::KeyPath>) {
                $( $crate::setting::Setting::compare(&self.$field, &other.$field, &path.key($key), differing); )*
            }
        }
    };
}
pub(crate) use section;
