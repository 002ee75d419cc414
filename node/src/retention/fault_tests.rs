//! The removals that faulty policies cause, in the file and in a stored project.

use std::sync::Arc;

use serde_json::{Value, json};
use zot_config::{Config, JsonForm as _, projects::ProjectsConfig};
use zot_maintenance::{KnownTimes, RetentionDecision, RetentionRules as _};
use zot_oci::{Digest, RepositoryName};
use zot_projects::{Project, ProjectAction, ProjectChange, ProjectSnapshot};
use zot_storage::ImageTimes;

use super::{CombinedRetention, RetentionPolicies};

const KNOWN: KnownTimes =
    KnownTimes { now_unix_ms: 1_000_000, pulls_since_unix_ms: 0, tags_since_unix_ms: 0 };

/// In the order of their pushes.
const TAGS: [&str; 4] = ["v1", "v2", "build-1", "build-2"];

fn rules_under(of_file: &Value, of_project: &Value, denied: &[ProjectAction]) -> CombinedRetention {
    let file = json!({"storage": {"rootDirectory": "/d", "retention": {"policies": of_file}}});
    let config = Config::parse("c.json".as_ref(), &file.to_string()).unwrap().config;
    let written = Project::from_json(&json!({"name": "shop", "retention": of_project})).unwrap();
    let stored = Project::from_json(&written.to_json()).unwrap();
    let mut projects = ProjectsConfig { enable: true, ..ProjectsConfig::default() };
    projects.limits.denied_actions = denied.to_vec();
    let snapshot =
        ProjectSnapshot::of_file(&projects).with(&[ProjectChange::PutProject(Box::new(stored))]);
    let file = RetentionPolicies::of(&config.storage.default).unwrap();
    CombinedRetention::new(Arc::new(file), Arc::new(snapshot))
}

/// The same policies in the file and in a project, each with the name of the repository `web`.
fn in_both_places(policies: &Value) -> [(CombinedRetention, RepositoryName); 2] {
    [
        (rules_under(policies, &json!([]), &[]), "web".parse().unwrap()),
        (rules_under(&json!([]), policies, &[]), "shop/web".parse().unwrap()),
    ]
}

fn images() -> Vec<ImageTimes> {
    let image = |(pushed_unix_ms, tag): (u64, &str)| ImageTimes {
        tag: tag.parse().ok(),
        digest: Digest::sha256(tag.as_bytes()),
        pushed_unix_ms,
        pulled_unix_ms: None,
        arrival: None,
    };
    (1..).zip(TAGS).map(image).collect()
}

fn outcomes(verdicts: &[RetentionDecision]) -> String {
    let outcome = |verdict: &RetentionDecision| match (verdict.keeps, verdict.needs_confirmation) {
        (true, _) => "stays",
        (false, true) => "held",
        (false, false) => "goes",
    };
    verdicts.iter().map(outcome).collect::<Vec<_>>().join(" ")
}

fn policy(repositories: &str, keep_tags: Value) -> Value {
    json!({"repositories": [repositories], "keepTags": keep_tags})
}

#[test]
fn a_tag_is_held_if_the_faulty_rule_could_keep_it() {
    let (last, releases) = (json!({"mostRecentlyPushedCount": 1}), json!({"patterns": ["^v"]}));
    let last_release = json!({"patterns": ["^v"], "mostRecentlyPushedCount": 1});
    let short = json!({"patterns": ["^v"], "pushedWithin": 30});
    let (all, only) = (policy("**", json!([last])), |rules| json!([policy("**", rules)]));
    for (policies, expected) in [
        (only(json!([releases, last])), "stays stays goes stays"),
        (only(json!("none")), "goes goes goes goes"),
        (only(json!([last, releases])), "held held goes stays"),
        (only(json!([last, last_release])), "goes held goes stays"),
        (only(json!([short, last])), "held held goes stays"),
        (only(json!([{"patterns": ["v1,v2"]}, last])), "held held held stays"),
        (json!([all, policy("web", json!([releases]))]), "held held goes stays"),
        (json!([all, policy("api", json!([releases]))]), "goes goes goes stays"),
        (json!([policy("web,api", json!([releases])), all]), "held held goes stays"),
        (json!([policy("db,api", json!([releases])), all]), "goes goes goes stays"),
        (json!([policy("!qa/**", json!([])), all]), "held held held stays"),
        (json!([policy("web", json!([last])), policy("!qa", json!([]))]), "goes goes goes stays"),
    ] {
        for (rules, name) in in_both_places(&policies) {
            let found = outcomes(&rules.judge_tags(&name, &images(), &KNOWN));
            assert_eq!(found, expected, "{name}: {policies}");
        }
    }
}

#[test]
fn untagged_images_are_held_too() {
    let keeping = |pattern: &str| json!({"repositories": [pattern], "deleteUntagged": false});
    for (policies, expected) in [
        (json!([{"repositories": ["**"], "keepUntagged": {"pulledWithin": 7}}]), "held"),
        (json!([{"repositories": ["**"]}, keeping("web")]), "held"),
        (json!([keeping("web,api")]), "held"),
        (json!([keeping("db,api")]), "goes"),
    ] {
        for (rules, name) in in_both_places(&policies) {
            let found = outcomes(&rules.judge_untagged(&name, &images()[..1], &KNOWN));
            assert_eq!(found, expected, "{name}: {policies}");
            let is_collected = !rules.limits_untagged(&name) && !rules.doubts_untagged(&name);
            assert_eq!(is_collected, expected == "goes", "{name}: {policies}");
        }
    }
}

#[test]
fn a_fault_holds_nothing_that_a_correct_policy_removes() {
    let faulty = json!([policy("**", json!([{"patterns": ["a,b"]}]))]);
    let correct = json!([policy("**", json!([{"patterns": ["^v"]}]))]);
    for rules in [rules_under(&faulty, &correct, &[]), rules_under(&correct, &faulty, &[])] {
        let verdicts = rules.judge_tags(&"shop/web".parse().unwrap(), &images(), &KNOWN);
        assert_eq!(outcomes(&verdicts), "held held goes goes");
    }
}

#[test]
fn a_confirmation_does_not_cover_a_further_shadowed_policy() {
    let all = policy("**", json!("none"));
    let before = in_both_places(&json!([all, policy("web", json!([{"patterns": ["^v1"]}]))]));
    let after = in_both_places(&json!([all, policy("web", json!([{"patterns": ["^v"]}]))]));
    for ((before, name), (after, _)) in before.into_iter().zip(after) {
        assert_ne!(before.faults_id(&name), after.faults_id(&name), "{name}");
    }
}

#[test]
fn a_project_that_may_not_delete_has_no_policy() {
    let none = json!([policy("**", json!("none"))]);
    let rules = rules_under(&json!([]), &none, &[ProjectAction::Delete]);
    let name = "shop/web".parse().unwrap();
    assert!(!rules.limits_tags(&name));
    assert_eq!(outcomes(&rules.judge_tags(&name, &images(), &KNOWN)), "stays stays stays stays");
}
