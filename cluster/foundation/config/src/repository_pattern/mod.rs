//! Repository patterns, with zot's rules (those of the doublestar library).
//!
//! | pattern | matches |
//! |---|---|
//! | `*` | any characters of one component |
//! | `?` | one character of a component |
//! | `[a-z]`, `[^a-z]` | one character of a class, or one outside it |
//! | `{a,b}` | either alternative |
//! | `**` as a whole component | any number of components, also none: `a/**` matches `a` too |
//! | `\` before a character | that character itself |
//! | `${username}`, `${group}` as a whole component | in access rules: the user's name, or one of the user's groups |
//!
//! [`PatternUse`] says where keys of the configuration differ.
//!
//! `globset` does the matching. Its rules differ from these, so `braces` expands a pattern,
//! `translation` writes each alternative as a glob, and `matcher` compiles the globs.

mod analysis;
mod braces;
mod list_style;
mod matcher;
pub(crate) mod placeholder;
mod translation;

use self::matcher::NameMatcher;
pub use self::placeholder::Placeholder;

/// The key that a pattern is for, which decides how it is read. The differences are those that
/// users' files rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatternUse {
    /// A rule of `http.accessControl`. Upper and lower case do not matter, as with zot.
    AccessRule,
    /// The scope of an API key, which a user writes. It has the smallest limits.
    KeyScope,
    /// An entry of a list in `storage.retention` or `storage.quotas`, or the `prefix` of
    /// repositories in `extensions.sync`. A class of characters such as `[^a]` matches a slash too.
    List,
}

/// A compiled pattern.
#[derive(Debug, Clone)]
pub struct RepositoryPattern {
    text: Box<str>,
    /// The bytes of the text without its placeholders.
    literal_bytes: usize,
    /// The translated alternatives of its braces: a name matches if it matches one of these.
    globs: Vec<String>,
    matchers: Vec<NameMatcher>,
}

impl PartialEq for RepositoryPattern {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text && self.globs == other.globs
    }
}

impl Eq for RepositoryPattern {}

/// Several patterns. A name matches if it matches one of them.
#[derive(Debug, Clone)]
pub struct RepositoryPatternList(Box<[NameMatcher]>);

/// A pattern is malformed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRepositoryPattern {
    /// A class or a group of alternatives is not closed.
    #[error("`{0}` is not closed")]
    Unclosed(char),
    /// A `}` has no `{` before it.
    #[error("`}}` has no opening brace")]
    Unopened,
    /// A class is empty, or has a range that ends before it begins.
    #[error("a character class is empty")]
    EmptyClass,
    /// The pattern ends with `\`.
    #[error("nothing follows `\\`")]
    Escape,
    /// The braces make too many alternatives.
    #[error("its braces expand to more than {0} alternatives")]
    TooMany(usize),
    /// Too many braces are in each other.
    #[error("its braces are nested deeper than {0} levels")]
    TooDeep(usize),
    /// The pattern is too long.
    #[error("it has more than {0} characters")]
    TooLong(usize),
    /// The automaton for the pattern is too large.
    #[error("it is too large to compile: use fewer alternatives or wildcards")]
    TooLarge,
    /// A placeholder is only a part of a component. With `${username}-*`, the user `a` would get
    /// the repositories of the user `a-b`.
    #[error("`{0}` must be a whole path component, as in `home/{0}/**`")]
    Placeholder(&'static str),
}

impl PatternUse {
    /// The maximum number of characters of a pattern. Names have 255 at most, but braces may list
    /// many.
    const fn characters_max(self) -> usize {
        match self {
            Self::KeyScope => 1024,
            Self::AccessRule | Self::List => 64 * 1024,
        }
    }

    /// The maximum number of alternatives that the braces of one pattern may multiply to.
    const fn alternatives_max(self) -> usize {
        match self {
            Self::KeyScope => 1024,
            Self::AccessRule | Self::List => 16 * 1024,
        }
    }
}

impl RepositoryPattern {
    /// Compiles a pattern.
    ///
    /// # Errors
    /// The pattern is malformed.
    pub fn new(text: &str, pattern_use: PatternUse) -> Result<Self, InvalidRepositoryPattern> {
        let text = match pattern_use {
            PatternUse::AccessRule => text.to_lowercase(),
            PatternUse::KeyScope | PatternUse::List => text.to_owned(),
        };
        let characters: Vec<char> = text.chars().collect();
        if characters.len() > pattern_use.characters_max() {
            return Err(InvalidRepositoryPattern::TooLong(pattern_use.characters_max()));
        }
        let characters = match pattern_use {
            PatternUse::List => list_style::rewrite(&characters),
            PatternUse::AccessRule => placeholder::mark(&text).chars().collect(),
            PatternUse::KeyScope => characters,
        };
        let literal_bytes = match pattern_use {
            PatternUse::AccessRule => placeholder::strip(&text).len(),
            PatternUse::KeyScope | PatternUse::List => text.len(),
        };
        let globs: Vec<String> = braces::expand(&characters, pattern_use.alternatives_max())?
            .iter()
            .map(|characters| translation::translate(characters))
            .collect::<Result<_, _>>()?;
        let matchers = NameMatcher::compile(&globs)?;
        Ok(Self { text: text.into(), literal_bytes, globs, matchers })
    }

    /// The pattern as it was written; a rule of `http.accessControl` in lower case.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether the pattern matches a name.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.expanded_match(name, &|_, _| false).is_some()
    }

    /// Whether the pattern depends on the client.
    #[must_use]
    pub fn has_placeholders(&self) -> bool {
        self.literal_bytes < self.text.len()
    }

    /// If the pattern matches a name, returns its length in bytes, in which a placeholder counts like
    /// `**`.
    /// `stands_for` says whether a placeholder stands for a component of the name.
    #[must_use]
    pub fn expanded_match(
        &self,
        name: &str,
        stands_for: &impl Fn(Placeholder, &str) -> bool,
    ) -> Option<usize> {
        let replaced =
            self.matchers.iter().find_map(|matcher| matcher.matches(name, stands_for))?;
        Some(self.literal_bytes + replaced)
    }

    /// Whether the pattern matches every name.
    #[must_use]
    pub fn matches_everything(&self) -> bool {
        self.globs.iter().any(|glob| glob == "**")
    }

    /// The beginnings of all matching names, one for each alternative.
    pub fn prefixes(&self) -> impl Iterator<Item = String> {
        self.globs.iter().map(|glob| translation::prefix(glob).to_owned())
    }
}

impl RepositoryPatternList {
    /// Compiles the patterns of a list of the configuration.
    ///
    /// # Errors
    /// A pattern is malformed.
    pub fn new(patterns: &[String]) -> Result<Self, InvalidRepositoryPattern> {
        let mut matchers = Vec::new();
        for pattern in patterns {
            matchers.extend(RepositoryPattern::new(pattern, PatternUse::List)?.matchers);
        }
        Ok(Self(matchers.into()))
    }

    /// Whether one of the patterns matches a name.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|matcher| matcher.matches(name, &|_, _| false).is_some())
    }
}

#[cfg(test)]
mod tests;
