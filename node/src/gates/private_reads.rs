//! Keeps cached private images from callers that have not asked their upstream: a gateway without
//! the `clientCredentials` entry, its search index, and commands such as `zot export`.

use std::{sync::Arc, time::Duration};

use zot_contract::{
    CallContext, CallPermission, ListPage, PAGE_ENTRIES_MAX, PageRequest, Registry, RegistryCall,
    RegistryError, RegistryGate, RegistryMethod, Result,
};
use zot_oci::{Digest, RepositoryName};

use super::private_copies::PrivateCopies;

/// When a client may try again. A gateway applies a corrected file within seconds.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The fewest names that are read at a time, because most of them may be private.
const NAMES_AT_A_TIME_MIN: usize = 250;

/// A registry that serves a repository of a private upstream only to calls with
/// [`CallContext::upstream_login`], which a gateway adds once the upstream has allowed the request.
#[derive(Debug)]
pub(crate) struct PrivateReads {
    pub(crate) registry: Arc<dyn Registry>,
    pub(crate) copies: Arc<PrivateCopies>,
}

impl RegistryGate for PrivateReads {
    fn admit(&self, cx: &CallContext, call: RegistryCall<'_>) -> Result<&dyn Registry> {
        let needs_no_check = cx.upstream_login.is_some()
            // The gateway's own calls name a repository only to choose a node.
            || call.method.permission() == CallPermission::Users
            || matches!(
                call.method,
                RegistryMethod::AcceptImage
                    | RegistryMethod::DeleteBlob
                    | RegistryMethod::DeleteManifest
                    | RegistryMethod::GetQuotas
                    | RegistryMethod::RenewLease
                    | RegistryMethod::RevokeLease
            );
        match call.scope.repository() {
            Some(name) if !needs_no_check && self.copies.is_private(Some(name)) => {
                Err(refusal(call.method, name))
            }
            _ => Ok(&*self.registry),
        }
    }

    /// A mount reads its source, which may be any repository if it names none.
    async fn mount_blob(
        &self,
        cx: &CallContext,
        repository: &RepositoryName,
        digest: &Digest,
        from: Option<&RepositoryName>,
    ) -> Result<bool> {
        if self.copies.is_private(from) || self.copies.is_private(Some(repository)) {
            return Ok(false);
        }
        self.registry.mount_blob(cx, repository, digest, from).await
    }

    async fn list_repositories(
        &self,
        cx: &CallContext,
        page: &PageRequest,
    ) -> Result<ListPage<RepositoryName>> {
        if !self.copies.is_private(None) {
            return self.registry.list_repositories(cx, page).await;
        }
        let wanted = page.entries_max.min(PAGE_ENTRIES_MAX);
        let mut entries = Vec::new();
        let mut next = page.clone();
        next.entries_max = (wanted + 1).clamp(NAMES_AT_A_TIME_MIN, PAGE_ENTRIES_MAX);
        loop {
            let found = self.registry.list_repositories(cx, &next).await?;
            next.after = found.entries.last().map(|name| name.as_str().into());
            let is_last = !found.more || next.after.is_none();
            let names = found.entries.into_iter();
            entries.extend(names.filter(|name| !self.copies.is_private(Some(name))));
            let more = entries.len() > wanted;
            if more || is_last {
                entries.truncate(wanted);
                return Ok(ListPage { entries, more });
            }
        }
    }
}

fn refusal(method: RegistryMethod, repository: &RepositoryName) -> RegistryError {
    // The search index learns of every change, and would try again after any other error.
    if matches!(method, RegistryMethod::ListImages) {
        return RegistryError::NameUnknown { repository: repository.clone() };
    }
    let reason = format!(
        "`{repository}` has an upstream with `clientCredentials`, which was not asked: only clients of a gateway \
         with the same entry in `extensions.sync` can read it"
    );
    let what = "the repository of a private upstream";
    RegistryError::Unavailable { what, retry_after: RETRY_AFTER, source: reason.into() }
}
