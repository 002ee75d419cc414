//! The repositories that a page of the web UI may show.

use std::sync::Arc;

use zot_contract::UserName;
use zot_oci::{RepositoryName, Tag};
use zot_search::ReaderRights;

use crate::http::{context::HandlerContext, route::PageRoute, search::SearcherRights};

/// The permissions of the client of a page. Pages of images link to related images, so a client
/// that may not enumerate repositories sees only the one in the page's address.
pub(super) fn page_reader(call: &HandlerContext<'_>, route: &PageRoute) -> Arc<dyn ReaderRights> {
    let rights = SearcherRights::of(call);
    if call.permit.may_enumerate() {
        return Arc::new(rights);
    }
    let name = match route {
        PageRoute::Repository(name) | PageRoute::Image(name, _) => name.parse().ok(),
        _ => None,
    };
    Arc::new(SingleRepository { name, rights })
}

struct SingleRepository {
    name: Option<RepositoryName>,
    rights: SearcherRights,
}

impl ReaderRights for SingleRepository {
    fn sees_everything(&self) -> bool {
        false
    }

    fn sees(&self, repository: &RepositoryName) -> bool {
        self.name.as_ref() == Some(repository) && self.rights.sees(repository)
    }

    fn may_delete(&self, repository: &RepositoryName, tag: &Tag) -> bool {
        self.rights.may_delete(repository, tag)
    }

    fn user(&self) -> Option<&UserName> {
        self.rights.user()
    }
}
