//! Decides whether clients may get an upstream image.

use std::sync::Arc;

use zot_contract::StoredManifest;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_registry_client::RequestDeadlines;

use crate::{failure::UpstreamFailure, images::UpstreamImages, upstream::UpstreamRepository};

impl UpstreamImages {
    /// Fails if clients may not have an upstream image yet. Returns the one that they get instead,
    /// if there is one.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        reference: &ManifestReference,
        digest: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Option<StoredManifest>, UpstreamFailure> {
        match reference {
            ManifestReference::Tag(tag) => self.hold_back(source, repository, tag, digest).await,
            ManifestReference::Digest(_) => {
                self.refuse_waiting(source, repository, digest, deadlines).await.map(|()| None)
            }
        }
    }
}
