//! Brace expansion: a pattern stands for one brace-free pattern per alternative.

use super::InvalidRepositoryPattern;

/// The maximum number of levels of braces in each other.
const DEPTH_MAX: usize = 16;

/// Returns the pattern once for each alternative of its braces, at most `alternatives_max` times.
pub(super) fn expand(
    pattern: &[char],
    alternatives_max: usize,
) -> Result<Vec<Vec<char>>, InvalidRepositoryPattern> {
    expand_below(pattern, alternatives_max, 0)
}

/// Expands a pattern that stands in `depth` braces.
fn expand_below(
    pattern: &[char],
    alternatives_max: usize,
    depth: usize,
) -> Result<Vec<Vec<char>>, InvalidRepositoryPattern> {
    if depth > DEPTH_MAX {
        return Err(InvalidRepositoryPattern::TooDeep(DEPTH_MAX));
    }
    let (mut expanded, mut rest) = (vec![Vec::new()], pattern);
    while let Some(open) = find(rest, 0, '{')? {
        let (before, (choices, end)) = (literal(&rest[..open])?, choices(rest, open)?);
        let mut endings: Vec<Vec<char>> = Vec::new();
        for choice in choices {
            endings.extend(expand_below(choice, alternatives_max, depth + 1)?);
            if expanded.len() * endings.len() > alternatives_max {
                return Err(InvalidRepositoryPattern::TooMany(alternatives_max));
            }
        }
        let with_each = |beginning: &Vec<char>| {
            endings.iter().map(|ending| [beginning, before, ending].concat()).collect::<Vec<_>>()
        };
        expanded = expanded.iter().flat_map(with_each).collect();
        rest = &rest[end + 1..];
    }
    let rest = literal(rest)?;
    expanded.iter_mut().for_each(|alternative| alternative.extend_from_slice(rest));
    Ok(expanded)
}

/// Returns a part of a pattern that has no braces.
fn literal(part: &[char]) -> Result<&[char], InvalidRepositoryPattern> {
    match find(part, 0, '}')? {
        Some(_) => Err(InvalidRepositoryPattern::Unopened),
        None => Ok(part),
    }
}

/// Returns the alternatives of the group that opens at `open`, and the index of its `}`.
fn choices(
    pattern: &[char],
    open: usize,
) -> Result<(Vec<&[char]>, usize), InvalidRepositoryPattern> {
    let (mut depth, mut from, mut at, mut found) = (0, open + 1, open, Vec::new());
    while let Some(character) = pattern.get(at) {
        match character {
            '\\' => at += 1,
            '[' => at = class_end(pattern, at)?,
            '{' => depth += 1,
            ',' if depth == 1 => {
                found.push(&pattern[from..at]);
                from = at + 1;
            }
            '}' if depth == 1 => {
                found.push(&pattern[from..at]);
                return Ok((found, at));
            }
            '}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    Err(InvalidRepositoryPattern::Unclosed('{'))
}

/// Finds `wanted` from `at` on, except where it is escaped or in a class.
pub(super) fn find(
    pattern: &[char],
    mut at: usize,
    wanted: char,
) -> Result<Option<usize>, InvalidRepositoryPattern> {
    while let Some(character) = pattern.get(at) {
        match character {
            found if *found == wanted => return Ok(Some(at)),
            '\\' => at += 1,
            '[' => at = class_end(pattern, at)?,
            _ => {}
        }
        at += 1;
    }
    Ok(None)
}

/// Finds the end of the class that opens at `open`.
pub(super) fn class_end(pattern: &[char], open: usize) -> Result<usize, InvalidRepositoryPattern> {
    let mut at = open + 1;
    if matches!(pattern.get(at), Some('^' | '!')) {
        at += 1;
    }
    while let Some(character) = pattern.get(at) {
        match character {
            ']' => return Ok(at),
            '\\' => at += 2,
            _ => at += 1,
        }
    }
    Err(InvalidRepositoryPattern::Unclosed('['))
}
