//! Authorizes the report of a source, and translates it to this registry's names.

use std::num::NonZeroU64;

use serde::Deserialize;
use serde_json::{Value, json};
use zot_auth::authz::{ReportGrants, RepositoryAction};
use zot_config::{PatternUse, RepositoryPattern};
use zot_contract::{
    REPORTED_IMAGES_MAX, RegistryError, ReportStep, ReportedImage, ScopeRule, UseReport, UseSource,
};
use zot_oci::Digest;
use zot_project_service::ProjectError;

use super::references::RuntimeReference;
use crate::{
    http::{
        context::HandlerContext,
        uri::host::{forwarded_host, host},
    },
    internal_context::internal,
};

/// The most ignored references that a response names, and the characters of each.
const WARNINGS_MAX: usize = 10;
const SHOWN_CHARACTERS_MAX: usize = 400;

const NO_GRANT: &str = "reporting needs the action `reportUse`, and is not possible with a scoped API key or token: ask a project's owner for a robot with it, or grant it in `http.accessControl`. Projects cannot grant it if it is in `projects.limits.deniedActions`";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReportBody {
    ticket: Option<String>,
    images: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `reference`")]
struct ReportEntry {
    reference: String,
    digest: Option<Digest>,
    #[serde(default)]
    workloads: Vec<String>,
}

/// The repositories on which the client may report.
pub(super) async fn require_scope(call: &HandlerContext<'_>) -> Result<ReportGrants, ProjectError> {
    let granted = || call.access.policy().report_grants(call.permit.who);
    let mut grants = granted();
    if grants.scope.is_empty() && call.access.refresh_projects().await {
        grants = granted();
    }
    if grants.scope.is_empty() {
        Err(ProjectError::Denied(NO_GRANT.to_owned()))
    } else {
        Ok(grants)
    }
}

pub(super) async fn begin(
    call: &HandlerContext<'_>,
    source: String,
) -> Result<Value, ProjectError> {
    let (grants, ticket) = (require_scope(call).await?, uuid::Uuid::new_v4().as_u64_pair().1 | 1);
    send(call, &UseReport { ticket, ..empty_report(call, ReportStep::Begin, source, grants) })
        .await?;
    Ok(json!({ "ticket": ticket.to_string() }))
}

pub(super) async fn replace(
    call: &HandlerContext<'_>,
    source: String,
    body: Value,
) -> Result<Value, ProjectError> {
    let invalid = ProjectError::Invalid;
    let ReportBody { ticket, images } = serde_json::from_value(body)
        .map_err(|error| invalid(format!("the request's body is no report: {error}")))?;
    let entries = images.len();
    if entries > REPORTED_IMAGES_MAX {
        return Err(invalid(format!(
            "the report has {entries} images, and the limit is {REPORTED_IMAGES_MAX}: use several sources"
        )));
    }
    let ticket = ticket.map_or(Ok(0), |ticket| ticket.parse().map(NonZeroU64::get));
    let ticket = ticket.map_err(|_| invalid("ticket: expected that of a listing".to_owned()))?;
    let grants = require_scope(call).await?;
    // Nodes read the patterns of projects as access rules, in which no class matches a slash.
    let compile = |rule: &ScopeRule| RepositoryPattern::new(&rule.pattern, PatternUse::AccessRule);
    let patterns: Vec<_> = grants.scope.iter().flat_map(compile).collect();
    let mut report =
        UseReport { ticket, ..empty_report(call, ReportStep::Replace, source, grants) };
    let (mut ignored, mut warnings) = (0, Vec::new());
    for (index, entry) in images.into_iter().enumerate() {
        let entry: ReportEntry = serde_json::from_value(entry)
            .map_err(|error| invalid(format!("images[{index}]: {error}")))?;
        let translated = entry.translate(call, &patterns).unwrap_or_else(|reason| {
            if warnings.len() < WARNINGS_MAX {
                let shown: String = entry.reference.chars().take(SHOWN_CHARACTERS_MAX).collect();
                warnings.push(format!("{shown} is not protected: {reason}"));
            }
            Vec::new()
        });
        ignored += usize::from(translated.is_empty());
        report.images.extend(translated);
    }
    if entries > 0 && ignored == entries {
        warnings.push("the report protects nothing: check the references, and where the login has `reportUse`".to_owned());
    }
    let stored = send(call, &report).await?.unwrap_or_default();
    let missing = stored.missing_images.iter();
    warnings.extend(missing.map(|image| format!("{image} is running, but no longer pullable")));
    Ok(json!({
        "accepted": entries - ignored,
        "ignored": ignored,
        "restored": stored.restored,
        "missing": stored.missing,
        "warnings": warnings,
    }))
}

impl ReportEntry {
    /// The images that it protects. An error is only a warning: Kubernetes accepts any text as an
    /// image, and one pod must not fail the report of its cluster.
    fn translate(
        &self,
        call: &HandlerContext<'_>,
        scope: &[RepositoryPattern],
    ) -> Result<Vec<ReportedImage>, &'static str> {
        let reference =
            RuntimeReference::parse(&self.reference).ok_or("it is no image reference")?;
        let is_here = reference.host.is_some_and(|host| is_own_host(call, host));
        let mut repositories = reference.repositories(&call.options.namespaces);
        let is_unambiguous = repositories.len() == 1;
        repositories.retain(|name| {
            call.permit.may(RepositoryAction::ReportUse, name, None)
                && scope.iter().any(|pattern| pattern.matches(name.as_str()))
        });
        if is_here && repositories.is_empty() {
            return Err("the login lacks `reportUse` on its repository");
        }
        let mut images = Vec::new();
        for repository in repositories {
            let is_private = call.access.policy().is_private_upstream(repository.as_str());
            let image = ReportedImage {
                repository,
                tag: reference.tag.clone(),
                digest: reference.digest.or(self.digest),
                workloads: self.workloads.clone(),
                is_expected: is_here && is_unambiguous && !is_private,
            };
            // A runtime may name another digest than the pinned one, but pulls only that.
            if self.digest.is_some() && self.digest != image.digest {
                images.push(ReportedImage {
                    digest: self.digest,
                    is_expected: false,
                    ..image.clone()
                });
            }
            images.push(image);
        }
        Ok(images)
    }
}

fn is_own_host(call: &HandlerContext<'_>, named: &str) -> bool {
    let external = call.options.external_url.split('/').nth(2);
    let mut own = [external, forwarded_host(call.headers()), host(call.head)].into_iter().flatten();
    own.any(|own| own.trim_end_matches(":443").eq_ignore_ascii_case(named.trim_end_matches(":443")))
}

pub(super) fn empty_report(
    call: &HandlerContext<'_>,
    step: ReportStep,
    source: String,
    ReportGrants { scope, configured_rules, rules_digest }: ReportGrants,
) -> UseReport {
    let reporter = call.permit.who.user().unwrap_or_default().to_owned();
    let login_groups = call.access.policy().login_groups(call.permit.who);
    UseReport {
        step,
        source,
        reporter,
        login_groups,
        rules_digest,
        configured_rules,
        scope,
        ticket: 0,
        images: Vec::new(),
    }
}

pub(super) async fn send(
    call: &HandlerContext<'_>,
    report: &UseReport,
) -> Result<Option<UseSource>, ProjectError> {
    report.validate().map_err(ProjectError::Invalid)?;
    let cx = internal(call.claims.map(AsRef::as_ref));
    call.registry.report_use(&cx, report).await.map_err(|error| match error {
        RegistryError::OlderMember { member } => ProjectError::Conflict(format!(
            "node {member} runs a release that does not protect images in use: upgrade all nodes first"
        )),
        error => error.into(),
    })
}
