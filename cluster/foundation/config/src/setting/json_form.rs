//! Settings that also travel as JSON outside the file: in the HTTP API, and in stored records. One
//! parser reads them everywhere, so the syntax and the errors are the same.

use serde_json::Value;

use super::{ConfigValue, Setting};
use crate::key_path::KeyPath;
use crate::report::{ConfigProblem, ConfigReport};

/// A setting that can be read from JSON alone. It also implements `Serialize`, which masks secrets,
/// and `Deserialize`.
pub trait JsonForm: Sized {
    /// Reads the keys and types. The rules between values are not checked.
    ///
    /// # Errors
    /// All unknown keys and values of a wrong type.
    fn from_json(value: &Value) -> Result<Self, Vec<ConfigProblem>>;

    /// The value in the form of the file, with masked secrets.
    fn to_json(&self) -> Value;

    /// The JSON Schema of the values.
    fn json_schema() -> Value;
}

pub(crate) fn read<T: Setting>(value: &Value) -> Result<T, Vec<ConfigProblem>> {
    let report = ConfigReport::default();
    let read = T::read(&ConfigValue { value, path: &KeyPath::root(), report: &report });
    let (problems, _) = report.into_parts();
    read.filter(|_| problems.is_empty()).ok_or(problems)
}

/// Joins problems into one line.
#[must_use]
pub fn join_problems(problems: &[ConfigProblem]) -> String {
    let line = |problem: &ConfigProblem| {
        if problem.path == KeyPath::root() { problem.message.clone() } else { problem.to_string() }
    };
    problems.iter().map(line).collect::<Vec<_>>().join("; ")
}

/// Implements [`JsonForm`], `Serialize` and `Deserialize` for settings.
macro_rules! json_form {
    ($($name:ty),* $(,)?) => {$(
        impl $crate::setting::json_form::JsonForm for $name {
            fn from_json(value: &serde_json::Value) -> Result<Self, Vec<$crate::report::ConfigProblem>> {
                $crate::setting::json_form::read(value)
            }

            fn to_json(&self) -> serde_json::Value {
                $crate::setting::Setting::show(self)
            }

            fn json_schema() -> serde_json::Value {
                <Self as $crate::setting::Setting>::schema()
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serde::Serialize::serialize(&$crate::setting::Setting::show(self), serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let value = <serde_json::Value as serde::Deserialize>::deserialize(deserializer)?;
                $crate::setting::json_form::read(&value).map_err(|problems| {
                    <D::Error as serde::de::Error>::custom($crate::setting::json_form::join_problems(&problems))
                })
            }
        }
    )*};
}
pub(crate) use json_form;
