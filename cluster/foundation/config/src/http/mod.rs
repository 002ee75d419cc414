//! `http`: address, timeouts, limits, authentication and access control.

pub mod access_control;
pub mod auth;
mod headers;
pub mod keyless_signer;
mod layer_urls;
pub(crate) mod limits;
pub(crate) mod network;
pub mod pull_rules;
pub(crate) mod ratelimit;
mod strangers;
pub(crate) mod tls;
mod weights;

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::time::Duration;

pub use access_control::AccessControl;
pub use auth::AuthConfig;
pub use layer_urls::{LayerUrlFilter, LayerUrls};
pub use limits::HttpLimits;
pub use network::IpNetwork;
pub use ratelimit::{MethodRate, RateLimit};
pub use tls::{ClientCertificateUse, HttpTls, TlsVersion};
pub use weights::TenantWeights;

use self::auth::LoginWay;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::duration::PeerTimeout;
use crate::setting::section::section;

/// Accepts and serves docker's schema 2 media types.
pub(crate) const DOCKER_SCHEMA_2: &str = "docker2s2";

/// Behaves as Distribution does, where that differs from zot.
pub(crate) const DISTRIBUTION: &str = "distribution";

section! {
    /// `http`: address, timeouts, limits, authentication and access control.
    pub struct HttpConfig {
        /// Address to listen on: a name, an IPv4 address or an IPv6 address. Empty and `0.0.0.0`
        /// mean all addresses, also those of IPv6.
        "address" => address: String = "127.0.0.1".to_owned();
        /// Port to listen on; 0 lets the system choose.
        "port" => port: u16 = 8080;
        /// Public base URL, without a trailing slash.
        "externalUrl" => external_url: String = String::new();
        /// Realm in authentication challenges; empty for the default one.
        "realm" => realm: String = String::new();
        /// Allowed CORS origins, separated by commas; empty for any.
        "allowOrigin" => allow_origin: String = String::new();
        /// Headers added to every response, each with one or more values.
        "headers" => headers: BTreeMap<String, Vec<String>> = BTreeMap::new();
        /// Whether all pushes and deletions by clients are refused.
        "readOnly" => read_only: bool = false;
        /// Whether clients can delete tags, manifests and blobs.
        "allowDelete" => allow_delete: bool = true;
        /// Restricts the `urls` in pushed manifests, such as those of foreign layers.
        "layerUrls" => layer_urls: LayerUrls = LayerUrls::default();
        /// Files that take the registry out of service: while one exists, requests get 503.
        "maintenanceFiles" => maintenance_files: Vec<PathBuf> = Vec::new();
        /// Idle timeout for reading a request body; it does not limit the whole request.
        "readTimeout" => read_timeout: PeerTimeout = PROGRESS;
        /// Idle timeout for writing a response; it does not limit the whole response.
        "writeTimeout" => write_timeout: PeerTimeout = TAKEN_WITHIN;
        /// zot's name for `limits.drainTimeout`. Zero and negative values mean no limit.
        "shutdownTimeout" => shutdown_timeout: Option<PeerTimeout> = None;
        /// Certificate and key; plain HTTP if absent.
        "tls" => tls: Option<HttpTls> = None;
        /// Proxies whose `X-Forwarded-For` header is used.
        "trustedProxies" => trusted_proxies: Vec<IpNetwork> = Vec::new();
        /// Rate limits, in requests per second per client.
        "ratelimit" => ratelimit: Option<RateLimit> = None;
        /// Larger shares under overload, for projects and users.
        "weights" => weights: TenantWeights = TenantWeights::default();
        /// Compatibility modes. `docker2s2` accepts Docker's media types, which `docker push`
        /// sends; `distribution` behaves as Distribution does, where that differs from zot.
        "compat" => compat: Vec<String> = vec![DOCKER_SCHEMA_2.to_owned()];
        /// Authentication methods.
        "auth" => auth: AuthConfig = AuthConfig::default();
        /// Access control (RBAC). Without it, every user may do everything, and so may everyone if
        /// there is no authentication.
        "accessControl" => access_control: Option<AccessControl> = None;
        /// Limits on connections, sizes and durations.
        "limits" => limits: HttpLimits = HttpLimits::default();
    }
}

/// zot's default limit for a whole request. Here it limits a single wait.
const PROGRESS: PeerTimeout = PeerTimeout::after(Duration::from_secs(60));

/// nginx buffers 1 GiB of a response by default, and takes no more until its client has all of
/// that. At 3.6 MB/s, the client needs this time.
const TAKEN_WITHIN: PeerTimeout = PeerTimeout::after(Duration::from_secs(5 * 60));

/// The drain timeout for a `shutdownTimeout` without a limit.
const DRAIN_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

impl HttpConfig {
    /// The authentication methods. Passwords are checked in this order.
    #[must_use]
    pub fn login_ways(&self) -> Vec<LoginWay<'_>> {
        self.auth.ways(self.tls.as_ref())
    }

    /// Whether there is any authentication method.
    #[must_use]
    pub fn has_logins(&self) -> bool {
        !self.login_ways().is_empty()
    }

    /// Whether browsers can log in, which needs sessions.
    #[must_use]
    pub fn has_sessions(&self) -> bool {
        self.login_ways().into_iter().any(LoginWay::starts_sessions)
    }

    /// Whether docker's schema 2 media types are accepted beside OCI's.
    #[must_use]
    pub fn accepts_docker_schema_2(&self) -> bool {
        self.compat.iter().any(|mode| mode == DOCKER_SCHEMA_2)
    }

    /// Whether the registry behaves as Distribution does, where that differs from zot.
    #[must_use]
    pub fn imitates_distribution(&self) -> bool {
        self.compat.iter().any(|mode| mode == DISTRIBUTION)
    }

    /// `address:port` for a listener.
    #[must_use]
    pub fn listen_address(&self) -> String {
        let port = self.port;
        match self.address.as_str() {
            "" => format!("0.0.0.0:{port}"),
            address if address.parse::<Ipv6Addr>().is_ok() => format!("[{address}]:{port}"),
            address => format!("{address}:{port}"),
        }
    }

    /// The address at which a client on this host reaches the registry.
    #[must_use]
    pub fn local_address(&self) -> String {
        let listen = self.listen_address();
        let (host, port) = listen.rsplit_once(':').unwrap_or((&listen, ""));
        match host {
            "0.0.0.0" => format!("127.0.0.1:{port}"),
            "[::]" => format!("[::1]:{port}"),
            host => format!("{host}:{port}"),
        }
    }

    pub(crate) fn settle(&mut self) {
        self.external_url.truncate(self.external_url.trim_end_matches('/').len());
        if let Some(timeout) = self.shutdown_limit()
            && self.limits.drain_timeout == HttpLimits::default().drain_timeout
        {
            self.limits.drain_timeout = timeout;
        }
    }

    fn shutdown_limit(&self) -> Option<Duration> {
        self.shutdown_timeout.map(|timeout| timeout.limit().unwrap_or(DRAIN_MAX))
    }

    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if self.shutdown_limit().is_some_and(|timeout| timeout != self.limits.drain_timeout) {
            let message = "has no effect because `limits.drainTimeout` is set";
            report.warning(&path.key("shutdownTimeout"), message);
        }
        if self.address.contains(|c: char| c == '/' || c.is_whitespace()) {
            report.problem(
                &path.key("address"),
                format!("expected a host name or an IP address, found {:?}", self.address),
            );
        }
        let is_known = |mode: &str| [DOCKER_SCHEMA_2, DISTRIBUTION].contains(&mode);
        for (index, mode) in self.compat.iter().enumerate().filter(|(_, mode)| !is_known(mode)) {
            let known = format!(
                "unknown mode {mode:?} has no effect, the known ones are `{DOCKER_SCHEMA_2}` and `{DISTRIBUTION}`"
            );
            report.warning(&path.key("compat").index(index), known);
        }
        headers::check(&self.headers, &path.key("headers"), report);
        self.layer_urls.check(&path.key("layerUrls"), report);
        if let Some(tls) = &self.tls {
            tls.check(&path.key("tls"), report);
        }
        if let Some(ratelimit) = &self.ratelimit {
            ratelimit.check(&path.key("ratelimit"), report);
        }
        self.weights.check(&path.key("weights"), report);
        self.auth.check(self.tls.as_ref(), &path.key("auth"), report);
        if let Some(openid) = &self.auth.openid {
            self.check_own_url(&path.key("externalUrl"), report);
            strangers::check_public_sites(
                openid,
                self.access_control.as_ref(),
                &path.key("accessControl"),
                report,
            );
        }
        if let Some(access_control) = &self.access_control {
            let path = path.key("accessControl");
            access_control.check(
                self.has_logins(),
                self.login_ways().into_iter().any(LoginWay::provides_groups),
                &path,
                report,
            );
            if self.auth.bearer.is_some() {
                access_control.warn_of_rights_without_token(&path, report);
            }
        }
        strangers::check_clients(self, path, report);
        self.limits.check(&path.key("limits"), report);
    }

    /// Checks the URL that browsers return to after a login.
    fn check_own_url(&self, path: &KeyPath, report: &ConfigReport) {
        let is_web =
            self.external_url.starts_with("https://") || self.external_url.starts_with("http://");
        if !self.external_url.is_empty() && !is_web {
            report.problem(
                path,
                format!(
                    "expected a URL that begins with https:// or http://, found {:?}",
                    self.external_url
                ),
            );
        }
        let nowhere = matches!(self.address.as_str(), "" | "0.0.0.0" | "::") || self.port == 0;
        if self.external_url.is_empty() && nowhere {
            report.warning(
                path,
                "set the URL at which browsers reach the registry: they return to it after a login, and `http.address` and `http.port` do not determine it",
            );
        }
    }
}
