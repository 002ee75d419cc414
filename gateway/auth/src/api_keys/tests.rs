//! Creates, uses, restricts and revokes keys, over a registry in memory.

use std::time::Duration;

use zot_contract::{
    BoxError, CallContext, FoundUser, MemoryRegistry, RegistryError, UserRevision, Users,
};
use zot_macros::boxed;

use super::*;
use crate::authz::RepositoryAction;

fn keys(registry: &Arc<MemoryRegistry>) -> ApiKeys {
    ApiKeys::new(Arc::new(UserRecordStore::new(registry.clone())), &BackgroundTasks::new())
}

fn name(text: &str) -> UserName {
    text.parse().unwrap()
}

async fn made(keys: &ApiKeys, user: &str, wish: ApiKeyRequest) -> (String, Secret) {
    let (key, secret) = keys.make(&name(user), wish, "suite/1").await.unwrap();
    (key.id.to_string(), secret)
}

async fn proof(keys: &ApiKeys, user: &str, secret: &Secret) -> Option<AuthenticatedUser> {
    match keys.check(user, secret).await {
        CredentialVerdict::Proved(proof) => Some(proof),
        CredentialVerdict::Wrong => None,
        CredentialVerdict::Unavailable { source, .. } => panic!("{source}"),
    }
}

async fn stored(registry: &MemoryRegistry, user: &str) -> UserRecord {
    registry.find_user(&CallContext::internal(), &name(user)).await.unwrap().unwrap().record
}

#[tokio::test]
async fn a_key_is_its_owners_alone() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let (_, secret) = made(&keys, "alice", ApiKeyRequest::default()).await;
    let (_, of_bob) = made(&keys, "bob", ApiKeyRequest::default()).await;
    let proof_of = proof(&keys, "alice", &secret).await.unwrap();
    assert_eq!(
        (proof_of.user.as_deref(), proof_of.method),
        (Some("alice"), CredentialKind::ApiKey)
    );
    assert!(matches!(proof_of.rights, CredentialRights::OfUser));
    for (user, secret) in [
        ("bob", &secret),
        ("alice", &of_bob),
        ("carol", &secret),
        ("", &secret),
        ("Alice", &secret),
    ] {
        assert!(proof(&keys, user, secret).await.is_none(), "{user}");
    }
    let nowhere = format!("{registry:?}{:?}", stored(&registry, "alice").await);
    assert!(!nowhere.contains(secret.reveal()));
}

#[tokio::test]
async fn other_passwords_ask_nobody() {
    let keys = ApiKeys::new(
        Arc::new(UserRecordStore::new(Arc::new(MemoryRegistry::default()))),
        &BackgroundTasks::new(),
    );
    for password in ["", "secret", "zak_", "zak_0123"] {
        assert!(proof(&keys, "alice", &Secret::new(password)).await.is_none());
    }
}

#[tokio::test]
async fn a_key_ends_when_it_expires() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let (_, good) = made(
        &keys,
        "alice",
        ApiKeyRequest {
            expires_unix_ms: Some(now_unix_ms() + 3_600_000),
            ..ApiKeyRequest::default()
        },
    )
    .await;
    let (_, over) = made(
        &keys,
        "alice",
        ApiKeyRequest { expires_unix_ms: Some(now_unix_ms()), ..ApiKeyRequest::default() },
    )
    .await;
    assert!(proof(&keys, "alice", &good).await.is_some());
    assert!(proof(&keys, "alice", &over).await.is_none());
}

#[tokio::test]
async fn a_key_is_narrowed_to_its_scopes_and_has_the_groups_of_the_last_login() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    keys.accounts.remember_groups("alice", vec!["devs".into()]).await;
    let (_, secret) = made(
        &keys,
        "alice",
        ApiKeyRequest { scopes: vec!["team/**:read".to_owned()], ..ApiKeyRequest::default() },
    )
    .await;
    let proof = proof(&keys, "alice", &secret).await.unwrap();
    assert_eq!(proof.groups, [Arc::<str>::from("devs")]);
    let CredentialRights::Narrowed(scopes) = proof.rights else { panic!("{:?}", proof.rights) };
    assert!(scopes.iter().any(|scope| scope.grants(RepositoryAction::Read, "team/a")));
    assert!(!scopes.iter().any(|scope| scope.grants(RepositoryAction::Create, "team/a")
        || scope.grants(RepositoryAction::Read, "other")));
}

#[tokio::test]
async fn scopes_of_a_later_release_grant_nothing() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let (_, secret) = made(
        &keys,
        "alice",
        ApiKeyRequest { scopes: vec!["team/**:admire".to_owned()], ..ApiKeyRequest::default() },
    )
    .await;
    let proof = proof(&keys, "alice", &secret).await.unwrap();
    assert!(
        matches!(&proof.rights, CredentialRights::Narrowed(scopes) if scopes.is_empty()),
        "{:?}",
        proof.rights
    );
}

#[tokio::test(start_paused = true)]
async fn a_key_that_was_made_elsewhere_is_good_at_once() {
    let registry = Arc::new(MemoryRegistry::default());
    let (here, there) = (keys(&registry), keys(&registry));
    for _ in 0..3 {
        let (_, secret) = made(&here, "alice", ApiKeyRequest::default()).await;
        assert!(proof(&there, "alice", &secret).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn a_revoked_key_is_good_for_nothing_here_at_once_and_elsewhere_after_a_moment() {
    let registry = Arc::new(MemoryRegistry::default());
    let (here, there) = (keys(&registry), keys(&registry));
    let (id, secret) = made(&here, "alice", ApiKeyRequest::default()).await;
    assert!(
        proof(&here, "alice", &secret).await.is_some()
            && proof(&there, "alice", &secret).await.is_some()
    );
    assert!(!here.revoke(&name("bob"), &id).await.unwrap());
    assert!(here.revoke(&name("alice"), &id).await.unwrap());
    assert!(!here.revoke(&name("alice"), &id).await.unwrap());
    assert!(proof(&here, "alice", &secret).await.is_none());
    tokio::time::advance(Duration::from_secs(5)).await;
    assert!(proof(&there, "alice", &secret).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn the_last_use_is_saved_later_and_once() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let (_, secret) = made(&keys, "alice", ApiKeyRequest::default()).await;
    let before = stored(&registry, "alice").await;
    for _ in 0..100 {
        proof(&keys, "alice", &secret).await.unwrap();
    }
    assert_eq!(stored(&registry, "alice").await, before);
    keys.uses.save(&keys.accounts).await;
    let saved = stored(&registry, "alice").await;
    assert!(saved.api_keys[0].last_used_unix_ms.is_some());
    proof(&keys, "alice", &secret).await.unwrap();
    keys.uses.save(&keys.accounts).await;
    assert_eq!(stored(&registry, "alice").await, saved);
}

/// A directory that writes all names in lower case, or one that does not respond.
struct LowerCase {
    answers: bool,
}

#[boxed]
impl CanonicalNameLookup for LowerCase {
    async fn own_spelling(&self, name: &str) -> std::result::Result<Option<String>, BoxError> {
        if self.answers { Ok(Some(name.to_lowercase())) } else { Err("connection refused".into()) }
    }
}

#[tokio::test]
async fn a_key_is_good_under_every_spelling_of_its_owners_name_and_for_no_other_user() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry).spelled_by(Arc::new(LowerCase { answers: true }));
    let (_, secret) = made(&keys, "anna", ApiKeyRequest::default()).await;
    for user in ["anna", "Anna", "ANNA"] {
        assert_eq!(
            proof(&keys, user, &secret).await.unwrap().user.as_deref(),
            Some("anna"),
            "{user}"
        );
    }
    assert!(proof(&keys, "Bob", &secret).await.is_none());
    assert_eq!(keys.owner(name("Anna")).await.unwrap(), name("anna"));
    // This user of an htpasswd file is another person.
    let (_, of_other) = made(&keys, "Anna", ApiKeyRequest::default()).await;
    for (user, owner) in [("Anna", Some("Anna")), ("anna", None), ("ANNA", None)] {
        assert_eq!(
            proof(&keys, user, &of_other).await.and_then(|proof| proof.user).as_deref(),
            owner,
            "{user}"
        );
    }
    assert_eq!(proof(&keys, "Anna", &secret).await.unwrap().user.as_deref(), Some("anna"));
    assert_eq!(keys.owner(name("Anna")).await.unwrap(), name("Anna"));
}

#[tokio::test]
async fn only_other_spellings_need_the_directory() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry).spelled_by(Arc::new(LowerCase { answers: false }));
    let (_, secret) = made(&keys, "anna", ApiKeyRequest::default()).await;
    assert!(proof(&keys, "anna", &secret).await.is_some());
    assert!(matches!(
        keys.check("Anna", &secret).await,
        CredentialVerdict::Unavailable { what: "the LDAP directory", .. }
    ));
    assert!(matches!(keys.owner(name("Anna")).await, Err(RegistryError::Unavailable { .. })));
}

#[tokio::test]
async fn a_record_has_room_for_so_much() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let wish = || ApiKeyRequest { label: "x".repeat(8 << 10), ..ApiKeyRequest::default() };
    let refused = loop {
        if let Err(error) = keys.make(&name("alice"), wish(), "").await {
            break error;
        }
    };
    assert!(matches!(refused, RegistryError::UserTooLarge { .. }), "{refused:?}");
    assert!(stored(&registry, "alice").await.api_keys.len() > 20);
}

#[tokio::test]
async fn expired_keys_do_not_fill_the_record() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let (good, _) = made(&keys, "alice", ApiKeyRequest::default()).await;
    for _ in 0..EXPIRED_MAX * 2 {
        made(
            &keys,
            "alice",
            ApiKeyRequest { expires_unix_ms: Some(now_unix_ms()), ..ApiKeyRequest::default() },
        )
        .await;
    }
    let left = stored(&registry, "alice").await.api_keys;
    assert_eq!((left.len(), left[0].id.to_string()), (EXPIRED_MAX + 2, good));
}

#[tokio::test]
async fn a_change_that_is_found_made_counts_as_made() {
    let registry = Arc::new(MemoryRegistry::default());
    let keys = keys(&registry);
    let (id, _) = made(&keys, "alice", ApiKeyRequest::default()).await;
    let found: FoundUser =
        registry.find_user(&CallContext::internal(), &name("alice")).await.unwrap().unwrap();
    assert_eq!(found.revision, UserRevision(1));
    assert!(keys.revoke(&name("alice"), &id).await.unwrap());
    assert_eq!(keys.list(&name("alice")).await.unwrap().len(), 0);
}
