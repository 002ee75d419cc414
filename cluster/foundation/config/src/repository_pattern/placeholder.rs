//! Placeholders in the patterns of `http.accessControl`.
//!
//! A user or group name is compared with one component of a repository name, and is never parsed.
//! So no character in it can widen a pattern.

/// A pattern component that stands for a name of the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Placeholder {
    /// `${username}`: the user's name.
    Username,
    /// `${group}`: any of the user's groups.
    Group,
}

impl Placeholder {
    pub(crate) const ALL: [Self; 2] = [Self::Username, Self::Group];

    /// The placeholder as a pattern has it.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Username => "${username}",
            Self::Group => "${group}",
        }
    }

    /// The private-use character that replaces the placeholder during parsing, so that its braces
    /// are not read as alternatives.
    const fn marker(self) -> char {
        match self {
            Self::Username => '\u{e000}',
            Self::Group => '\u{e001}',
        }
    }

    pub(super) fn is_marker(character: char) -> bool {
        Self::of_marker(character).is_some()
    }

    pub(super) fn of_marker(character: char) -> Option<Self> {
        Self::ALL.into_iter().find(|placeholder| placeholder.marker() == character)
    }
}

/// Replaces the placeholders of a pattern with their markers.
pub(super) fn mark(pattern: &str) -> String {
    Placeholder::ALL.into_iter().fold(pattern.to_owned(), |pattern, placeholder| {
        pattern.replace(placeholder.as_str(), &placeholder.marker().to_string())
    })
}

/// The pattern without its placeholders.
pub(crate) fn strip(pattern: &str) -> String {
    mark(pattern).replace(Placeholder::is_marker, "")
}

/// The bytes that a placeholder adds to the length of its pattern. With the full length of
/// `component`, a group with a long name would outrank a pattern that restricts all groups.
pub(super) fn weight(component: &str) -> usize {
    component.len().min("**".len())
}
