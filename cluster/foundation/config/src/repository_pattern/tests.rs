//! Patterns as users write them, and random ones against a slow model.

use proptest::prelude::*;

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
        ("**/", &[], &["a", "a/b"]),
        ("**/**", &["a", "a/b"], &[]),
        ("a/**/**", &["a", "a/b"], &["b"]),
        ("**/a/**", &["a", "b/a", "b/a/c"], &["ba", "b"]),
        ("a/***", &["a/b"], &["a", "a/b/c"]),
        (r"a\/b", &[], &["a/b"]),
        (r"a\*", &[], &["a", "ab"]),
        (r"a[\-x]b", &["a-b", "axb"], &["a_b"]),
        (r"[\]a]", &["a"], &["b"]),
        ("[a-b-d]", &["a", "b", "d"], &["c"]),
        ("a[.-0]b", &["a.b", "a0b"], &["a/b"]),
        ("a[^x]b", &["a-b"], &["a/b"]),
        ("[[:digit:]]", &[], &["1"]),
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
        (&format!("{}{}", "{a,b}".repeat(8), "?".repeat(980)), InvalidRepositoryPattern::TooLarge),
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

#[test]
fn many_alternatives_with_wildcards_can_be_compiled() {
    let teams: Vec<String> = (0..1000).map(|number| format!("team-{number}")).collect();
    let list = RepositoryPatternList::new(&[format!("{{{}}}/*", teams.join(","))]).unwrap();
    assert!(list.matches("team-999/app") && !list.matches("team-1000/app"));
}

#[test]
fn the_name_of_a_client_is_literal_text() {
    let pattern = RepositoryPattern::new("home/${username}/**", PatternUse::AccessRule).unwrap();
    let length = |user: &str, name| pattern.expanded_match(name, &|_, found| found == user);
    assert_eq!(length("anna", "home/anna/app"), Some("home/**/**".len()));
    for user in ["*", "**", "a*", "{anna,bob}", "anna/app", ""] {
        assert_eq!(length(user, "home/anna/app"), None, "{user}");
    }
}

/// The client of the model is the user `a`, in the groups `b` and `ab`.
fn stands_for(placeholder: Placeholder, component: &str) -> bool {
    match placeholder {
        Placeholder::Username => component == "a",
        Placeholder::Group => ["b", "ab"].contains(&component),
    }
}

/// Tries every way to split the name: slow, and easy to see as correct. Returns the bytes that
/// placeholders stand for. It reads the pattern itself, and knows the classes that the tests write.
fn naive(pattern: &[&[char]], parts: &[&str]) -> Option<usize> {
    match (pattern, parts) {
        ([], []) => Some(0),
        ([['*', '*'], rest @ ..], _) => {
            (0..=parts.len()).find_map(|taken| naive(rest, &parts[taken..]))
        }
        ([component, rest @ ..], [part, parts @ ..]) => {
            let replaced = match component.first().copied().and_then(Placeholder::of_marker) {
                Some(placeholder) => stands_for(placeholder, part).then_some(part.len().min(2)),
                None => naive_component(component, &part.chars().collect::<Vec<_>>()).then_some(0),
            };
            Some(replaced? + naive(rest, parts)?)
        }
        _ => None,
    }
}

fn naive_component(pattern: &[char], text: &[char]) -> bool {
    match (pattern, text) {
        ([], []) => true,
        (['*', rest @ ..], _) => {
            (0..=text.len()).any(|taken| naive_component(rest, &text[taken..]))
        }
        (['[', '^', other, ']', rest @ ..], [found, text @ ..]) => {
            found != other && naive_component(rest, text)
        }
        (['[', one, other, ']', rest @ ..], [found, text @ ..]) => {
            [one, other].contains(&found) && naive_component(rest, text)
        }
        ([wanted, rest @ ..], [found, text @ ..]) => {
            (*wanted == '?' || wanted == found) && naive_component(rest, text)
        }
        _ => false,
    }
}

/// Compares an access rule with the model.
fn assert_matches_as_the_model(text: &str, names: &[String]) {
    let pattern = RepositoryPattern::new(text, PatternUse::AccessRule).unwrap();
    let marked: Vec<char> = placeholder::mark(text).chars().collect();
    let alternatives = braces::expand(&marked, usize::MAX).unwrap();
    for name in names {
        let parts: Vec<&str> = name.split('/').collect();
        let replaced = alternatives.iter().find_map(|alternative| {
            naive(&alternative.split(|found| *found == '/').collect::<Vec<_>>(), &parts)
        });
        let expected = replaced.map(|replaced| placeholder::strip(text).len() + replaced);
        let found = pattern.expanded_match(name, &stands_for);
        assert_eq!(found, expected, "{text} for {name}");
        assert!(found.is_none() || pattern.prefixes().any(|prefix| name.starts_with(&prefix)));
    }
}

proptest! {
    #[test]
    fn globs_match_as_the_model_does(
        pattern in "([ab.*?/]|\\*\\*/|/\\*\\*|\\[ab\\]|\\[\\^a\\]|\\{a,b/\\*\\}|\\{,\\*\\}){0,7}",
        names in prop::collection::vec("[ab](\\.?[ab]){0,2}(/[ab](\\.?[ab])?){0,3}", 50),
    ) {
        assert_matches_as_the_model(&pattern, &names);
    }

    #[test]
    fn placeholders_match_as_the_model_does(
        components in prop::collection::vec(
            prop::sample::select(&["**", "*", "a", "?b", "${username}", "${group}", "{a,${group}}"][..]),
            1..6,
        ),
        names in prop::collection::vec("(a|b|ab)(/(a|b|ab)){0,5}", 50),
    ) {
        assert_matches_as_the_model(&components.join("/"), &names);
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
