//! Writes the fields of events and spans into log lines.

use std::error::Error;
use std::fmt::{self, Display};

use tracing::Event;
use tracing::field::{Field, Visit};

use super::chain::chain;
use super::line::{JsonLine, json_string};
use super::secrets::{MASK, is_secret_field};

const MESSAGE: &str = "message";

/// Returns the key of a field in the line. Names that every line uses itself get an underscore.
pub(super) fn field_name(name: &'static str) -> &'static str {
    match name {
        "time" => "time_",
        "level" => "level_",
        "caller" => "caller_",
        _ => name.strip_prefix("r#").unwrap_or(name),
    }
}

/// Writes the message of an event, which precedes all fields.
pub(super) struct MessageVisitor<'l, 'b> {
    line: &'l mut JsonLine<'b>,
    found: bool,
}

impl<'l, 'b> MessageVisitor<'l, 'b> {
    pub(super) fn write(line: &'l mut JsonLine<'b>, event: &Event<'_>) {
        let mut message = Self { line, found: false };
        event.record(&mut message);
        if !message.found {
            message.line.text(MESSAGE, "");
        }
    }
}

impl Visit for MessageVisitor<'_, '_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == MESSAGE && !self.found {
            self.found = true;
            self.line.display(MESSAGE, format_args!("{value:?}"));
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }
}

/// Receives the values of fields.
pub(super) trait FieldReceiver {
    /// Receives a value whose `Display` is JSON.
    fn json(&mut self, name: &'static str, value: &dyn Display);
    /// Receives a value whose `Display` is text.
    fn text(&mut self, name: &'static str, value: &dyn Display);
}

/// Writes an event's fields into its line.
pub(super) struct EventFields<'l, 'b>(pub(super) &'l mut JsonLine<'b>);

impl FieldReceiver for EventFields<'_, '_> {
    fn json(&mut self, name: &'static str, value: &dyn Display) {
        self.0.json(field_name(name), value);
    }

    fn text(&mut self, name: &'static str, value: &dyn Display) {
        self.0.display(field_name(name), value);
    }
}

/// The fields of a span with their values as JSON, for the lines inside the span.
#[derive(Default)]
pub(super) struct SpanFields(pub(super) Vec<(&'static str, String)>);

impl SpanFields {
    fn set(&mut self, name: &'static str, json: String) {
        self.0.retain(|(known, _)| *known != name);
        self.0.push((name, json));
    }
}

impl FieldReceiver for SpanFields {
    fn json(&mut self, name: &'static str, value: &dyn Display) {
        self.set(name, value.to_string());
    }

    fn text(&mut self, name: &'static str, value: &dyn Display) {
        self.set(name, json_string(value));
    }
}

/// Passes the typed values of `tracing` to [`FieldReceiver`]. It omits the message and masks
/// secrets.
pub(super) struct FieldVisitor<'f, F>(pub(super) &'f mut F);

impl<F: FieldReceiver> FieldVisitor<'_, F> {
    fn json(&mut self, field: &Field, value: &dyn Display) {
        match field.name() {
            MESSAGE => {}
            name if is_secret_field(name) => self.0.text(name, &MASK),
            name => self.0.json(name, value),
        }
    }

    fn text(&mut self, field: &Field, value: &dyn Display) {
        match field.name() {
            MESSAGE => {}
            name if is_secret_field(name) => self.0.text(name, &MASK),
            name => self.0.text(name, value),
        }
    }
}

impl<F: FieldReceiver> Visit for FieldVisitor<'_, F> {
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.json(field, &value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.json(field, &value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.json(field, &value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        // JSON has no infinities.
        if value.is_finite() { self.json(field, &value) } else { self.text(field, &value) }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.text(field, &value);
    }

    fn record_error(&mut self, field: &Field, value: &(dyn Error + 'static)) {
        self.text(field, &chain(value));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.text(field, &format_args!("{value:?}"));
    }
}
