//! Credentials and timeouts for DynamoDB.

use std::time::Duration;

use aws_sdk_dynamodb::config::Credentials;

/// Credentials and timeouts for DynamoDB.
#[derive(Debug, Clone)]
pub struct DynamoOptions {
    /// The longest wait for a connection.
    pub connect_timeout: Duration,
    /// The longest wait for the response to one attempt of a call.
    pub attempt_timeout: Duration,
    /// How long a call is retried. An attempt that has begun by then still has its own timeout.
    pub call_timeout: Duration,
    /// The longest wait until a new table can be used.
    pub table_timeout: Duration,
    /// The keys that sign calls. Without them, AWS's default chain finds some: environment,
    /// profile, web identity, container, instance.
    pub keys: Option<AccessKeys>,
}

/// The keys that sign calls. Debug output hides the secret.
#[derive(Debug, Clone)]
pub struct AccessKeys(pub(crate) Credentials);

impl AccessKeys {
    /// Creates keys from their id and secret.
    pub fn new(id: &str, secret: &str) -> Self {
        Self(Credentials::new(id, secret, None, None, "options"))
    }
}

impl Default for DynamoOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(1),
            attempt_timeout: Duration::from_secs(3),
            call_timeout: Duration::from_secs(10),
            table_timeout: Duration::from_secs(120),
            keys: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        let shown = format!(
            "{:?}",
            DynamoOptions {
                keys: Some(AccessKeys::new("id", "a-secret")),
                ..DynamoOptions::default()
            }
        );
        assert!(!shown.contains("a-secret"), "{shown}");
    }
}
