//! The errors of administrative commands.

use std::{io, path::PathBuf};

use zot_contract::BoxError;

/// Why a request has no result.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// The process that has the stores failed, or refused the request.
    #[error(transparent)]
    Failed(BoxError),
    /// A process has the stores, and does not listen on the socket.
    #[error("another process uses `{}` and accepts no commands: it is starting or stopping, or of an older release; try again, or restart it", directory.display())]
    Busy {
        /// The directory that it has locked.
        directory: PathBuf,
    },
    /// The connection to the process broke.
    #[error("the registry that runs in `{}` exited, or no longer responds", directory.display())]
    Lost {
        /// The directory of the socket.
        directory: PathBuf,
        /// How.
        #[source]
        source: io::Error,
    },
    /// This user may not ask the process.
    #[error("only the user who runs the registry may use `{}`; run this command as that user", directory.display())]
    Forbidden {
        /// The directory of the socket.
        directory: PathBuf,
    },
    /// There is no store.
    #[error("`{}` does not exist, so nothing is stored there; a relative `rootDirectory` is resolved against the working directory of this command", root.display())]
    NoStore {
        /// The configured directory.
        root: PathBuf,
    },
    /// The metadata of a remote store are on another disk.
    #[error("`{}` does not exist: the registry has the metadata of this store on its own disk; run this command where the registry runs, on its host or in its container", file.display())]
    NoMetadata {
        /// The file with the metadata, by this configuration.
        file: PathBuf,
    },
    /// The store belongs to another user, who could not read what this one writes.
    #[error("`{}` belongs to the user {user}; run this command as that user, for example with `sudo -u '#{user}'`", root.display())]
    OtherUser {
        /// The configured directory.
        root: PathBuf,
        /// Its owner's ID.
        user: u32,
    },
}
