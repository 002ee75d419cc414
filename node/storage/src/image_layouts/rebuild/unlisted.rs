//! Finds the manifests of an image layout that only an index lists, and `index.json` does not.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use zot_graph::{GraphManifest, GraphOptions, GraphSource, walk_graph};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, ManifestKind, RepositoryName};
use zot_ports::layouts::{LayoutBlob, LayoutStore};

use crate::{Error, Result};

/// The content of a layout that no rows describe yet.
struct UnreadContent<'a> {
    layouts: &'a dyn LayoutStore,
    name: &'a RepositoryName,
    unread: &'a BTreeMap<Digest, LayoutBlob>,
    /// The entries that the walk has found among it, including those of damaged manifests.
    found: Mutex<Vec<Descriptor>>,
}

/// Returns the entries below `indexes` whose manifests are `unread`.
pub(super) async fn unlisted_children(
    layouts: &dyn LayoutStore,
    name: &RepositoryName,
    unread: &BTreeMap<Digest, LayoutBlob>,
    indexes: Vec<GraphManifest>,
) -> Result<Vec<Descriptor>> {
    let source = UnreadContent { layouts, name, unread, found: Mutex::default() };
    walk_graph(&source, indexes, GraphOptions::without_attachments().unlimited()).await?;
    Ok(source.found.into_inner())
}

#[boxed]
impl GraphSource for UnreadContent<'_> {
    type Error = Error;

    /// Reads only indexes: other manifests lead no further, and the rebuild reads them later.
    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>> {
        if !self.unread.contains_key(&listed.digest) {
            return Ok(None);
        }
        self.found.lock().push(listed.clone());
        let media_type = listed.media_type.parse().ok();
        let index = media_type.filter(|found| ManifestKind::of(found) == Some(ManifestKind::Index));
        let Some(media_type) = index else { return Ok(None) };
        let bytes = self.layouts.read(self.name, &listed.digest).await?;
        Ok(bytes.and_then(|bytes| GraphManifest::new(listed.digest, media_type, bytes).ok()))
    }
}
