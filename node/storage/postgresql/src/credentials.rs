//! The password and the certificates of connections. Their files are read for each new connection,
//! because tokens expire and certificates are renewed.

use parking_lot::Mutex;
use zot_config::{Secret, postgresql::PostgresDeployment};
use zot_ports::{Error, Result};
use zot_runtime::{tasks::spawn_blocking, telemetry::chain};

use crate::tls::PostgresTlsConnector;

/// The password and the TLS settings for one connection.
#[derive(Clone)]
pub(crate) struct PostgresCredentials {
    pub(crate) password: Option<Secret>,
    pub(crate) tls: PostgresTlsConnector,
}

/// Loads credentials, and keeps the last usable ones.
pub(crate) struct PostgresCredentialSource {
    deployment: PostgresDeployment,
    last: Mutex<PostgresCredentials>,
    /// Why the last reload failed, if it did.
    failure: Mutex<Option<String>>,
}

impl PostgresCredentialSource {
    /// Fails if a file cannot be used.
    pub(crate) fn new(deployment: &PostgresDeployment) -> Result<Self> {
        let last = Mutex::new(load(deployment)?);
        Ok(Self { deployment: deployment.clone(), last, failure: Mutex::default() })
    }

    /// Returns the current credentials. While files are being replaced, the last ones may still be
    /// valid.
    pub(crate) async fn current(&self) -> PostgresCredentials {
        let PostgresDeployment { password_file, tls, .. } = &self.deployment;
        if password_file.is_some() || tls.ca_certificates.is_some() || tls.certificate.is_some() {
            let deployment = self.deployment.clone();
            let loaded = spawn_blocking(move || load(&deployment)).await;
            let loaded = loaded.unwrap_or_else(|error| Err(Error::Interrupted(error.into())));
            let failure = match loaded {
                Ok(credentials) => {
                    *self.last.lock() = credentials;
                    None
                }
                Err(error) => Some(chain(&error).to_string()),
            };
            let before = std::mem::replace(&mut *self.failure.lock(), failure.clone());
            if let (None, Some(error)) = (before, failure) {
                tracing::warn!(
                    error,
                    "cannot reload the credentials for PostgreSQL; connecting with the previous ones"
                );
            }
        }
        self.last.lock().clone()
    }
}

fn load(deployment: &PostgresDeployment) -> Result<PostgresCredentials> {
    let from_file = deployment.password_file.as_deref().map(Secret::from_file).transpose();
    let from_file = from_file.map_err(|error| Error::remote("read `password_file`", error))?;
    let tls = PostgresTlsConnector::new(&deployment.tls)
        .map_err(|error| Error::remote("configure TLS for PostgreSQL", error))?;
    Ok(PostgresCredentials { password: from_file.or_else(|| deployment.password.clone()), tls })
}
