//! Pushes manifests of a backup again, with the times and users of their first push.

use zot_contract::{CallContext, ManifestPush, Result};
use zot_macros::boxed;
use zot_oci::RepositoryName;

use super::writer::ManifestWriter;
use crate::{
    changes::ChangeOrigin,
    tables::rows::{ImageOrigin, ManifestRow},
};

impl ManifestWriter {
    /// Stores a manifest as `user` had pushed it, or as a copy from an upstream. Everything that it needs has
    /// to be in the repository.
    #[boxed]
    pub async fn push_restored(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        mut push: ManifestPush,
        user: &str,
        provenance: ImageOrigin,
    ) -> Result<()> {
        let manifest = push.parse()?;
        self.layouts.compare_layout(repository).await;
        let _name = self.content.storing(&push.digest).await;
        let row = self.store_manifest(cx, repository, &manifest, &push).await?;
        let row = ManifestRow { pushed_by: user.to_owned(), provenance: provenance.into(), ..row };
        self.commit_push(
            self.tag_planner(cx, repository, ChangeOrigin::Backup),
            &manifest,
            &mut push,
            &row,
        )
        .await
    }
}
