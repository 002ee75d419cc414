//! Decisions by patterns, groups and the admin policy.

mod conditions;
mod naive_model;
mod placeholders;
mod projects;
mod scoped_credentials;

use std::{net::SocketAddr, time::Instant};

use http::{HeaderMap, Method as HttpMethod};
use serde_json::{Value, json};
use zot_config::http::access_control::{
    self as written, AccessConditionConfig, RepositoryPolicies, UserGroupConfig,
};
use zot_contract::CallSubject;

use super::*;
use crate::{identity::CredentialKind, peer::ClientPeer};

const ACTIONS: [RepositoryAction; 7] = [
    RepositoryAction::Read,
    RepositoryAction::Create,
    RepositoryAction::Update,
    RepositoryAction::Delete,
    RepositoryAction::DetectManifestCollision,
    RepositoryAction::ReadUnsigned,
    RepositoryAction::ReadVulnerable,
];

fn policy(access_control: &Value) -> AccessPolicy {
    AccessPolicy::compile(&written(access_control)).unwrap()
}

/// The configuration as `zot-config` would parse it from a file.
fn written(access_control: &Value) -> AccessControl {
    let entries = |section: &Value| section.as_object().cloned().unwrap_or_default().into_iter();
    let repositories = entries(&access_control["repositories"]).map(|(glob, rules)| {
        let policies = elements(&rules["policies"]).iter().map(written_policy).collect();
        let (default_policy, anonymous_policy) =
            (written_actions(&rules["defaultPolicy"]), written_actions(&rules["anonymousPolicy"]));
        let others = RepositoryPolicies::default();
        (glob, RepositoryPolicies { policies, default_policy, anonymous_policy, ..others })
    });
    AccessControl {
        repositories: repositories.collect(),
        admin_policy: written_policy(&access_control["adminPolicy"]),
        groups: entries(&access_control["groups"])
            .map(|(name, group)| (name, UserGroupConfig { users: texts(&group["users"]) }))
            .collect(),
        ..AccessControl::default()
    }
}

fn written_policy(policy: &Value) -> written::AccessPolicyConfig {
    let conditions = elements(&policy["conditions"]).iter().map(|condition| {
        let message = condition["message"].as_str().map(str::to_owned);
        AccessConditionConfig {
            expression: condition["expression"].as_str().unwrap().to_owned(),
            message,
        }
    });
    let (users, groups, actions) =
        (texts(&policy["users"]), texts(&policy["groups"]), written_actions(&policy["actions"]));
    written::AccessPolicyConfig { users, groups, actions, conditions: conditions.collect() }
}

fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn texts(list: &Value) -> Vec<String> {
    elements(list).iter().map(|text| text.as_str().unwrap().to_owned()).collect()
}

fn written_actions(list: &Value) -> Vec<RepositoryAction> {
    ACTIONS
        .into_iter()
        .chain([RepositoryAction::ReportUse])
        .filter(|action| elements(list).iter().any(|word| word == action.as_str()))
        .collect()
}

fn user(name: &str, groups: &[&str]) -> Identity {
    let groups = groups.iter().map(|group| Arc::from(*group)).collect();
    Identity {
        subject: CallSubject::User(name.into()),
        groups,
        method: CredentialKind::Htpasswd,
        ..Identity::anonymous()
    }
}

/// Decides on a wish of a request with these headers.
fn decide(
    policy: &AccessPolicy,
    who: &Identity,
    headers: &[(&'static str, &'static str)],
    wish: RequestedAction<'_>,
) -> AccessDecision {
    let headers: HeaderMap = headers
        .iter()
        .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
        .collect();
    let peer = ClientPeer::plain(SocketAddr::from(([192, 0, 2, 7], 4711)));
    policy.decide(
        who,
        &AuthRequestParts { method: &HttpMethod::PUT, headers: &headers, peer: &peer },
        &wish,
    )
}

fn may(policy: &AccessPolicy, who: &Identity, action: RepositoryAction, repository: &str) -> bool {
    decide(policy, who, &[], RequestedAction { action, repository, reference: None }).is_granted()
}

/// Whether `who` is an administrator with a request from 192.0.2.7.
fn is_admin(policy: &AccessPolicy, who: &Identity) -> bool {
    let (headers, peer) =
        (HeaderMap::new(), ClientPeer::plain(SocketAddr::from(([192, 0, 2, 7], 4711))));
    policy.is_admin(
        who,
        &AuthRequestParts { method: &HttpMethod::POST, headers: &headers, peer: &peer },
    )
}

#[test]
fn without_rules_it_matters_only_whether_people_are_asked() {
    let (nobody, alice) = (Identity::anonymous(), user("alice", &[]));
    for action in ACTIONS {
        assert!(may(&AccessPolicy::without_rules(false), &nobody, action, "a"));
        assert!(may(&AccessPolicy::without_rules(true), &alice, action, "a"));
        assert!(!may(&AccessPolicy::without_rules(true), &nobody, action, "a"));
    }
    assert!(
        AccessPolicy::without_rules(false).admits_anonymous()
            && !AccessPolicy::without_rules(true).admits_anonymous()
    );
    assert!(!AccessPolicy::without_rules(true).detects_collisions(&alice, "a"));
}

#[test]
fn the_longest_pattern_decides_alone_and_an_empty_policy_is_one() {
    let policy = policy(&json!({ "repositories": {
        "**": { "defaultPolicy": ["read", "create"] },
        "secret/**": {},
        "secret/public": { "defaultPolicy": ["read"] },
    } }));
    let alice = user("alice", &[]);
    assert!(may(&policy, &alice, RepositoryAction::Create, "a/b"));
    for (repository, reads) in
        [("secret", false), ("secret/x", false), ("secret/public", true), ("secrets", true)]
    {
        assert_eq!(may(&policy, &alice, RepositoryAction::Read, repository), reads, "{repository}");
        assert_eq!(policy.lists(&alice, repository), reads, "{repository}");
    }
    assert!(!may(&policy, &alice, RepositoryAction::Create, "secret/public"));
    assert!(!policy.reads_everything(&alice));
}

#[test]
fn of_equally_long_patterns_the_first_in_bytewise_order_decides() {
    let policy = policy(
        &json!({ "repositories": { "b*": { "defaultPolicy": ["read"] }, "*b": { "defaultPolicy": ["create"] } } }),
    );
    let alice = user("alice", &[]);
    assert!(
        may(&policy, &alice, RepositoryAction::Create, "bb")
            && !may(&policy, &alice, RepositoryAction::Read, "bb")
    );
}

#[test]
fn groups_are_those_of_the_configuration_in_its_own_case() {
    let policy = policy(&json!({
        "repositories": { "**": { "policies": [{ "groups": ["Dev"], "actions": ["read"] }] } },
        "groups": { "Dev": { "users": ["alice", ""] }, "ops": { "users": ["alice", "bob"] } },
    }));
    assert_eq!(policy.groups_of("alice"), ["Dev", "ops"].map(Arc::<str>::from));
    assert_eq!(policy.groups_of("bob"), ["ops"].map(Arc::<str>::from));
    assert!(policy.groups_of("").is_empty() && policy.groups_of("carol").is_empty());
    assert!(
        may(&policy, &user("x", &["Dev"]), RepositoryAction::Read, "a")
            && !may(&policy, &user("x", &["dev"]), RepositoryAction::Read, "a")
    );
}

#[test]
fn administrators_may_do_what_their_policy_lists_and_no_more() {
    let policy = policy(&json!({
        "repositories": { "secret/**": {}, "**": { "defaultPolicy": ["create"] } },
        "adminPolicy": { "users": ["root"], "groups": ["admins"], "actions": ["read", "detectManifestCollision"] },
    }));
    for root in [user("root", &[]), user("x", &["admins"])] {
        assert!(
            may(&policy, &root, RepositoryAction::Read, "secret/a")
                && !may(&policy, &root, RepositoryAction::Delete, "secret/a")
        );
        assert!(
            is_admin(&policy, &root)
                && policy.reads_everything(&root)
                && policy.lists(&root, "secret/a")
        );
        assert!(policy.detects_collisions(&root, "secret/a"));
    }
    assert!(!is_admin(&policy, &user("alice", &[])) && !is_admin(&policy, &Identity::anonymous()));
    let deleter =
        self::policy(&json!({ "adminPolicy": { "users": ["root"], "actions": ["delete"] } }));
    assert!(
        !deleter.lists(&user("root", &[]), "a"),
        "zot lists everything to an administrator who may read nothing"
    );
}

#[test]
fn patterns_match_in_any_letter_case() {
    let policy = policy(
        &json!({ "repositories": { "Secret/**": {}, "**": { "defaultPolicy": ["read"] } } }),
    );
    assert!(
        may(&policy, &user("alice", &[]), RepositoryAction::Read, "a")
            && !may(&policy, &user("alice", &[]), RepositoryAction::Read, "secret/a")
    );
}

#[test]
fn a_thousand_patterns_cost_no_more_than_a_few() {
    let rules = |count: usize| {
        let patterns = (0..count).map(|number| {
            (
                format!("team-{number}/**"),
                json!({ "policies": [{ "users": ["alice"], "actions": ["read"] }] }),
            )
        });
        policy(&json!({ "repositories": patterns.collect::<serde_json::Map<_, _>>() }))
    };
    let alice = user("alice", &[]);
    let took = |policy: &AccessPolicy| {
        let began = Instant::now();
        for _ in 0..200 {
            assert!(may(policy, &alice, RepositoryAction::Read, "team-7/app"));
        }
        began.elapsed()
    };
    let (few, many) = (rules(10), rules(1000));
    let fastest = |policy: &AccessPolicy| (0..20).map(|_| took(policy)).min().unwrap();
    assert!(
        fastest(&many) < fastest(&few) * 10,
        "{:?} for 10, {:?} for 1000",
        fastest(&few),
        fastest(&many)
    );
}
