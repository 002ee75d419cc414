//! Secrets, which are masked in all output.

use std::fmt;
use std::path::Path;

use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::{ConfigValue, Setting};
use crate::key_path::KeyPath;
use crate::report::ConfigProblem;
use crate::source::{ConfigError, read};

/// Replaces a secret in every output.
pub(crate) const MASK: &str = "******";

/// A password, key or token, or a URL that may hold one. Formatting and serialisation mask it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Makes a secret of `value`.
    #[must_use]
    pub fn new(value: impl Into<String>) -> Self {
        Self(value.into())
    }

    /// Reads a password file. Line breaks at its end are not part of the password.
    ///
    /// # Errors
    /// The file cannot be read, or is empty.
    pub fn from_file(path: &Path) -> Result<Self, ConfigError> {
        let secret = Self::new(read(path)?.trim_end_matches(['\r', '\n']));
        if secret.is_empty() {
            let message = "is empty: write the password into it".to_owned();
            let problems = vec![ConfigProblem { path: KeyPath::root(), message }];
            return Err(ConfigError::Invalid { path: path.to_owned(), problems });
        }
        Ok(secret)
    }

    /// The secret itself, for the one place that uses it.
    #[must_use]
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// Whether the secret is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(MASK)
    }
}

impl Setting for Secret {
    const EMPTY_IS_ABSENT: bool = true;

    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        match found.value {
            Value::String(text) => Some(Self(text.clone())),
            Value::Number(number) => Some(Self(number.to_string())),
            _ => {
                // The message does not show the value, which may hold the secret.
                found.refuse("expected a string");
                None
            }
        }
    }

    fn show(&self) -> Value {
        Value::String(MASK.to_owned())
    }

    fn schema() -> Value {
        json!({ "type": "string", "writeOnly": true })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_output_shows_a_secret() {
        let secret = Secret::new("hunter2");
        let outputs = [
            format!("{secret}"),
            format!("{secret:?}"),
            format!("{:#?}", Some(&secret)),
            secret.show().to_string(),
        ];
        let serialised = serde_json::to_string(&secret).unwrap();
        assert!(outputs.iter().chain([&serialised]).all(|output| !output.contains("hunter2")));
        assert_eq!(secret.reveal(), "hunter2");
    }
}
