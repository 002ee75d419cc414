//! Patterns in lists of the configuration. They differ from access control patterns in a few cases,
//! on which users' files may rely:
//!
//! - A class matches a slash, unless it excludes it: `app[^s]*` matches `app/web`.
//! - `\` in a class is a character of it.
//! - `**` beside a brace or a comma, as in `{**,a}`, stays in one component, like `*`.
//!
//! Such a pattern is rewritten as an access control pattern that means the same.

/// Means the same as `*`, and never becomes `**` together with a star beside it.
const SINGLE_STAR: [char; 3] = ['*'; 3];

/// Rewrites a pattern of a list. Mistakes stay in it, for the translation to find.
pub(super) fn rewrite(pattern: &[char]) -> Vec<char> {
    if pattern == ['*', '*', '/'] {
        return vec!['*', '*'];
    }
    let (mut written, mut at) = (Vec::with_capacity(pattern.len()), 0);
    while let Some(character) = pattern.get(at) {
        match character {
            '\\' => {
                written.extend(pattern[at..].iter().take(2));
                at += 2;
            }
            '[' => match ListedClass::parse(&pattern[at + 1..]) {
                Some((class, length)) => {
                    class.write(&mut written);
                    at += 1 + length;
                }
                None => {
                    written.push('[');
                    at += 1;
                }
            },
            '*' => {
                let stars = pattern[at..].iter().take_while(|star| **star == '*').count();
                let before = at.checked_sub(1).and_then(|before| pattern.get(before));
                let is_whole = stars == 2 && is_component(before, pattern.get(at + stars));
                written.extend(if is_whole { &['*'; 2][..] } else { &SINGLE_STAR });
                at += stars;
            }
            character => {
                written.push(*character);
                at += 1;
            }
        }
    }
    written
}

/// Whether `**` between these characters is a component of its own.
fn is_component(before: Option<&char>, after: Option<&char>) -> bool {
    match before {
        Some('/') => matches!(after, None | Some('/' | ',' | '}')),
        None | Some('{' | ',') => matches!(after, None | Some('/')),
        Some(_) => false,
    }
}

/// A class of characters.
struct ListedClass {
    negated: bool,
    ranges: Vec<(char, char)>,
}

impl ListedClass {
    /// Parses what follows a `[`. Returns the class with its length, `]` included.
    fn parse(rest: &[char]) -> Option<(Self, usize)> {
        let negated = matches!(rest.first(), Some('^' | '!'));
        let begin = usize::from(negated);
        // A `]` at the beginning is a character of the class.
        let end = begin + 1 + rest.get(begin + 1..)?.iter().position(|found| *found == ']')?;
        let (mut ranges, mut inside): (Vec<(char, char)>, _) = (Vec::new(), &rest[begin..end]);
        while let Some((first, others)) = inside.split_first() {
            inside = others;
            match (first, ranges.last_mut(), others.split_first()) {
                // The range goes on to the character after the hyphen.
                ('-', Some(range), Some((last, others))) => {
                    range.1 = *last;
                    inside = others;
                }
                _ => ranges.push((*first, *first)),
            }
        }
        Some((Self { negated, ranges }, end + 1))
    }

    /// Writes the class by the rules of access control, in which no class matches a slash.
    fn write(&self, written: &mut Vec<char>) {
        let has_slash =
            self.ranges.iter().any(|(first, last)| (*first..=*last).contains(&'/')) != self.negated;
        written.extend(if has_slash { &['{', '['][..] } else { &['['] });
        written.extend(self.negated.then_some('^'));
        for (first, last) in &self.ranges {
            written.extend(['\\', *first, '-', '\\', *last]);
        }
        written.extend(if has_slash { &[']', ',', '/', '}'][..] } else { &[']'] });
    }
}
