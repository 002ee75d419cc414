//! Turns the checked configuration into this crate's options. No other module here knows its keys.

use std::{sync::Arc, time::Duration};

use axum::http::header::InvalidHeaderValue;
use zot_config::{
    Config, ConfigProblem, KeyPath, PeerTimeout,
    extensions::{InvalidPrefix, UpstreamNamespaces},
    http::HttpConfig,
};
use zot_process::ReachableServices;
use zot_project_service::FileSettings;
use zot_runtime::telemetry::chain;
use zot_trust::{SigstoreRoots, TrustedRootError};

use crate::{
    http::{
        AllowedOrigins, ConfiguredHeaders, GatewayOptions, PageSettings, is_endpoint, management,
    },
    server::ServerOptions,
};

/// The length of a timeout that is switched off.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// A setting cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidOption {
    /// `http.allowOrigin` cannot be sent in a header.
    #[error("use `{origin}` as http.allowOrigin")]
    Origin {
        /// The configured value.
        origin: String,
        /// The reason.
        #[source]
        source: InvalidHeaderValue,
    },
    /// A pattern of repositories in `extensions.sync` is malformed.
    #[error("use extensions.sync")]
    Sync(#[from] InvalidPrefix),
}

/// How long after the start requests wait for a previous registry to release the storage. Clients
/// give up soon after that.
const HANDOVER_WAIT_MAX: Duration = Duration::from_secs(30);

impl GatewayOptions {
    /// The options of a configuration.
    pub fn configured(config: &Config) -> Result<Self, InvalidOption> {
        let http = &config.http;
        let allow_origin = AllowedOrigins::parse(&http.allow_origin).map_err(|source| {
            InvalidOption::Origin { origin: http.allow_origin.escape_debug().to_string(), source }
        })?;
        Ok(Self {
            docker_schema_2: http.accepts_docker_schema_2(),
            allow_origin,
            headers: ConfiguredHeaders::new(http),
            is_read_only: http.read_only,
            allows_delete: http.allow_delete,
            imitates_distribution: http.imitates_distribution(),
            layer_urls: http.layer_urls.filter().map(Arc::new),
            manifest_bytes_max: http.limits.manifest_bytes_max,
            page_entries_max: http.limits.page_entries_max,
            connections_max: http.limits.connections_max,
            downloads_max: http.limits.downloads_max,
            uploads_max: http.limits.uploads_max,
            outage_wait: http.limits.outage_wait,
            upstream_outage_wait: http.limits.upstream_outage_wait,
            body_progress: limit(http.read_timeout),
            early_requests_wait: config
                .storage
                .all
                .handover_timeout
                .clamp(Self::default().early_requests_wait, HANDOVER_WAIT_MAX),
            trusted_proxies: http.trusted_proxies.clone(),
            weights: http.weights.clone(),
            external_url: http.external_url.clone(),
            metrics: config.extensions.metrics.clone().filter(|metrics| metrics.enable),
            management: management(http),
            pages: PageSettings::configured(config),
            file: FileSettings::of(config),
            has_events: !config.extensions.event_sinks().is_empty() || config.projects.enable,
            namespaces: config
                .extensions
                .sync
                .as_ref()
                .map_or_else(|| Ok(UpstreamNamespaces::default()), UpstreamNamespaces::new)?,
        })
    }
}

impl ServerOptions {
    /// The options of a configuration.
    pub fn configured(http: &HttpConfig) -> Self {
        Self {
            connections_max: http.limits.connections_max,
            header_read_timeout: http.limits.header_read_timeout,
            keep_alive_timeout: http.limits.keep_alive_timeout,
            write_progress: limit(http.write_timeout),
            drain_timeout: http.limits.drain_timeout,
            ..Self::default()
        }
    }
}

/// Finds values that a gateway cannot use.
pub fn check(config: &Config) -> Vec<ConfigProblem> {
    let invalid = GatewayOptions::configured(config).err();
    let invalid = invalid.map(|invalid| {
        let path = if matches!(invalid, InvalidOption::Sync(_)) {
            "extensions.sync"
        } else {
            "http.allowOrigin"
        };
        ConfigProblem { path: KeyPath::of(path), message: chain(&invalid).to_string() }
    });
    let metrics = config
        .extensions
        .metrics
        .as_ref()
        .filter(|metrics| metrics.enable && is_endpoint(&metrics.prometheus.path));
    let metrics = metrics.map(|metrics| ConfigProblem {
        path: KeyPath::of("extensions.metrics.prometheus.path"),
        message: format!("{} is already the path of another endpoint", metrics.prometheus.path),
    });
    // Other checks report a file that cannot be read.
    let root = SigstoreRoots::configured(config).err();
    let root = root.filter(|error| matches!(error, TrustedRootError::Invalid(_)));
    let root = root.map(|error| ConfigProblem {
        path: KeyPath::of("extensions.trust.trustedRoot"),
        message: error.to_string(),
    });
    zot_auth::check(config).into_iter().chain(invalid).chain(metrics).chain(root).collect()
}

/// Finds the services of a gateway that refuse its password.
pub async fn check_logins(config: &Config, answering: &ReachableServices) -> Vec<ConfigProblem> {
    zot_auth::check_logins(config, &|section| answering.may_connect(section)).await
}

fn limit(timeout: PeerTimeout) -> Duration {
    timeout.limit().unwrap_or(FOREVER)
}

#[cfg(test)]
mod tests {
    use zot_config::extensions::{ExtensionsConfig, MetricsConfig, PrometheusConfig};

    use super::*;

    #[test]
    fn an_empty_configuration_asks_for_the_defaults() {
        let config = Config::default();
        let options = GatewayOptions::configured(&config).unwrap();
        let expected =
            GatewayOptions { management: management(&config.http), ..GatewayOptions::default() };
        assert_eq!(format!("{options:?}"), format!("{expected:?}"));
        let options = ServerOptions::configured(&config.http);
        assert_eq!(format!("{options:?}"), format!("{:?}", ServerOptions::default()));
    }

    #[test]
    fn what_is_configured_is_used() {
        let http = HttpConfig {
            allow_origin: "https://example.com".to_owned(),
            compat: Vec::new(),
            read_timeout: PeerTimeout::NEVER,
            ..HttpConfig::default()
        };
        let options = GatewayOptions::configured(&Config { http, ..Config::default() }).unwrap();
        assert_eq!(options.allow_origin, AllowedOrigins::parse("https://example.com").unwrap());
        assert_eq!((options.docker_schema_2, options.body_progress), (false, FOREVER));
    }

    #[test]
    fn what_a_cluster_is_configured_for_fits_its_messages() {
        assert_eq!(
            usize::try_from(zot_config::cluster::MANIFEST_BYTES_MAX),
            Ok(zot_rpc::MANIFEST_BYTES_MAX)
        );
    }

    #[test]
    fn metrics_do_not_take_the_place_of_something_else() {
        for (path, problems) in
            [("/metrics", 0), ("/v2/metrics", 0), ("/livez", 1), ("/v2/a/tags/list", 1)]
        {
            let metrics = MetricsConfig {
                prometheus: PrometheusConfig {
                    path: path.to_owned(),
                    ..PrometheusConfig::default()
                },
                ..MetricsConfig::default()
            };
            let config = Config {
                extensions: ExtensionsConfig {
                    metrics: Some(metrics),
                    ..ExtensionsConfig::default()
                },
                ..Config::default()
            };
            assert_eq!(check(&config).len(), problems, "{path}");
        }
    }

    #[test]
    fn an_origin_that_no_header_can_hold_is_named() {
        let http = HttpConfig { allow_origin: "a\nb".to_owned(), ..HttpConfig::default() };
        assert_eq!(
            GatewayOptions::configured(&Config { http, ..Config::default() })
                .unwrap_err()
                .to_string(),
            "use `a\\nb` as http.allowOrigin"
        );
    }
}
