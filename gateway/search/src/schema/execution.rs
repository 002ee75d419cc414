//! Executes a query on blocking threads, within its budget, for as long as its client waits.

use std::{
    future::pending,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use async_graphql::{
    QueryPathSegment, Request, Response, ServerError, ServerResult, Value, Variables,
    extensions::{Extension, ExtensionContext, ExtensionFactory, NextResolve, ResolveInfo},
};
use futures::{FutureExt as _, future::BoxFuture};
use serde_json::json;
use tokio::{sync::Notify, time::timeout};
use tokio_util::task::AbortOnDropHandle;
use zot_macros::boxed;
use zot_runtime::tasks::spawn;

use super::{
    GraphqlContext, GraphqlOutcome, GraphqlQuery, GraphqlResponse,
    budget::{QueryBudget, QueryStopped},
    cost,
};
use crate::{ImageSearch, SearchUnavailable, find::ReaderRights, workers::SearchWorkers};

/// The longest time for a query. One for vulnerabilities may wait 32 seconds for two scans.
const TIME_MAX: Duration = Duration::from_secs(60);

/// The maximum number of errors that a response lists.
const ERRORS_MAX: usize = 100;

/// The size that is counted for any value, without the content of a string.
const VALUE_BYTES: usize = 3;

impl ImageSearch {
    /// Executes a query over what the reader may see. Dropping the future stops the work.
    #[boxed]
    pub async fn execute_query(
        self: &Arc<Self>,
        query: GraphqlQuery,
        reader: Arc<dyn ReaderRights>,
    ) -> GraphqlResponse {
        self.acknowledged.wait_until_indexed().await;
        let budget = CancelOnDrop(Arc::new(self.query_memory.budget()));
        let context = GraphqlContext::new(Arc::clone(self), reader, Arc::clone(&budget.0));
        let executed = poll_on_workers(&self.workers, execute(query, context).boxed(), &budget.0);
        let executed = timeout(TIME_MAX, executed).await;
        executed.unwrap_or(Err(QueryStopped::Timeout(TIME_MAX.as_secs()))).unwrap_or_else(refusal)
    }
}

struct CancelOnDrop(Arc<QueryBudget>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

fn refusal(stopped: QueryStopped) -> GraphqlResponse {
    let outcome = match stopped {
        QueryStopped::Response(_) | QueryStopped::Loaded(_) => GraphqlOutcome::Invalid,
        QueryStopped::Overloaded | QueryStopped::Timeout(_) | QueryStopped::Cancelled => {
            GraphqlOutcome::Unavailable
        }
    };
    let json = json!({ "data": null, "errors": [{ "message": stopped.to_string() }] });
    GraphqlResponse { outcome, json: json.to_string().into() }
}

async fn execute(
    query: GraphqlQuery,
    context: GraphqlContext,
) -> Result<GraphqlResponse, QueryStopped> {
    let (schema, budget) = (context.search.schema.clone(), Arc::clone(&context.budget));
    let variables = Variables::from_json(query.variables);
    let mut response = match cost::parse(&query.query, &variables) {
        Ok(parsed) => {
            if parsed.repeats_fields {
                budget.set_repeats_fields();
            }
            let mut request = Request::new(query.query).variables(variables).data(context);
            request.operation_name = query.operation_name.filter(|name| !name.is_empty());
            request.set_parsed_query(parsed.document);
            schema.execute(request).await
        }
        Err(error) => Response::from_errors(vec![error]),
    };
    let errors = &mut response.errors;
    let is_invalid = !errors.is_empty() && errors.iter().all(|error| error.path.is_empty());
    if errors.len() > ERRORS_MAX {
        let more = errors.drain(ERRORS_MAX..).len();
        errors.push(ServerError::new(format!("{more} more errors are not listed"), None));
    }
    let mut json = b"{\"data\":".to_vec();
    write_json(&mut json, response.data);
    if !response.errors.is_empty() {
        json.extend(b",\"errors\":");
        write_serialized(&mut json, &response.errors);
    }
    json.push(b'}');
    let outcome = if is_invalid { GraphqlOutcome::Invalid } else { GraphqlOutcome::Executed };
    Ok(GraphqlResponse { outcome, json: budget.finish(json)? })
}

/// Runs a future whose polls may take long, each as one job. It holds no thread while it
/// waits. It must do its I/O in [`spawned`] tasks.
async fn poll_on_workers<T: Send + 'static>(
    workers: &SearchWorkers,
    mut future: BoxFuture<'static, Result<T, QueryStopped>>,
    budget: &Arc<QueryBudget>,
) -> Result<T, QueryStopped> {
    let woken = Arc::new(WakeNotifier(Notify::new()));
    loop {
        let (waker, budget) = (Waker::from(Arc::clone(&woken)), Arc::clone(budget));
        let polled =
            workers.run(move || match future.poll_unpin(&mut Context::from_waker(&waker)) {
                Poll::Ready(output) => output.map(PollOutcome::Ready),
                Poll::Pending => budget.check().map(|()| PollOutcome::Pending(future)),
            });
        future = match polled.await.ok_or(QueryStopped::Cancelled)?? {
            PollOutcome::Ready(output) => return Ok(output),
            PollOutcome::Pending(future) => future,
        };
        woken.0.notified().await;
    }
}

enum PollOutcome<T, F> {
    Ready(T),
    Pending(F),
}

struct WakeNotifier(Notify);

impl Wake for WakeNotifier {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs a resolver's I/O as a task that ends with the query. The query itself is not polled while
/// it waits for a thread, so it must not hold a database connection or a place in a queue.
pub(super) async fn spawned<T: Send + 'static>(
    io: impl Future<Output = super::Result<T>> + Send + 'static,
) -> super::Result<T> {
    AbortOnDropHandle::new(spawn(io)).await.map_err(|_| SearchUnavailable::Interrupted)?
}

/// Counts each value of a response while it is resolved.
pub(super) struct ResponseMeter;

impl ExtensionFactory for ResponseMeter {
    fn create(&self) -> Arc<dyn Extension> {
        Arc::new(Self)
    }
}

#[async_trait::async_trait]
impl Extension for ResponseMeter {
    async fn resolve(
        &self,
        context: &ExtensionContext<'_>,
        info: ResolveInfo<'_>,
        next: NextResolve<'_>,
    ) -> ServerResult<Option<Value>> {
        let Some(GraphqlContext { budget, .. }) = context.data_opt() else {
            return next.run(context, info).await;
        };
        // After an error the library would go on with all other fields, and keep an error for each.
        // So a stopped query makes no progress until `poll_on_workers` drops it.
        if budget.add_response(VALUE_BYTES).is_err() {
            return pending().await;
        }
        let is_list_item = matches!(info.path_node.segment, QueryPathSegment::Index(_));
        let value = next.run(context, info).await?;
        if budget.add_response(value.as_ref().map_or(0, own_bytes)).is_err() {
            return pending().await;
        }
        Ok(match value {
            // JSON takes a fraction of a value's memory, but repeated fields have to be merged.
            Some(object @ Value::Object(_)) if is_list_item && !budget.repeats_fields() => {
                let mut json = Vec::new();
                write_json(&mut json, object);
                Some(Value::Binary(json.into_boxed_slice().into()))
            }
            value => value,
        })
    }
}

/// The size of a value as JSON, without the values in it.
fn own_bytes(value: &Value) -> usize {
    let escaped = |byte: u8| match byte {
        ..b' ' => 6,
        b'"' | b'\\' => 2,
        _ => 1,
    };
    match value {
        Value::String(text) => text.bytes().map(escaped).sum(),
        Value::Object(fields) => fields.keys().map(|key| key.len() + "\"\":".len()).sum(),
        _ => 0,
    }
}

/// Writes a value as JSON. The schema has no binary type, so binary values are JSON already.
fn write_json(json: &mut Vec<u8>, value: Value) {
    match value {
        Value::Binary(written) => json.extend_from_slice(&written),
        Value::List(items) => {
            json.push(b'[');
            for (index, item) in items.into_iter().enumerate() {
                json.extend((index > 0).then_some(b','));
                write_json(json, item);
            }
            json.push(b']');
        }
        Value::Object(fields) => {
            json.push(b'{');
            for (index, (key, value)) in fields.into_iter().enumerate() {
                json.extend((index > 0).then_some(b','));
                write_serialized(json, &key);
                json.push(b':');
                write_json(json, value);
            }
            json.push(b'}');
        }
        scalar => write_serialized(json, &scalar),
    }
}

fn write_serialized(json: &mut Vec<u8>, value: &impl serde::Serialize) {
    // Scalars and errors always serialize, and writing to memory does not fail.
    let _ = serde_json::to_writer(json, value);
}
