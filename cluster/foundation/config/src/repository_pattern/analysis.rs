//! What the analysis of rules needs to know of a pattern. All of it is read from the translated
//! globs, so it agrees with the matcher.

use super::{Placeholder, RepositoryPattern, translation::UNMATCHABLE};

/// The text for a wildcard in an example. Few other patterns match it by chance.
const FILLER: &str = "zq0";

impl RepositoryPattern {
    /// A regular expression for the matching names, in which a slash follows every component.
    pub(crate) fn to_regex(&self) -> String {
        let possible = self.globs.iter().filter(|glob| !glob.contains(['\\', UNMATCHABLE]));
        let alternatives: Vec<String> =
            possible.map(|glob| glob.split('/').map(component_regex).collect()).collect();
        if alternatives.is_empty() { r"\x00".to_owned() } else { alternatives.join("|") }
    }

    /// A matching text for each alternative. It need not be a valid name.
    pub(crate) fn examples(&self) -> impl Iterator<Item = String> {
        let examples = self.globs.iter().map(|glob| example(glob));
        examples.filter(|example| self.expanded_match(example, &|_, _| true).is_some())
    }

    /// The characters outside classes. Those that no name has follow a backslash.
    pub(crate) fn literals(&self) -> impl Iterator<Item = char> {
        let parts = self.globs.iter().flat_map(|glob| glob.split(['[', ']']).step_by(2));
        parts.flat_map(str::chars)
    }
}

fn component_regex(component: &str) -> String {
    if component == "**" {
        return "(?:[^/]+/)*".to_owned();
    }
    let mut regex = String::new();
    for character in component.chars() {
        match character {
            '*' => regex += "[^/]*",
            '?' => regex += "[^/]",
            '.' => regex += r"\.",
            _ if Placeholder::is_marker(character) => regex += "[^/]+",
            // A translated class is written like that of a regular expression.
            _ => regex.push(character),
        }
    }
    regex + "/"
}

fn example(glob: &str) -> String {
    let (mut example, mut characters) = (String::new(), glob.chars());
    while let Some(character) = characters.next() {
        match character {
            '?' => example.push('z'),
            '[' => example.extend(characters.by_ref().take_while(|found| *found != ']').last()),
            _ if character == '*' || Placeholder::is_marker(character) => example += FILLER,
            _ => example.push(character),
        }
    }
    example
}
