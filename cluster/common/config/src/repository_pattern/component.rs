//! The part of a pattern between two slashes.

use super::braces::class_end;
use super::{InvalidRepositoryPattern, Placeholder};

/// A component of a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PatternComponent {
    /// `**`: any number of components, also none.
    AnyDepth,
    /// One component.
    Of(Vec<PatternToken>),
    /// One component that equals a name of the client.
    Placeholder(Placeholder),
}

/// A part of a component.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PatternToken {
    /// This character.
    Char(char),
    /// `?`: any character.
    AnyChar,
    /// `*`: any number of characters.
    AnyChars,
    /// A character inside one of the ranges, or if `within` is false, outside all of them.
    Class { within: bool, ranges: Vec<(char, char)> },
}

impl PatternComponent {
    pub(super) fn parse(characters: &[char]) -> Result<Self, InvalidRepositoryPattern> {
        if characters == ['*', '*'] {
            return Ok(Self::AnyDepth);
        }
        match characters.iter().copied().find_map(Placeholder::of_marker) {
            Some(found) if characters.len() == 1 => return Ok(Self::Placeholder(found)),
            Some(found) => return Err(InvalidRepositoryPattern::Placeholder(found.as_str())),
            None => {}
        }
        let (mut tokens, mut at) = (Vec::new(), 0);
        while let Some(character) = characters.get(at) {
            at += 1;
            match character {
                '*' => tokens.push(PatternToken::AnyChars),
                '?' => tokens.push(PatternToken::AnyChar),
                '\\' => {
                    let escaped = characters.get(at).ok_or(InvalidRepositoryPattern::Escape)?;
                    tokens.push(PatternToken::Char(*escaped));
                    at += 1;
                }
                '[' => {
                    let end = class_end(characters, at - 1)?;
                    tokens.push(class(&characters[at..end])?);
                    at = end + 1;
                }
                character => tokens.push(PatternToken::Char(*character)),
            }
        }
        Ok(Self::Of(tokens))
    }
}

fn class(inside: &[char]) -> Result<PatternToken, InvalidRepositoryPattern> {
    let negated = matches!(inside.first(), Some('^' | '!'));
    let mut characters = inside[usize::from(negated)..].iter().copied();
    let mut next = || match characters.next() {
        Some('\\') => characters.next().map(|escaped| (escaped, true)),
        plain => plain.map(|plain| (plain, false)),
    };
    let mut ranges: Vec<(char, char)> = Vec::new();
    let mut ended = next();
    while let Some((first, _)) = ended {
        ended = next();
        if ended == Some(('-', false)) {
            let (last, _) = next().ok_or(InvalidRepositoryPattern::EmptyClass)?;
            ranges.push((first, last));
            ended = next();
        } else {
            ranges.push((first, first));
        }
    }
    if ranges.is_empty() || ranges.iter().any(|(first, last)| first > last) {
        return Err(InvalidRepositoryPattern::EmptyClass);
    }
    Ok(PatternToken::Class { within: !negated, ranges })
}

/// Whether the tokens match the text of a component. Only the last `*` is tried again, because the
/// earlier ones cannot find more matches.
pub(super) fn matches(tokens: &[PatternToken], text: &str) -> bool {
    let (mut token, mut rest, mut again) = (0, text, None);
    while let Some(character) = rest.chars().next() {
        match tokens.get(token) {
            Some(PatternToken::AnyChars) => {
                again = Some((token + 1, rest));
                token += 1;
                continue;
            }
            Some(one) if one.is(character) => {
                (token, rest) = (token + 1, &rest[character.len_utf8()..]);
                continue;
            }
            _ => {}
        }
        let Some((after, from)) = again else { return false };
        let skipped: &str = from;
        let shorter = &skipped[skipped.chars().next().map_or(0, char::len_utf8)..];
        again = Some((after, shorter));
        (token, rest) = (after, shorter);
    }
    tokens[token..].iter().all(|rest| *rest == PatternToken::AnyChars)
}

impl PatternToken {
    /// The character, if it can only be one.
    pub(super) fn literal(&self) -> Option<char> {
        match self {
            Self::Char(character) => Some(*character),
            Self::AnyChar | Self::AnyChars | Self::Class { .. } => None,
        }
    }

    pub(super) fn is(&self, character: char) -> bool {
        match self {
            Self::Char(wanted) => *wanted == character,
            Self::AnyChar => true,
            Self::AnyChars => false,
            Self::Class { within, ranges } => {
                ranges.iter().any(|(first, last)| (*first..=*last).contains(&character)) == *within
            }
        }
    }
}
