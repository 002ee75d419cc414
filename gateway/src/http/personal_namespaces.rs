//! Creates a user's personal namespace at the first push to it.

use std::{sync::Arc, time::Duration};

use axum::http::{Method, StatusCode};
use parking_lot::Mutex;
use zot_auth::CredentialRights;
use zot_config::projects::{Project, below_project};
use zot_contract::CallContext;
use zot_project_service::ProjectError;
use zot_timing::ExpiringCache;

use crate::http::{
    access::{client_rights::ClientRights, project_service::project_service},
    context::{GatewayOptions, GatewayServices},
    error::HttpRefusal,
    route::Route,
};

/// How many refusals are remembered, and for how long. A user whose name is taken may still push
/// there by the file's rules, and each attempt lists repositories on every node.
const REFUSALS_MAX: usize = 1024;
const REFUSAL_LIFE: Duration = Duration::from_secs(30);

/// The namespaces that could not be created recently, with the reasons.
pub(crate) struct PersonalNamespaces(Mutex<ExpiringCache<String, Arc<str>>>);

/// The reason why a push has no personal namespace, if it needed one.
#[derive(Default)]
pub(crate) struct NamespaceAttempt(Option<Arc<str>>);

impl PersonalNamespaces {
    pub(crate) fn new() -> Self {
        Self(Mutex::new(ExpiringCache::new(REFUSALS_MAX)))
    }

    /// Creates the client's namespace if the request is part of a push to it.
    pub(crate) async fn create_for_push(
        &self,
        services: &GatewayServices,
        options: &GatewayOptions,
        permit: &ClientRights<'_>,
        route: &Route,
        cx: &CallContext,
    ) -> Result<NamespaceAttempt, HttpRefusal> {
        let Some(name) = missing_namespace(permit, route).filter(|_| !options.is_read_only) else {
            return Ok(NamespaceAttempt::default());
        };
        let known = self.0.lock().get(&name).cloned();
        if known.is_some() {
            return Ok(NamespaceAttempt(known));
        }
        let GatewayServices { registry, claims, .. } = services;
        let service = project_service(registry, claims.as_ref(), &options.file, permit, cx);
        match service.create_project(Project::named(&name), false).await {
            Ok(_) => Ok(NamespaceAttempt::default()),
            Err(ProjectError::Failed(error)) => Err(error.into()),
            // Another request of the same push came first.
            Err(_) if missing_namespace(permit, route).is_none() => Ok(NamespaceAttempt::default()),
            Err(error) => {
                let reason =
                    Arc::<str>::from(format!("cannot create your personal namespace: {error}"));
                self.0.lock().insert(name, Arc::clone(&reason), REFUSAL_LIFE);
                Ok(NamespaceAttempt(Some(reason)))
            }
        }
    }
}

impl NamespaceAttempt {
    /// Adds the reason to the refusal of the push.
    pub(crate) fn explain(self, refusal: HttpRefusal) -> HttpRefusal {
        match self.0.filter(|_| refusal.status() == StatusCode::FORBIDDEN) {
            Some(reason) => refusal.detail("reason", reason),
            None => refusal,
        }
    }
}

fn missing_namespace(permit: &ClientRights<'_>, route: &Route) -> Option<String> {
    // Most clients begin a push by asking for a blob or the manifest, and stop at a 403.
    let repository = match (route, permit.asked.method) {
        (Route::Blob { repository, .. } | Route::Manifest { repository, .. }, &Method::HEAD)
        | (Route::Uploads { repository }, &Method::POST)
        | (Route::Manifest { repository, .. }, &Method::PUT) => repository.as_str(),
        _ => return None,
    };
    let who = permit.who;
    let user = who.user().filter(|_| matches!(who.rights, CredentialRights::OfUser))?;
    let snapshot = permit.access.projects().current();
    let name = snapshot.config().personal.name_of(user)?;
    below_project(&name, repository)?;
    snapshot.project_of(repository).is_none().then_some(name)
}
