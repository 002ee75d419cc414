//! The certificate files of a configuration.

use zot_config::{
    Config, ConfigProblem, KeyPath, ServerProgram,
    cluster::ClusterConfig,
    http::{HttpConfig, TlsVersion},
};
use zot_runtime::{
    telemetry::chain,
    tls::{TlsClients, TlsFiles, TlsOffer, TlsSource},
};

/// The files of the certificate for clients, if one is configured.
pub fn http_tls_files(http: &HttpConfig) -> Option<TlsFiles> {
    http.tls.as_ref().map(|tls| TlsFiles {
        cert: tls.cert.clone(),
        key: tls.key.clone(),
        client_ca: tls.cacert.clone(),
        clients: if tls.requires_certificates() { TlsClients::Certified } else { TlsClients::Any },
        offer: TlsOffer { tls12: tls.min_version == TlsVersion::V12, http2: tls.http2 },
    })
}

/// The files of the certificate for nodes and gateways, if one is configured.
pub fn plane_tls_files(cluster: &ClusterConfig) -> Option<TlsFiles> {
    let tls = cluster.tls.as_ref()?;
    Some(TlsFiles {
        cert: tls.cert.clone()?,
        key: tls.key.clone()?,
        client_ca: tls.cacert.clone(),
        clients: TlsClients::Members,
        offer: TlsOffer::default(),
    })
}

/// Finds the problems of the certificates that `part` uses.
pub(crate) fn check(config: &Config, part: ServerProgram) -> Vec<ConfigProblem> {
    let http = http_tls_files(&config.http).filter(|_| part != ServerProgram::Node);
    let plane = config.cluster.as_ref().and_then(plane_tls_files);
    let unusable = |(path, files): (&str, Option<TlsFiles>)| {
        let error = TlsSource::load(files?).err()?;
        Some(ConfigProblem { path: KeyPath::of(path), message: chain(&error).to_string() })
    };
    [("http.tls", http), ("cluster.tls", plane)].into_iter().filter_map(unusable).collect()
}
