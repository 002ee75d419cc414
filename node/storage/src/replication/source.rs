//! The origin of a change, which decides its stamp.

use std::sync::Arc;

use zot_oci::ManifestReference;

use crate::metadata::RowChange;

/// The source of the changes that a handle on the content makes. It decides their stamps.
#[derive(Debug, Clone, Default)]
pub(crate) enum ChangeSource {
    /// Clients and commands of this site.
    #[default]
    Here,
    /// A backup. Its images must not replace what happened at other sites since.
    Backup,
    /// Another site. The change of this reference has these rows, and other references get none.
    OtherSite(Arc<(ManifestReference, Vec<RowChange>)>),
}
