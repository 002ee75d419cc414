//! The access log, one line per request. It is formatted by hand, because it has more lines than
//! everything else.

use std::fmt::Display;
use std::panic::Location;
use std::sync::Arc;
use std::time::Duration;

use super::level::{CurrentLevel, LogLevel};
use super::line::{JsonLine, with_buffer};
use super::secrets::{MASK, is_secret_header, masked_target};
use super::writer::LogWriter;

/// The maximum number of bytes of headers in one line. Later headers are omitted, and
/// `headersTruncated` is set.
const HEADERS_BYTES_MAX: usize = 16 * 1024;

/// A request and its response.
#[derive(Clone, Copy)]
pub struct AccessLine<'a> {
    /// The user, if known.
    pub username: Option<&'a str>,
    /// The address of the client with its port, as in zot's logs.
    pub client_ip: &'a dyn Display,
    /// The request's method.
    pub method: &'a str,
    /// Path and query; secret parameters are masked here.
    pub path: &'a str,
    /// The status of the response.
    pub status: u16,
    /// The time from the request's header to the end of the response.
    pub latency: Duration,
    /// The size of the response's body, in bytes.
    pub body_size: u64,
    /// The ID of the request, if it has one.
    pub request_id: Option<&'a str>,
    /// The ID of the trace that the request belongs to, if there is one.
    pub trace_id: Option<&'a str>,
    /// The parts of the latency. Only the line of a slow request has them.
    pub phases: RequestLatency,
}

/// Requests that take at least this long are slow.
const SLOW: Duration = Duration::from_secs(1);

/// The parts of a request's latency. The rest is the time for sending the response.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestLatency {
    /// Authentication and authorization.
    pub access: Duration,
    /// Waiting for the client's body.
    pub client: Duration,
    /// Waiting for the registry, until the response began.
    pub registry: Duration,
}

/// Writes the lines of requests. Clones are cheap.
#[derive(Clone)]
pub struct AccessLog(Option<(LogWriter, Arc<CurrentLevel>)>);

impl AccessLog {
    pub(super) fn new(writer: LogWriter, level: Arc<CurrentLevel>) -> Self {
        Self(Some((writer, level)))
    }

    /// Returns a log that writes nothing.
    pub const fn disabled() -> Self {
        Self(None)
    }

    /// Whether lines are written. They are not at levels above `info`.
    pub fn is_enabled(&self) -> bool {
        self.writer().is_some()
    }

    /// Writes the line of a request. The values of one header must follow each other. Secret ones
    /// are masked.
    #[track_caller]
    pub fn record<'h>(
        &self,
        request: &AccessLine<'_>,
        headers: impl IntoIterator<Item = (&'h str, &'h [u8])>,
    ) {
        let Some(writer) = self.writer() else { return };
        let caller = Location::caller();
        with_buffer(|buffer| {
            let mut line = JsonLine::begin(buffer, LogLevel::Info);
            write_request(&mut line, request);
            write_headers(&mut line, headers);
            writer.push(line.finish_at(caller));
        });
    }

    fn writer(&self) -> Option<&LogWriter> {
        self.0.as_ref().filter(|(_, level)| level.get() <= LogLevel::Info).map(|(writer, _)| writer)
    }
}

fn write_request(line: &mut JsonLine<'_>, request: &AccessLine<'_>) {
    let micros = request.latency.as_micros();
    let (millis, thousandths) = (micros / 1000, micros % 1000);
    line.raw(",\"message\":\"HTTP API\",\"module\":\"http\"");
    if let Some(username) = request.username {
        line.text("username", username);
    }
    line.raw(",\"component\":\"session\"");
    line.display("clientIP", request.client_ip);
    line.text("method", request.method);
    line.text("path", &masked_target(request.path));
    line.json("statusCode", request.status);
    line.display("latency", format_args!("{millis}.{thousandths:03}ms"));
    line.json("latencyMs", format_args!("{millis}.{thousandths:03}"));
    line.json("bodySize", request.body_size);
    if let Some(request_id) = request.request_id {
        line.text("requestId", request_id);
    }
    if let Some(trace_id) = request.trace_id {
        line.text("traceId", trace_id);
    }
    if request.latency >= SLOW {
        let RequestLatency { access, client, registry } = request.phases;
        let response = request.latency.saturating_sub(access + client + registry);
        for (name, part) in [
            ("accessMs", access),
            ("clientMs", client),
            ("registryMs", registry),
            ("answerMs", response),
        ] {
            line.json(name, part.as_millis());
        }
    }
}

fn write_headers<'h>(
    line: &mut JsonLine<'_>,
    headers: impl IntoIterator<Item = (&'h str, &'h [u8])>,
) {
    line.raw(",\"headers\":{");
    let limit = line.len() + HEADERS_BYTES_MAX;
    let mut previous: Option<&str> = None;
    let mut truncated = false;
    for (name, value) in headers {
        truncated = line.len() > limit;
        if truncated {
            break;
        }
        match previous.replace(name) {
            Some(same) if same == name => line.raw(","),
            Some(_) => {
                line.raw("],");
                open_header(line, name);
            }
            None => open_header(line, name),
        }
        write_header_value(line, name, value);
    }
    line.raw(if previous.is_some() { "]}" } else { "}" });
    if truncated {
        line.json("headersTruncated", true);
    }
}

fn open_header(line: &mut JsonLine<'_>, name: &str) {
    line.header_name(name);
    line.raw("[");
}

fn write_header_value(line: &mut JsonLine<'_>, name: &str, value: &[u8]) {
    if is_secret_header(name) {
        line.string(MASK);
    } else if value.contains(&b'=') && value.iter().any(|byte| matches!(byte, b'?' | b'#')) {
        // Headers such as `Referer` hold URLs, which may have secrets in their query.
        line.string(&masked_target(&String::from_utf8_lossy(value)));
    } else {
        line.bytes(value);
    }
}
