//! The calls that have to wait for markers.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;
use zot_contract::{
    CallContext, CallPermission, ProjectRowWrite, Registry, RegistryCall, RegistryGate,
    RegistryMethod, Result, UserName, Work,
};
use zot_oci::{Digest, RepositoryName};
use zot_projects::ProjectMarker;

use super::markers::ProjectMarkers;

/// How long a change of projects waits for their markers.
const MARKED_WITHIN: Duration = Duration::from_secs(3);

/// A registry that acknowledges no image of a project without its marker, and refuses the
/// repositories of a lost project until its placeholder protects them.
#[derive(Debug)]
pub(crate) struct MarkedRegistry {
    registry: Arc<dyn Registry>,
    markers: Arc<ProjectMarkers>,
}

impl MarkedRegistry {
    /// Wraps `registry`, if there are markers.
    pub(crate) fn around(
        registry: Arc<dyn Registry>,
        markers: Option<&Arc<ProjectMarkers>>,
    ) -> Arc<dyn Registry> {
        match markers {
            Some(markers) => Arc::new(Self { registry, markers: Arc::clone(markers) }),
            None => registry,
        }
    }
}

impl RegistryGate for MarkedRegistry {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.registry)
    }

    fn accompany<'w, T: Send + 'w>(
        &self,
        _: &CallContext,
        call: RegistryCall<'_>,
        work: Work<'w, T>,
    ) -> Work<'w, T> {
        // The gateway's own calls name a repository only to choose a node.
        if call.method.permission() == CallPermission::Users {
            return work;
        }
        let repository = call.scope.repository();
        let is_unconfirmed = self.markers.is_unconfirmed(repository);
        let pushed = repository.filter(|_| call.method == RegistryMethod::PutManifest);
        let missing = pushed.and_then(|name| self.markers.missing_marker(name));
        if !is_unconfirmed && missing.is_none() {
            return work;
        }
        let (markers, repository) = (Arc::clone(&self.markers), repository.cloned());
        Box::pin(async move {
            if is_unconfirmed {
                markers.expect_confirmed(repository.as_ref()).await?;
            }
            if let Some(marker) = missing {
                markers.add(marker).await?;
            }
            work.await
        })
    }

    /// A mount reads its source, which may be any repository if it names none.
    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        if self.markers.is_unconfirmed(from) || self.markers.is_unconfirmed(Some(repository)) {
            return Ok(false);
        }
        self.registry.mount_blob(cx, repository, digest, from).await
    }

    /// The first push may reach a node that does not know the project yet, so its marker is written
    /// before its creation is acknowledged.
    async fn write_project_rows(
        &self,
        cx: &CallContext,
        keeper: &UserName,
        writes: &[ProjectRowWrite],
    ) -> Result<bool> {
        let is_written = self.registry.write_project_rows(cx, keeper, writes).await?;
        if is_written && ProjectMarker::may_change_with(writes) {
            // The rows are committed, whatever fails here. Every node repeats the update.
            drop(timeout(MARKED_WITHIN, self.markers.update()).await);
        }
        Ok(is_written)
    }
}
