//! Decides which tags an import writes.
//!
//! An import writes tags as a user whose name has the time of the export. So the registry remembers
//! for each tag which archive set it, and two times of the exporting side decide which is newer. The
//! clock of the importing side plays no part.

use serde::{Deserialize, Serialize};
use zot_contract::TaggedImage;
use zot_oci::{Digest, RepositoryName};

use crate::list::ExportTime;

/// The beginning of the name of the user.
const USER: &str = "zot import of ";

/// The effect of an import on a tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TagChange {
    /// It points to the manifest of the archive already.
    Unchanged,
    /// The same, but an older archive gave it another push time.
    Redate,
    Create,
    /// It points to this manifest so far.
    Move(Digest),
    /// It points to another manifest, and stays.
    Keep,
}

/// A tag that stays, although the archive has another image for it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptTag {
    /// The repository and the tag.
    pub image: String,
    /// The time of the newer export that set it, in RFC 3339. Absent if it was pushed here.
    pub newer_export: Option<String>,
}

/// Returns the user as whom the archive of an export is imported.
pub(super) fn user(created: ExportTime) -> String {
    format!("{USER}{created}")
}

fn export_of(image: &TaggedImage) -> Option<ExportTime> {
    image.pushed_by.strip_prefix(USER)?.parse().ok()
}

impl TagChange {
    /// Decides about a tag that the export of `created` points to `digest`, with the time when it
    /// was `pushed`.
    pub(super) fn decide(
        current: Option<&TaggedImage>,
        digest: &Digest,
        pushed: Option<ExportTime>,
        created: ExportTime,
        replaces_tags: bool,
    ) -> Self {
        let is_older = |current| export_of(current).is_some_and(|at| at < created);
        match current {
            None => Self::Create,
            Some(current) if current.digest == *digest => match pushed {
                Some(time) if time.unix_ms != current.pushed_unix_ms && is_older(current) => {
                    Self::Redate
                }
                _ => Self::Unchanged,
            },
            Some(current) if replaces_tags || is_older(current) => Self::Move(current.digest),
            Some(_) => Self::Keep,
        }
    }
}

impl KeptTag {
    pub(super) fn of(repository: &RepositoryName, current: &TaggedImage) -> Self {
        let newer_export = export_of(current).map(|time| time.to_string());
        Self { image: format!("{repository}:{}", current.tag), newer_export }
    }
}
