//! Rejects calls that no gateway has authorized. Each call carries a *signed claim* from a gateway,
//! which lists the client's permissions.
//!
//! Every method of the contract passes here, and the table of calls states the permission that it
//! needs. Gateways decide the finer points, such as which tags a push may move and which
//! repositories a list shows. So a gateway that does not apply the projects gets nothing of them.

use std::{sync::Arc, time::Duration};

use zot_cluster::{Claim, ClaimKeys, ClaimOpener, GrantedActions, GrantedRights, UntrustedCaller};
use zot_contract::{
    CallContext, CallPermission, CallScope, Registry, RegistryCall, RegistryError, RegistryGate,
    RegistryMethod, Result,
};
use zot_oci::{Digest, RepositoryName};
use zot_projects::{ProjectDirectory, WITHOUT_PROJECTS};
use zot_storage::WallClock;

/// When a client of a gateway without projects may try again. It may reach another gateway then.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A registry that serves only calls with a valid signed claim.
#[derive(Debug)]
pub struct AuthorizedRegistry {
    registry: Arc<dyn Registry>,
    claims: ClaimOpener,
    wall: WallClock,
    /// Absent if projects are off.
    projects: Option<ProjectDirectory>,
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
        let claims = ClaimOpener::new(keys);
        Self { registry, claims, wall: WallClock::default(), projects: None }
    }

    /// Keeps the repositories of these projects from gateways that do not apply them.
    #[must_use]
    pub fn with_projects(self, projects: &ProjectDirectory) -> Self {
        Self { projects: projects.is_enabled().then(|| projects.clone()), ..self }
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

    /// Whether the sender of a claim ignores the project of a repository, or without one, any.
    fn ignores_project(&self, claim: &Claim, repository: Option<&RepositoryName>) -> Result<bool> {
        let is_exempt = claim.knows_projects || claim.grants == GrantedRights::Users;
        let Some(projects) = self.projects.as_ref().filter(|_| !is_exempt) else {
            return Ok(false);
        };
        let projects = projects.usable()?;
        Ok(match repository {
            Some(name) => projects.project_of(name.as_str()).is_some(),
            None => projects.projects().next().is_some(),
        })
    }

    /// Checks that the claim of a call grants the `needed` permission on `scope`.
    fn authorize(
        &self,
        cx: &CallContext,
        method: RegistryMethod,
        needed: CallPermission,
        scope: CallScope<'_>,
    ) -> Result<Arc<Claim>> {
        let refused = match self.claim(cx) {
            Ok(claim) if grants(&claim, needed, scope) => {
                if self.ignores_project(&claim, scope.repository())? {
                    return Err(without_projects(method, scope));
                }
                return Ok(claim);
            }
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

    /// A mount also reads its source, which may be any repository if it names none.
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
        let scope = CallScope::Repository(repository);
        let claim = self.authorize(cx, method, method.permission(), scope)?;
        if from.is_none() && self.ignores_project(&claim, None)? {
            return Ok(false);
        }
        self.registry.mount_blob(cx, repository, digest, from).await
    }
}

/// The refusal of a gateway that does not apply the projects.
fn without_projects(method: RegistryMethod, scope: CallScope<'_>) -> RegistryError {
    // The search index would keep its images after any other error.
    if let (RegistryMethod::ListImages, Some(name)) = (method, scope.repository()) {
        return RegistryError::NameUnknown { repository: name.clone() };
    }
    let reason = "the cluster has projects: upgrade this gateway, give it the `projects` section of the nodes, and restart it";
    RegistryError::Unavailable {
        what: WITHOUT_PROJECTS,
        retry_after: RETRY_AFTER,
        source: reason.into(),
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
    use zot_contract::{CallSubject, MemoryRegistry, PageRequest, RequestId, SealedClaim};
    use zot_oci::DigestAlgorithm;
    use zot_projects::{Project, ProjectSnapshot, ProjectsConfig};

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
    async fn a_gateway_that_ignores_projects_gets_nothing_of_them() {
        let fixed = vec![Project::named("team")];
        let config = ProjectsConfig { enable: true, fixed, ..ProjectsConfig::default() };
        let projects = ProjectDirectory::fixed(ProjectSnapshot::of_file(&config));
        let registry = registry().with_projects(&projects);
        let acts = GrantedActions { create: true, ..GrantedActions::default() };
        // As release 2919b011 writes it.
        let of_older_gateway = |claim: Claim| {
            let mut claim = serde_json::to_value(claim).unwrap();
            claim.as_object_mut().unwrap().remove("knows_projects").unwrap();
            cx("alice", Some(serde_json::from_value(claim).unwrap()))
        };
        let is_refused = |error: Option<RegistryError>| {
            matches!(error, Some(RegistryError::Unavailable { what: WITHOUT_PROJECTS, .. }))
        };
        for (name, refused) in [("team/app", true), ("team", true), ("teams/app", false)] {
            let (claim, name) = (on("alice", name, acts).unwrap(), name.parse().unwrap());
            let (older, current) = (of_older_gateway(claim.clone()), cx("alice", Some(claim)));
            let opened = registry.open_upload(&older, &name, DigestAlgorithm::default()).await;
            assert_eq!(is_refused(opened.err()), refused, "{name}");
            registry.open_upload(&current, &name, DigestAlgorithm::default()).await.unwrap();
        }
        let listing = of_older_gateway(Claim::new("alice", GrantedRights::Catalog));
        assert!(is_refused(
            registry.list_repositories(&listing, &PageRequest::first(1)).await.err()
        ));

        let (name, from) = ("app".to_owned(), Some("team/app".to_owned()));
        let mounting = Claim::new("alice", GrantedRights::Repository { name, acts, from });
        let (app, source) = ("app".parse().unwrap(), "team/app".parse().unwrap());
        let (cx, digest) = (of_older_gateway(mounting), Digest::sha256(b""));
        assert!(is_refused(registry.mount_blob(&cx, &app, &digest, Some(&source)).await.err()));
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
