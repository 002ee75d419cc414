//! Errors of exports and imports.

use std::{io, path::Path};

use zot_contract::RegistryError;

/// Why an export or an import ends early.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The user asked for something that cannot be done, or named a file that cannot be used. The
    /// text says what to do.
    #[error("{0}")]
    Refused(String),
    /// The archive has other bytes than its list names.
    #[error("{place} is damaged: {reason}; copy it again")]
    Damaged {
        /// The file or part.
        place: String,
        /// The difference.
        reason: String,
    },
    /// A file cannot be read or written.
    #[error("cannot {doing}")]
    File {
        /// The step, with the file.
        doing: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The registry fails.
    #[error("cannot {doing}")]
    Registry {
        /// The step, with the image.
        doing: String,
        /// The cause.
        #[source]
        source: Box<RegistryError>,
    },
}

impl ArchiveError {
    /// Returns a function that makes the error for a file. `verb` is the step, such as `read`.
    pub(crate) fn file(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::File { doing: format!("{verb} {}", quoted(path)), source }
    }

    pub(crate) fn registry(doing: String, source: RegistryError) -> Self {
        Self::Registry { doing, source: Box::new(source) }
    }
}

/// Returns a path as messages show it.
pub(crate) fn quoted(path: &Path) -> String {
    format!("`{}`", path.display())
}
