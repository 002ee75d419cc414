//! Publishes each event on a NATS subject, as one JSON document (CloudEvents, "NATS Protocol
//! Binding").
//!
//! A NATS server does not acknowledge messages. But it handles requests in order, so its response
//! to a ping shows that it has received the preceding message.

mod connection;
mod credentials;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;

use std::time::Duration;

use tokio::{sync::Mutex, time::timeout};
use zot_config::extensions::EventSink;
use zot_macros::boxed;

use crate::{CloudEvent, CloudEventSink, OpenSinkError, SendError, tls};
use connection::{NatsConnection, NatsPublishError, NatsServer};

/// A NATS subject.
#[derive(Debug)]
pub(crate) struct NatsSink {
    server: NatsServer,
    subject: String,
    timeout: Duration,
    connection: Mutex<Option<NatsConnection>>,
}

impl NatsSink {
    pub(crate) fn new(settings: &EventSink, timeout: Duration) -> Result<Self, OpenSinkError> {
        let subject = settings.channel.clone().unwrap_or_default();
        if subject.is_empty() || subject.contains(|c: char| c.is_whitespace() || c.is_control()) {
            return Err(OpenSinkError::Setting {
                key: "channel",
                source: "it must be a subject, such as `alerts`".into(),
            });
        }
        let tls = tls::client(settings.tls.as_ref())?;
        Ok(Self {
            server: NatsServer::new(settings, tls)?,
            subject,
            timeout,
            connection: Mutex::default(),
        })
    }

    async fn publish(&self, message: &[u8]) -> Result<(), NatsPublishError> {
        let mut connection = self.connection.lock().await;
        // The connection is only put back if it is in order. Since the last event, the server may
        // have closed it, or changed its limit.
        if let Some(mut open) = connection.take() {
            match open.publish(&self.subject, message).await {
                Err(NatsPublishError::Broken(_) | NatsPublishError::TooLarge(_)) => {}
                outcome => {
                    *connection = Some(open);
                    return outcome;
                }
            }
        }
        let mut open = self.server.connect(self.timeout).await?;
        let outcome = open.publish(&self.subject, message).await;
        if !matches!(outcome, Err(NatsPublishError::Broken(_))) {
            *connection = Some(open);
        }
        outcome
    }
}

#[boxed]
impl CloudEventSink for NatsSink {
    async fn send(&self, event: &CloudEvent) -> Result<String, SendError> {
        let message = event.structured().map_err(SendError::failed)?;
        match timeout(self.timeout, self.publish(&message)).await {
            Ok(Ok(())) => Ok("published".to_owned()),
            Ok(Err(NatsPublishError::TooLarge(reason))) => {
                Err(SendError::Refused(format!("it has {} bytes, and {reason}", message.len())))
            }
            Ok(Err(NatsPublishError::Denied(response))) => {
                Err(SendError::failed(format!("the server responded: {response}")))
            }
            Ok(Err(NatsPublishError::Broken(error))) => Err(SendError::Failed(error)),
            Err(late) => Err(SendError::failed(late)),
        }
    }
}
