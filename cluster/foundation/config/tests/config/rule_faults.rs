//! Rules that cannot mean what they say, and rules in words.

use proptest::prelude::*;
use serde_json::{Value, json};
use zot_config::{
    JsonForm as _, RepositoryPatternList,
    projects::Project,
    rule_analysis::project_faults,
    rule_sentences::{
        RuleOrigin, immutable_tags_sentence, pull_policy_sentence, retention_sentence,
    },
};

use crate::good;

fn project(mut keys: Value) -> Project {
    keys["name"] = "shop".into();
    Project::from_json(&keys).unwrap()
}

fn faults(keys: Value) -> Vec<String> {
    project_faults(&project(keys)).iter().map(ToString::to_string).collect()
}

fn keep(rules: Value) -> Value {
    json!({"retention": [{"keepTags": rules}]})
}

fn warnings(mut file: Value) -> Vec<String> {
    file["storage"]["rootDirectory"] = "/d".into();
    good(&file.to_string()).warnings.iter().map(ToString::to_string).collect()
}

#[track_caller]
fn assert_only(found: &[String], path: &str, text: &str) {
    let is_expected = |only: &String| only.starts_with(&format!("{path}: ")) && only.contains(text);
    assert!(matches!(found, [only] if is_expected(only)), "{path}, {text}: {found:#?}");
}

#[test]
fn a_keep_rule_is_shadowed_if_earlier_ones_take_all_its_tags() {
    let rules = |lists: &Value| {
        let lists = lists.as_array().unwrap().iter();
        faults(keep(lists.map(|list| json!({"patterns": list})).collect()))
    };
    for (lists, last, earlier) in [
        (json!([[], ["^v"]]), 1, "the 1st rule (all tags)"),
        (json!([[".+"], []]), 1, "the 1st rule (`.+`)"),
        (json!([["v*"], ["^release-"]]), 1, "the 1st rule (`v*`)"),
        (json!([["^x"], ["^v"], [r"^v\d+\.\d+$"]]), 2, "always the 2nd rule (`^v`):"),
        (json!([["^a"], ["^b"], ["^[ab]-"]]), 2, "the 1st rule (`^a`) or the 2nd rule (`^b`)"),
    ] {
        assert_only(&rules(&lists), &format!("retention[0].keepTags[{last}]"), earlier);
    }
    for lists in [
        json!([["^v"], []]),
        json!([["^v1"], ["^v"]]),
        json!([["v2.*", ".*-prod"], ["v3.*", ".*-prod"]]),
        json!([[], ["^$"]]),
        json!([[r"^v\d+(\+\w+)?$"], ["(?i)^V"]]),
        // The search gives up.
        json!([["a.{40}$"], ["ba.{40}$"]]),
    ] {
        assert_eq!(rules(&lists), [""; 0], "{lists}");
    }
}

#[test]
fn a_policy_is_shadowed_if_earlier_ones_take_all_its_repositories() {
    for key in ["retention", "pullPolicies"] {
        let policies = |one: &[&str], other: &[&str]| {
            faults(json!({key: [{"repositories": one}, {"repositories": other}]}))
        };
        for (one, other) in [
            (&["**"][..], &["web/**"][..]),
            (&[], &["web"]),
            (&["web/**"], &["web", "web/*-api"]),
            (&["a/**", "b/**"], &["{a,b}/app"]),
        ] {
            assert_only(&policies(one, other), &format!("{key}[1]"), "always the 1st policy");
        }
        // The repository with the project's own name is left for the last one.
        for (one, other) in [(["web/**"], ["**"]), (["web/*"], ["web/**"]), (["**/*"], ["**"])] {
            assert_eq!(policies(&one, &other), [""; 0], "{one:?} {other:?}");
        }
    }
}

#[test]
fn a_tag_pattern_that_matches_nothing_comes_with_its_correction() {
    for (pattern, correction) in [
        ("prod,uat", "`^(prod|uat)$`"),
        ("v1.0, release-*", "`^(v1[.]0|release-.*)$`"),
        ("^v,^r", "`^v|^r`"),
        (r"^v\\d+\\.\\d+$", r"write `^v\d+\.\d+$`"),
        (r"^(latest|v\\d+)$", r"write `^(latest|v\d+)$`"),
        ("!latest", "cannot exclude"),
        ("^-rc", "`keepTags: none`"),
        ("app:v1", "`keepTags: none`"),
        ("v$1", "`keepTags: none`"),
    ] {
        let found = faults(keep(json!([{"patterns": ["^ok$", pattern]}])));
        assert_only(&found, "retention[0].keepTags[0].patterns[1]", correction);
    }
}

#[test]
fn a_repository_pattern_that_matches_nothing_comes_with_its_correction() {
    for key in ["members", "retention", "immutableTags", "pullPolicies", "webhooks"] {
        let with = |pattern: &str| faults(json!({key: [{"repositories": [pattern]}]}));
        for (pattern, correction) in [
            ("!qa/**", "cannot exclude"),
            ("web/**,api/**", "`{web/**,api/**}`"),
            ("app,", "write `app`"),
            ("{web, api}/*", "write `{web,api}/*`"),
            ("Web/**", "write `web/**`"),
            ("web/", "write `web/**`"),
            ("^web/.*", "not as a regular expression"),
            ("web/.*", "not as a regular expression"),
            ("app:v1", "without a tag"),
        ] {
            assert_only(&with(pattern), &format!("{key}[0].repositories[0]"), correction);
        }
        for pattern in ["**", "a{,-x}", "app[^s]*", "*-", "a[._]b", "a[!0-9a-z]b"] {
            assert_eq!(with(pattern).is_empty(), pattern != "*-", "{pattern}");
        }
    }
}

#[test]
fn exceptions_must_leave_a_tag_to_protect() {
    let rule = |tags: &[&str], except: &[&str]| {
        faults(json!({"immutableTags": [{"tags": tags, "except": except}]}))
    };
    assert_only(&rule(&["v1.*"], &["v*"]), "immutableTags[0].except", "protects none");
    assert_only(&rule(&[], &["*"]), "immutableTags[0].except", "protects none");
    assert_eq!(rule(&["v*", "RELEASE-*"], &["*-rc*", "v*"]), [""; 0]);
}

#[test]
fn a_period_needs_a_unit() {
    let period = |value: Value| keep(json!([{"pushedWithin": value}]));
    let path = "retention[0].keepTags[0].pushedWithin";
    for written in [json!(30), json!(2_592_000), json!(500_000_000)] {
        assert_only(&faults(period(written.clone())), path, &format!("`{written}d` for days"));
    }
    assert_only(&faults(project(period(json!(30))).to_json()), path, "`30d` for days");
    for written in [json!("30d"), json!("500ms"), json!(0), json!(1_000_000_000)] {
        assert_eq!(faults(period(written)), [""; 0]);
    }
    let file = |written: Value| {
        let policy = json!({"repositories": ["**"], "keepUntagged": {"pulledWithin": written}});
        warnings(json!({"storage": {"retention": {"policies": [policy]}}}))
    };
    assert_only(&file(json!(7)), "storage.retention.policies[0].keepUntagged.pulledWithin", "`7d`");
    assert_eq!(file(json!("7ns")), [""; 0]);
    let delay = warnings(json!({"storage": {"retention": {"delay": 24}}}));
    assert_only(&delay, "storage.retention.delay", "`24h` for hours");
}

#[test]
fn no_tag_is_stored_as_earlier_releases_read_it() {
    let none = project(keep(json!("none")));
    assert_eq!(none, project(keep(json!([{"patterns": ["^$"]}]))));
    assert_eq!(none.to_json()["retention"][0]["keepTags"][0]["patterns"], json!(["^$"]));
    assert!(none.retention[0].keep_tags.keep_none() && project_faults(&none).is_empty());
    assert!(Project::from_json(&keep(json!("all"))).is_err());
}

#[test]
fn a_file_with_faults_loads_with_a_warning_for_each() {
    let open = json!({"anonymousPolicy": ["read"]});
    let grants =
        json!({"!qa/**": open, "prod/*": open, "prod/**": open, "**": open, "Ci/**": open});
    let found = warnings(json!({
        "storage": {
            "retention": {"policies": [{}, {"repositories": ["**"]}, {"repositories": ["prod/**"]}]},
            "immutableTags": [{"repositories": ["Prod/**"]}],
        },
        "http": {"accessControl": {"repositories": grants}},
    }));
    let paths: Vec<&str> = found.iter().map(|it| it.split_once(": ").unwrap().0).collect();
    let expected = [
        "storage.retention.policies[0].repositories",
        "storage.retention.policies[2]",
        "storage.immutableTags[0].repositories[0]",
        r#"http.accessControl.repositories["!qa/**"]"#,
        r#"http.accessControl.repositories["prod/*"]"#,
    ];
    assert_eq!(paths, expected, "{found:#?}");
}

#[test]
fn rules_are_sentences() {
    let rules = project(json!({
        "retention": [
            {"repositories": ["prod/**", "infra/**"], "keepTags": [
                {"patterns": ["^v", "^latest$"]},
                {"patterns": ["^pr-"], "mostRecentlyPushedCount": 20, "pulledWithin": "90d"},
            ]},
            {"keepTags": "none", "keepUntagged": {"pushedWithin": "90m"}, "deleteReferrers": true},
            {"deleteUntagged": false},
        ],
        "immutableTags": [{"tags": ["v*"], "except": ["*-rc*"], "preventDelete": false}],
        "pullPolicies": [{
            "repositories": ["prod/**"], "requireSignature": true,
            "vulnerabilities": {"refuseFrom": "high", "onlyFixable": true}, "dryRun": ["vulnerabilities"],
        }],
    }));
    let said = [
        retention_sentence(&rules.retention[0], RuleOrigin::Project),
        retention_sentence(&rules.retention[1], RuleOrigin::Project),
        retention_sentence(&rules.retention[2], RuleOrigin::File),
        immutable_tags_sentence(&rules.immutable_tags[0]),
        pull_policy_sentence(&rules.pull_policies[0]),
    ];
    let expected = [
        "In repositories like prod/** or infra/**, keeps tags like ^v or ^latest$; of tags like ^pr-, keeps the 20 pushed last and those pushed or pulled in the last 90 days; removes all other tags; removes untagged images.",
        "In all repositories, removes all tags; of untagged images, keeps those pushed in the last 90 minutes; removes orphaned referrers.",
        "In no repository, keeps all tags; keeps untagged images.",
        "In all repositories, tags like v*, except those like *-rc*, cannot be moved, but can be deleted.",
        "In repositories like prod/**, an image can be pulled only if it has a signature by a trusted key, and no known fixable high or critical vulnerability (only logged).",
    ];
    assert_eq!(said, expected);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_policy_that_applies_to_a_name_has_no_fault(
        patterns in prop::collection::vec(r"([ab.*?/]|\*\*/|/\*\*|\[\^a\]|\{a,b/\*\}){1,4}", 3),
        names in prop::collection::vec(r"([ab](\.?[ab])?(/[ab]{1,2}){0,2})?", 60),
    ) {
        let policies: Value = patterns.iter().map(|it| json!({"repositories": [it]})).collect();
        let found = faults(json!({"pullPolicies": policies}));
        let lists: Vec<_> = patterns.chunks(1).map(|it| RepositoryPatternList::new(it).unwrap()).collect();
        for name in &names {
            let Some(applied) = lists.iter().position(|list| list.matches(name)) else { continue };
            let path = format!("pullPolicies[{applied}]");
            prop_assert!(!found.iter().any(|it| it.starts_with(&path)), "{}: {:?}", name, found);
        }
    }
}
