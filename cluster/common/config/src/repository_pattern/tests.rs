//! Patterns as users write them, and random ones against a slow model.

use proptest::prelude::*;

use super::component::PatternToken;
use super::*;

fn written(pattern: &str) -> RepositoryPattern {
    RepositoryPattern::new(pattern, PatternUse::KeyScope).unwrap()
}

fn matching(pattern: &str, name: &str) -> bool {
    written(pattern).matches(name)
}

#[test]
fn patterns_match_as_zots_do() {
    for (pattern, matched, others) in [
        ("**", &["a", "a/b", "a/b/c"][..], &[][..]),
        ("*", &["a", "abc"], &["a/b"]),
        ("a/**", &["a", "a/b", "a/b/c"], &["ab", "b/a"]),
        ("a/*", &["a/b"], &["a", "a/b/c"]),
        ("**/a", &["a", "b/a", "b/c/a"], &["a/b", "ba"]),
        ("a/**/b", &["a/b", "a/x/b", "a/x/y/b"], &["a", "b", "a/b/c", "ab"]),
        ("a/**/b/**/c", &["a/b/c", "a/b/b/c", "a/x/b/y/c"], &["a/c", "a/b"]),
        ("a**", &["a", "abc"], &["a/b"]),
        ("infra-?", &["infra-a"], &["infra-", "infra-ab", "infra-/"]),
        ("v[0-9]", &["v1"], &["va", "v", "v12"]),
        ("v[^0-9]", &["va"], &["v1"]),
        ("v[!0-9]", &["va"], &["v1"]),
        ("{a,b}/c", &["a/c", "b/c"], &["c/c", "a,b/c"]),
        ("{a,b/{c,d}}/e", &["a/e", "b/c/e", "b/d/e"], &["b/e"]),
        ("a{,-x}", &["a", "a-x"], &["a-", "a-y"]),
        ("{a,b}/**", &["a", "b/c/d"], &["c"]),
        ("a.b", &["a.b"], &["axb"]),
        ("", &[], &["a"]),
        ("/a", &[], &["a"]),
    ] {
        for name in matched {
            assert!(matching(pattern, name), "{pattern} does not match {name}");
        }
        for name in others {
            assert!(!matching(pattern, name), "{pattern} matches {name}");
        }
    }
}

#[test]
fn what_is_no_pattern_is_refused() {
    for (text, reason) in [
        ("[a", InvalidRepositoryPattern::Unclosed('[')),
        ("{a", InvalidRepositoryPattern::Unclosed('{')),
        ("a}", InvalidRepositoryPattern::Unopened),
        ("[]", InvalidRepositoryPattern::EmptyClass),
        ("[b-a]", InvalidRepositoryPattern::EmptyClass),
        ("a\\", InvalidRepositoryPattern::Escape),
        (&"{a,b,c,d}".repeat(6), InvalidRepositoryPattern::TooMany(1024)),
        (&"a".repeat(1025), InvalidRepositoryPattern::TooLong(1024)),
        ("a}b{c}", InvalidRepositoryPattern::Unopened),
        (&format!("{}a{}", "{".repeat(20), "}".repeat(20)), InvalidRepositoryPattern::TooDeep(16)),
    ] {
        assert_eq!(RepositoryPattern::new(text, PatternUse::KeyScope), Err(reason), "{text}");
    }
}

#[test]
fn only_two_stars_match_everything() {
    assert!(written("**").matches_everything() && written("{a,**}").matches_everything());
    for text in ["*", "**/a", "a/**", "**/*", "a**"] {
        assert!(!written(text).matches_everything(), "{text}");
    }
}

#[test]
fn letter_case_matters_except_in_access_rules() {
    for (pattern_use, matches) in
        [(PatternUse::AccessRule, true), (PatternUse::KeyScope, false), (PatternUse::List, false)]
    {
        let pattern = RepositoryPattern::new("Team/**", pattern_use).unwrap();
        assert_eq!(pattern.matches("team/app"), matches, "{pattern_use:?}");
    }
}

/// Users' lists were written for these rules. Retention would remove other tags by others.
#[test]
fn lists_keep_their_own_meaning() {
    for (pattern, name, as_rule, in_list) in [
        ("app[^s]*", "app/web", false, true),
        ("app[^s/]*", "app/web", false, false),
        ("app[.-a]web", "app/web", false, true),
        ("{**,team}", "a/b", true, false),
        ("{**,team}", "a", true, true),
        ("{a/,b}**", "a/b/c", true, false),
        ("*{*,-x}", "a/b", true, false),
        ("**/", "a/b", false, true),
        (r"a[\-a]b", "a_b", false, true),
        ("a[b-]c", "a-c", false, true),
        ("a[]b]c", "abc", false, true),
        ("a/**", "a", true, true),
        ("{a/**,b}", "a/b/c", true, true),
        ("**/a", "a", true, true),
        ("{team/**,**/base}", "x/y/base", true, true),
        ("a/**/b", "a/x/y/b", true, true),
    ] {
        let matches = |pattern_use| {
            RepositoryPattern::new(pattern, pattern_use).is_ok_and(|found| found.matches(name))
        };
        assert_eq!(matches(PatternUse::AccessRule), as_rule, "{pattern} as a rule for {name}");
        assert_eq!(matches(PatternUse::List), in_list, "{pattern} in a list for {name}");
    }
}

#[test]
fn a_list_may_have_a_pattern_with_many_names() {
    let names: Vec<String> = (0..4000).map(|number| format!("team/app-{number}")).collect();
    let list = RepositoryPatternList::new(&[format!("{{{}}}", names.join(","))]).unwrap();
    assert!(list.matches("team/app-3999") && !list.matches("team/app-4000"));
    assert!(!RepositoryPatternList::new(&[]).unwrap().matches("team/app-1"));
}

/// Tries every way to split the name: slow, and easy to see as correct.
fn naive(pattern: &[PatternComponent], parts: &[&str]) -> bool {
    match (pattern.split_first(), parts.split_first()) {
        (None, None) => true,
        (Some((PatternComponent::AnyDepth, rest)), _) => {
            (0..=parts.len()).any(|taken| naive(rest, &parts[taken..]))
        }
        (Some((PatternComponent::Of(tokens), rest)), Some((part, parts))) => {
            naive_component(tokens, &part.chars().collect::<Vec<_>>()) && naive(rest, parts)
        }
        _ => false,
    }
}

fn naive_component(tokens: &[PatternToken], text: &[char]) -> bool {
    match (tokens.split_first(), text.split_first()) {
        (None, None) => true,
        (Some((PatternToken::AnyChars, rest)), _) => {
            (0..=text.len()).any(|taken| naive_component(rest, &text[taken..]))
        }
        (Some((token, rest)), Some((character, text))) => {
            token.is(*character) && naive_component(rest, text)
        }
        _ => false,
    }
}

proptest! {
    #[test]
    fn trying_the_last_star_again_is_enough(pattern in "([ab*?/]|\\*\\*/|\\[ab\\]|\\{a,b/\\*\\}){0,8}", name in "[ab]{1,3}(/[ab]{1,3}){0,4}") {
        let pattern = written(&pattern);
        let parts: Vec<&str> = name.split('/').collect();
        let expected = pattern.alternatives.iter().any(|alternative| naive(&alternative.components, &parts));
        prop_assert_eq!(pattern.matches(&name), expected);
    }

    #[test]
    fn what_is_matched_begins_with_a_prefix(pattern in "[ab]{0,2}([ab*?/]|\\*\\*/|\\{a,b/\\*\\}){0,6}", name in "[ab]{1,3}(/[ab]{1,3}){0,4}") {
        let pattern = written(&pattern);
        if pattern.matches(&name) {
            prop_assert!(pattern.prefixes().any(|prefix| name.starts_with(&prefix)));
        }
    }

    #[test]
    fn no_text_makes_the_parser_fail(text in "([a-z{}\\[\\],^!*?/\\\\-]|\\PC){0,24}", name in "[a-z/]{0,20}") {
        for pattern_use in [PatternUse::AccessRule, PatternUse::KeyScope, PatternUse::List] {
            if let Ok(pattern) = RepositoryPattern::new(&text, pattern_use) {
                let _ = pattern.matches(&name);
            }
        }
    }
}
