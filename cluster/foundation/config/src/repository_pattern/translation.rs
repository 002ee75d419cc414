//! Translates a pattern without braces into a glob that means the same to `globset`.
//!
//! The two syntaxes differ in classes, in which `globset` has no escapes, and in runs of stars. A
//! translated glob has `**` only as a whole component, and never twice in a row. Its placeholders
//! are whole components too, written as their markers.

use super::{InvalidRepositoryPattern, Placeholder, braces};

/// Stands for a part of a pattern that no name can match, because no name has this character.
pub(super) const UNMATCHABLE: char = '\0';

/// Returns the glob for a pattern without braces.
pub(super) fn translate(pattern: &[char]) -> Result<String, InvalidRepositoryPattern> {
    let (mut components, mut from) = (Vec::new(), 0);
    while let Some(slash) = braces::find(pattern, from, '/')? {
        components.push(component(&pattern[from..slash])?);
        from = slash + 1;
    }
    components.push(component(&pattern[from..])?);
    components.dedup_by(|one, other| one == "**" && other == "**");
    Ok(components.join("/"))
}

/// Returns the beginning that all names have which match a translated glob.
pub(super) fn prefix(glob: &str) -> &str {
    let end = glob.find(|found| found != '/' && !is_in_names(found)).unwrap_or(glob.len());
    let (literal, rest) = glob.split_at(end);
    if rest.starts_with("**") { literal.trim_end_matches('/') } else { literal }
}

/// Whether a component of a repository name, or a tag, can have a character.
fn is_in_names(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '.' | '_')
}

fn component(pattern: &[char]) -> Result<String, InvalidRepositoryPattern> {
    match (pattern, pattern.iter().copied().find_map(Placeholder::of_marker)) {
        ([], _) => return Ok(UNMATCHABLE.into()),
        (['*', '*'], _) | ([_], Some(_)) => return Ok(pattern.iter().collect()),
        (_, Some(found)) => return Err(InvalidRepositoryPattern::Placeholder(found.as_str())),
        (_, None) => {}
    }
    let (mut glob, mut at) = (String::new(), 0);
    while let Some(&character) = pattern.get(at) {
        at += 1;
        match character {
            '*' if pattern.get(at) == Some(&'*') => {}
            '*' | '?' => glob.push(character),
            '\\' => {
                let escaped = pattern.get(at).ok_or(InvalidRepositoryPattern::Escape)?;
                push_literal(&mut glob, *escaped);
                at += 1;
            }
            '[' => {
                let end = braces::class_end(pattern, at - 1)?;
                glob += &class(&pattern[at..end])?;
                at = end + 1;
            }
            _ => push_literal(&mut glob, character),
        }
    }
    Ok(glob)
}

fn push_literal(glob: &mut String, character: char) {
    match character {
        // An escaped slash does not end its component, and no component of a name has one.
        '/' => glob.push(UNMATCHABLE),
        _ if is_in_names(character) => glob.push(character),
        _ => glob.extend(['\\', character]),
    }
}

/// Translates the inside of a class into a class that lists the characters of names that it
/// matches. None of them needs an escape: the hyphen comes first.
fn class(inside: &[char]) -> Result<String, InvalidRepositoryPattern> {
    let is_negated = matches!(inside.first(), Some('^' | '!'));
    let mut characters = inside[usize::from(is_negated)..].iter().copied().peekable();
    let unescaped = |found, rest: &mut dyn Iterator<Item = char>| match found {
        Some('\\') => rest.next(),
        plain => plain,
    };
    let mut ranges = Vec::new();
    while let Some(first) = unescaped(characters.next(), &mut characters) {
        let last = match characters.next_if_eq(&'-') {
            Some(_) => unescaped(characters.next(), &mut characters),
            None => Some(first),
        };
        let last = last.filter(|last| first <= *last);
        ranges.push(first..=last.ok_or(InvalidRepositoryPattern::EmptyClass)?);
    }
    if ranges.is_empty() {
        return Err(InvalidRepositoryPattern::EmptyClass);
    }
    let is_listed = |found: &char| ranges.iter().any(|range| range.contains(found));
    let members = ('-'..='z').filter(|found| is_in_names(*found) && is_listed(found) != is_negated);
    let members: String = members.collect();
    Ok(if members.is_empty() { UNMATCHABLE.into() } else { format!("[{members}]") })
}
