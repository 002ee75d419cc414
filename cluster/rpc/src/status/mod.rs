//! Maps the contract's errors to gRPC statuses and back. No other file of this crate names a
//! status code.
//!
//! The typed error travels in the details of the status. The code is for generic tools, and for
//! readers that do not understand the details.

mod starting;

use std::{error::Error as StdError, io, time::Duration};

use prost::Message as _;
use prost_types::Any;
use tonic::{Code, Response, Status};
use zot_cluster::UntrustedCaller;
use zot_contract::{BoxError, RegistryError};
use zot_proto::{
    convert::{MalformedMessage, causes, rebuilt},
    v1,
};

use crate::PlaneError;

pub use starting::StartingNode;

/// The response of a server.
pub(crate) type RpcResult<T> = Result<Response<T>, Refusal>;
/// An error as gRPC carries it.
pub(crate) type Refusal = Status;

/// When to try again if the other process does not say.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The type of the typed error among the details.
const ERROR_TYPE: &str = "type.googleapis.com/zot.v1.Error";
/// The type of the detail in the refusal of a caller that the node does not recognise. A proxy
/// between two processes may use the same codes.
const STRANGER_TYPE: &str = "type.googleapis.com/zot.v1.Stranger";
/// The type of the detail in the responses of a node that starts. The message says what it does.
const STARTING_TYPE: &str = "type.googleapis.com/zot.v1.Starting";

/// The beginning of the message with which a release refuses an algorithm of digests that it does
/// not know. Releases as old as `88302612` know no BLAKE3.
const UNKNOWN_ALGORITHM: &str = "unsupported digest algorithm `blake3`";
/// The name of an older node, until the caller fills it in.
pub(crate) const UNNAMED_NODE: &str = "a node of the cluster";

/// The other process did not respond: it could not be reached, the connection broke, or it does not
/// believe that this process is of its cluster. In the last case it did nothing; otherwise it may
/// have done what it was asked.
///
/// It is the source of the [`RegistryError::Unavailable`] that a
/// [`RemoteRegistry`](crate::RemoteRegistry) then returns.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct UnreachablePeer(BoxError);

impl UnreachablePeer {
    /// Whether `error` means only that this one process did not respond, so that another one may be
    /// asked.
    pub fn caused(error: &RegistryError) -> bool {
        Self::of(error).is_some()
    }

    /// Why the other process refuses every call of this one, if that is what `error` means.
    pub fn disbelief(error: &RegistryError) -> Option<UntrustedCaller> {
        Self::of(error)?.0.downcast_ref().copied()
    }

    /// Why the other process did not respond.
    pub(crate) fn cause(&self) -> &(dyn StdError + Send + Sync + 'static) {
        &*self.0
    }

    pub(crate) fn of(error: &RegistryError) -> Option<&Self> {
        if let RegistryError::Unavailable { source, .. } = error {
            source.downcast_ref()
        } else {
            None
        }
    }
}

/// Returns the status that carries `error`.
pub(crate) fn refusal(error: &RegistryError) -> Refusal {
    if let RegistryError::Internal(source) = error
        && let Some(why) = source.downcast_ref()
    {
        return refusal_of_stranger(*why);
    }
    let (code, message) = (code(error), error.to_string());
    let any =
        Any { type_url: ERROR_TYPE.to_owned(), value: v1::Error::from(error).encode_to_vec() };
    let details = v1::Details { code: code.into(), message: message.clone(), details: vec![any] };
    Status::with_details(code, message, details.encode_to_vec().into())
}

/// Returns a status as a message, for lanes.
pub(crate) fn details(status: &Refusal) -> v1::Details {
    let typed = v1::Details::decode(status.details()).unwrap_or_default();
    v1::Details {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: typed.details,
    }
}

/// Returns the status in a message.
pub(crate) fn from_details(details: v1::Details) -> Refusal {
    let bytes = details.encode_to_vec();
    Status::with_details(details.code.into(), details.message, bytes.into())
}

fn code(error: &RegistryError) -> Code {
    match error {
        RegistryError::NameUnknown { .. }
        | RegistryError::BlobUnknown { .. }
        | RegistryError::ManifestUnknown { .. }
        | RegistryError::UploadUnknown { .. } => Code::NotFound,
        RegistryError::BlobReferenced { .. }
        | RegistryError::ManifestReferenced { .. }
        | RegistryError::ManifestTagged { .. }
        | RegistryError::ManifestBlobUnknown { .. }
        | RegistryError::TagUnknown { .. }
        | RegistryError::TagImmutable { .. }
        | RegistryError::ImageInUse { .. }
        | RegistryError::ReportRefused { .. }
        | RegistryError::ImageTooNew { .. }
        | RegistryError::OlderMember { .. } => Code::FailedPrecondition,
        RegistryError::TagExists { .. } => Code::AlreadyExists,
        RegistryError::ManifestInvalid { .. }
        | RegistryError::AnnotationsMissing { .. }
        | RegistryError::DigestMismatch { .. }
        | RegistryError::UserTooLarge { .. } => Code::InvalidArgument,
        RegistryError::UploadOffset { .. } => Code::OutOfRange,
        RegistryError::TooManyRepositories { .. } | RegistryError::QuotaExceeded { .. } => {
            Code::ResourceExhausted
        }
        RegistryError::UploadBusy { .. }
        | RegistryError::UserChanged { .. }
        | RegistryError::BodyBroken(_)
        | RegistryError::Moved { .. } => Code::Aborted,
        RegistryError::Unavailable { .. } => Code::Unavailable,
        RegistryError::Internal(_) => Code::Internal,
    }
}

/// Returns the status for a caller that the node does not recognise.
fn refusal_of_stranger(why: UntrustedCaller) -> Refusal {
    let code = match why {
        UntrustedCaller::Unproven | UntrustedCaller::Seal => Code::Unauthenticated,
        UntrustedCaller::Time => Code::PermissionDenied,
        UntrustedCaller::Unreadable => Code::Unimplemented,
    };
    let stranger = Any { type_url: STRANGER_TYPE.to_owned(), value: Vec::new() };
    let details =
        v1::Details { code: code.into(), message: why.to_string(), details: vec![stranger] };
    Status::with_details(code, why.to_string(), details.encode_to_vec().into())
}

/// Returns the status for the callers of a node that starts.
pub(crate) fn refusal_of_start(doing: String) -> Refusal {
    let starting = Any { type_url: STARTING_TYPE.to_owned(), value: Vec::new() };
    let details = v1::Details {
        code: Code::Unavailable.into(),
        message: doing.clone(),
        details: vec![starting],
    };
    Status::with_details(Code::Unavailable, doing, details.encode_to_vec().into())
}

/// Returns why the other process refuses every call of this one, if that is what a status means.
pub(crate) fn disbelief(status: &Refusal) -> Option<UntrustedCaller> {
    let why = match status.code() {
        Code::Unauthenticated => UntrustedCaller::Seal,
        Code::PermissionDenied => UntrustedCaller::Time,
        Code::Unimplemented => UntrustedCaller::Unreadable,
        _ => return None,
    };
    detail(status, STRANGER_TYPE).map(|_| why)
}

/// Returns whether the other process does not have the method that was called.
pub(crate) fn is_unknown_method(status: &Refusal) -> bool {
    status.code() == Code::Unimplemented && disbelief(status).is_none()
}

/// Returns the error in a status.
pub(crate) fn error(status: &Refusal) -> RegistryError {
    if let Some(why) = disbelief(status) {
        return unreachable(why.into());
    }
    let Some(wire) = typed(status) else {
        return untyped(status, None);
    };
    let retry_after = wire.retry_after_milliseconds.map(Duration::from_millis);
    wire.try_into().unwrap_or_else(|_: MalformedMessage| untyped(status, retry_after))
}

/// Returns the error of a call that missed its deadline.
pub(crate) fn overdue(deadline: Duration) -> RegistryError {
    unreachable(format!("no response within {} ms", deadline.as_millis()).into())
}

/// Returns the error of a stream that stopped early.
pub(crate) fn broke_off() -> RegistryError {
    unreachable("the stream ended early".into())
}

/// Returns the error of a failed connection.
pub(crate) fn lost(error: &io::Error) -> RegistryError {
    unreachable(rebuilt(causes(error)))
}

/// Returns why the other process stopped sending, as text.
pub(crate) fn cause(status: &Refusal) -> BoxError {
    rebuilt(texts(status))
}

/// Returns the typed error in the details, if this release understands it.
fn typed(status: &Refusal) -> Option<v1::Error> {
    v1::Error::decode(detail(status, ERROR_TYPE)?.value.as_slice()).ok()
}

/// Returns the detail of a type, if the status has one.
fn detail(status: &Refusal, type_url: &str) -> Option<Any> {
    let details = v1::Details::decode(status.details()).ok()?;
    details.details.into_iter().find(|any| any.type_url == type_url)
}

/// Returns an error for a status without a typed one: the connection failed, or the other process
/// runs a newer release.
fn untyped(status: &Refusal, retry_after: Option<Duration>) -> RegistryError {
    let texts = texts(status);
    match status.code() {
        _ if is_of_the_way(status) => unreachable(rebuilt(texts)),
        _ if is_of_start(status) => {
            unreachable(Box::new(StartingNode { doing: status.message().to_owned() }))
        }
        // A node that stops sends no details.
        Code::Unavailable if retry_after.is_none() => unreachable(rebuilt(texts)),
        _ if retry_after.is_some() => unavailable(retry_after.unwrap_or(RETRY_AFTER), texts),
        Code::Unavailable | Code::ResourceExhausted | Code::Aborted => {
            unavailable(RETRY_AFTER, texts)
        }
        Code::InvalidArgument if status.message().contains(UNKNOWN_ALGORITHM) => {
            RegistryError::OlderMember { member: UNNAMED_NODE.to_owned() }
        }
        _ => RegistryError::Internal(rebuilt(texts)),
    }
}

fn is_of_start(status: &Refusal) -> bool {
    detail(status, STARTING_TYPE).is_some()
}

fn texts(status: &Refusal) -> Vec<String> {
    [status.message().to_owned()]
        .into_iter()
        .chain(status.source().into_iter().flat_map(causes))
        .collect()
}

/// Returns whether a status is about the connection and not about the call. Only a status that this
/// end made has a source.
pub(crate) fn is_of_the_way(status: &Refusal) -> bool {
    status.source().is_some() || matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded)
}

impl From<PlaneError> for Refusal {
    fn from(error: PlaneError) -> Self {
        match error {
            PlaneError::Refused { reason } => Self::failed_precondition(reason),
            PlaneError::Disbelieved(why) => refusal_of_stranger(why),
            // The other end adds the outermost text itself.
            PlaneError::Unavailable(source) => Self::unavailable(causes(&*source).join(": ")),
        }
    }
}

/// Returns why the other process's cluster did not do what it was asked.
pub(crate) fn plane_error(status: &Refusal) -> PlaneError {
    if let Some(why) = disbelief(status) {
        return PlaneError::Disbelieved(why);
    }
    match status.code() {
        Code::FailedPrecondition if !is_of_the_way(status) => {
            PlaneError::Refused { reason: status.message().to_owned() }
        }
        _ if is_of_start(status) => {
            PlaneError::Unavailable(Box::new(StartingNode { doing: status.message().to_owned() }))
        }
        _ => PlaneError::Unavailable(rebuilt(texts(status))),
    }
}

/// Returns the error of a call that missed its deadline.
pub(crate) fn plane_overdue(deadline: Duration) -> PlaneError {
    PlaneError::Unavailable(format!("no response within {} ms", deadline.as_millis()).into())
}

fn unreachable(why: BoxError) -> RegistryError {
    let source = Box::new(UnreachablePeer(why));
    RegistryError::Unavailable { what: "storage node", retry_after: RETRY_AFTER, source }
}

fn unavailable(retry_after: Duration, texts: Vec<String>) -> RegistryError {
    RegistryError::Unavailable { what: "storage node", retry_after, source: rebuilt(texts) }
}

#[cfg(test)]
mod tests;
