//! Hands a client over to the service that manages projects.

use std::sync::Arc;

use zot_auth::Identity;
use zot_cluster::{ClaimSealer, GrantedActions, GrantedRights};
use zot_contract::{CallContext, Registry};
use zot_project_service::{FileSettings, NodeAccess, ProjectCaller, ProjectService};

use super::client_rights::ClientRights;
use crate::internal_context::internal_for;

/// The service for one request. It checks the client's permissions itself, so its calls are the
/// gateway's own.
pub(crate) fn project_service(
    registry: &Arc<dyn Registry>,
    claims: Option<&Arc<ClaimSealer>>,
    file: &FileSettings,
    permit: &ClientRights<'_>,
    cx: &CallContext,
) -> ProjectService {
    let claims = claims.cloned();
    let contexts = move |access: NodeAccess<'_>| {
        internal_for(claims.as_deref(), || match access {
            NodeAccess::Catalog => GrantedRights::Catalog,
            NodeAccess::Webhooks => GrantedRights::Users,
            NodeAccess::Repository(name) => GrantedRights::Repository {
                name: name.to_string(),
                acts: GrantedActions { read: true, ..GrantedActions::default() },
                from: None,
            },
        })
    };
    let caller = |identity: Identity| {
        // An administrator can grant permanent access too, so a stale group makes none.
        let (policy, confirmed) = (permit.access.policy(), identity.with_confirmed_groups());
        ProjectCaller {
            identity,
            is_admin: policy.is_admin(&confirmed, &permit.asked),
            may_administer: policy.may_administer(&confirmed, &permit.asked),
            request: cx.request.to_string(),
        }
    };
    ProjectService {
        directory: permit.access.projects().clone(),
        registry: Arc::clone(registry),
        contexts: Arc::new(contexts),
        file: file.clone(),
        caller: caller(permit.who.clone()),
        writer: permit.who.with_recent_groups().map(caller),
    }
}
