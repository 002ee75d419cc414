//! Copies content that only the rows have into the image layouts, before a rebuild deletes the
//! rows.

use std::{io::ErrorKind, panic::AssertUnwindSafe, sync::Arc};

use futures::FutureExt;
use zot_ports::{blobs::BlobStore, layouts::LayoutStore, metadata::MetadataStore};
use zot_runtime::telemetry::chain;

use super::Projector;
use crate::{
    Error, Result,
    content::{ContentStore, RepositoryOwner},
};

/// Updates the image layouts of remote stores from the rows. No process may serve meanwhile. `owner`
/// is that of [`crate::SharedStores`]. Without it, the rows take over images that only the layouts
/// list.
///
/// Many rebuilds happen because rows are damaged. What only the damaged rows held is lost, and the
/// log says so. Any other failure is an error, because the user can remove its cause first.
pub async fn project_offline(
    metadata: impl Future<Output = Result<Arc<dyn MetadataStore>>>,
    blobs: Arc<dyn BlobStore>,
    layouts: Arc<dyn LayoutStore>,
    owner: Option<RepositoryOwner>,
) -> Result<()> {
    project_with(metadata, |metadata| {
        Projector::new(ContentStore::new(metadata, blobs, true, owner), layouts)
    })
    .await
}

/// Updates all image layouts with the rows, with the given projector.
pub(crate) async fn project_with(
    metadata: impl Future<Output = Result<Arc<dyn MetadataStore>>>,
    projector: impl FnOnce(Arc<dyn MetadataStore>) -> Projector,
) -> Result<()> {
    let showing = async {
        let metadata = metadata.await?;
        let projector = projector(metadata.clone());
        let shown = async {
            projector.project_all().await?;
            projector.show_missing().await
        };
        shown.await.and(metadata.close().await)
    };
    // Reading damaged rows may panic.
    let shown = AssertUnwindSafe(showing).catch_unwind().await;
    match shown.unwrap_or_else(|_| Err(Error::damaged("metadata", "reading it panicked"))) {
        Err(error) if is_damage(&error) => {
            let error = chain(&error).to_string();
            tracing::warn!(
                error,
                "the metadata is damaged; the last changes before the damage may be lost"
            );
            Ok(())
        }
        shown => shown,
    }
}

/// Whether an error means that rows are unreadable or refer to missing bytes.
fn is_damage(error: &Error) -> bool {
    match error {
        Error::Damaged { .. }
        | Error::Metadata { .. }
        | Error::OpenMetadata { .. }
        | Error::MetadataClosed => true,
        Error::File { source, .. } => source.kind() == ErrorKind::NotFound,
        Error::Remote { .. }
        | Error::Unavailable { .. }
        | Error::OlderMember { .. }
        | Error::InUse { .. }
        | Error::Backups { .. }
        | Error::SecondWriter(_)
        | Error::Interrupted(_) => false,
    }
}
