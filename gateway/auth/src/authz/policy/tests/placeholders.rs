//! `${username}` and `${group}` in patterns, and who may enumerate repositories.

use super::*;

const READ: RepositoryAction = RepositoryAction::Read;

#[test]
fn a_name_stands_for_exactly_one_component() {
    let own = json!({ "defaultPolicy": ["read"], "anonymousPolicy": ["read"] });
    let policy =
        policy(&json!({ "repositories": { "${username}/**": own, "**/teams/${group}/*": own } }));
    let alice = user("alice", &["ops", "web"]);
    for (repository, is_own) in [
        ("alice", true),
        ("alice/a/b", true),
        ("alice2/app", false),
        ("bob/alice", false),
        ("teams/web/app", true),
        ("a/teams/db/teams/ops/app", true),
        ("teams/db/app", false),
        ("teams/alice/app", false),
        ("web/app", false),
    ] {
        assert_eq!(may(&policy, &alice, READ, repository), is_own, "{repository}");
        assert_eq!(policy.lists(&alice, repository), is_own, "{repository}");
        assert!(!may(&policy, &Identity::anonymous(), READ, repository));
    }
    for name in
        ["*", "**", "?ob", "{bob,x}", "[a-z]*", "bob/app", "bob/", "\\bob", "Bob", "", "${group}"]
    {
        for repository in ["bob/app", "bob/app/x", "teams/bob/app", "teams/bob/app/x"] {
            assert!(!may(&policy, &user(name, &[name]), READ, repository), "{name} {repository}");
        }
    }
    assert!(!policy.admits_anonymous() && policy.distinguishes_users());
}

#[test]
fn the_longest_pattern_decides_also_with_placeholders() {
    let policy = policy(&json!({ "repositories": {
        "**": { "defaultPolicy": ["read"] },
        "${username}/**": { "defaultPolicy": ["create"] },
        "prod/**": {},
        "al/frozen": {},
    } }));
    for (name, repository, expected) in [
        ("al", "al/app", (false, true)),
        ("al", "al/frozen", (false, false)),
        ("al", "bob/app", (true, false)),
        ("prod", "prod/app", (false, false)),
    ] {
        let may = |action| may(&policy, &user(name, &[]), action, repository);
        assert_eq!((may(READ), may(RepositoryAction::Create)), expected, "{name} {repository}");
    }
}

#[test]
fn a_long_name_does_not_outrank_a_pattern_that_restricts_all_names() {
    let policy = policy(&json!({ "repositories": {
        "teams/*/**": { "defaultPolicy": ["read"] },
        "teams/${group}/**": { "defaultPolicy": ["read", "create"] },
        "teams/*/release/**": { "defaultPolicy": ["read"] },
    } }));
    for group in ["web", "platform-engineering"] {
        let (member, create) = (user("alice", &[group]), RepositoryAction::Create);
        assert!(may(&policy, &member, create, &format!("teams/{group}/app")));
        assert!(!may(&policy, &member, create, &format!("teams/{group}/release/app")), "{group}");
    }
}

#[test]
fn a_pattern_with_a_placeholder_can_withhold_reading_but_not_lift_a_pull_policy() {
    let mut rules = written(&json!({ "repositories": {
        "**": { "defaultPolicy": ["read"] },
        "${username}/**": {},
    } }));
    rules.repositories.get_mut("**").unwrap().require_signature = true;
    let policy = AccessPolicy::compile(&rules).unwrap();
    assert!(!policy.reads_everything(&user("alice", &[])));
    assert!(!policy.pull_policies("alice/app").is_empty());
}

#[test]
fn a_private_catalog_needs_a_user_name() {
    let mut rules = written(&json!({ "repositories": { "**": { "anonymousPolicy": ["read"] } } }));
    let nameless = Identity { method: CredentialKind::RegistryToken, ..Identity::anonymous() };
    for is_private in [false, true] {
        rules.disable_anonymous_catalog = is_private;
        let policy = AccessPolicy::compile(&rules).unwrap();
        assert!(policy.may_enumerate(&user("alice", &[])));
        assert_eq!(policy.may_enumerate(&Identity::anonymous()), !is_private);
        assert_eq!(policy.may_enumerate(&nameless), !is_private);
    }
}
