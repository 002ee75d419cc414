//! Creates a trace span for every call from a gateway or another node.

use std::sync::Arc;

use zot_contract::{CallContext, Registry, RegistryCall, RegistryGate, Result, TraceParent, Work};
use zot_traces::RequestSpan;

/// A registry whose calls are spans of the trace that they belong to.
#[derive(Debug)]
pub(crate) struct TracedRegistry(Arc<dyn Registry>);

impl TracedRegistry {
    pub(crate) fn new(registry: Arc<dyn Registry>) -> Self {
        Self(registry)
    }
}

impl RegistryGate for TracedRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.0)
    }

    fn accompany<'w, T: Send + 'w>(
        &self,
        cx: &CallContext,
        call: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        let span = RequestSpan::join(
            || call.method.name().to_owned(),
            cx.trace.as_ref().map(TraceParent::as_str),
        );
        if !span.is_recorded() {
            return work;
        }
        if let Some(repository) = call.scope.repository() {
            span.set("zot.repository", repository.to_string());
        }
        Box::pin(async move {
            let done = span.cover(work).await;
            if let Err(error) = &done {
                span.fail(|| error.to_string());
            }
            done
        })
    }
}
