//! Errors of the storage engine and its ports, and their translation to errors of the contract.

use std::{error::Error as _, io, path::PathBuf, time::Duration};

use zot_contract::{BoxError, OutOfReach};
use zot_runtime::{tasks::spawn_blocking, telemetry::chain};

use crate::writers::WriterConflict;

/// When a client should try again after a storage failure.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// An error of a port.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file could not be read, written, named or removed.
    #[error("{action} `{path}`", path = path.display())]
    File {
        /// The failed action, as a verb.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// The metadata store failed.
    #[error("{action} metadata")]
    Metadata {
        /// The failed action, as a verb.
        action: &'static str,
        /// Why it failed.
        #[source]
        source: BoxError,
    },
    /// The metadata store cannot be opened.
    #[error("open metadata `{path}` (if the file is damaged, `zot rebuild` restores it from the image layouts)", path = path.display())]
    OpenMetadata {
        /// The file.
        path: PathBuf,
        /// Why it cannot be opened.
        #[source]
        source: BoxError,
    },
    /// The metadata store is being reopened after a failure, or is shutting down.
    #[error("the metadata store is closed or reopening")]
    MetadataClosed,
    /// A remote store failed, for a reason that may be temporary.
    #[error("{act}")]
    Remote {
        /// The failed action, as a verb and its object.
        act: String,
        /// Why it failed.
        #[source]
        source: BoxError,
    },
    /// A store rejects requests at the moment, or cannot be reached.
    #[error("{what} is not available")]
    Unavailable {
        /// The thing that is not available.
        what: &'static str,
        /// When to try again.
        retry_after: Duration,
        /// Why.
        #[source]
        source: BoxError,
    },
    /// The rows would have a BLAKE3 digest, which a process that uses them cannot read.
    #[error("{member} runs an older release, which cannot read BLAKE3 digests: upgrade it first")]
    OlderMember {
        /// The name of the process in its cluster.
        member: String,
    },
    /// A stored record or file is not what was written.
    #[error("{what} is damaged")]
    Damaged {
        /// The record or file.
        what: String,
        /// The damage.
        #[source]
        source: BoxError,
    },
    /// Another process uses the same directory.
    #[error("`{path}` is in use by another process; give each process its own directory", path = path.display())]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// Another process uses the bucket or the database of the store.
    #[error(transparent)]
    SecondWriter(#[from] WriterConflict),
    /// A directory or bucket has no backups, or cannot take any.
    #[error("cannot use `{place}` for backups")]
    Backups {
        /// The directory or bucket.
        place: String,
        /// Why.
        #[source]
        source: BoxError,
    },
    /// A task that was doing the work ended early.
    #[error("work on storage was interrupted")]
    Interrupted(#[source] BoxError),
}

/// The result of every method of a port.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Wraps the failure of `action` on `path`; for `map_err`.
    pub fn file(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { action, path, source }
    }

    /// Wraps the failure of `action` on a file that was stored; for `map_err`. One that is missing
    /// is damage, as in any other store.
    pub fn stored_file(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| match source.kind() {
            io::ErrorKind::NotFound => {
                Self::damaged(format!("file `{}`", path.display()), "it is missing")
            }
            _ => Self::File { action, path, source },
        }
    }

    /// Wraps the failure of `action` on the metadata store; for `map_err`.
    pub fn metadata<E: Into<BoxError>>(action: &'static str) -> impl FnOnce(E) -> Self {
        move |source| Self::Metadata { action, source: source.into() }
    }

    /// Wraps the failure of a remote store. `act` names the failed action and its object.
    pub fn remote(act: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self::Remote { act: act.into(), source: source.into() }
    }

    /// Wraps the refusal of a store that may succeed later, for example one that throttles
    /// requests.
    pub fn unavailable(
        what: &'static str,
        retry_after: Duration,
        source: impl Into<BoxError>,
    ) -> Self {
        Self::Unavailable { what, retry_after, source: source.into() }
    }

    /// Wraps the failure of a store that did not respond to this process. Other processes may reach
    /// it.
    pub fn out_of_reach(
        what: &'static str,
        retry_after: Duration,
        source: impl Into<BoxError>,
    ) -> Self {
        Self::unavailable(what, retry_after, OutOfReach::new(source))
    }

    /// Whether a store did not respond to this process.
    pub fn is_out_of_reach(&self) -> bool {
        matches!(self, Self::Unavailable { source, .. } if source.is::<OutOfReach>())
    }

    /// Returns an error that makes other callers of the same read act like this one. Anything but
    /// damage or an unavailable store becomes an [`Error::Remote`].
    pub fn duplicate(&self) -> Self {
        let cause = self.source().map(|source| chain(source).to_string()).unwrap_or_default();
        match self {
            Self::Damaged { what, .. } => Self::damaged(what, cause),
            Self::Unavailable { what, retry_after, .. } if self.is_out_of_reach() => {
                Self::out_of_reach(what, *retry_after, cause)
            }
            Self::Unavailable { what, retry_after, .. } => {
                Self::unavailable(what, *retry_after, cause)
            }
            _ => Self::remote(self.to_string(), cause),
        }
    }

    /// Whether a file could not be written because the disk has no space left, or the user no
    /// quota.
    pub fn is_full_disk(&self) -> bool {
        let Self::File { source, .. } = self else { return false };
        matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Reports that a directory or bucket has no backups, or cannot take any.
    pub fn backups(place: impl std::fmt::Display, source: impl Into<BoxError>) -> Self {
        Self::Backups { place: place.to_string(), source: source.into() }
    }

    /// Reports a stored record or file that is not what was written.
    pub fn damaged(what: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self::Damaged { what: what.into(), source: source.into() }
    }
}

impl From<Error> for zot_contract::RegistryError {
    fn from(error: Error) -> Self {
        match error {
            Error::Damaged { .. } => Self::internal(error),
            Error::Unavailable { what, retry_after, source } => {
                Self::Unavailable { what, retry_after, source }
            }
            Error::OlderMember { member } => Self::OlderMember { member },
            // Full disks, I/O errors and a store that is being reopened are temporary.
            Error::File { .. }
            | Error::Metadata { .. }
            | Error::OpenMetadata { .. }
            | Error::Remote { .. }
            | Error::MetadataClosed
            | Error::InUse { .. }
            | Error::SecondWriter(_)
            | Error::Backups { .. }
            | Error::Interrupted(_) => Self::Unavailable {
                what: "storage",
                retry_after: RETRY_AFTER,
                source: error.into(),
            },
        }
    }
}

/// Runs blocking work off the asynchronous threads.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    spawn_blocking(work).await.map_err(|error| Error::Interrupted(error.into()))?
}

impl From<zot_graph::GraphError> for Error {
    fn from(error: zot_graph::GraphError) -> Self {
        Self::damaged("an image", chain(&error).to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_keeps_the_text_and_what_callers_act_on() {
        let errors = [
            Error::damaged("a row", "it is too short"),
            Error::out_of_reach("metadata", RETRY_AFTER, "cut off"),
            Error::unavailable("metadata", RETRY_AFTER, "throttled"),
            Error::file("read", "a file")(io::Error::other("broken")),
            Error::MetadataClosed,
        ];
        let traits = |error: &Error| {
            let is_damage = matches!(error, Error::Damaged { .. });
            let is_unavailable = matches!(error, Error::Unavailable { .. });
            (chain(error).to_string(), is_damage, is_unavailable, error.is_out_of_reach())
        };
        for error in errors {
            assert_eq!(traits(&error.duplicate()), traits(&error));
        }
    }
}
