//! The steps of a rebuild, and the reports on their progress.

use std::fmt;

/// A step of a rebuild.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebuildStep {
    /// Changes that only the metadata know are written to the image layouts.
    CompleteLayouts,
    /// The old metadata is deleted.
    DeleteRows,
    /// The image layouts are read.
    ReadLayouts,
}

/// Reports the progress of a rebuild: the step, how much of it is done, and the whole, which is
/// zero if it is unknown.
pub type RebuildProgress<'a> = &'a (dyn Fn(RebuildStep, usize, usize) + Send + Sync);

impl RebuildStep {
    /// Returns the progress of this step alone.
    pub(crate) fn of(self, progress: RebuildProgress<'_>) -> impl Fn(usize, usize) + Send + Sync {
        move |done, all| progress(self, done, all)
    }

    /// The things that are counted.
    pub fn things(self) -> &'static str {
        match self {
            Self::CompleteLayouts => "",
            Self::DeleteRows => "rows",
            Self::ReadLayouts => "repositories",
        }
    }
}

impl fmt::Display for RebuildStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CompleteLayouts => "writing the latest changes to the image layouts",
            Self::DeleteRows => "deleting the old metadata",
            Self::ReadLayouts => "reading the image layouts",
        })
    }
}
