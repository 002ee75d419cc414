//! The permissions of the client that searches, in a form that outlives the request's head.

use std::sync::Arc;

use axum::http::request::Parts;
use zot_auth::{
    AuthService, ClientPeer, Identity,
    authn::AuthRequestParts,
    authz::{RepositoryAction, RequestedAction},
};
use zot_contract::UserName;
use zot_oci::{RepositoryName, Tag};
use zot_search::ReaderRights;

use crate::http::context::HandlerContext;

/// A client who searches.
pub(crate) struct SearcherRights {
    access: Arc<AuthService>,
    who: Identity,
    user: Option<UserName>,
    head: Arc<Parts>,
    peer: ClientPeer,
}

impl SearcherRights {
    pub(crate) fn of(call: &HandlerContext<'_>) -> Self {
        let who = call.permit.who.clone();
        Self {
            access: Arc::clone(call.access),
            user: who.user().and_then(|name| name.parse().ok()),
            who,
            head: Arc::clone(call.head),
            peer: call.permit.asked.peer.clone(),
        }
    }
}

/// A token for the catalog grants the names of repositories, and none of their images.
impl ReaderRights for SearcherRights {
    fn sees_everything(&self) -> bool {
        self.access.policy().reads_everything(&self.who)
    }

    fn sees(&self, repository: &RepositoryName) -> bool {
        self.access.policy().shows(&self.who, repository.as_str())
    }

    fn may_delete(&self, repository: &RepositoryName, tag: &Tag) -> bool {
        let asked = AuthRequestParts {
            method: &self.head.method,
            headers: &self.head.headers,
            peer: &self.peer,
        };
        let wish = RequestedAction {
            action: RepositoryAction::Delete,
            repository: repository.as_str(),
            reference: Some(tag.as_str()),
        };
        self.access.policy().decide(&self.who, &asked, &wish).is_granted()
    }

    fn user(&self) -> Option<&UserName> {
        self.user.as_ref()
    }
}
