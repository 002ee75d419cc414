//! Says what to write instead of a pattern that no name can match.

use super::name_search::NameKind;

/// Two backslashes stand for one, which no tag has. They come from a pattern for JSON.
pub(super) const DOUBLED_BACKSLASH: &str = r"\\";

/// Describes the fault of a pattern, with its correction.
pub(super) fn describe(kind: NameKind, pattern: &str) -> String {
    match kind {
        NameKind::TagByRegex if pattern.contains(DOUBLED_BACKSLASH) => format!(
            "`{pattern}` has a doubled backslash, which matches no tag: write `{}`; only JSON and double quotes in YAML need two",
            pattern.replace(DOUBLED_BACKSLASH, r"\")
        ),
        NameKind::TagByRegex => format!("`{pattern}` matches no tag: {}", for_regex(pattern)),
        NameKind::TagByGlob => {
            format!("`{pattern}` matches no tag: write a pattern for the whole tag, such as `v*`")
        }
        NameKind::Repository | NameKind::AccessRule | NameKind::BelowProject => {
            let fault = if pattern.contains('{') && !pattern.contains('$') {
                "has an alternative that matches"
            } else {
                "matches"
            };
            format!("`{pattern}` {fault} no repository: {}", for_repositories(kind, pattern))
        }
    }
}

/// The patterns that the author of a repository pattern meant, if the slip is a known one.
pub(super) fn meant_repositories(kind: NameKind, pattern: &str) -> Option<Vec<String>> {
    let correct = |part: &str| {
        let part = part.to_lowercase().replace(char::is_whitespace, "").replace("//", "/");
        let below = if part.ends_with('/') && !part.ends_with("**/") { "/**" } else { "" };
        format!("{}{below}", part.trim_matches('/'))
    };
    let meant: Vec<String> = split_list(pattern).into_iter().map(correct).collect();
    let is_good = |text: &String| {
        kind.pattern(text)
            .is_some_and(|it| kind.example(&it).is_some() && !kind.has_foreign_character(&it))
    };
    (!meant.is_empty() && meant.iter().all(is_good)).then_some(meant)
}

fn for_repositories(kind: NameKind, pattern: &str) -> String {
    let advice = match meant_repositories(kind, pattern).as_deref() {
        Some([one]) => return format!("write `{one}`"),
        Some(several) => {
            let (listed, joined) = (several.join("`, `"), several.join(","));
            return format!("write each of `{listed}` as a pattern of its own, or `{{{joined}}}`");
        }
        None if pattern.starts_with('!') => {
            "a pattern cannot exclude repositories; list those that you mean"
        }
        None if pattern.contains("${") && kind == NameKind::AccessRule => {
            "the placeholders are `${username}` and `${group}`"
        }
        None if pattern.contains("${") => "placeholders work only in `http.accessControl`",
        None => {
            "write a pattern for the whole name such as `web/**`, without a tag and not as a regular expression"
        }
    };
    advice.to_owned()
}

fn for_regex(pattern: &str) -> String {
    if pattern.starts_with('!') {
        return "a pattern cannot exclude tags; give those a rule of their own before this one"
            .to_owned();
    }
    let parts = split_list(pattern);
    if parts.is_empty() || parts == [pattern] {
        return "tags have only letters, digits, `_`, `.` and `-`; to keep no tag, write `keepTags: none`"
            .to_owned();
    }
    // Other registries list names and globs.
    let is_glob = |part: &&str| {
        !part.contains(".*")
            && part.chars().all(|it| it.is_ascii_alphanumeric() || "_.-*".contains(it))
    };
    let joined = parts.join("|");
    if parts.iter().all(is_glob) {
        let regex = joined.replace("**", "*").replace('.', "[.]").replace('*', ".*");
        return format!("write one regular expression, `^({regex})$`");
    }
    format!("write one regular expression, `{joined}`")
}

/// Splits a text at the commas and spaces outside brackets.
fn split_list(text: &str) -> Vec<&str> {
    let mut depth = 0_usize;
    let parts = text.split(|character: char| {
        match character {
            '{' | '[' | '(' => depth += 1,
            '}' | ']' | ')' => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && (character == ',' || character.is_whitespace())
    });
    parts.filter(|part| !part.is_empty()).collect()
}
