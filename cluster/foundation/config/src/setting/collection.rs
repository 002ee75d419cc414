//! Optional values, lists, and maps whose keys users choose.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::{ConfigValue, Setting};
use crate::key_path::KeyPath;

impl<T: Setting> Setting for Option<T> {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        if T::EMPTY_IS_ABSENT && found.value.as_str() == Some("") {
            return Some(None);
        }
        T::read(found).map(Some)
    }

    fn show(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::show)
    }

    fn schema() -> Value {
        T::schema()
    }

    fn compare(&self, other: &Self, path: &KeyPath, differing: &mut Vec<KeyPath>) {
        compare_optional(self.as_ref(), other.as_ref(), path, differing);
    }
}

/// Compares a setting that may be absent. One that is shown as nothing has no effect, and equals an
/// absent one.
fn compare_optional<T: Setting>(
    one: Option<&T>,
    other: Option<&T>,
    path: &KeyPath,
    differing: &mut Vec<KeyPath>,
) {
    let shown = |setting: Option<&T>| setting.map_or(Value::Null, T::show);
    match (one, other) {
        (Some(one), Some(other)) => one.compare(other, path, differing),
        _ if shown(one) != shown(other) => differing.push(path.clone()),
        _ => {}
    }
}

/// A single value stands for a list of one.
impl<T: Setting> Setting for Vec<T> {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let Value::Array(elements) = found.value else {
            return T::read(found).map(|element| vec![element]);
        };
        let read = |(index, value): (usize, &Value)| {
            T::read(&ConfigValue { value, path: &found.path.index(index), ..*found })
        };
        // Read all before giving up on one, so that every bad element is reported.
        let read: Vec<Option<T>> =
            elements.iter().enumerate().filter(|(_, value)| !value.is_null()).map(read).collect();
        read.into_iter().collect()
    }

    fn show(&self) -> Value {
        self.iter().map(T::show).collect()
    }

    fn schema() -> Value {
        json!({ "type": "array", "items": T::schema() })
    }
}

/// Keys keep the case they were written in: they are repository patterns, routes and names.
impl<T: Setting> Setting for BTreeMap<String, T> {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let Value::Object(entries) = found.value else {
            found.expected("an object");
            return None;
        };
        let read = |(name, value): (&String, &Value)| {
            Some((
                name.clone(),
                T::read(&ConfigValue { value, path: &found.path.entry(name), ..*found })?,
            ))
        };
        let read: Vec<Option<(String, T)>> =
            entries.iter().filter(|(_, value)| !value.is_null()).map(read).collect();
        read.into_iter().collect()
    }

    fn show(&self) -> Value {
        let entries: Map<String, Value> =
            self.iter().map(|(name, value)| (name.clone(), value.show())).collect();
        Value::Object(entries)
    }

    fn schema() -> Value {
        json!({ "type": "object", "additionalProperties": T::schema() })
    }

    fn compare(&self, other: &Self, path: &KeyPath, differing: &mut Vec<KeyPath>) {
        let names: BTreeSet<&String> = self.keys().chain(other.keys()).collect();
        for name in names {
            compare_optional(self.get(name), other.get(name), &path.entry(name), differing);
        }
    }
}
