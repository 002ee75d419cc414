//! Assigns requests to flows for fair queuing, and finds the largest consumers.

pub(super) mod consumers;

use axum::http::{Method, request::Parts};
use futures::future::BoxFuture;
use zot_auth::Identity;
use zot_config::http::TenantWeights;
use zot_projects::split_robot_login;
use zot_runtime::fairness::{FlowClass, FlowKey, QueueFull, RequestFlow};

use super::route::Route;

/// The server's limit on connections, as a request sees it.
pub(crate) trait ConnectionAdmission: Sync {
    /// Counts the connection towards the current tenant. Returns a future if the request has to wait.
    fn admit(&self, is_exempt: bool) -> Option<BoxFuture<'_, Result<(), QueueFull>>>;
}

/// The client of a request, as far as it is verified.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestTenant {
    address: FlowKey,
    /// The verified identity, or else the address.
    consumer: FlowKey,
    is_robot: bool,
}

impl RequestTenant {
    /// Returns the tenant of a request whose credentials have not been checked.
    pub(super) fn unverified(address: std::net::IpAddr) -> Self {
        let address = FlowKey::of_address(address);
        Self { address, consumer: address, is_robot: false }
    }

    /// Returns the flow in which credentials are checked.
    pub(super) fn login_flow(&self) -> RequestFlow {
        RequestFlow::of_tenant(self.address)
    }

    /// Records the verified sender, and returns the flow for the rest of the request.
    pub(super) fn verify(
        &mut self,
        who: &Identity,
        class: FlowClass,
        weights: &TenantWeights,
    ) -> RequestFlow {
        let Some(name) = who.user().filter(|name| !name.is_empty()) else {
            return self.login_flow().with_class(class);
        };
        (self.consumer, self.is_robot) = (FlowKey::of_identity(name), who.is_robot());
        let project = self.project(name);
        let (tenant, member) = match project {
            Some(project) => (FlowKey::of_project(project), self.consumer),
            // Many machines may share one login.
            None => (self.consumer, self.address),
        };
        let weight = weights.users.get(name).or_else(|| weights.projects.get(project?));
        let weight = weight.and_then(|weight| u16::try_from(*weight).ok()).unwrap_or(1);
        RequestFlow { tenant, member, class, weight }
    }

    fn project<'n>(&self, login: &'n str) -> Option<&'n str> {
        split_robot_login(login).filter(|_| self.is_robot).map(|(project, _)| project)
    }
}

/// Returns whether a request is a probe or a scrape, or comes from `zot doctor`.
pub(super) fn is_health_check(route: &Route, head: &Parts) -> bool {
    match route {
        Route::Live | Route::Ready | Route::Started | Route::Metrics => true,
        Route::Api(_) => head.uri.path() == "/zot/api/v1/admin/doctor",
        _ => false,
    }
}

/// Returns the class of a request. None is exempt: the health endpoints need no shared resource,
/// and the doctor exempts its own work.
pub(super) fn request_class(route: &Route, method: &Method) -> FlowClass {
    match route {
        Route::Base | Route::Token => FlowClass::Pull,
        Route::Manifest { .. } | Route::Blob { .. } | Route::Referrers { .. }
            if method.is_safe() =>
        {
            FlowClass::Pull
        }
        // Search queries are sent with POST.
        Route::Extension(_) => FlowClass::List,
        Route::Upload { .. } => FlowClass::Push,
        _ if method.is_safe() => FlowClass::List,
        _ => FlowClass::Push,
    }
}

#[cfg(test)]
mod tests {
    use zot_auth::CredentialKind;
    use zot_contract::CallSubject;

    use super::*;

    #[test]
    fn only_a_verified_robot_has_the_tenant_and_weight_of_its_project() {
        let weights = TenantWeights {
            projects: [("prod".to_owned(), 5)].into(),
            users: [("robot+prod+cd".to_owned(), 9)].into(),
        };
        let flow = |name: &str, method| {
            let who = Identity {
                subject: CallSubject::User(name.into()),
                method,
                ..Identity::anonymous()
            };
            let flow = RequestTenant::unverified([192, 0, 2, 1].into()).verify(
                &who,
                FlowClass::Pull,
                &weights,
            );
            (flow.tenant == FlowKey::of_project("prod"), flow.weight)
        };
        assert_eq!(flow("robot+prod+ci", CredentialKind::Robot), (true, 5));
        assert_eq!(flow("robot+prod+cd", CredentialKind::Robot), (true, 9));
        assert_eq!(flow("robot+prod+ci", CredentialKind::Certificate), (false, 1));
        assert_eq!(flow("prod", CredentialKind::Htpasswd), (false, 1));
    }

    #[test]
    fn only_the_requests_of_a_pull_have_its_class() {
        let blob = format!("/v2/app/blobs/sha256:{:064}", 0);
        for (method, path, class) in [
            (Method::POST, "/zot/auth/token", FlowClass::Pull),
            (Method::HEAD, "/v2/app/manifests/v1", FlowClass::Pull),
            (Method::GET, &blob, FlowClass::Pull),
            (Method::DELETE, &blob, FlowClass::Push),
            (Method::PUT, "/v2/app/manifests/v1", FlowClass::Push),
            (Method::POST, "/v2/app/blobs/uploads/", FlowClass::Push),
            (Method::GET, "/v2/app/tags/list", FlowClass::List),
            (Method::GET, "/v2/_catalog", FlowClass::List),
        ] {
            assert_eq!(
                request_class(&Route::parse(path).unwrap(), &method),
                class,
                "{method} {path}"
            );
        }
    }
}
