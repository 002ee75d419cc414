//! Converts events of `tracing` to log lines: the message, the fields of its spans, its own fields,
//! and its place in the code.

use std::sync::{Arc, OnceLock};

use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

use super::audit::{AUDITED, AUDITED_ONLY};
use super::fields::{EventFields, FieldVisitor, MessageVisitor, SpanFields, field_name};
use super::level::{CurrentLevel, LogLevel};
use super::line::{JsonLine, with_buffer};
use super::writer::LogWriter;

/// Formats each event into a line and queues it.
pub(super) struct JsonLayer {
    writer: LogWriter,
    level: Arc<CurrentLevel>,
    audit: Arc<OnceLock<LogWriter>>,
}

impl JsonLayer {
    pub(super) fn new(
        writer: LogWriter,
        level: Arc<CurrentLevel>,
        audit: Arc<OnceLock<LogWriter>>,
    ) -> Self {
        Self { writer, level, audit }
    }

    /// Whether the log gets an event.
    fn logs(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() != AUDITED_ONLY && self.level.allows(metadata)
    }

    /// The audit log, if it gets an event.
    fn audit(&self, metadata: &Metadata<'_>) -> Option<&LogWriter> {
        self.audit.get().filter(|_| [AUDITED, AUDITED_ONLY].contains(&metadata.target()))
    }

    fn takes(&self, metadata: &Metadata<'_>) -> bool {
        self.logs(metadata) || self.audit(metadata).is_some()
    }
}

impl<S> Layer<S> for JsonLayer
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        if self.takes(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.takes(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level.most_verbose())
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let mut fields = SpanFields::default();
        attributes.record(&mut FieldVisitor(&mut fields));
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<SpanFields>()
        {
            values.record(&mut FieldVisitor(fields));
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let metadata = event.metadata();
        with_buffer(|buffer| {
            let mut line = JsonLine::begin(buffer, LogLevel::of(metadata.level()));
            MessageVisitor::write(&mut line, event);
            write_context(&mut line, event, &context);
            event.record(&mut FieldVisitor(&mut EventFields(&mut line)));
            let line =
                line.finish(metadata.file().unwrap_or("unknown"), metadata.line().unwrap_or(0));
            if self.logs(metadata) {
                self.writer.push(line);
            }
            if let Some(audit) = self.audit(metadata) {
                audit.push(line);
            }
        });
    }
}

/// Writes the fields of all spans, the outermost first. If a name repeats, only the value nearest
/// to the event is written.
fn write_context<S>(line: &mut JsonLine<'_>, event: &Event<'_>, context: &Context<'_, S>)
where
    S: Subscriber + for<'a> LookupSpan<'a>,
{
    let Some(scope) = context.event_scope(event) else { return };
    let mut nearer: Vec<&'static str> =
        event.metadata().fields().iter().map(|field| field.name()).collect();
    let mut kept = Vec::new();
    for span in scope {
        let extensions = span.extensions();
        let Some(SpanFields(fields)) = extensions.get::<SpanFields>() else {
            continue;
        };
        for (name, json) in fields.iter().rev() {
            if !nearer.contains(name) {
                nearer.push(name);
                kept.push((*name, json.clone()));
            }
        }
    }
    for (name, json) in kept.iter().rev() {
        line.key(field_name(name));
        line.raw(json);
    }
}
