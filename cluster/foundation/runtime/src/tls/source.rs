//! The current TLS configuration, replaced as a whole when its files change.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

use super::{TlsError, TlsFiles, identity, load};
use crate::file_watch::FileWatch;
use crate::telemetry::chain;

/// Makes acceptors and connectors for new connections. A reload leaves open connections as they
/// are.
#[derive(Debug)]
pub struct TlsSource {
    files: TlsFiles,
    current: ArcSwap<TlsConfigs>,
    pub(super) changes: Arc<FileWatch>,
}

/// The configurations for both ends, from one state of the files.
#[derive(Debug)]
struct TlsConfigs {
    server: Arc<ServerConfig>,
    /// Only with trusted certificates, to check servers against.
    client: Option<Arc<ClientConfig>>,
    valid_unix_ms: Option<Range<u64>>,
}

impl TlsConfigs {
    fn load(files: &TlsFiles) -> Result<Self, TlsError> {
        let client = files
            .client_ca
            .as_deref()
            .map(|authority| load::client_config(files, authority))
            .transpose()?;
        Ok(Self {
            server: Arc::new(load::server_config(files)?),
            client: client.map(Arc::new),
            valid_unix_ms: identity::valid_unix_ms(&files.cert),
        })
    }
}

impl TlsSource {
    /// Loads the files.
    ///
    /// # Errors
    /// A file is unreadable or malformed, or key and certificate do not match.
    pub fn load(files: TlsFiles) -> Result<Self, TlsError> {
        let changes = Arc::new(FileWatch::new(files.paths().map(Path::to_owned).collect()));
        let current = ArcSwap::from_pointee(TlsConfigs::load(&files)?);
        Ok(Self { files, current, changes })
    }

    /// Returns the current configuration.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().server)
    }

    /// Returns when the current certificate is valid, in milliseconds since the Unix epoch.
    pub fn valid_unix_ms(&self) -> Option<Range<u64>> {
        self.current.load().valid_unix_ms.clone()
    }

    /// Returns an acceptor for the next connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.server_config())
    }

    /// Returns a connector for the next connection to a peer, which shows the same certificate as
    /// the acceptor. There is none without trusted certificates.
    pub fn connector(&self) -> Option<TlsConnector> {
        self.current.load().client.clone().map(TlsConnector::from)
    }

    /// Reads the files again.
    ///
    /// # Errors
    /// As for [`TlsSource::load`]; the current configuration stays.
    pub fn reload(&self) -> Result<(), TlsError> {
        self.changes.trying();
        self.current.store(Arc::new(TlsConfigs::load(&self.files)?));
        Ok(())
    }

    /// Reloads when the files change, until cancelled. Logs unusable files once, and keeps the
    /// current configuration.
    pub async fn watch(self: Arc<Self>, poll: Duration, stop: CancellationToken) {
        let changes = Arc::clone(&self.changes);
        changes.watch(poll, stop, move || self.reload_logged()).await;
    }

    pub(super) fn reload_logged(&self) {
        let cert = self.files.cert.display();
        match self.reload() {
            Ok(()) => tracing::info!(%cert, "reloaded the tls certificate"),
            Err(error) => {
                let error = chain(&error);
                tracing::warn!(%cert, %error, "could not reload the tls certificate, keeping the current one");
            }
        }
    }
}
