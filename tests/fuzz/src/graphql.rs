//! Queries of the search API.

use std::sync::{Arc, LazyLock};

use tokio::runtime::{Builder, Runtime};
use zot_contract::MemoryRegistry;
use zot_search::{GraphqlOutcome, GraphqlQuery, fuzzing::EmptySearch};

use crate::requests::first_line;

static RUNTIME: LazyLock<Option<Runtime>> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().ok());

static SEARCH: LazyLock<EmptySearch> =
    LazyLock::new(|| EmptySearch::new(Arc::new(MemoryRegistry::default())));

/// Variables as JSON in the first line, and a query in the others. The query goes through the cost
/// check, the parser, validation and execution.
pub(crate) fn query(input: &[u8]) {
    let (Some(runtime), Some((variables, query))) = (&*RUNTIME, first_line(input)) else { return };
    let query = GraphqlQuery {
        query: String::from_utf8_lossy(query).into_owned(),
        operation_name: None,
        variables: serde_json::from_slice(variables).unwrap_or_default(),
    };
    let response = runtime.block_on(SEARCH.execute(query));
    assert_ne!(response.outcome, GraphqlOutcome::Unavailable);
    let json = serde_json::from_slice::<serde_json::Value>(&response.json).unwrap_or_default();
    assert!(json.get("data").is_some(), "the response is not valid JSON");
}
