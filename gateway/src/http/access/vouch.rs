//! Creates the signed claims that state to nodes what the gateway has authorized: one for each
//! request, and one for the gateway's own requests.

use axum::http::request::Parts;
use zot_auth::authz::RepositoryAction;
use zot_cluster::{ClaimSealer, GrantedActions, GrantedRights};
use zot_contract::SealedClaim;
use zot_oci::RepositoryName;

use super::client_rights::ClientRights;
use crate::http::{
    route::{AccessRequirement, Route},
    uri::query::QueryParameters,
};

/// The signed claim for a permitted request; nothing for requests that need no node.
pub(crate) fn claim(
    sealer: &ClaimSealer,
    permit: &ClientRights<'_>,
    route: &Route,
    requirement: &AccessRequirement<'_>,
    head: &Parts,
) -> Option<SealedClaim> {
    let grants = match requirement {
        AccessRequirement::Repository { repository, reference, any_of } => {
            let may =
                |action| any_of.contains(&action) && permit.may(action, repository, *reference);
            let acts = GrantedActions {
                read: may(RepositoryAction::Read),
                create: may(RepositoryAction::Create),
                update: may(RepositoryAction::Update),
                delete: may(RepositoryAction::Delete),
            };
            GrantedRights::Repository {
                name: repository.to_string(),
                acts,
                from: mount_source(permit, head),
            }
        }
        AccessRequirement::AdministrativeChange => GrantedRights::Repository {
            name: route.repository()?.to_string(),
            acts: GrantedActions { update: true, ..GrantedActions::default() },
            from: None,
        },
        AccessRequirement::Listing => GrantedRights::Catalog,
        AccessRequirement::Nothing
        | AccessRequirement::Guest
        | AccessRequirement::Ping
        | AccessRequirement::Known
        | AccessRequirement::Search
        | AccessRequirement::Administrator
        | AccessRequirement::Metrics
        | AccessRequirement::AdminPolicy(_)
        | AccessRequirement::NoSuchMethod => return None,
    };
    Some(SealedClaim::new(sealer.seal(permit.who.subject.name(), grants)))
}

/// The source of a mount, if the client may read it.
fn mount_source(permit: &ClientRights<'_>, head: &Parts) -> Option<String> {
    let query = QueryParameters::parse(head.uri.query()).ok()?;
    query.one("mount").ok()??;
    let from: RepositoryName = query.one("from").ok()??.parse().ok()?;
    permit.may_read(&from).then(|| from.to_string())
}
