//! Rejects calls that no gateway has authorized. Each call carries a *signed claim* from a gateway,
//! which lists the client's permissions.
//!
//! Every method of the contract passes here, and the table of calls states the permission that it
//! needs. Gateways decide the finer points, such as which tags a push may move and which
//! repositories a list shows.

use std::sync::Arc;

use zot_cluster::{Claim, ClaimKeys, ClaimOpener, GrantedActions, GrantedRights, UntrustedCaller};
use zot_contract::{
    CallContext, CallPermission, CallScope, Registry, RegistryCall, RegistryError, RegistryGate,
    RegistryMethod, Result,
};
use zot_oci::{Digest, RepositoryName};
use zot_storage::WallClock;

/// A registry that serves only calls with a valid signed claim.
#[derive(Debug)]
pub struct AuthorizedRegistry {
    registry: Arc<dyn Registry>,
    claims: ClaimOpener,
    wall: WallClock,
}

/// Why a call is refused. No client sees this text.
#[derive(Debug, thiserror::Error)]
enum ClaimRefusal {
    #[error(transparent)]
    Disbelieved(#[from] UntrustedCaller),
    /// A gateway has a fault, or a signed claim that was read off the network is replayed.
    #[error("the signed claim was issued for another user")]
    Subject,
    #[error("the signed claim does not grant the permission `{needed:?}`")]
    Permission { needed: CallPermission },
}

impl From<ClaimRefusal> for RegistryError {
    fn from(refused: ClaimRefusal) -> Self {
        match refused {
            // The gateway gets the reason, and sends the request to another node.
            ClaimRefusal::Disbelieved(why) => Self::internal(why),
            refused => Self::internal(refused),
        }
    }
}

impl AuthorizedRegistry {
    /// Wraps `registry` for callers with claims that are sealed under one of `keys`.
    pub fn new(registry: Arc<dyn Registry>, keys: impl Into<ClaimKeys>) -> Self {
        Self { registry, claims: ClaimOpener::new(keys), wall: WallClock::default() }
    }

    /// The same, with another clock for the time of day.
    #[must_use]
    pub fn with_wall_clock(self, wall: WallClock) -> Self {
        Self { wall, ..self }
    }

    fn claim(&self, cx: &CallContext) -> std::result::Result<Arc<Claim>, ClaimRefusal> {
        let sealed = cx.claim.as_ref().ok_or(UntrustedCaller::Unproven)?;
        let claim = self.claims.open_at(sealed.as_bytes(), self.wall.now())?;
        if claim.subject != cx.subject.name() {
            return Err(ClaimRefusal::Subject);
        }
        Ok(claim)
    }

    /// Checks that the claim of a call grants the `needed` permission on `scope`.
    fn authorize(
        &self,
        cx: &CallContext,
        method: RegistryMethod,
        needed: CallPermission,
        scope: CallScope<'_>,
    ) -> Result<()> {
        let refused = match self.claim(cx) {
            Ok(claim) if grants(&claim, needed, scope) => return Ok(()),
            Ok(_) => ClaimRefusal::Permission { needed },
            Err(refused) => refused,
        };
        tracing::warn!(request = %cx.request, call = method.name(), error = %refused, "refused a gateway's request");
        Err(refused.into())
    }
}

impl RegistryGate for AuthorizedRegistry {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        self.authorize(cx, call.method, call.method.permission(), call.scope)?;
        Ok(&*self.registry)
    }

    /// A mount also reads its source repository.
    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        let method = RegistryMethod::MountBlob;
        if let Some(from) = from {
            self.authorize(cx, method, CallPermission::Read, CallScope::Repository(from))?;
        }
        let call = RegistryCall { method, scope: CallScope::Repository(repository) };
        self.admit(cx, call)?.mount_blob(cx, repository, digest, from).await
    }
}

fn grants(claim: &Claim, needed: CallPermission, scope: CallScope<'_>) -> bool {
    let acts = scope.repository().map(|repository| claim.acts_on(repository)).unwrap_or_default();
    match needed {
        CallPermission::Any => acts != GrantedActions::default(),
        CallPermission::Read => acts.read,
        CallPermission::Create => acts.create,
        CallPermission::Push => acts.create || acts.update,
        CallPermission::Delete => acts.delete,
        CallPermission::Catalog => claim.grants == GrantedRights::Catalog,
        CallPermission::Users => claim.grants == GrantedRights::Users,
    }
}

#[cfg(test)]
mod tests {
    use zot_cluster::ClaimKey;
    use zot_contract::{CallSubject, MemoryRegistry, RequestId, SealedClaim};
    use zot_oci::DigestAlgorithm;

    use super::*;

    const KEY: &[u8] = b"secret of the cluster";

    fn registry() -> AuthorizedRegistry {
        AuthorizedRegistry::new(Arc::new(MemoryRegistry::default()), ClaimKey::new(KEY))
    }

    fn cx(user: &str, claim: Option<Claim>) -> CallContext {
        let cx = CallContext::new(CallSubject::of_name(user), RequestId::new("test"));
        match claim {
            Some(claim) => cx.claimed(SealedClaim::new(ClaimKey::new(KEY).seal(&claim))),
            None => cx,
        }
    }

    fn on(user: &str, name: &str, acts: GrantedActions) -> Option<Claim> {
        Some(Claim::new(
            user,
            GrantedRights::Repository { name: name.to_owned(), acts, from: None },
        ))
    }

    async fn opens(cx: &CallContext) -> bool {
        registry()
            .open_upload(cx, &"app".parse().unwrap(), DigestAlgorithm::default())
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn only_what_is_granted_to_the_one_who_asks_is_done() {
        let (create, read) = (
            GrantedActions { create: true, ..GrantedActions::default() },
            GrantedActions { read: true, ..GrantedActions::default() },
        );
        assert!(opens(&cx("alice", on("alice", "app", create))).await);
        assert!(!opens(&cx("alice", None)).await, "nobody vouches");
        assert!(!opens(&cx("alice", on("alice", "app", read))).await, "another act");
        assert!(!opens(&cx("alice", on("alice", "other", create))).await, "another repository");
        assert!(!opens(&cx("bob", on("alice", "app", create))).await, "another one's claim");
        assert!(
            !opens(&cx("alice", Some(Claim::new("alice", GrantedRights::Catalog)))).await,
            "the list is not what is in it"
        );
        let other =
            SealedClaim::new(ClaimKey::new(b"other").seal(&on("alice", "app", create).unwrap()));
        assert!(
            !opens(
                &CallContext::new(CallSubject::of_name("alice"), RequestId::new("test"))
                    .claimed(other)
            )
            .await,
            "another key"
        );
    }

    #[tokio::test]
    async fn a_mount_needs_permissions_on_both_repositories() {
        let mounts = async |create: bool, from: Option<&str>| {
            let acts = GrantedActions { create, ..GrantedActions::default() };
            let (name, from) = ("app".to_owned(), from.map(str::to_owned));
            let claim = Claim::new("alice", GrantedRights::Repository { name, acts, from });
            let (app, base) = ("app".parse().unwrap(), "base".parse().unwrap());
            let (cx, digest) = (cx("alice", Some(claim)), Digest::sha256(b""));
            registry().mount_blob(&cx, &app, &digest, Some(&base)).await.is_ok()
        };
        assert!(mounts(true, Some("base")).await);
        assert!(!mounts(true, Some("other")).await);
        assert!(!mounts(true, None).await);
        assert!(!mounts(false, Some("base")).await);
    }

    #[tokio::test]
    async fn users_are_known_to_gateways_alone() {
        let user = "alice".parse().unwrap();
        assert_eq!(
            registry()
                .find_user(&cx("", Some(Claim::new("", GrantedRights::Users))), &user)
                .await
                .unwrap(),
            None
        );
        registry()
            .find_user(
                &cx(
                    "alice",
                    on("alice", "app", GrantedActions { read: true, ..GrantedActions::default() }),
                ),
                &user,
            )
            .await
            .unwrap_err();
    }
}
