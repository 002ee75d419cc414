//! Finds the routes of `storage.subPaths` on which the running processes disagree.

use std::collections::BTreeMap;

use zot_ports::writers::ProcessAddress;

use super::{StoreRoutes, heartbeat::Heartbeat};

/// Another process keeps the repositories of a route in another store, so a push to either process
/// would be invisible to the other.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "`storage.subPaths` has another store for `{route}` here than in {other}: give all nodes the same routes"
)]
pub struct RouteDispute {
    route: String,
    other: ProcessAddress,
    /// Whether this process served the route before the dispute. Then its store has the images.
    pub is_established: bool,
}

/// The disputes by their routes.
pub(super) type RouteDisputes = BTreeMap<String, RouteDispute>;

/// Compares this process's routes with those of the `others`, and logs what changed since `before`.
pub(super) fn find_disputes<'a>(
    own: Option<&StoreRoutes>,
    others: impl Iterator<Item = &'a Heartbeat>,
    before: &RouteDisputes,
    was_serving: bool,
) -> RouteDisputes {
    let mut disputes = RouteDisputes::new();
    let Some(own) = own else { return disputes };
    for other in others {
        let Some(theirs) = &other.routes else { continue };
        let routes = own.keys().chain(theirs.keys());
        for route in routes.filter(|route| own.get(*route) != theirs.get(*route)) {
            let is_established = before.get(route).map_or(was_serving, |it| it.is_established);
            let dispute =
                RouteDispute { route: route.clone(), other: other.address.clone(), is_established };
            disputes.insert(route.clone(), dispute);
        }
    }
    for (route, dispute) in disputes.iter().filter(|(route, _)| !before.contains_key(*route)) {
        let refused = if dispute.is_established { "changes to" } else { "all requests for" };
        tracing::warn!(route, "{dispute}. Until then, {refused} its repositories get 503");
    }
    for route in before.keys().filter(|route| !disputes.contains_key(*route)) {
        tracing::info!(route, "all running nodes have the same store for `{route}`: serving it");
    }
    disputes
}
