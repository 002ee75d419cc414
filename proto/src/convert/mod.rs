//! Converts between messages and the contract's types. The content of messages is checked here and
//! nowhere else.
//!
//! [`IntoWire`] and [`FromWire`] convert the arguments and results of calls, and the fields of
//! messages. `same_fields!` implements them for a type whose message has the same fields.

#[macro_use]
mod macros;

mod blobs;
mod catalog;
mod cause;
mod changes;
mod context;
mod error;
mod fields;
mod image_use;
mod images;
mod leases;
mod manifests;
mod policies;
mod projects;
mod reason;
mod uploads;
mod upstream_access;
mod users;
mod webhooks;

use std::{error::Error as StdError, str::FromStr};

use zot_contract::RegistryError;

pub use cause::{causes, rebuilt};
pub use fields::{FromWire, IntoWire};
pub use uploads::ChunkHeader;

/// The result of validating a message or a field.
pub type Parsed<T> = Result<T, MalformedMessage>;

/// A message that breaks the protocol.
#[derive(Debug, thiserror::Error)]
pub enum MalformedMessage {
    /// A required field is absent.
    #[error("message has no {field}")]
    Missing {
        /// The field.
        field: &'static str,
    },
    /// The value of a field is invalid.
    #[error("message has an invalid {field}")]
    Invalid {
        /// The field.
        field: &'static str,
        /// The reason.
        #[source]
        source: Box<dyn StdError + Send + Sync>,
    },
    /// A message of a stream arrived out of order.
    #[error("stream of messages is out of order: expected {expected}")]
    Order {
        /// The expected message.
        expected: &'static str,
    },
}

/// An invalid response from another process is an internal error: one of the two processes has a
/// fault.
impl From<MalformedMessage> for RegistryError {
    fn from(malformed: MalformedMessage) -> Self {
        Self::internal(malformed)
    }
}

/// An invalid request is rejected with its causes as text.
impl From<MalformedMessage> for tonic::Status {
    fn from(malformed: MalformedMessage) -> Self {
        Self::invalid_argument(causes(&malformed).join(": "))
    }
}

/// Parses the text of a field.
pub fn parse<T>(field: &'static str, text: &str) -> Result<T, MalformedMessage>
where
    T: FromStr<Err: StdError + Send + Sync + 'static>,
{
    text.parse().map_err(|source| MalformedMessage::Invalid { field, source: Box::new(source) })
}

/// Parses the text of a field that may be absent.
pub fn parse_optional<T>(
    field: &'static str,
    text: Option<&str>,
) -> Result<Option<T>, MalformedMessage>
where
    T: FromStr<Err: StdError + Send + Sync + 'static>,
{
    text.map(|text| parse(field, text)).transpose()
}

/// Converts the message in a required field.
pub fn required<W, T>(field: &'static str, message: Option<W>) -> Result<T, MalformedMessage>
where
    T: TryFrom<W>,
    MalformedMessage: From<T::Error>,
{
    Ok(message.ok_or(MalformedMessage::Missing { field })?.try_into()?)
}

/// Needed for messages whose conversion cannot fail.
impl From<std::convert::Infallible> for MalformedMessage {
    fn from(never: std::convert::Infallible) -> Self {
        match never {}
    }
}

#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;
