//! Patterns of immutable tag rules that do not protect what they seem to.

use crate::{good, problems, storage};

fn rule(key: &str, pattern: &str) -> String {
    storage(&format!(r#""immutableTags": [{{"{key}": [{pattern:?}]}}]"#))
}

#[test]
fn a_pattern_that_matches_nothing_says_what_to_write() {
    for (key, pattern, advice) in [
        ("tags", "v*,release-*", "{v*,release-*}"),
        ("except", "{a,b}, c", "{{a,b},c}"),
        ("repositories", "a/**,b/**", "{a/**,b/**}"),
        ("repositories", "app,", "write `app`"),
        ("tags", ".*", "not a regular expression"),
        ("tags", "-rc*", "`*-rc*`"),
    ] {
        let found = problems(&rule(key, pattern));
        assert!(found.len() == 1 && found[0].contains(advice), "{pattern}: {found:?}");
    }
}

#[test]
fn a_dot_and_a_star_after_a_word_get_a_warning() {
    let warnings = |pattern| {
        let all = good(&rule("tags", pattern)).warnings.into_iter().map(|it| it.to_string());
        all.filter(|it| it.contains("immutableTags")).collect::<Vec<_>>()
    };
    assert!(warnings("v.*")[0].contains("write `v*`, or `v[.]*`"));
    for pattern in ["v[.]*", "v1.*", "v*.*", "[0-9].*", "{stable,release-*}"] {
        assert!(warnings(pattern).is_empty(), "{pattern}");
    }
}
