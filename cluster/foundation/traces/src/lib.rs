//! The spans of a request, in every process that works on it.
//!
//! The gateway begins a trace, or continues that of the client, and decides whether it is recorded.
//! Every later span follows its parent's decision. So requests that are not recorded cost next to
//! nothing, and without [`record`] none is.

use std::{
    borrow::Cow,
    cell::Cell,
    hash::{BuildHasher as _, RandomState},
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use futures::future::Either;
use opentelemetry::{
    Context, KeyValue, Value, global,
    trace::{
        FutureExt as _, SpanContext, SpanId, SpanKind, Status, TraceContextExt as _, TraceFlags,
        TraceId, TraceState, Tracer as _,
    },
};

/// The name of this binary's tracer.
const TRACER: &str = "zot";

static IS_RECORDING: AtomicBool = AtomicBool::new(false);

/// The share of the traces that begin here and are recorded, of [`ALL`].
static SHARE: AtomicU64 = AtomicU64::new(ALL);
const ALL: u64 = 1 << 32;

/// Records spans from now on. The global provider of tracers must be set, and its sampler decides
/// about each trace. With a `share`, only so many of the traces that begin here get to it: that
/// costs other requests less.
pub fn record(share: Option<f64>) {
    SHARE.store((share.unwrap_or(1.0).clamp(0.0, 1.0) * ALL as f64) as u64, Ordering::Relaxed);
    IS_RECORDING.store(true, Ordering::Relaxed);
}

/// Whether the next trace that begins here is among those that are recorded.
fn is_chosen() -> bool {
    thread_local! {
        static RANDOM: Cell<u64> = Cell::new(RandomState::new().hash_one(0));
    }
    let share = SHARE.load(Ordering::Relaxed);
    share == ALL
        || RANDOM.with(|random| {
            // A linear congruential generator; its upper half is random enough to choose by.
            random.set(
                random
                    .get()
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1_442_695_040_888_963_407),
            );
            random.get() >> 32 < share
        })
}

/// A part of the work on a request. It ends when it is dropped.
#[derive(Debug, Default)]
pub struct RequestSpan(Option<Context>);

/// Keeps the current span for `work` that is spawned as a task of its own.
pub fn carry<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
    if IS_RECORDING.load(Ordering::Relaxed) {
        Either::Left(work.with_current_context())
    } else {
        Either::Right(work)
    }
}

impl RequestSpan {
    /// Begins the work on the request of a client, which may have sent a `traceparent`. The sampler
    /// decides whether it is recorded.
    pub fn begin(name: &'static str, parent: Option<&str>) -> Self {
        if !IS_RECORDING.load(Ordering::Relaxed) {
            return Self::default();
        }
        let parent = parent.and_then(remote);
        if parent.is_none() && !is_chosen() {
            return Self::default();
        }
        let parent = parent
            .map_or_else(Context::new, |parent| Context::new().with_remote_span_context(parent));
        Self::start(name.into(), SpanKind::Server, &parent)
    }

    /// Begins the work on a call of another process of the cluster. It is recorded if the caller's
    /// span is.
    pub fn join(name: impl FnOnce() -> String, parent: Option<&str>) -> Self {
        let parent = parent.filter(|_| IS_RECORDING.load(Ordering::Relaxed)).and_then(remote);
        match parent.filter(SpanContext::is_sampled) {
            Some(parent) => Self::start(
                name().into(),
                SpanKind::Server,
                &Context::new().with_remote_span_context(parent),
            ),
            None => Self::default(),
        }
    }

    /// Begins a call to another service. It is recorded if the current span is.
    pub fn call(name: impl FnOnce() -> String) -> Self {
        if !IS_RECORDING.load(Ordering::Relaxed)
            || !Context::map_current(|current| current.span().span_context().is_sampled())
        {
            return Self::default();
        }
        Self::start(name().into(), SpanKind::Client, &Context::current())
    }

    fn start(name: Cow<'static, str>, kind: SpanKind, parent: &Context) -> Self {
        let tracer = global::tracer(TRACER);
        let span = tracer.span_builder(name).with_kind(kind).start_with_context(&tracer, parent);
        let context = parent.with_span(span);
        let is_sampled = context.span().span_context().is_sampled();
        Self(is_sampled.then_some(context))
    }

    /// Whether it is recorded.
    pub fn is_recorded(&self) -> bool {
        self.0.is_some()
    }

    /// Makes the spans that begin during `work` children of this one.
    pub fn cover<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        match &self.0 {
            Some(context) => Either::Left(work.with_context(context.clone())),
            None => Either::Right(work),
        }
    }

    /// Changes the name.
    pub fn rename(&self, name: impl FnOnce() -> String) {
        if let Some(context) = &self.0 {
            context.span().update_name(name());
        }
    }

    /// Adds an attribute.
    pub fn set(&self, key: &'static str, value: impl Into<Value>) {
        if let Some(context) = &self.0 {
            context.span().set_attribute(KeyValue::new(key, value));
        }
    }

    /// Marks the work as failed.
    pub fn fail(&self, error: impl FnOnce() -> String) {
        if let Some(context) = &self.0 {
            context.span().set_status(Status::error(error()));
        }
    }

    /// The `traceparent` for calls that belong to this span.
    pub fn traceparent(&self) -> Option<String> {
        let span = self.0.as_ref()?.span().span_context().clone();
        Some(format!(
            "00-{}-{}-{:02x}",
            span.trace_id(),
            span.span_id(),
            span.trace_flags().to_u8()
        ))
    }
}

impl Drop for RequestSpan {
    fn drop(&mut self) {
        if let Some(context) = &self.0 {
            context.span().end();
        }
    }
}

/// Parses a `traceparent` (W3C Trace Context).
fn remote(traceparent: &str) -> Option<SpanContext> {
    let mut fields = traceparent.split('-').skip(1);
    let trace = TraceId::from_hex(fields.next()?).ok()?;
    let span = SpanId::from_hex(fields.next()?).ok()?;
    let flags = TraceFlags::new(u8::from_str_radix(fields.next()?, 16).ok()?);
    Some(SpanContext::new(trace, span, flags, true, TraceState::default()))
        .filter(SpanContext::is_valid)
}

#[cfg(test)]
mod tests {
    use opentelemetry_sdk::trace::{InMemorySpanExporter, Sampler, SdkTracerProvider, SpanData};

    use super::*;

    const SAMPLED: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    const IGNORED: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";

    #[tokio::test]
    async fn a_request_is_one_trace_or_none() {
        assert!(!RequestSpan::begin("too early", Some(SAMPLED)).is_recorded());
        let exporter = InMemorySpanExporter::default();
        let sampler = Sampler::ParentBased(Box::new(Sampler::AlwaysOff));
        global::set_tracer_provider(
            SdkTracerProvider::builder()
                .with_simple_exporter(exporter.clone())
                .with_sampler(sampler)
                .build(),
        );
        record(None);
        for parent in [None, Some(IGNORED), Some("nonsense")] {
            let gateway = RequestSpan::begin("gateway", parent);
            assert!(!gateway.is_recorded() && gateway.traceparent().is_none());
            assert!(
                !gateway
                    .cover(async { RequestSpan::call(|| "store".to_owned()).is_recorded() })
                    .await
            );
            assert!(!RequestSpan::join(|| "node".to_owned(), parent).is_recorded());
        }
        let gateway = RequestSpan::begin("gateway", Some(SAMPLED));
        let node = RequestSpan::join(|| "node".to_owned(), gateway.traceparent().as_deref());
        let call =
            async { RequestSpan::call(|| "store".to_owned()).fail(|| "it is away".to_owned()) };
        node.cover(async { tokio::spawn(carry(call)).await.unwrap() }).await;
        drop((node, gateway));
        let spans = exporter.get_finished_spans().unwrap();
        let [store, node, gateway]: [SpanData; 3] = spans.try_into().unwrap();
        let trace = remote(SAMPLED).unwrap().trace_id();
        assert!([&store, &node, &gateway].iter().all(|span| span.span_context.trace_id() == trace));
        assert_eq!(
            (store.parent_span_id, node.parent_span_id),
            (node.span_context.span_id(), gateway.span_context.span_id())
        );
        assert_eq!((store.name.as_ref(), store.status), ("store", Status::error("it is away")));
        record(Some(0.25));
        let chosen = (0..100_000).filter(|_| is_chosen()).count();
        assert!((24_000..26_000).contains(&chosen), "{chosen}");
        record(Some(1.0));
        assert!((0..1000).all(|_| is_chosen()));
    }
}
