//! Finds the characters that a pasted name brings along, and that no list shows.

use zot_projects::ProjectMember;

/// The reason why the name of a member is not the one that it looks like.
pub fn member_name_problem(member: &ProjectMember) -> Option<String> {
    let name = member.user.as_ref().or(member.group.as_ref())?;
    // Some scripts need joiners or wide spaces, but only between their own characters.
    let mut ends = name.chars().take(1).chain(name.chars().next_back());
    let is_latin = name.chars().all(|c| c.is_ascii() || is_joiner(c));
    let found = name.chars().find(|c| is_invisible(*c) || is_latin && is_joiner(*c));
    let found = found.or_else(|| ends.find(|c| c.is_whitespace() || is_joiner(*c)))?;
    let kind = match found {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => "a no-break space",
        '\u{200b}' | '\u{feff}' => "a zero-width space",
        _ if found.is_whitespace() => "a stray space",
        _ => "an invisible character",
    };
    let code = format!("U+{:04X}", u32::from(found));
    let shown = name.replace(found, &format!("<{code}>"));
    Some(format!("`{shown}` has {kind} ({code}): type the name instead of pasting it"))
}

/// Spaces that look like a plain one, the soft hyphen, and characters without a width.
fn is_invisible(c: char) -> bool {
    c.is_whitespace() && !matches!(c, ' ' | '\u{3000}')
        || matches!(c, '\u{ad}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}')
}

fn is_joiner(c: char) -> bool {
    matches!(c, '\u{200c}' | '\u{200d}')
}
