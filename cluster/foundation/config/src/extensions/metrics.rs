//! `extensions.metrics`: Prometheus metrics.

use crate::cluster::check_address;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

section! {
    /// Prometheus metrics.
    pub struct MetricsConfig {
        /// Whether metrics are served.
        "enable" => enable: bool = true;
        /// The Prometheus endpoint.
        "prometheus" => prometheus: PrometheusConfig = PrometheusConfig::default();
        /// Maximum number of repositories with their own metrics; the others are aggregated.
        "repositoriesMax" => repositories_max: usize = 100;
    }
}

section! {
    /// The Prometheus endpoint.
    pub struct PrometheusConfig {
        /// Path of the endpoint.
        "path" => path: String = "/metrics".to_owned();
        /// `address:port` that serves metrics instead of the HTTP port, without TLS or
        /// authentication. Nodes need it.
        "listen" => listen: Option<String> = None;
    }
}

impl MetricsConfig {
    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        check_address(self.prometheus.listen.as_deref(), &path.key("prometheus.listen"), report);
        let served = self.prometheus.path.as_str();
        let message = if !served.starts_with('/') {
            "must start with /"
        } else if matches!(served, "/" | "/v2") {
            "provided metrics path is disallowed"
        } else if !is_clean(served) {
            "invalid metrics path: it must not contain empty, `.` or `..` components"
        } else {
            return;
        };
        report.problem(&path.key("prometheus.path"), message);
    }
}

fn is_clean(path: &str) -> bool {
    path.split('/').skip(1).all(|component| !matches!(component, "" | "." | ".."))
}
