//! Reads the keys that verify tokens from a secret of AWS Secrets Manager
//! (`http.auth.bearer.awsSecretsManager`), at startup and at intervals.
//!
//! It needs `secretsmanager:GetSecretValue` on the secret. Credentials, and another endpoint if
//! there is one, come from where AWS's own tools find them: the environment, profiles, and the role
//! of the machine.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use zot_aws::{JsonRequests, JsonService, domain_of};
use zot_config::http::auth::AwsSecretsManager;
use zot_contract::BoxError;
use zot_runtime::{tasks::BackgroundTasks, telemetry::chain};

use super::{
    KEYS_BYTES_MAX,
    key::{InvalidJwtKeys, KeySet},
};
use crate::egress::Egress;

const SERVICE: JsonService =
    JsonService { name: "secretsmanager", id: "Secrets Manager", target: "secretsmanager" };

/// The pauses before a read is repeated because of the service or the network.
const READ_AGAIN: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// The shortest time between two reads. AWS charges for each.
const REFRESH_MIN: Duration = Duration::from_secs(1);

/// The keys of a secret, as of the last read that found valid ones.
#[derive(Debug)]
pub(super) struct AwsSecret(Arc<AwsSecretKeys>);

#[derive(Debug)]
struct AwsSecretKeys {
    source: SecretsManagerClient,
    name: String,
    keys: ArcSwap<KeySet>,
}

/// A secret of AWS cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AwsSecretError {
    /// The secret cannot be read.
    #[error("read the secret `{name}`")]
    Read {
        /// The secret's name.
        name: String,
        /// The error of AWS or of the network.
        #[source]
        source: BoxError,
    },
    /// The secret holds no valid keys.
    #[error("use the secret `{name}`")]
    Keys {
        /// The secret's name.
        name: String,
        /// The problem with its text.
        #[source]
        source: InvalidJwtKeys,
    },
}

impl AwsSecret {
    /// Reads the secret, and starts a task that reads it again at intervals.
    pub(super) async fn open(
        settings: &AwsSecretsManager,
        tasks: &BackgroundTasks,
    ) -> Result<Self, AwsSecretError> {
        let name = settings.secret_name.clone();
        let source = SecretsManagerClient::open(&settings.region)
            .await
            .map_err(|source| AwsSecretError::Read { name: name.clone(), source })?;
        let keys = ArcSwap::from_pointee(source.read(&name).await?);
        let kept = Arc::new(AwsSecretKeys { source, name, keys });
        tasks.spawn("read-keys-of-tokens", {
            let (kept, stop, pause) =
                (Arc::clone(&kept), tasks.stop(), settings.refresh_interval.max(REFRESH_MIN));
            async move {
                while stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_some() {
                    if stop.run_until_cancelled(kept.refresh()).await.is_none() {
                        return;
                    }
                }
            }
        });
        Ok(Self(kept))
    }

    /// Returns the current keys.
    pub(super) fn keys(&self) -> Arc<KeySet> {
        self.0.keys.load_full()
    }
}

impl AwsSecretKeys {
    async fn refresh(&self) {
        match self.source.read(&self.name).await {
            Ok(keys) => self.keys.store(Arc::new(keys)),
            Err(error) => {
                tracing::warn!(secret = self.name, error = %chain(&error), "could not reload the token verification keys: the previous ones stay in use")
            }
        }
    }
}

/// The service, as a client of it.
#[derive(Debug)]
struct SecretsManagerClient {
    requests: JsonRequests,
    egress: Egress,
}

/// The service returned an error.
#[derive(Debug, thiserror::Error)]
#[error("the service returned {status}: {reason}")]
struct SecretsManagerError {
    status: http::StatusCode,
    reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct GetSecretValueResponse {
    secret_string: Option<String>,
    /// In Base64.
    secret_binary: Option<String>,
}

impl SecretsManagerClient {
    async fn open(region: &str) -> Result<Self, BoxError> {
        let endpoint = format!("https://secretsmanager.{region}.{}/", domain_of(region));
        Ok(Self {
            requests: JsonRequests::new(SERVICE, region, endpoint).await,
            egress: Egress::new()?,
        })
    }

    /// Reads the keys in a secret.
    async fn read(&self, name: &str) -> Result<KeySet, AwsSecretError> {
        let text = self
            .secret(name)
            .await
            .map_err(|source| AwsSecretError::Read { name: name.to_owned(), source })?;
        let keys = if text.len() > KEYS_BYTES_MAX {
            Err(InvalidJwtKeys::TooLarge)
        } else {
            KeySet::parse_named(&text)
        };
        keys.map_err(|source| AwsSecretError::Keys { name: name.to_owned(), source })
    }

    async fn secret(&self, name: &str) -> Result<Vec<u8>, BoxError> {
        let mut pauses = READ_AGAIN.into_iter();
        let response = loop {
            let failed = match self.request_secret(name).await {
                Ok(response) if response.status().is_success() => break response.into_body(),
                Ok(response) => {
                    let reason: String =
                        String::from_utf8_lossy(response.body()).chars().take(300).collect();
                    let refused = SecretsManagerError { status: response.status(), reason };
                    if !refused.is_passing() && !self.requests.is_late(response.headers()) {
                        return Err(refused.into());
                    }
                    refused.into()
                }
                Err(error) => error,
            };
            let Some(pause) = pauses.next() else { return Err(failed) };
            tokio::time::sleep(pause).await;
        };
        let GetSecretValueResponse { secret_string, secret_binary } =
            serde_json::from_slice(&response)?;
        let binary = secret_binary.map(|binary| STANDARD.decode(binary)).transpose()?;
        Ok(secret_string.map(String::into_bytes).or(binary).unwrap_or_default())
    }

    async fn request_secret(&self, name: &str) -> Result<http::Response<Vec<u8>>, BoxError> {
        let body = serde_json::json!({ "SecretId": name }).to_string();
        let request = self.requests.sign("GetSecretValue", body).await?;
        Ok(self.egress.send(request.map(String::into_bytes)).await?)
    }
}

impl SecretsManagerError {
    /// Whether the same request may succeed later.
    fn is_passing(&self) -> bool {
        self.status.is_server_error()
            || self.status == http::StatusCode::TOO_MANY_REQUESTS
            || self.reason.contains("Throttling")
    }
}
