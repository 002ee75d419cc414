//! Finds a name to which the reader may push, for the pages that have no images to show.

use zot_auth::authz::RepositoryAction;
use zot_oci::RepositoryName;

use super::show::BrowserRequest;

impl BrowserRequest<'_> {
    /// Whether the reader may create a repository of any name after `prefix`.
    pub(super) fn may_push_below(&self, prefix: &str) -> bool {
        let may_create =
            |name: RepositoryName| self.call.permit.may(RepositoryAction::Create, &name, None);
        !self.call.options.is_read_only && format!("{prefix}name").parse().is_ok_and(may_create)
    }

    /// The beginning of names to which the reader may push: none at all, a project's name, or the
    /// personal namespace that the first push creates.
    pub(super) fn push_prefix(&self) -> Option<String> {
        if self.may_push_below("") {
            return Some(String::new());
        }
        let (who, snapshot) = (self.call.permit.who, self.call.access.projects().current());
        let mut of_projects = snapshot.projects().map(|project| format!("{}/", project.name()));
        of_projects.find(|prefix| self.may_push_below(prefix)).or_else(|| {
            let user = who.user().filter(|_| !who.is_robot() && !self.call.options.is_read_only)?;
            let name = snapshot.config().personal.name_of(user)?;
            snapshot.project_of(&name).is_none().then(|| format!("{name}/"))
        })
    }
}
