//! Sends [CloudEvents](https://cloudevents.io) and other formats to the sinks of
//! `extensions.events`, which are webhooks and NATS, and to the webhooks of projects.
//!
//! A sink sends one event at a time and reports whether it was delivered. The caller retries failed
//! deliveries.
//!
//! `restricted.rs` keeps the webhooks of projects to the allowed hosts, and `notifier.rs` is the
//! gateways' queue for events about pulls and blobs. All other events are stored:
//! `node/src/events/` routes, formats and orders them.

mod address;
mod event;
mod failure;
mod http;
mod metrics;
mod nats;
mod notification;
mod notifier;
mod registry_address;
mod renewed;
mod restricted;
mod tls;

use std::{error::Error, fmt::Debug, sync::Arc, time::Duration};

use zot_config::{
    RepositoryPatternList,
    extensions::{EventSink, SinkKind},
};
use zot_macros::boxed;
use zot_runtime::tls::TlsError;

pub use address::{identifier, place};
pub use event::CloudEvent;
pub use metrics::{count_events, set_waiting_events};
#[cfg(any(test, fuzzing))]
pub use nats::fuzzing;
pub use notification::{BLOB_MEDIA_TYPE, DistributionEvent};
pub use notifier::GatewayNotifier;
pub use registry_address::RegistryAddress;
pub use restricted::{open_restricted, webhook_settings};

/// The cause of an error.
type BoxError = Box<dyn Error + Send + Sync>;

/// The longest wait for a sink whose `timeout` is zero.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A receiver of events.
#[boxed]
pub trait CloudEventSink: Debug + Send + Sync {
    /// Sends an event, and returns a status such as `200 OK` when the sink has it. If it fails, the
    /// sink may have it nevertheless.
    async fn send(&self, event: &CloudEvent) -> Result<String, SendError>;
}

/// An event may not have arrived.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The sink does not want this event. A repetition would change nothing.
    #[error("the sink refuses the event: {0}")]
    Refused(String),
    /// The sink wants no event before a pause is over, whatever the event is about.
    #[error("the sink asks for a pause: {reason}")]
    Busy {
        /// Its response.
        reason: String,
        /// The pause.
        pause: Duration,
    },
    /// The sink wants no events any more.
    #[error("the sink wants no more events: {0}")]
    Gone(String),
    /// The sink cannot be reached, or does not take events at the moment.
    #[error("the sink did not accept the event")]
    Failed(#[source] BoxError),
}

/// The settings of a sink cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenSinkError {
    /// A certificate or key cannot be used.
    #[error("use `tlsconfig`")]
    Tls(#[from] TlsError),
    /// The address is malformed, or has an unknown scheme.
    #[error("`address` is not a URL of {expected}")]
    Address {
        /// The schemes that are known.
        expected: &'static str,
    },
    /// The proxy, a header or the credentials cannot be used.
    #[error("use `{key}`")]
    Setting {
        /// The setting.
        key: &'static str,
        /// The cause.
        #[source]
        source: BoxError,
    },
}

impl SendError {
    fn failed(source: impl Into<BoxError>) -> Self {
        Self::Failed(source.into())
    }
}

/// Prepares a sink. It need not respond yet. The files of its certificates may change while it is
/// used.
pub fn open(settings: &EventSink) -> Result<Arc<dyn CloudEventSink>, OpenSinkError> {
    Ok(Arc::new(renewed::RenewedSink::open(settings)?))
}

/// Compiles the patterns of the repositories whose events a sink gets. Returns nothing for all.
pub fn repositories(settings: &EventSink) -> Result<Option<RepositoryPatternList>, OpenSinkError> {
    let patterns = RepositoryPatternList::new(&settings.repositories)
        .map_err(|error| OpenSinkError::Setting { key: "repositories", source: error.into() })?;
    Ok((!settings.repositories.is_empty()).then_some(patterns))
}

/// Prepares a sink with its files as they are now.
fn prepare(settings: &EventSink) -> Result<Arc<dyn CloudEventSink>, OpenSinkError> {
    let timeout = if settings.timeout.is_zero() { TIMEOUT } else { settings.timeout };
    Ok(match settings.kind {
        Some(SinkKind::Nats) => Arc::new(nats::NatsSink::new(settings, timeout)?),
        Some(SinkKind::Http) | None => Arc::new(http::HttpSink::new(settings, timeout)?),
    })
}
