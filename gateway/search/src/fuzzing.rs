//! Entry points for `tests/fuzz`.

use std::sync::Arc;

use zot_contract::{CallContext, Registry, UserName};
use zot_oci::{RepositoryName, Tag};
use zot_trust::SignatureVerifier;

pub use crate::files::fuzzing::compare;
use crate::{GraphqlQuery, GraphqlResponse, ImageSearch, ReaderRights, SearchedRegistry};

/// A search without images, for a reader who sees everything.
#[derive(Debug)]
pub struct EmptySearch(Arc<ImageSearch>);

struct Anyone;

impl ReaderRights for Anyone {
    fn sees_everything(&self) -> bool {
        true
    }

    fn sees(&self, _: &RepositoryName) -> bool {
        true
    }

    fn may_delete(&self, _: &RepositoryName, _: &Tag) -> bool {
        false
    }

    fn user(&self) -> Option<&UserName> {
        None
    }
}

impl EmptySearch {
    /// A search that does not follow its registry.
    pub fn new(registry: Arc<dyn Registry>) -> Self {
        let search = ImageSearch::new(SearchedRegistry {
            registry,
            context: Box::new(|_| CallContext::internal()),
            trust: SignatureVerifier::new(Vec::new()),
            are_scanned: true,
        });
        search.note_progress(Some(0));
        Self(search)
    }

    /// Parses, validates and executes a query.
    pub async fn execute(&self, query: GraphqlQuery) -> GraphqlResponse {
        self.0.execute_query(query, Arc::new(Anyone)).await
    }
}
