//! Keys and tokens that are valid for some repositories or actions only.

use super::*;

#[test]
fn a_proof_may_be_good_for_less_or_for_something_of_its_own() {
    let policy =
        policy(&json!({ "repositories": { "**": { "defaultPolicy": ["read", "create"] } } }));
    let scope = |name: &str, action| AccessScope {
        target: ScopeTarget::Repository(name.to_owned()),
        actions: [action].into_iter().collect(),
    };
    let scopes: Arc<[AccessScope]> =
        [scope("a", RepositoryAction::Read), scope("a", RepositoryAction::Delete)].into();
    let key =
        Identity { rights: CredentialRights::Narrowed(Arc::clone(&scopes)), ..user("alice", &[]) };
    let token = Identity {
        rights: CredentialRights::Granted(scopes),
        method: CredentialKind::RegistryToken,
        ..Identity::anonymous()
    };
    let granted = |who: &Identity, repository| {
        ACTIONS
            .into_iter()
            .filter(|action| may(&policy, who, *action, repository))
            .collect::<Vec<_>>()
    };
    assert_eq!(granted(&key, "a"), [RepositoryAction::Read]);
    assert_eq!(granted(&key, "b"), []);
    assert_eq!(granted(&token, "a"), [RepositoryAction::Read, RepositoryAction::Delete]);
    assert_eq!(granted(&token, "b"), []);
    for who in [&key, &token] {
        assert!(
            policy.lists(who, "a")
                && !policy.lists(who, "b")
                && !policy.reads_everything(who)
                && !is_admin(&policy, who)
        );
    }
    let catalog = AccessScope {
        target: ScopeTarget::Catalog,
        actions: [RepositoryAction::Read].into_iter().collect(),
    };
    let token = Identity { rights: CredentialRights::Granted([catalog].into()), ..token };
    assert!(
        policy.lists(&token, "b")
            && policy.lists_everything(&token)
            && !may(&policy, &token, RepositoryAction::Read, "b")
    );
    assert!(!policy.shows(&token, "b") && !AccessPolicy::without_rules(true).reads_metrics(&token));
    assert!(
        AccessPolicy::without_rules(true)
            .reads_metrics(&Identity { subject: user("alice", &[]).subject, ..token })
    );
    assert!(!policy.lists_everything(&user("alice", &[])));
}

#[test]
fn a_key_with_scopes_may_pull_unsigned_images_where_its_owner_may() {
    let policy = policy(&json!({ "repositories": {
        "a": { "defaultPolicy": ["read", "readUnsigned"] }, "b": { "defaultPolicy": ["read"] },
    } }));
    let scope = |name: &str| AccessScope {
        target: ScopeTarget::Repository(name.to_owned()),
        actions: [RepositoryAction::Read].into_iter().collect(),
    };
    let key = |name: &str| Identity {
        rights: CredentialRights::Narrowed([scope(name)].into()),
        ..user("alice", &[])
    };
    assert!(may(&policy, &key("a"), RepositoryAction::ReadUnsigned, "a"));
    assert!(
        !may(&policy, &key("b"), RepositoryAction::ReadUnsigned, "a")
            && !may(&policy, &key("b"), RepositoryAction::ReadUnsigned, "b")
    );
    let token = Identity {
        rights: CredentialRights::Granted([scope("a")].into()),
        method: CredentialKind::RegistryToken,
        ..Identity::anonymous()
    };
    assert!(!may(&policy, &token, RepositoryAction::ReadUnsigned, "a"));
}

#[test]
fn a_token_allows_no_less_than_no_token() {
    let policy = policy(&json!({ "repositories": {
        "public/**": { "anonymousPolicy": ["read"], "defaultPolicy": ["create"] }, "**": { "defaultPolicy": ["read"] },
    } }));
    let token = Identity {
        rights: CredentialRights::Granted([].into()),
        method: CredentialKind::RegistryToken,
        ..Identity::anonymous()
    };
    let granted = |repository| {
        ACTIONS
            .into_iter()
            .filter(|action| may(&policy, &token, *action, repository))
            .collect::<Vec<_>>()
    };
    assert_eq!(granted("public/a"), [RepositoryAction::Read]);
    assert_eq!(granted("a"), []);
}
