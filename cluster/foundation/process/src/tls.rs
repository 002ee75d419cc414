//! The certificate files of a configuration.

use zot_admin::HealthFinding;
use zot_config::{
    Config, ConfigProblem, ConfigWarning, KeyPath, ServerProgram,
    cluster::ClusterConfig,
    http::{HttpConfig, TlsVersion},
};
use zot_runtime::{
    telemetry::chain,
    tls::{TlsClients, TlsError, TlsFiles, TlsOffer, TlsSource},
};
use zot_timing::now_unix_ms;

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

/// Loads the certificates that `part` uses, and returns those that are unusable or due, by setting.
fn examine(
    config: &Config,
    part: ServerProgram,
) -> Vec<(&'static str, Result<HealthFinding, TlsError>)> {
    let http = http_tls_files(&config.http).filter(|_| part != ServerProgram::Node);
    let plane = config.cluster.as_ref().and_then(plane_tls_files);
    let examine_files = |(setting, files): (&'static str, Option<TlsFiles>)| {
        let judged = TlsSource::load(files?).map(|source| {
            HealthFinding::of_certificate(setting, &source.valid_unix_ms()?, now_unix_ms())
        });
        Some((setting, judged.transpose()?))
    };
    [("http.tls", http), ("cluster.tls", plane)].into_iter().filter_map(examine_files).collect()
}

/// Finds the certificates of a configuration that have expired or are due, among those on this host.
pub fn certificate_findings(config: &Config) -> Vec<HealthFinding> {
    examine(config, ServerProgram::AllInOne).into_iter().filter_map(|(_, it)| it.ok()).collect()
}

/// Finds the problems and warnings of the certificates that `part` uses.
pub(crate) fn check(
    config: &Config,
    part: ServerProgram,
) -> (Vec<ConfigProblem>, Vec<ConfigWarning>) {
    let mut problems = Vec::new();
    let mut warnings = Vec::new();
    for (setting, examined) in examine(config, part) {
        let path = KeyPath::of(setting);
        let (is_problem, message) = match examined {
            Ok(due) => (due.is_problem(), format!("{}: {}", due.cause, due.next_step)),
            Err(error) => (true, chain(&error).to_string()),
        };
        if is_problem {
            problems.push(ConfigProblem { path, message });
        } else {
            warnings.push(ConfigWarning { path, message });
        }
    }
    (problems, warnings)
}
