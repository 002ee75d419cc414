//! The query of a request. Unknown and repeated parameters are errors.

use std::{fmt::Display, str::FromStr};

use percent_encoding::percent_decode_str;

use crate::error::ProjectError;

/// Extracts the query parameters, all of which the operation declares.
#[derive(Debug, Clone)]
pub struct ApiQuery(Vec<(String, String)>);

impl ApiQuery {
    /// A `+` stays a `+`, because the names of robots have it.
    pub(super) fn parse(query: &str, known: &[&str]) -> Result<Self, ProjectError> {
        let mut found = Self(Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, "true"));
            let invalid =
                |reason: &str| ProjectError::Invalid(format!("parameter `{name}` {reason}"));
            if !known.contains(&name) {
                let names = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(invalid(&format!("is unknown: this operation has {names}")));
            }
            if found.text(name).is_some() {
                return Err(invalid("is given more than once"));
            }
            let value =
                percent_decode_str(value).decode_utf8().map_err(|_| invalid("is not UTF-8"))?;
            found.0.push((name.to_owned(), value.into_owned()));
        }
        Ok(found)
    }

    /// The value of a parameter. One without `=` is `true`.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The parsed value of a parameter.
    pub fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, ProjectError> {
        let invalid = |error: T::Err| ProjectError::Invalid(format!("parameter `{name}`: {error}"));
        self.text(name).map(str::parse).transpose().map_err(invalid)
    }

    /// The value of a parameter that is `false` by default.
    pub fn flag(&self, name: &str) -> Result<bool, ProjectError> {
        Ok(self.parsed(name)?.unwrap_or(false))
    }
}
