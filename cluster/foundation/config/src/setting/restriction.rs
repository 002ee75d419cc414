//! Settings that restrict nothing if they are empty.

use std::ops::Deref;

use serde_json::Value;

use super::{ConfigValue, Setting};
use crate::key_path::KeyPath;

/// A setting that gets a warning if the file has it with an empty value. A template with an unset
/// variable writes such a value, and would turn a check off unnoticed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestrictingSetting<T>(T);

impl<T> Deref for RestrictingSetting<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Setting> Setting for RestrictingSetting<T> {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        if is_empty(found.value) {
            let message = "is empty, so it restricts nothing: fill it in, or remove it";
            found.report.warning(found.path, message);
        }
        T::read(found).map(Self)
    }

    fn show(&self) -> Value {
        Some(self.0.show()).filter(|shown| !is_empty(shown)).unwrap_or_default()
    }

    fn schema() -> Value {
        T::schema()
    }

    fn compare(&self, other: &Self, path: &KeyPath, differing: &mut Vec<KeyPath>) {
        self.0.compare(&other.0, path, differing);
    }
}

fn is_empty(value: &Value) -> bool {
    value.as_str() == Some("") || value.as_array().is_some_and(Vec::is_empty)
}
