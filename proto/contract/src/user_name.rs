//! The name under which a user record is stored.

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

/// The longest name of a user, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 256;

/// The beginning of the names of records with values that gateways share.
const GATEWAY_VALUES: &str = "(gateway values of";

/// The name of a user: 1 to [`USER_NAME_BYTES_MAX`] bytes without control characters. Cloning is
/// cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserName(Arc<str>);

/// The text is not a valid username.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid user name: expected 1 to {USER_NAME_BYTES_MAX} bytes without control characters")]
pub struct InvalidUserName;

impl UserName {
    /// The name of the record with the trusted keys, which belong to the registry and not to a
    /// user. If somebody logs in with this name, the record is that user's too, which does no harm:
    /// users cannot change the keys in it.
    pub fn of_trusted_keys() -> Self {
        Self("(trusted keys)".into())
    }

    /// The name that decides which node serves the rows of projects. It has no record.
    pub fn of_projects() -> Self {
        Self("(projects)".into())
    }

    /// The name of a record with values that gateways share, for one purpose. They are spread over
    /// many records, which stay small. A user who logs in with such a name does no harm either.
    pub fn of_gateway_values(purpose: &'static str, part: u16) -> Self {
        Self(format!("{GATEWAY_VALUES} {purpose} {part:03x})").into())
    }

    /// The name of a record with the owners of some public keys. Unlike the records of
    /// [`Self::of_gateway_values`], backups include it.
    pub fn of_public_keys(part: u16) -> Self {
        Self(format!("(public keys {part:03x})").into())
    }

    /// Whether this is the name of a record with values that gateways share.
    pub fn is_of_gateway_values(&self) -> bool {
        self.0.starts_with(GATEWAY_VALUES)
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for UserName {
    type Err = InvalidUserName;

    fn from_str(text: &str) -> Result<Self, InvalidUserName> {
        let is_name = !text.is_empty()
            && text.len() <= USER_NAME_BYTES_MAX
            && !text.chars().any(char::is_control);
        if is_name { Ok(Self(text.into())) } else { Err(InvalidUserName) }
    }
}

impl Borrow<str> for UserName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for UserName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_short_and_have_no_control_characters() {
        for name in [
            "alice",
            "alice@example.com",
            "cn=alice,dc=example",
            "spiffe://a/b#c",
            "ä",
            &"x".repeat(USER_NAME_BYTES_MAX),
        ] {
            assert!(name.parse::<UserName>().is_ok(), "{name:?}");
        }
        for name in ["", "a\0", "a\r\n", "\u{7f}", &"x".repeat(USER_NAME_BYTES_MAX + 1)] {
            assert_eq!(name.parse::<UserName>(), Err(InvalidUserName), "{name:?}");
        }
    }
}
