//! The last step of authorization for repositories of upstreams with `clientCredentials`: the
//! upstream must have served the same credentials lately. It runs before any handler, so no cache
//! behind it has to know about it.

use std::{sync::Arc, time::Duration};

use axum::http::{StatusCode, request::Parts};
use parking_lot::Mutex;
use uuid::Uuid;
use zot_auth::authz::RepositoryAction;
use zot_config::extensions::PrivateUpstream;
use zot_contract::{
    CallContext, Registry, RegistryError, UntrustedTokenService, UpstreamAccess, UpstreamLogin,
    UpstreamProbe,
};
use zot_oci::{Digest, ErrorCode, RepositoryName};
use zot_runtime::tasks::{BackgroundTasks, DeduplicatedTasks};
use zot_timing::ExpiringCache;

use super::{client_rights::ClientRights, fail_delay::FailDelay};
use crate::http::{
    error::HttpRefusal,
    header::OCI_NAMESPACE,
    health::Health,
    route::{AccessRequirement, Route},
    uri::query::QueryParameters,
};

/// The most permissions, and the most denials, that are cached. Each takes about 200 bytes.
const ENTRIES_MAX: usize = 65_536;
/// How long a denial is cached. Upstreams lock accounts after a few failed logins.
const DENIED_FOR: Duration = Duration::from_secs(10);
/// The longest time for which a failed check is not repeated, whatever `Retry-After` says.
const FAILED_FOR_MAX: Duration = Duration::from_secs(60);
/// The most bytes of a name and a password. The longest in use are keys of service accounts.
const LOGIN_BYTES_MAX: usize = 16 * 1024;

/// A salted hash of an upstream, a repository and a client's credentials.
type ClientKey = Digest;
type SharedAccess = Result<UpstreamAccess, Arc<RegistryError>>;

/// The recent decisions of private upstreams.
pub(crate) struct UpstreamAccessCache {
    salt: Uuid,
    /// With whether only the tag list was granted, which some registries allow without pulls.
    granted: Mutex<ExpiringCache<(ClientKey, bool), ()>>,
    /// Denials and failures.
    denied: Mutex<ExpiringCache<(ClientKey, bool), SharedAccess>>,
    checks: DeduplicatedTasks<(ClientKey, UpstreamProbe), SharedAccess>,
}

/// A read that an upstream has to allow.
pub(crate) struct PrivateRead {
    repository: RepositoryName,
    upstream: PrivateUpstream,
    probe: UpstreamProbe,
    login: UpstreamLogin,
}

/// Returns the repository of a request that is a [`PrivateRead`] if its upstream is private.
pub(crate) fn read_repository<'r>(
    route: &'r Route,
    requirement: &AccessRequirement<'_>,
) -> Option<&'r RepositoryName> {
    let is_read = matches!(
        requirement,
        AccessRequirement::Repository { any_of: [RepositoryAction::Read], .. }
    );
    let is_content = matches!(
        route,
        Route::Manifest { .. } | Route::Blob { .. } | Route::Referrers { .. } | Route::Tags { .. }
    );
    route.repository().filter(|_| is_read && is_content)
}

impl PrivateRead {
    /// Returns the check that a request needs, if it needs one.
    pub(crate) fn of(permit: &ClientRights<'_>, route: &Route, head: &Parts) -> Option<Self> {
        let repository = permit.checked_upstream?;
        let upstream = permit.access.policy().private_upstreams().of(repository.as_str())?;
        let probe = match route {
            Route::Manifest { reference, .. } => UpstreamProbe::Manifest(reference.clone()),
            Route::Referrers { subject, .. } => UpstreamProbe::Manifest((*subject).into()),
            Route::Blob { digest, .. } => UpstreamProbe::Blob(*digest),
            _ => UpstreamProbe::Tags,
        };
        // A client that names another registry has sent its credentials for that one.
        let query = QueryParameters::parse(head.uri.query()).unwrap_or_default();
        let in_header = head.headers.get(OCI_NAMESPACE).and_then(|value| value.to_str().ok());
        let is_meant = query.all("ns").chain(in_header).all(|named| upstream.is_named(named));
        let login = permit.access.foreign_login(permit.who, &head.headers).filter(|login| {
            is_meant && login.user.len() + login.password.reveal().len() <= LOGIN_BYTES_MAX
        });
        let login = login.map_or(UpstreamLogin::Anonymous, |login| UpstreamLogin::Password {
            user: login.user.into(),
            password: login.password.reveal().into(),
        });
        Some(Self { repository: repository.clone(), upstream: upstream.clone(), probe, login })
    }

    fn denial(&self, permit: &ClientRights<'_>) -> HttpRefusal {
        let host = &self.upstream.namespace;
        let reason = match self.login {
            UpstreamLogin::Anonymous => {
                format!(
                    "{host} does not serve this repository anonymously: use your credentials for {host}"
                )
            }
            UpstreamLogin::Password { .. } => {
                format!("{host} denies these credentials access to the repository")
            }
        };
        let refusal = HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied);
        permit.challenge_if_login_helps(refusal.detail("reason", reason))
    }

    fn not_found(self) -> HttpRefusal {
        let repository = self.repository;
        HttpRefusal::from(match self.probe {
            UpstreamProbe::Manifest(reference) => {
                RegistryError::ManifestUnknown { repository, reference }
            }
            UpstreamProbe::Blob(digest) => RegistryError::BlobUnknown { repository, digest },
            UpstreamProbe::Tags => RegistryError::NameUnknown { repository },
        })
    }
}

impl UpstreamAccessCache {
    pub(crate) fn new() -> Self {
        Self {
            salt: Uuid::new_v4(),
            granted: Mutex::new(ExpiringCache::new(ENTRIES_MAX)),
            denied: Mutex::new(ExpiringCache::new(ENTRIES_MAX)),
            checks: DeduplicatedTasks::new("check-upstream-access", BackgroundTasks::new()),
        }
    }

    /// Refuses a read unless the upstream allows it. Returns the context with which nodes fetch
    /// from that upstream for the client.
    pub(crate) async fn authorize(
        &self,
        read: PrivateRead,
        registry: &Arc<dyn Registry>,
        (permit, cx): (&ClientRights<'_>, CallContext),
        (delay, health): (&FailDelay, &Health),
    ) -> Result<CallContext, HttpRefusal> {
        let cx = CallContext { upstream_login: Some(read.login.clone()), ..cx }
            .wanted_from(Some(read.upstream.namespace.as_str()));
        match self.access(&read, registry, &cx).await? {
            UpstreamAccess::Granted => Ok(cx),
            UpstreamAccess::NotFound => Err(read.not_found()),
            UpstreamAccess::Denied => {
                if read.login != UpstreamLogin::Anonymous {
                    let wrong = zot_auth::authn::LoginRejection::Wrong;
                    delay.hold(permit.access.delay_of(&wrong), health).await;
                }
                Err(read.denial(permit))
            }
        }
    }

    async fn access(
        &self,
        read: &PrivateRead,
        registry: &Arc<dyn Registry>,
        cx: &CallContext,
    ) -> Result<UpstreamAccess, HttpRefusal> {
        let (client, is_list) = (self.key(read), read.probe == UpstreamProbe::Tags);
        // The age is compared again, because a reload may have shortened the time.
        let is_granted = |is_list| {
            let mut granted = self.granted.lock();
            let entry = granted.get_with_age(&(client, is_list));
            entry.is_some_and(|((), age)| age < read.upstream.cached_for)
        };
        if is_granted(false) || is_list && is_granted(true) {
            return Ok(UpstreamAccess::Granted);
        }
        let (key, life) = ((client, is_list), read.upstream.cached_for);
        let denied = self.denied.lock().get(&key).cloned();
        if let Some(denied) = denied {
            return denied.map_err(unavailable);
        }
        let (registry, cx) = (Arc::clone(registry), cx.clone());
        let (repository, probe) = (read.repository.clone(), read.probe.clone());
        let check = async move {
            registry.check_upstream_access(&cx, &repository, &probe).await.map_err(Arc::new)
        };
        let checked = self.checks.result((client, read.probe.clone()), check).await;
        let checked = checked
            .unwrap_or_else(|| Err(Arc::new(RegistryError::internal("the check was interrupted"))));
        let denied_for = match &checked {
            Ok(UpstreamAccess::Granted) => {
                self.granted.lock().insert(key, (), life);
                None
            }
            Ok(UpstreamAccess::NotFound) => None,
            Ok(UpstreamAccess::Denied) => Some(DENIED_FOR),
            Err(error) => retry_after(error).map(|time| time.min(FAILED_FOR_MAX)),
        };
        if let Some(time) = denied_for {
            self.denied.lock().insert(key, checked.clone(), time.min(life));
        }
        checked.map_err(unavailable)
    }

    fn key(&self, PrivateRead { repository, upstream, login, .. }: &PrivateRead) -> ClientKey {
        let login = match login {
            UpstreamLogin::Anonymous => String::new(),
            UpstreamLogin::Password { user, password } => {
                format!("{} {user}{password}", user.len())
            }
        };
        let text = format!("{} {} {repository} {login}", self.salt, upstream.namespace);
        Digest::sha256(text.as_bytes())
    }
}

fn retry_after(error: &RegistryError) -> Option<Duration> {
    match error {
        RegistryError::Unavailable { retry_after, .. } => Some(*retry_after),
        _ => None,
    }
}

fn unavailable(error: Arc<RegistryError>) -> HttpRefusal {
    if let Some(untrusted) = UntrustedTokenService::behind(&error) {
        return RegistryError::from(untrusted).into();
    }
    let retry_after = retry_after(&error).unwrap_or(DENIED_FOR);
    let what = "the upstream that checks access";
    RegistryError::Unavailable { what, retry_after, source: error.into() }.into()
}
