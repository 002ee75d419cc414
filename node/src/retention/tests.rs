//! The retention rules, against zot's documented examples and against a naive model.

use std::{path::Path, time::Duration};

use proptest::prelude::*;
use zot_config::Config;
use zot_maintenance::{KnownTimes, RetentionDecision, RetentionRules as _};
use zot_oci::{Digest, RepositoryName};
use zot_storage::{ImageTimes, tables::rows::ImageArrival};

use super::{RetentionPolicies, rules::KeepRules};

const HOUR: u64 = 60 * 60 * 1000;
const NOW: u64 = 500_000 * HOUR;

/// The time from which all pulls and pushes are known: ever since.
const KNOWN: KnownTimes =
    KnownTimes { now_unix_ms: NOW, pulls_since_unix_ms: 0, tags_since_unix_ms: 0 };

fn policies(retention: &str) -> RetentionPolicies {
    let text = format!(r#"{{"storage": {{"rootDirectory": "/d", "retention": {retention}}}}}"#);
    let loaded = Config::parse(Path::new("config.json"), &text).unwrap();
    RetentionPolicies::of(&loaded.config.storage.default).unwrap()
}

/// An image that was pushed, and perhaps pulled, so many hours ago.
fn image(tag: &str, pushed: u64, pulled: Option<u64>) -> ImageTimes {
    ImageTimes {
        tag: Some(tag.parse().unwrap()),
        digest: Digest::sha256(tag.as_bytes()),
        pushed_unix_ms: NOW - pushed * HOUR,
        pulled_unix_ms: pulled.map(|pulled| NOW - pulled * HOUR),
        arrival: None,
    }
}

fn name(repository: &str) -> RepositoryName {
    repository.parse().unwrap()
}

/// zot's published example, with the policies in the same order.
const PUBLISHED: &str = r#"{
    "delay": "24h",
    "policies": [
        {"repositories": ["infra/*", "prod/*"], "deleteReferrers": false,
         "keepTags": [{"patterns": ["v2.*", ".*-prod"]}, {"patterns": ["v3.*", ".*-prod"], "pulledWithin": "168h"}]},
        {"repositories": ["tmp/**"], "deleteReferrers": true, "deleteUntagged": true,
         "keepTags": [{"patterns": ["v1.*"], "pulledWithin": "168h", "pushedWithin": "168h"}],
         "keepUntagged": {"pulledWithin": "168h", "pushedWithin": "168h"}},
        {"repositories": ["**"], "deleteReferrers": true, "deleteUntagged": true,
         "keepTags": [{"mostRecentlyPushedCount": 2, "mostRecentlyPulledCount": 1, "pulledWithin": "720h", "pushedWithin": "720h"}]}
    ]
}"#;

#[test]
fn the_published_policies_do_what_they_say() {
    const PATTERNS: &str = "retained by patterns policy";
    const NO_PATTERN: &str = "didn't meet any tag 'patterns' rules";
    const NO_RULE: &str = "didn't meet any tag retention rule";
    let rules = policies(PUBLISHED);
    let week = "retained by pulledWithin:604800000000000 policy";
    let month = "retained by pulledWithin:2592000000000000 policy";
    for (repository, images) in [
        // The first entry that matches decides, so `v3-prod` stays whatever its age.
        (
            "infra/db",
            vec![
                (image("v2.0", 9999, None), PATTERNS),
                (image("v3-prod", 9999, None), PATTERNS),
                (image("v3.1", 9999, Some(100)), week),
                (image("v3.2", 9999, Some(200)), NO_RULE),
                (image("v3.3", 100, None), week),
                (image("v1.0", 1, Some(1)), NO_PATTERN),
                // A pattern matches any part of a tag.
                (image("rev2", 9999, None), PATTERNS),
            ],
        ),
        // One star stays within a part of the name, so the last policy decides.
        (
            "infra/db/replica",
            vec![
                (image("a", 900, Some(800)), "retained by mostRecentlyPulledCount:1 policy"),
                (image("b", 800, None), "retained by mostRecentlyPushedCount:2 policy"),
                (image("c", 850, None), "retained by mostRecentlyPushedCount:2 policy"),
                (image("d", 851, None), NO_RULE),
            ],
        ),
        (
            "tmp/a/b",
            vec![
                (image("v1.0", 169, None), NO_RULE),
                (image("v1.1", 167, None), week),
                (image("v2", 1, None), NO_PATTERN),
            ],
        ),
        (
            "other",
            vec![
                (image("a", 1, Some(1)), "retained by mostRecentlyPulledCount:1 policy"),
                (image("b", 2, None), "retained by mostRecentlyPushedCount:2 policy"),
                (image("c", 3, None), month),
                (image("d", 9999, Some(700)), month),
                (image("e", 721, None), NO_RULE),
            ],
        ),
    ] {
        let (tags, reasons): (Vec<_>, Vec<_>) = images.into_iter().unzip();
        let verdicts = rules.judge_tags(&name(repository), &tags, &KNOWN);
        let said: Vec<_> = verdicts.iter().map(|verdict| verdict.reason.as_str()).collect();
        assert_eq!(said, reasons, "{repository}");
        assert!(
            verdicts.iter().all(|verdict| verdict.keeps == verdict.reason.starts_with("retained"))
        );
    }
}

#[test]
fn the_reason_says_when_a_time_is_unknown() {
    let rules = policies(
        r#"{"policies": [{"repositories": ["**"], "keepTags": [{"mostRecentlyPushedCount": 2}]}]}"#,
    );
    let known = KnownTimes { tags_since_unix_ms: NOW - 5 * HOUR, ..KNOWN };
    let tags = [image("a", 9, None), image("b", 8, None), image("c", 1, None)];
    let verdicts = rules.judge_tags(&name("app"), &tags, &known);
    let reasons: Vec<_> = verdicts.iter().map(|verdict| verdict.reason.as_str()).collect();
    let rule = "retained by mostRecentlyPushedCount:2 policy";
    let assumed = format!("{rule} (push time unknown)");
    assert_eq!(reasons, [&assumed, &assumed, rule]);
}

#[test]
fn an_image_of_another_registry_has_its_push_time_and_no_earlier_pulls() {
    // The store is newer than the pushes.
    let since = NOW - 5 * HOUR;
    let known = KnownTimes { tags_since_unix_ms: since, pulls_since_unix_ms: since, ..KNOWN };
    let kept = |rule: &str, is_push_time_exact| {
        let rules = policies(&format!(
            r#"{{"policies": [{{"repositories": ["**"], "keepTags": [{{{rule}}}]}}]}}"#
        ));
        let arrival = Some(ImageArrival { unix_ms: NOW - HOUR, is_push_time_exact });
        let tags = [("1.10", 10), ("1.8", 30), ("1.9", 20)];
        let tags = tags.map(|(tag, pushed)| ImageTimes { arrival, ..image(tag, pushed, None) });
        let verdicts = rules.judge_tags(&name("app"), &tags, &known);
        verdicts.iter().map(|verdict| verdict.keeps).collect::<Vec<_>>()
    };
    for rule in [r#""mostRecentlyPushedCount": 2"#, r#""pushedWithin": "25h""#] {
        assert_eq!((kept(rule, true), kept(rule, false)), (vec![true, false, true], vec![true; 3]));
    }
    assert_eq!(kept(r#""mostRecentlyPulledCount": 1"#, true), [true; 3]);
    assert_eq!(kept(r#""pulledWithin": "2h""#, true), [true; 3]);
    assert_eq!(kept(r#""pulledWithin": "1h""#, true), [false; 3]);
}

#[test]
fn manifests_without_tags_are_left_to_collection_unless_there_are_rules_for_them() {
    let rules = policies(PUBLISHED);
    for (repository, collected, limited, referrers) in
        [("infra/db", true, false, false), ("tmp/a", false, true, true), ("a/b", true, false, true)]
    {
        let untagged = rules.untagged(&name(repository));
        assert_eq!(
            (untagged.are_removed, untagged.removes_referrers),
            (collected, referrers),
            "{repository}"
        );
        assert_eq!(
            (rules.limits_untagged(&name(repository)), untagged.kept_for),
            (limited, Duration::from_secs(24 * 60 * 60)),
            "{repository}"
        );
    }
    let images = [image("a", 1, None), image("b", 999, None)];
    let verdicts = rules.judge_untagged(&name("tmp/a"), &images, &KNOWN);
    let [young, old] = verdicts.as_slice() else { panic!("{verdicts:?}") };
    assert_eq!(
        (young.keeps, old.keeps, old.reason.as_str()),
        (true, false, "didn't meet any untagged retention rule")
    );
}

#[test]
fn without_a_matching_policy_all_tags_stay() {
    for retention in [
        r#"{"policies": [{"repositories": ["b"], "keepTags": [{"patterns": ["x"]}]}]}"#,
        r#"{"policies": [{"repoNames": ["a"]}]}"#,
        "{}",
    ] {
        let rules = policies(retention);
        assert!(!rules.limits_tags(&name("a")) && rules.untagged(&name("a")).are_removed);
        assert!(rules.judge_tags(&name("a"), &[image("a", 99999, None)], &KNOWN)[0].keeps);
    }
}

fn any_rules() -> impl Strategy<Value = KeepRules> {
    let within =
        || prop::option::of((0..30_u64).prop_map(|hours| Duration::from_secs(hours * 3600)));
    (0..4_usize, 0..4_usize, within(), within()).prop_map(
        |(pulled_count, pushed_count, pulled_within, pushed_within)| KeepRules {
            pulled_count,
            pushed_count,
            pulled_within,
            pushed_within,
        },
    )
}

/// Images that were pushed in the last 40 hours, some of them pulled after that. Many have equal
/// times.
fn any_images() -> impl Strategy<Value = Vec<ImageTimes>> {
    let times = (0..40_u64, prop::option::of(0..40_u64));
    prop::collection::vec(times, 0..12).prop_map(|times| {
        let named = times.into_iter().enumerate();
        named
            .map(|(place, (pushed, pulled))| {
                image(&format!("t{place:02}"), pushed, pulled.map(|pulled| pulled.min(pushed)))
            })
            .collect()
    })
}

/// Says which images stay, rule by rule, by looking for the last one again and again.
fn naive(rules: &KeepRules, images: &[ImageTimes]) -> Vec<bool> {
    if *rules == KeepRules::default() {
        return vec![true; images.len()];
    }
    let mut stays = vec![false; images.len()];
    let pushed = |place: usize| images[place].pushed_unix_ms;
    let pulled = |place: usize| images[place].pulled_unix_ms;
    let mut take_last = |count: usize, is_later: &dyn Fn(usize, usize) -> bool| {
        let mut left: Vec<usize> = (0..images.len()).collect();
        for _ in 0..count.min(images.len()) {
            let last = left
                .iter()
                .copied()
                .reduce(|last, next| if is_later(last, next) { last } else { next })
                .unwrap();
            left.retain(|place| *place != last);
            stays[last] = true;
        }
    };
    take_last(rules.pushed_count, &|one, other| pushed(one) > pushed(other));
    take_last(rules.pulled_count, &|one, other| match (pulled(one), pulled(other)) {
        (None, None) => pushed(one) > pushed(other),
        (one, other) => one > other,
    });
    for (place, stays) in stays.iter_mut().enumerate() {
        let age = |time: u64| Duration::from_millis(NOW - time);
        let uses = [Some(pushed(place)), pulled(place)];
        *stays |= rules.pushed_within.is_some_and(|within| age(pushed(place)) < within);
        *stays |= rules
            .pulled_within
            .is_some_and(|within| uses.into_iter().flatten().any(|time| age(time) < within));
    }
    stays
}

fn judge(rules: &KeepRules, images: &[ImageTimes], known: &KnownTimes) -> Vec<RetentionDecision> {
    rules.judge(&images.iter().collect::<Vec<_>>(), known, "no rule")
}

fn stay(rules: &KeepRules, images: &[ImageTimes], known: &KnownTimes) -> Vec<bool> {
    judge(rules, images, known).iter().map(|verdict| verdict.keeps).collect()
}

proptest! {
    #[test]
    fn the_rules_decide_like_a_naive_model(rules in any_rules(), images in any_images()) {
        prop_assert_eq!(stay(&rules, &images, &KNOWN), naive(&rules, &images));
    }

    /// Nothing is removed suddenly after an upgrade, which begins to count pulls, or after a
    /// rebuild, which also forgets when tags were pushed.
    #[test]
    fn an_image_that_stays_also_stays_if_earlier_times_are_lost(
        rules in any_rules(), images in any_images(), lost in 0..40_u64, is_rebuilt in any::<bool>(), older in 0..20_u64,
    ) {
        let since = NOW - lost * HOUR;
        let known = KnownTimes { pulls_since_unix_ms: since, tags_since_unix_ms: if is_rebuilt { since } else { 0 }, ..KNOWN };
        let left: Vec<_> = images.iter().cloned().map(|mut image| {
            image.pulled_unix_ms = image.pulled_unix_ms.filter(|pulled| *pulled >= since);
            if is_rebuilt && image.pushed_unix_ms < since {
                image.pushed_unix_ms -= older * HOUR;
            }
            image
        }).collect();
        let (before, after) = (stay(&rules, &images, &KNOWN), stay(&rules, &left, &known));
        prop_assert!(before.iter().zip(&after).all(|(before, after)| *after || !before), "{before:?} {after:?}");
    }
}
