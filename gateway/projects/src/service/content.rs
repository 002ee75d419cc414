//! Finds the repositories of a project, and whether they have images.

use zot_contract::{ListPage, PAGE_ENTRIES_MAX, PageRequest, RegistryError};
use zot_macros::boxed;
use zot_oci::RepositoryName;

use super::{NodeAccess, ProjectService};
use crate::{error::ProjectError, plan::ContentCheck};

impl ProjectService {
    #[boxed]
    pub(super) async fn verify(&self, check: &ContentCheck) -> Result<(), ProjectError> {
        match check {
            ContentCheck::Unused(project) => {
                let Some(first) = self.repositories(project, None, 1).await?.entries.pop() else {
                    return Ok(());
                };
                let reason = if self.caller.is_admin {
                    format!("repositories such as `{first}` exist")
                } else {
                    "repositories exist under it".to_owned()
                };
                Err(self.caller.cannot_capture(project, &reason))
            }
            ContentCheck::Empty(project) => {
                let Some(first) = self.first_with_images(project).await? else { return Ok(()) };
                if self.caller.may_administer {
                    return Err(ProjectError::NeedsConfirmation(format!(
                        "project `{project}` still has images, for example in `{first}`. Delete them first, or confirm with the option `keepImages` (`zot project delete --keep-images`): the images then stay, and only the configuration file decides who may pull, overwrite and delete them"
                    )));
                }
                Err(ProjectError::Conflict(format!(
                    "project `{project}` still has images, with or without a tag: delete them first, or ask an administrator"
                )))
            }
        }
    }

    /// A result page of a project's repositories. The first one may have one more than asked for.
    #[boxed]
    pub(super) async fn repositories(
        &self,
        project: &str,
        after: Option<&str>,
        entries_max: usize,
    ) -> Result<ListPage<RepositoryName>, RegistryError> {
        let (cx, prefix) = ((self.contexts)(NodeAccess::Catalog), format!("{project}/"));
        let mut entries = Vec::new();
        // The repository with the project's own name is no neighbour of the others: `a-b` is
        // between `a` and `a/b`.
        if after.is_none() {
            let page = PageRequest::after(&predecessor(project), 1);
            let next = self.registry.list_repositories(&cx, &page).await?.entries;
            entries.extend(next.into_iter().filter(|name| name.as_str() == project));
        }
        let page = PageRequest::after(after.unwrap_or_default().max(prefix.as_str()), entries_max);
        let page = self.registry.list_repositories(&cx, &page).await?;
        let is_inside = |name: &RepositoryName| name.as_str().starts_with(&prefix);
        let more = page.more && page.entries.iter().all(is_inside);
        entries.extend(page.entries.into_iter().filter(is_inside));
        Ok(ListPage { entries, more })
    }

    #[boxed]
    async fn first_with_images(
        &self,
        project: &str,
    ) -> Result<Option<RepositoryName>, RegistryError> {
        let (mut after, one) =
            (None::<String>, PageRequest { by_digest: true, ..PageRequest::first(1) });
        loop {
            let page = self.repositories(project, after.as_deref(), PAGE_ENTRIES_MAX).await?;
            for name in &page.entries {
                let cx = (self.contexts)(NodeAccess::Repository(name));
                match self.registry.list_images(&cx, name, &one).await {
                    Ok(images) if images.entries.is_empty() && !images.more => {}
                    Err(RegistryError::NameUnknown { .. }) => {}
                    outcome => return outcome.map(|_| Some(name.clone())),
                }
            }
            after = page.entries.last().filter(|_| page.more).map(RepositoryName::to_string);
            if after.is_none() {
                return Ok(None);
            }
        }
    }
}

/// A text after which `name` is the first possible name of a repository.
fn predecessor(name: &str) -> String {
    let mut text = name.to_owned();
    let before = text.pop().and_then(|last| char::from_u32(u32::from(last).checked_sub(1)?));
    text.extend(before.into_iter().chain(['~']));
    text
}
