//! `extensions.traces`: request traces, exported with OTLP.
//!
//! OpenTelemetry's standard environment variables supply what the configuration omits. Those for
//! the exporter are read here, and the library reads the others.

use std::env;
use std::path::PathBuf;
use std::time::Duration;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::word::words;

/// The beginnings of the names of variables about sending. Those for traces alone count before
/// those for everything.
const EXPORTER: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"];

/// The path of traces below the address of a collector that speaks HTTP.
const HTTP_PATH: &str = "/v1/traces";

/// The longest wait for the collector if no variable says another one.
const TIMEOUT: Duration = Duration::from_secs(10);

section! {
    /// OpenTelemetry tracing.
    pub struct TracesConfig {
        /// Whether traces are recorded.
        "enable" => enable: bool = true;
        /// URL of the collector; `OTEL_EXPORTER_OTLP_ENDPOINT` or localhost if absent.
        "endpoint" => endpoint: Option<String> = None;
        /// Protocol of the collector; `OTEL_EXPORTER_OTLP_PROTOCOL` or gRPC if absent.
        "protocol" => protocol: Option<TracesProtocol> = None;
        /// Fraction of requests that are sampled, from 0 to 1, unless the client has decided;
        /// `OTEL_TRACES_SAMPLER` or all if absent.
        "sampling" => sampling: Option<f64> = None;
    }
}

words! {
    /// A form of OpenTelemetry's protocol.
    pub enum TracesProtocol {
        /// gRPC, usually on port 4317.
        "grpc" => Grpc,
        /// HTTP, usually on port 4318.
        "http" or "http/protobuf" => Http,
    }
}

/// The receiver of traces, by the configuration and the variables of OpenTelemetry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceCollector {
    /// Its protocol.
    pub protocol: TracesProtocol,
    /// Its whole URL; the usual port of this machine if absent.
    pub endpoint: Option<String>,
    /// The longest wait for it.
    pub timeout: Duration,
    /// CA certificate file that verifies it; the system's CAs if absent.
    pub ca_cert_file: Option<PathBuf>,
    /// Files with the registry's certificate and the key of that.
    pub identity: Option<(PathBuf, PathBuf)>,
}

/// Looks up an environment variable.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

fn environment(name: &str) -> Option<String> {
    env::var(name).ok()
}

/// Returns the first variable about sending that has a value, with its name.
fn exporter_variable(variables: Variables<'_>, name: &str) -> Option<(String, String)> {
    EXPORTER.iter().map(|beginning| format!("{beginning}{name}")).find_map(|name| {
        let value = variables(&name)?.trim().to_owned();
        (!value.is_empty()).then_some((name, value))
    })
}

/// Returns the variable that turns all traces off, if there is one.
fn turned_off_by(variables: Variables<'_>) -> Option<&'static str> {
    let is = |name, expected: &str| {
        variables(name).is_some_and(|value| value.trim().eq_ignore_ascii_case(expected))
    };
    if is("OTEL_SDK_DISABLED", "true") {
        return Some("OTEL_SDK_DISABLED");
    }
    is("OTEL_TRACES_EXPORTER", "none").then_some("OTEL_TRACES_EXPORTER")
}

impl TracesConfig {
    /// The collector; nothing if no traces are sent.
    #[must_use]
    pub fn collector(&self) -> Option<TraceCollector> {
        self.collector_by(&environment)
    }

    fn collector_by(&self, variables: Variables<'_>) -> Option<TraceCollector> {
        if !self.enable || turned_off_by(variables).is_some() {
            return None;
        }
        let variable = |name| exporter_variable(variables, name);
        let value = |name| variable(name).map(|(_, value)| value);
        let by_variable = || {
            value("PROTOCOL")
                .filter(|name| name.starts_with("http"))
                .map_or(TracesProtocol::Grpc, |_| TracesProtocol::Http)
        };
        let protocol = self.protocol.unwrap_or_else(by_variable);
        let below = |address: &str| match protocol {
            TracesProtocol::Grpc => address.to_owned(),
            TracesProtocol::Http => format!("{}{HTTP_PATH}", address.trim_end_matches('/')),
        };
        let endpoint = self.endpoint.as_deref().filter(|address| !address.is_empty()).map(below);
        // The one for traces alone is the whole URL.
        let endpoint = endpoint.or_else(|| {
            variable("ENDPOINT").map(|(name, url)| {
                if name == "OTEL_EXPORTER_OTLP_ENDPOINT" { below(&url) } else { url }
            })
        });
        let milliseconds = value("TIMEOUT")
            .and_then(|text| text.parse().ok())
            .filter(|milliseconds| *milliseconds > 0);
        let file = |name| value(name).map(PathBuf::from);
        Some(TraceCollector {
            protocol,
            endpoint,
            timeout: milliseconds.map_or(TIMEOUT, Duration::from_millis),
            ca_cert_file: file("CERTIFICATE"),
            identity: file("CLIENT_CERTIFICATE").zip(file("CLIENT_KEY")),
        })
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self
            .endpoint
            .as_ref()
            .is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://"))
        {
            report.problem(&path.key("endpoint"), "must begin with http:// or https://");
        }
        if self.sampling.is_some_and(|share| !(0.0..=1.0).contains(&share)) {
            report.problem(&path.key("sampling"), "must be between 0 and 1");
        }
        for message in self.surprises(&environment) {
            report.warning(path, message);
        }
    }

    /// The effects of OpenTelemetry's variables that the user may not expect.
    fn surprises(&self, variables: Variables<'_>) -> Vec<String> {
        if !self.enable {
            return Vec::new();
        }
        if let Some(name) = turned_off_by(variables) {
            return vec![format!(
                "no traces are sent, because the environment variable {name} turns them off"
            )];
        }
        let mut surprises = Vec::new();
        if let Some((name, value)) =
            exporter_variable(variables, "PROTOCOL").filter(|_| self.protocol.is_none())
            && !["grpc", "http/protobuf"].contains(&value.as_str())
        {
            let used = if value.starts_with("http") { "http/protobuf" } else { "grpc" };
            surprises.push(format!("the environment variable {name} is `{value}`, which is not supported: traces are sent by {used}"));
        }
        let [certificate, key] =
            ["CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|name| exporter_variable(variables, name));
        if let Some((name, _)) = certificate.as_ref().xor(key.as_ref()) {
            surprises.push(format!("the environment variable {name} has no effect: set the client certificate and key together"));
        }
        surprises
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traces(endpoint: Option<&str>, protocol: Option<TracesProtocol>) -> TracesConfig {
        TracesConfig { endpoint: endpoint.map(str::to_owned), protocol, ..TracesConfig::default() }
    }

    /// The collector with these environment variables.
    fn with(traces: &TracesConfig, variables: &[(&str, &str)]) -> Option<TraceCollector> {
        traces.collector_by(&|asked| {
            variables.iter().find(|(name, _)| *name == asked).map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn the_configuration_counts_before_the_variables_and_those_for_traces_before_the_others() {
        let collector = |traces: &TracesConfig, variables: &[(&str, &str)]| {
            let TraceCollector { protocol, endpoint, .. } = with(traces, variables).unwrap();
            (protocol, endpoint.unwrap_or_default())
        };
        let [all, own] = ["OTEL_EXPORTER_OTLP_PROTOCOL", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"];
        let [place, own_place] =
            ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];
        let (grpc, http) = (TracesProtocol::Grpc, TracesProtocol::Http);
        let nothing = traces(None, None);
        assert_eq!(collector(&nothing, &[]), (grpc, String::new()));
        assert_eq!(collector(&nothing, &[(all, "http/protobuf")]), (http, String::new()));
        assert_eq!(
            collector(
                &nothing,
                &[(all, "grpc"), (own, "http/protobuf"), (place, "http://a:4318/")]
            ),
            (http, "http://a:4318/v1/traces".into())
        );
        assert_eq!(
            collector(&nothing, &[(all, "http/protobuf"), (own, ""), (own_place, "http://a/x")]),
            (http, "http://a/x".into())
        );
        let configured = traces(Some("http://b:1"), Some(http));
        assert_eq!(
            collector(&configured, &[(all, "grpc"), (own_place, "http://a/x")]),
            (http, "http://b:1/v1/traces".into())
        );
    }

    #[test]
    fn certificates_and_the_timeout_come_from_variables() {
        let variables = [
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "500"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/ca"),
            ("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", "/own-ca"),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", "/cert"),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", "/key"),
        ];
        let collector = with(&traces(None, None), &variables).unwrap();
        assert_eq!(
            (collector.timeout, collector.ca_cert_file),
            (Duration::from_millis(500), Some("/own-ca".into()))
        );
        assert_eq!(collector.identity, Some(("/cert".into(), "/key".into())));
        assert_eq!(
            with(&traces(None, None), &[("OTEL_EXPORTER_OTLP_TIMEOUT", "soon")]).unwrap().timeout,
            TIMEOUT
        );
    }

    #[test]
    fn variables_turn_traces_off_and_a_warning_says_so() {
        for (name, value, is_off) in [
            ("OTEL_SDK_DISABLED", "TRUE", true),
            ("OTEL_SDK_DISABLED", "1", false),
            ("OTEL_TRACES_EXPORTER", "none", true),
        ] {
            assert_eq!(
                with(&traces(None, None), &[(name, value)]).is_none(),
                is_off,
                "{name}={value}"
            );
            let said =
                traces(None, None).surprises(&|asked| (asked == name).then(|| value.to_owned()));
            assert_eq!(said.iter().any(|text| text.contains(name)), is_off, "{said:?}");
        }
        let said = traces(None, None).surprises(&|asked| {
            (asked == "OTEL_EXPORTER_OTLP_PROTOCOL").then(|| "http/json".to_owned())
        });
        assert!(said[0].ends_with("traces are sent by http/protobuf"), "{said:?}");
    }
}
