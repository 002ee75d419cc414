//! The path of a setting in the configuration, as messages show it.

use std::fmt;

/// The path of a setting: `http.tls.cert`, `storage.subPaths["/a"].gc`,
/// `http.ratelimit.methods[0].rate`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyPath(String);

impl KeyPath {
    /// Whether this path is `section`, or below it.
    #[must_use]
    pub fn is_within(&self, section: &Self) -> bool {
        self.0.strip_prefix(&section.0).is_some_and(|rest| {
            rest.is_empty() || section.0.is_empty() || rest.starts_with(['.', '['])
        })
    }

    /// The path of the whole configuration.
    #[must_use]
    pub fn root() -> Self {
        Self::default()
    }

    /// The path with these keys, separated by dots.
    #[must_use]
    pub fn of(dotted: &str) -> Self {
        Self(dotted.to_owned())
    }

    /// The path of `key` in this section.
    #[must_use]
    pub fn key(&self, key: &str) -> Self {
        if self.0.is_empty() {
            return Self(key.to_owned());
        }
        Self(format!("{}.{key}", self.0))
    }

    /// The path of the entry `name` in this map. Users choose such names, so they are quoted.
    #[must_use]
    pub fn entry(&self, name: &str) -> Self {
        Self(format!("{}[{name:?}]", self.0))
    }

    /// The path of the element at `index` in this list.
    #[must_use]
    pub fn index(&self, index: usize) -> Self {
        Self(format!("{}[{index}]", self.0))
    }

    /// The path as text, empty for the root.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for KeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "(root)" } else { &self.0 })
    }
}

/// The form in which keys are compared: lower case.
pub(crate) fn fold(key: &str) -> String {
    key.to_lowercase()
}
