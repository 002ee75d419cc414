//! Connects to the primary among the configured servers.

use std::{fmt, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use tokio::time::timeout;
use tokio_postgres::{
    Config,
    config::{ChannelBinding, SslMode, SslNegotiation},
};
use zot_config::postgresql::{
    PostgresChannelBinding, PostgresDeployment, PostgresServer, PostgresTlsMode,
};
use zot_ports::Result;

use crate::{
    credentials::{PostgresCredentialSource, PostgresCredentials},
    failure::PostgresFailure,
    history::PostgresHistory,
    link::PostgresLink,
    options::PostgresOptions,
};

/// The time after which the system checks an idle connection, so that firewalls do not forget it.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// How long a server's machine may be silent until its connections are closed.
const SILENT_MAX: Duration = Duration::from_secs(30);

/// Connects to the primary.
pub(crate) struct PostgresDialer {
    /// Each server's address, as errors name it, with the settings for it.
    servers: Vec<(String, Config)>,
    credentials: PostgresCredentialSource,
    schema: String,
    timeout: Duration,
}

impl PostgresDialer {
    pub(crate) fn new(deployment: &PostgresDeployment, options: &PostgresOptions) -> Result<Self> {
        let credentials = PostgresCredentialSource::new(deployment)?;
        let servers = deployment.servers.iter();
        let servers =
            servers.map(|server| (address(server), settings(deployment, server))).collect();
        let timeout = deployment.connect_timeout.unwrap_or(options.connect_timeout);
        Ok(Self { servers, credentials, schema: deployment.schema.clone(), timeout })
    }

    /// Returns the number of configured servers.
    pub(crate) fn servers(&self) -> usize {
        self.servers.len()
    }

    /// Connects to all servers at once, so that a dead one costs no time. Returns the first
    /// connection to a primary of the system in use that was not demoted.
    ///
    /// Otherwise it waits for all servers, and takes the newest timeline: one that was demoted may
    /// not know it.
    pub(crate) async fn dial(
        &self,
        history: &PostgresHistory,
    ) -> std::result::Result<PostgresLink, PostgresFailure> {
        let credentials = self.credentials.current().await;
        let connecting = self.servers.iter().map(async |(address, settings)| {
            let connecting = self.connect(address, settings.clone(), credentials.clone(), history);
            let connected = timeout(self.timeout, connecting).await;
            let connected = connected.unwrap_or(Err(PostgresFailure::Unanswered(self.timeout)));
            connected.map_err(|failure| (address.clone(), failure))
        });
        let mut connecting: FuturesUnordered<_> = connecting.collect();
        let knows_timeline = history.current().is_some_and(|current| current.number > 0);
        let (mut links, mut failures) = (Vec::new(), Vec::new());
        while let Some(connected) = connecting.next().await {
            match connected {
                Ok(link) if knows_timeline && !history.is_foreign(link.timeline) => {
                    return Ok(link);
                }
                Ok(link) => links.push(link),
                Err(failure) => failures.push(failure),
            }
        }
        let rank = |link: &PostgresLink| (!history.is_foreign(link.timeline), link.timeline.number);
        links.into_iter().rev().max_by_key(rank).ok_or(PostgresFailure::NoPrimary(failures))
    }

    async fn connect(
        &self,
        address: &str,
        mut settings: Config,
        credentials: PostgresCredentials,
        history: &PostgresHistory,
    ) -> std::result::Result<PostgresLink, PostgresFailure> {
        if let Some(password) = &credentials.password {
            settings.password(password.reveal());
        }
        let (client, connection) = settings.connect(credentials.tls).await?;
        let mut link = PostgresLink::begin(client, connection);
        link.learn_timeline().await?;
        if history.is_demoted(link.timeline) {
            return Err(PostgresFailure::Demoted);
        }
        // Rows that have not arrived yet must not look absent.
        if history.is_foreign(link.timeline) && !link.has_tables(&self.schema).await? {
            return Err(PostgresFailure::NotRestored);
        }
        link.learn_server(address).await?;
        Ok(link)
    }
}

fn settings(deployment: &PostgresDeployment, server: &PostgresServer) -> Config {
    let mut settings = Config::new();
    settings.host(&server.host).port(server.port);
    settings.user(&deployment.user).dbname(&deployment.database);
    settings.application_name(&deployment.application_name);
    if let Some(options) = &deployment.server_options {
        settings.options(options);
    }
    let is_socket = server.host.starts_with('/');
    settings.ssl_mode(match deployment.tls.mode {
        _ if is_socket => SslMode::Disable,
        PostgresTlsMode::Disable => SslMode::Disable,
        PostgresTlsMode::Prefer => SslMode::Prefer,
        PostgresTlsMode::Require
        | PostgresTlsMode::VerifyAuthority
        | PostgresTlsMode::VerifyFull => SslMode::Require,
    });
    if deployment.tls.is_direct {
        settings.ssl_negotiation(SslNegotiation::Direct);
    }
    settings.channel_binding(match deployment.tls.channel_binding {
        PostgresChannelBinding::Disable => ChannelBinding::Disable,
        PostgresChannelBinding::Prefer => ChannelBinding::Prefer,
        PostgresChannelBinding::Require => ChannelBinding::Require,
    });
    let keepalive = deployment.keepalive;
    settings.keepalives(!keepalive.is_disabled);
    settings.keepalives_idle(keepalive.idle.unwrap_or(KEEPALIVE));
    settings.tcp_user_timeout(keepalive.user_timeout.unwrap_or(SILENT_MAX));
    if let Some(interval) = keepalive.interval {
        settings.keepalives_interval(interval);
    }
    if let Some(count) = keepalive.count {
        settings.keepalives_retries(count);
    }
    settings
}

fn address(server: &PostgresServer) -> String {
    if server.host.contains(':') && !server.host.starts_with('/') {
        format!("[{}]:{}", server.host, server.port)
    } else {
        format!("{}:{}", server.host, server.port)
    }
}

impl fmt::Debug for PostgresDialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.servers.iter().map(|(address, _)| address)).finish()
    }
}
