//! Applies changed grants to the sources of images in use. A source that has lost its grant cannot
//! report, so it would keep its images and pause retention for ever. Only gateways know all grants.

use std::time::Duration;

use tokio::{
    task::yield_now,
    time::{Instant, sleep},
};
use zot_auth::authz::ReportGrants;
use zot_contract::{RegistryError, ReportStep, Result, UseReport, UseSource};
use zot_macros::boxed;
use zot_runtime::telemetry::{AUDITED, chain};

use crate::{http::GatewayServices, internal_context::internal};

/// How often sources are checked without a change, as after a restart or a failure.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The pause after a check, and how many times the duration of that check is added to it.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_FACTOR: u32 = 10;

/// Checks the sources whenever the projects change.
#[boxed]
pub(crate) async fn follow_grants(services: &GatewayServices) {
    let mut projects = services.access.load().projects().changes();
    loop {
        tokio::select! {
            Ok(()) = projects.changed() => {}
            () = sleep(CHECK_INTERVAL) => {}
        }
        let begun = Instant::now();
        if let Err(error) = check_sources(services).await {
            tracing::debug!(error = %chain(&error), "could not check the grants of the sources of images in use; next try in a minute");
        }
        sleep(CHECK_INTERVAL.min(PAUSE_MIN + begun.elapsed() * PAUSE_FACTOR)).await;
    }
}

async fn check_sources(services: &GatewayServices) -> Result<()> {
    let cx = || internal(services.claims.as_deref());
    let sources = match services.registry.list_use_sources(&cx()).await {
        Ok(sources) if !sources.is_empty() => sources,
        Ok(_) | Err(RegistryError::OlderMember { .. }) => return Ok(()),
        Err(error) => return Err(error),
    };
    // After the list, so that the grants are not older than those of any report in it.
    let access = services.access.load_full();
    access.projects().refresh().await?;
    for source in sources {
        // Each scope takes a pass over all projects.
        yield_now().await;
        let granted = access.policy().source_grants(&source);
        let Some(change) = granted.and_then(|it| change_of(source, it)) else { continue };
        match services.registry.report_use(&cx(), &change).await {
            Ok(None) => {}
            Ok(Some(UseSource { name, reporter, scope, .. })) => {
                let repositories: Vec<_> = scope.iter().map(|rule| &rule.pattern).collect();
                tracing::info!(target: AUDITED, source = name, reporter, ?repositories, "applied changed grants to a source of images in use");
            }
            Err(error @ RegistryError::Unavailable { .. }) => return Err(error),
            Err(error) => {
                tracing::warn!(source = change.source, error = %chain(&error), "could not apply changed grants to a source of images in use; next try in a minute");
            }
        }
    }
    Ok(())
}

fn change_of(source: UseSource, granted: ReportGrants) -> Option<UseReport> {
    let ReportGrants { scope, configured_rules, rules_digest } = granted;
    let mut change = UseReport {
        step: ReportStep::Rescope,
        source: source.name,
        reporter: source.reporter,
        login_groups: source.login_groups,
        rules_digest,
        configured_rules,
        scope,
        ticket: 0,
        images: Vec::new(),
    };
    // Too many new grants must not preserve a revoked one.
    if change.validate().is_err() {
        change.scope.retain(|rule| source.scope.iter().any(|it| it.pattern == rule.pattern));
    }
    (change.scope != source.scope || rules_digest != source.rules_digest).then_some(change)
}
