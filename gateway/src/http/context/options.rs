//! The limits and options of a gateway. Each limit has its unit in its name.

use std::{sync::Arc, time::Duration};

use zot_config::{
    extensions::{MetricsConfig, UpstreamNamespaces},
    http::{IpNetwork, LayerUrlFilter, TenantWeights},
};
use zot_contract::PAGE_ENTRIES_MAX;
use zot_project_service::FileSettings;

use super::page_settings::PageSettings;
use crate::http::response::{configured::ConfiguredHeaders, cors::AllowedOrigins};

/// The limits and options of a gateway.
#[derive(Debug, Clone)]
pub struct GatewayOptions {
    /// Whether manifests of docker's schema 2 types may be pushed (`http.compat: ["docker2s2"]`).
    pub docker_schema_2: bool,
    /// The origins that may read lists and manifests (CORS).
    pub allow_origin: AllowedOrigins,
    /// The headers of every response.
    pub headers: ConfiguredHeaders,
    /// Whether pushes and deletions are refused (`http.readOnly`).
    pub is_read_only: bool,
    /// Whether clients can delete (`http.allowDelete`).
    pub allows_delete: bool,
    /// Whether clients get the responses of Distribution (`http.compat`).
    pub imitates_distribution: bool,
    /// The URLs that pushed manifests may have, if they are restricted (`http.layerUrls`).
    pub layer_urls: Option<Arc<LayerUrlFilter>>,
    /// The largest manifest, in bytes.
    pub manifest_bytes_max: u64,
    /// The maximum number of entries of one result page of tags or repositories.
    pub page_entries_max: usize,
    /// The maximum number of connections, each of which may have a download.
    pub connections_max: usize,
    /// The maximum number of downloads that have buffers.
    pub downloads_max: usize,
    /// The maximum number of uploads that are being received.
    pub uploads_max: usize,
    /// How long a pull waits for the end of an outage.
    pub outage_wait: Duration,
    /// The same for repositories of an upstream.
    pub upstream_outage_wait: Duration,
    /// The longest wait for the next bytes of a request's body.
    pub body_progress: Duration,
    /// How long after the start requests may wait for the process to be ready.
    pub early_requests_wait: Duration,
    /// The proxies whose `X-Forwarded-For` counts (`http.trustedProxies`).
    pub trusted_proxies: Vec<IpNetwork>,
    /// The shares of tenants under overload (`http.weights`).
    pub weights: TenantWeights,
    /// `http.externalUrl`; empty if it is not set.
    pub external_url: String,
    /// The upstreams whose content is here.
    pub namespaces: UpstreamNamespaces,
    /// The metrics, if requests are measured.
    pub metrics: Option<MetricsConfig>,
    /// The version and the authentication methods, as JSON, for the login page.
    pub management: String,
    /// The web UI, if there are any.
    pub pages: Option<PageSettings>,
    /// Whether events are sent, which name the client of a change.
    pub has_events: bool,
    /// The settings that projects must agree with.
    pub file: FileSettings,
}

impl Default for GatewayOptions {
    fn default() -> Self {
        Self {
            docker_schema_2: true,
            allow_origin: AllowedOrigins::Any,
            headers: ConfiguredHeaders::default(),
            is_read_only: false,
            allows_delete: true,
            imitates_distribution: false,
            layer_urls: None,
            manifest_bytes_max: 4 * 1024 * 1024,
            page_entries_max: PAGE_ENTRIES_MAX,
            connections_max: 8192,
            downloads_max: 256,
            uploads_max: 512,
            outage_wait: Duration::from_secs(20),
            upstream_outage_wait: Duration::ZERO,
            body_progress: Duration::from_secs(60),
            early_requests_wait: Duration::from_secs(3),
            trusted_proxies: Vec::new(),
            weights: TenantWeights::default(),
            external_url: String::new(),
            namespaces: UpstreamNamespaces::default(),
            metrics: None,
            management: String::new(),
            pages: None,
            has_events: false,
            file: FileSettings::default(),
        }
    }
}
