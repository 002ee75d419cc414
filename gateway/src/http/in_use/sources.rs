//! Decides who sees a source, and who may remove it.

use zot_auth::{
    CredentialRights,
    authz::{ProjectRights, ReportGrants, RepositoryAction},
};
use zot_contract::{RegistryError, ReportStep, ScopeRule, UseSource};
use zot_macros::boxed;
use zot_pages::UseSourceView;
use zot_project_service::ProjectError;
use zot_projects::ProjectAction;
use zot_runtime::telemetry::AUDITED;

use super::reports::{empty_report, send};
use crate::{http::context::HandlerContext, internal_context::internal};

/// The sources that the client may see, without the repositories that it may not.
#[boxed]
pub(crate) async fn list_sources(
    call: &HandlerContext<'_>,
) -> Result<Vec<UseSourceView>, ProjectError> {
    let cx = internal(call.claims.map(AsRef::as_ref));
    let sources = match call.registry.list_use_sources(&cx).await {
        // No report is accepted before all nodes are upgraded.
        Err(RegistryError::OlderMember { .. }) => Vec::new(),
        listed => listed?,
    };
    let rights = SourceRights::of(call);
    Ok(sources.into_iter().filter_map(|source| rights.view(call, source)).collect())
}

pub(super) async fn remove_source(
    call: &HandlerContext<'_>,
    name: String,
) -> Result<(), ProjectError> {
    let Some(found) = list_sources(call).await?.into_iter().find(|it| it.source.name == name)
    else {
        return Err(ProjectError::NotFound(format!(
            "source `{name}` does not exist, or you may not see it"
        )));
    };
    if !found.may_remove {
        return Err(ProjectError::Denied(format!(
            "removing source `{name}` needs `manageRetention` and `delete` on all its repositories: ask an administrator"
        )));
    }
    send(call, &empty_report(call, ReportStep::Remove, name, ReportGrants::default())).await?;
    tracing::info!(target: AUDITED, source = found.source.name, user = call.permit.who.user(), request = %call.cx.request, "removed a source of images in use");
    Ok(())
}

/// The permissions of a client on sources.
struct SourceRights {
    sees_all: bool,
    removes_all: bool,
    /// The projects whose sources it sees, each with a slash at its end.
    viewed: Vec<String>,
    /// Those of them in which it may let retention delete.
    managed: Vec<String>,
}

impl SourceRights {
    fn of(call: &HandlerContext<'_>) -> Self {
        let (policy, asked) = (call.access.policy(), &call.permit.asked);
        let (who, snapshot) =
            (call.permit.who.with_confirmed_groups(), call.access.projects().current());
        let (mut viewed, mut managed) = (Vec::new(), Vec::new());
        for project in snapshot.projects() {
            let (actions, name) =
                (ProjectRights::of(&snapshot, project, &who).actions(), project.name());
            let manages = actions.contains(ProjectAction::ManageRetention)
                && actions.contains(ProjectAction::Delete)
                && snapshot.projects_below(name).next().is_none();
            let views = manages || actions.contains(ProjectAction::ViewWorkloads);
            viewed.extend(views.then(|| format!("{name}/")));
            managed.extend(manages.then(|| format!("{name}/")));
        }
        let deletes = !policy.has_rules()
            || policy.admin_policy_grants(&who, asked, RepositoryAction::Delete);
        let removes_all = deletes && policy.may_administer(&who, asked);
        Self { sees_all: policy.is_admin(&who, asked), removes_all, viewed, managed }
    }

    fn view(&self, call: &HandlerContext<'_>, mut source: UseSource) -> Option<UseSourceView> {
        let who = call.permit.who;
        let is_own =
            matches!(who.rights, CredentialRights::OfUser) && who.user() == Some(&source.reporter);
        let is_managed = |rule: &ScopeRule| {
            let beginning = beginning(rule);
            self.managed.iter().any(|project| beginning.starts_with(project))
        };
        let manages = !source.scope.is_empty() && source.scope.iter().all(is_managed);
        if !is_own {
            source.missing_images.retain(|image| {
                let name = image.split([':', '@']).next().and_then(|name| name.parse().ok());
                name.is_some_and(|name| call.permit.may_read(&name))
            });
        }
        if !is_own && !self.sees_all {
            source.scope.retain_mut(|rule| {
                rule.except.clear();
                let beginning = beginning(rule);
                self.viewed.iter().any(|it| beginning.starts_with(it) || it.starts_with(&beginning))
            });
            source.scope.first()?;
        }
        Some(UseSourceView { source, may_remove: is_own || manages || self.removes_all })
    }
}

/// The text with which all names of a rule begin, if a slash is added to each.
fn beginning(rule: &ScopeRule) -> String {
    match rule.pattern.split_once(['*', '?', '[', '{', '\\']) {
        Some((literal, _)) => literal.to_owned(),
        None => format!("{}/", rule.pattern),
    }
}
