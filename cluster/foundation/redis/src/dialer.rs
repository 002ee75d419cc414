//! Opens connections. Errors in the settings show before the first connection.

use std::{fmt, fs, io, path::Path, sync::Arc};

use redis::{
    AsyncConnectionConfig, Client, ConnectionAddr, ConnectionInfo, IntoConnectionInfo,
    ProtocolVersion, RedisConnectionInfo, RedisResult, TlsCertificates, TlsMode,
    cluster::{ClusterClient, ClusterClientBuilder},
    sentinel::{SentinelClient, SentinelClientBuilder, SentinelServerType},
};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use tokio::{sync::Mutex, task::spawn_blocking};
use zot_config::{
    Secret,
    redis::{RedisConfig, RedisDeployment, RedisServer, RedisTls, RedisTopology},
};

use crate::{error::RedisOpenError, limits::RedisLimits, link::OpenRedisConnection};

/// Opens links.
pub(crate) struct RedisDialer {
    to: parking_lot::Mutex<Arc<RedisClient>>,
    deployment: RedisDeployment,
    limits: RedisLimits,
    config: AsyncConnectionConfig,
}

enum RedisClient {
    Server(Client),
    Primary(Mutex<SentinelClient>),
    Cluster(ClusterClient),
}

impl RedisDialer {
    pub(crate) fn new(
        reach: &RedisDeployment,
        limits: &RedisLimits,
    ) -> Result<Self, RedisOpenError> {
        // This fails if the process has a cryptography provider already, which is fine.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(limits.dial))
            .set_response_timeout(Some(limits.answer));
        let to = Arc::new(RedisClient::new(reach, limits)?).into();
        Ok(Self { to, deployment: reach.clone(), limits: *limits, config })
    }

    /// Returns a client with the current content of the password file. If that cannot be read, the
    /// last password may still be valid.
    async fn client(&self) -> RedisResult<Arc<RedisClient>> {
        if self.deployment.settings.password_file.is_some() {
            let (deployment, limits) = (self.deployment.clone(), self.limits);
            let built = spawn_blocking(move || RedisClient::new(&deployment, &limits));
            match built.await.map_err(io::Error::other)? {
                Ok(client) => *self.to.lock() = Arc::new(client),
                Err(error) => tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "cannot reload the credentials for Redis; connecting with the previous ones"
                ),
            }
        }
        Ok(self.to.lock().clone())
    }

    /// Opens a link. The caller must set a timeout, because connecting to a cluster may hang.
    pub(crate) async fn dial(&self) -> RedisResult<OpenRedisConnection> {
        let mut link = match &*self.client().await? {
            RedisClient::Server(client) => {
                client.get_multiplexed_async_connection_with_config(&self.config).await?
            }
            RedisClient::Primary(client) => {
                client.lock().await.get_async_connection_with_config(&self.config).await?
            }
            RedisClient::Cluster(client) => {
                return client.get_async_connection().await.map(OpenRedisConnection::Cluster);
            }
        };
        if let Some(name) = &self.deployment.settings.client_name {
            redis::cmd("CLIENT").arg("SETNAME").arg(name).exec_async(&mut link).await?;
        }
        Ok(OpenRedisConnection::Server(link))
    }
}

impl RedisClient {
    /// Reads the files of the settings.
    fn new(deployment: &RedisDeployment, limits: &RedisLimits) -> Result<Self, RedisOpenError> {
        let mut reach = deployment.clone();
        if let Some(file) = &deployment.settings.password_file {
            reach.settings.password =
                Some(Secret::from_file(file).map_err(RedisOpenError::Password)?);
        }
        let reach = &reach;
        let certificates = certificates(reach.tls.as_ref())?;
        let to = match &reach.form {
            RedisTopology::Single => server(reach, certificates).map(RedisClient::Server),
            RedisTopology::Sentinels { master } => sentinels(reach, master, certificates)
                .map(|client| RedisClient::Primary(Mutex::new(client))),
            RedisTopology::Cluster => {
                cluster(reach, certificates, limits).map(RedisClient::Cluster)
            }
        };
        to.map_err(RedisOpenError::Client)
    }
}

impl fmt::Debug for RedisDialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisDialer").finish_non_exhaustive()
    }
}

fn certificates(tls: Option<&RedisTls>) -> Result<Option<TlsCertificates>, RedisOpenError> {
    let Some(path) = tls.and_then(|tls| tls.ca_certificates.as_ref()) else { return Ok(None) };
    let pem = fs::read(path)
        .map_err(|source| RedisOpenError::ReadAuthorities { path: path.clone(), source })?;
    check_authorities(&pem, path)?;
    Ok(Some(TlsCertificates { client_tls: None, root_cert: Some(pem) }))
}

/// Refuses a file without a certificate, which would make every server untrusted.
fn check_authorities(pem: &[u8], path: &Path) -> Result<(), RedisOpenError> {
    let mut roots = rustls::RootCertStore::empty();
    let sound = CertificateDer::pem_slice_iter(pem)
        .all(|certificate| certificate.is_ok_and(|certificate| roots.add(certificate).is_ok()));
    if sound && !roots.is_empty() {
        Ok(())
    } else {
        Err(RedisOpenError::Authorities { path: path.to_owned() })
    }
}

fn address(server: &RedisServer, tls: Option<&RedisTls>) -> ConnectionAddr {
    match (server, tls) {
        (RedisServer::Unix(path), _) => ConnectionAddr::Unix(path.clone()),
        (RedisServer::Tcp { host, port }, None) => ConnectionAddr::Tcp(host.clone(), *port),
        (RedisServer::Tcp { host, port }, Some(tls)) => ConnectionAddr::TcpTls {
            host: host.clone(),
            port: *port,
            insecure: !tls.verify,
            tls_params: None,
        },
    }
}

fn tls_mode(tls: &RedisTls) -> TlsMode {
    if tls.verify { TlsMode::Secure } else { TlsMode::Insecure }
}

fn protocol(settings: &RedisConfig) -> ProtocolVersion {
    if settings.protocol == Some(3) { ProtocolVersion::RESP3 } else { ProtocolVersion::RESP2 }
}

/// Returns the login and options for each new connection.
fn greeting(settings: &RedisConfig) -> RedisConnectionInfo {
    let mut greeting = RedisConnectionInfo::default().set_protocol(protocol(settings));
    if let Some(password) = &settings.password {
        greeting = greeting.set_password(password.reveal());
        if let Some(username) = &settings.username {
            greeting = greeting.set_username(username);
        }
    }
    if settings.disable_identity {
        return greeting.set_skip_set_lib_name();
    }
    let suffix =
        settings.identity_suffix.as_ref().map(|suffix| format!("-{suffix}")).unwrap_or_default();
    greeting.set_lib_name(format!("zot{suffix}"), env!("CARGO_PKG_VERSION"))
}

fn servers(
    reach: &RedisDeployment,
    greeting: &RedisConnectionInfo,
) -> RedisResult<Vec<ConnectionInfo>> {
    let addresses = reach.servers.iter().map(|server| address(server, reach.tls.as_ref()));
    addresses
        .map(|address| Ok(address.into_connection_info()?.set_redis_settings(greeting.clone())))
        .collect()
}

fn server(reach: &RedisDeployment, certificates: Option<TlsCertificates>) -> RedisResult<Client> {
    let greeting = greeting(&reach.settings).set_db(i64::from(reach.settings.database));
    let mut servers = servers(reach, &greeting)?;
    let server = servers.swap_remove(0);
    match certificates {
        Some(certificates) => Client::build_with_tls(server, certificates),
        None => Client::open(server),
    }
}

/// Uses the same login for every address of a cluster. Clusters have no numbered databases.
fn cluster(
    reach: &RedisDeployment,
    certificates: Option<TlsCertificates>,
    limits: &RedisLimits,
) -> RedisResult<ClusterClient> {
    let servers = servers(reach, &greeting(&reach.settings))?;
    let mut builder = ClusterClientBuilder::new(servers)
        .connection_timeout(limits.dial_member())
        .response_timeout(limits.answer);
    if let Some(redirects) =
        reach.settings.max_redirects.and_then(|redirects| u32::try_from(redirects).ok())
    {
        builder = builder.retries(redirects);
    }
    if let Some(certificates) = certificates {
        builder = builder.certs(certificates);
    }
    builder.build()
}

fn sentinels(
    reach: &RedisDeployment,
    master: &str,
    certificates: Option<TlsCertificates>,
) -> RedisResult<SentinelClient> {
    let settings = &reach.settings;
    let addresses = reach.servers.iter().map(|server| address(server, reach.tls.as_ref()));
    let mut builder = SentinelClientBuilder::new(addresses, master, SentinelServerType::Master)?
        .set_client_to_redis_db(i64::from(settings.database))
        .set_client_to_redis_protocol(protocol(settings));
    if let Some(password) = &settings.password {
        builder = builder.set_client_to_redis_password(password.reveal());
        if let Some(username) = &settings.username {
            builder = builder.set_client_to_redis_username(username);
        }
    }
    if let Some(password) = &settings.sentinel_password {
        builder = builder.set_client_to_sentinel_password(password.reveal());
        if let Some(username) = &settings.sentinel_username {
            builder = builder.set_client_to_sentinel_username(username);
        }
    }
    if let Some(tls) = &reach.tls {
        builder = builder
            .set_client_to_redis_tls_mode(tls_mode(tls))
            .set_client_to_sentinel_tls_mode(tls_mode(tls));
    }
    if let Some(certificates) = certificates {
        builder = builder
            .set_client_to_redis_certificates(certificates.clone())
            .set_client_to_sentinel_certificates(certificates);
    }
    builder.build()
}
