//! Rejects calls that no gateway has authorized. Each call carries a *signed claim* from a gateway,
//! which lists the client's permissions.
//!
//! Every method of the contract passes here and states the permission that it needs. Gateways
//! decide the finer points, such as which tags a push may move and which repositories a list shows.

use std::sync::Arc;

use zot_cluster::{Claim, ClaimKeys, ClaimOpener, GrantedActions, GrantedRights, UntrustedCaller};
use zot_contract::{
    CallContext, Registry, RegistryCall, RegistryError, RegistryGate, RepositoryCall, Result,
};
use zot_oci::RepositoryName;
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
    #[error("the signed claim does not allow the gateway to {act}")]
    Act { act: &'static str },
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

    /// The registry, if the claim of the call grants the `needed` permission on `repository`. `act`
    /// describes it in the log.
    fn on(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        act: &'static str,
        needed: fn(GrantedActions) -> bool,
    ) -> Result<&dyn Registry> {
        let granted = self.claim(cx).map(|claim| needed(claim.acts_on(repository)));
        self.where_granted(cx, act, granted)
    }

    fn where_granted(
        &self,
        cx: &CallContext,
        act: &'static str,
        granted: std::result::Result<bool, ClaimRefusal>,
    ) -> Result<&dyn Registry> {
        let refused = match granted {
            Ok(true) => return Ok(&*self.registry),
            Ok(false) => ClaimRefusal::Act { act },
            Err(refused) => refused,
        };
        tracing::warn!(request = %cx.request, error = %refused, "refused a gateway's request to {act}");
        Err(refused.into())
    }
}

impl RegistryGate for AuthorizedRegistry {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        match call {
            RegistryCall::Repository(repository, call) => {
                if let RepositoryCall::MountBlob { from: Some(from) } = call {
                    self.on(cx, from, "mount from the source repository", read)?;
                }
                let (act, needed) = needed(call);
                self.on(cx, repository, act, needed)
            }
            RegistryCall::ListRepositories => {
                let granted = self.claim(cx).map(|claim| claim.grants == GrantedRights::Catalog);
                self.where_granted(cx, "list repositories", granted)
            }
            RegistryCall::User(_) | RegistryCall::ListUsers => {
                let granted = self.claim(cx).map(|claim| claim.grants == GrantedRights::Users);
                self.where_granted(cx, "access user records", granted)
            }
        }
    }
}

/// The name of a call in the log, and the permissions that its claim must grant.
fn needed(call: RepositoryCall<'_>) -> (&'static str, fn(GrantedActions) -> bool) {
    match call {
        // A client that may only push or only delete still learns what is there, so that it can
        // repeat a request.
        RepositoryCall::StatBlob => ("see a blob", any),
        RepositoryCall::StatManifest => ("see a manifest", any),
        RepositoryCall::ReadBlob | RepositoryCall::FetchBlob => ("read a blob", read),
        RepositoryCall::MountBlob { .. } => ("mount a blob", create),
        RepositoryCall::DeleteBlob => ("delete a blob", delete),
        RepositoryCall::OpenUpload => ("open an upload", create),
        RepositoryCall::UploadStatus => ("see an upload", create),
        RepositoryCall::AppendUpload => ("append to an upload", create),
        RepositoryCall::FinishUpload => ("finish an upload", create),
        RepositoryCall::CancelUpload => ("cancel an upload", create),
        RepositoryCall::GetManifest => ("read a manifest", read),
        RepositoryCall::PutManifest => ("push a manifest", push),
        RepositoryCall::DeleteManifest => ("delete a manifest", delete),
        RepositoryCall::AnswerSite => ("respond to another site", read),
        RepositoryCall::AcceptImage => ("accept an image in cooldown", push),
        RepositoryCall::ListTags => ("list tags", read),
        RepositoryCall::ListReferrers => ("list referrers", read),
        RepositoryCall::ListImages | RepositoryCall::DescribeImages => ("describe images", read),
    }
}

fn any(acts: GrantedActions) -> bool {
    acts != GrantedActions::default()
}

fn read(acts: GrantedActions) -> bool {
    acts.read
}

fn create(acts: GrantedActions) -> bool {
    acts.create
}

fn push(acts: GrantedActions) -> bool {
    acts.create || acts.update
}

fn delete(acts: GrantedActions) -> bool {
    acts.delete
}

#[cfg(test)]
mod tests {
    use zot_cluster::ClaimKey;
    use zot_contract::{
        CallSubject, MemoryRegistry, RequestId, SealedClaim, Uploads as _, Users as _,
    };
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
