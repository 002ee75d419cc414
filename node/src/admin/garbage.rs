//! `zot gc`: garbage collection on request.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use zot_admin::{
    AdminProgress, AdminResponses, CollectedRepository, CollectionStatus, PlannedContent,
};
use zot_contract::BoxError;
use zot_maintenance::{
    CollectionHold, GarbageCollectionPlan, GarbageCollectionResult, PlannedRemoval, RemovalReason,
    RetentionResult, RetentionRules as _, Sweeper,
};
use zot_oci::RepositoryName;
use zot_timing::unix_ms;

use super::execute::NodeAdministration;
use crate::{
    retention::{GarbageSettings, SWEEP_EVERY},
    stores::OpenedStore,
};

/// The job, by its name in logs and metrics.
const COLLECTION_JOB: &str = "collect-garbage";

impl NodeAdministration {
    /// Names what garbage collection removes from all repositories, whichever process owns them.
    pub(super) async fn plan_collection(&self, responses: &AdminResponses) -> Result<(), BoxError> {
        for (store, settings) in self.collecting(responses).await? {
            responses.progress(AdminProgress {
                doing: "planning".to_owned(),
                ..AdminProgress::default()
            });
            self.remark_on_dry_run(store, settings, responses).await?;
            let rules = settings.rules(self.node.projects()).await?;
            let Some(GarbageCollectionPlan { removals, has_more }) =
                store.retention.collector.plan_collection(&rules, &|_| true).await?
            else {
                let place = store.location();
                responses
                    .remark(format!("an older release wrote {place}; garbage collection begins after it has scanned all content once"))
                    .await?;
                continue;
            };
            if has_more {
                responses
                    .remark(format!("{} has more garbage than this plan lists", store.location()))
                    .await?;
            }
            for removal in removals {
                responses.item(&planned_content(removal)).await?;
            }
        }
        Ok(())
    }

    /// Reports the runs of the scheduled job.
    pub(super) async fn show_collection(
        &self,
        node: Option<String>,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        if !self.is_running {
            return Err("no registry runs with this configuration on this host: run this command with `--registry`".into());
        }
        self.collecting(responses).await?;
        let runs = self.node.journal().runs().remove(COLLECTION_JOB).unwrap_or_default();
        let status = CollectionStatus {
            node,
            is_running: runs.is_running,
            ended_unix_ms: runs.last.as_ref().map(|last| unix_ms(last.at)),
            result: runs.last.as_ref().and_then(|last| last.result.clone().ok()),
            failure: runs.last.and_then(|last| last.result.err()),
            next_unix_ms: runs.next.map(unix_ms),
        };
        responses.item(&status).await
    }

    /// Applies retention policies and collects the garbage of all repositories, whichever process
    /// owns them, at any time of day.
    pub(super) async fn collect_garbage(&self, responses: &AdminResponses) -> Result<(), BoxError> {
        for (store, settings) in self.collecting(responses).await? {
            if let Some(ahead) = settings.clock.jumped() {
                let hours = ahead.as_secs() / 3600;
                return Err(format!(
                    "the clock of this machine was set ahead by {hours} hours since the last run, and nothing was removed: check the clock, then run this again"
                )
                .into());
            }
            match reason_to_keep(store).await? {
                Some(reason) => responses.remark(reason).await?,
                None => self.collect_garbage_of(store, settings, responses).await?,
            }
        }
        Ok(())
    }

    async fn collect_garbage_of(
        &self,
        store: &OpenedStore,
        settings: &GarbageSettings,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        responses.progress(progress("looking for garbage".to_owned()));
        if !self.remark_on_dry_run(store, settings, responses).await? {
            Sweeper::new(&store.engine).sweep(SWEEP_EVERY, (self.format)()).await?;
        }
        let collected = Mutex::new(BTreeMap::<RepositoryName, GarbageCollectionResult>::new());
        let on_progress = |name: &RepositoryName, some: GarbageCollectionResult| {
            let mut collected = collected.lock();
            *collected.entry(name.clone()).or_default() += some;
            let count = collected.len();
            responses.progress(progress(format!("collecting garbage, repositories done: {count}")));
        };
        let outcome =
            settings.collect(&store.retention, self.node.projects(), &|_| true, &on_progress).await;
        for (repository, result) in collected.into_inner() {
            let GarbageCollectionResult { manifests, blobs, bytes } = result;
            if manifests + blobs > 0 || bytes > 0 {
                let repository = repository.to_string();
                let item = CollectedRepository { repository, manifests, blobs, bytes };
                responses.item(&item).await?;
            }
        }
        let RetentionResult { tags, held, disputed, waiting, .. } = outcome?;
        let place = store.location();
        if held > 0 {
            responses
                .remark(format!(
                    "{place}: retention is on hold in {held} of the repositories, because the rules may have a mistake: see `zot retention plan`"
                ))
                .await?;
        }
        if disputed > 0 {
            responses
                .remark(format!(
                    "{place}: retention is paused in {disputed} of the repositories, because the nodes have different rules: see `zot doctor`"
                ))
                .await?;
        }
        if waiting > 0 {
            let remark = format!(
                "{place}: {waiting} of the removals wait for the next report of every source of images in use: see `zot in-use sources`"
            );
            responses.remark(remark).await?;
        }
        if tags > 0 {
            responses.remark(format!("{place}: retention policies removed {tags} tags")).await?;
        }
        Ok(())
    }

    /// The stores that collect garbage, with their settings. Remarks on the others, and fails if
    /// there are only others.
    pub(super) async fn collecting(
        &self,
        responses: &AdminResponses,
    ) -> Result<Vec<(&OpenedStore, &GarbageSettings)>, BoxError> {
        let mut collecting = Vec::new();
        for store in self.node.stores() {
            match &store.garbage {
                Some(settings) => {
                    if !store.engine.layouts.has_all_rows() {
                        let place = store.location();
                        responses
                            .remark(format!("{place}: waits until the metadata is compared with the image layouts in the bucket"))
                            .await?;
                    }
                    collecting.push((store, settings.as_ref()));
                }
                None => {
                    responses
                        .remark(format!(
                            "{} collects no garbage, because its `gc` is false",
                            store.location()
                        ))
                        .await?
                }
            }
        }
        if collecting.is_empty() {
            Err("no store collects garbage: set `storage.gc` to true".into())
        } else {
            Ok(collecting)
        }
    }

    /// Says that a store only logs removals, if that is so.
    pub(super) async fn remark_on_dry_run(
        &self,
        store: &OpenedStore,
        settings: &GarbageSettings,
        responses: &AdminResponses,
    ) -> Result<bool, BoxError> {
        let is_dry_run = settings.policies().is_dry_run();
        if is_dry_run {
            responses
                .remark(format!(
                    "{}: `retention.dryRun` is set, so nothing is removed",
                    store.location()
                ))
                .await?;
        }
        Ok(is_dry_run)
    }
}

/// Why nothing may be removed from a store at the moment, if that is so.
async fn reason_to_keep(store: &OpenedStore) -> Result<Option<String>, BoxError> {
    let place = store.location();
    if store.is_replaced() {
        return Ok(Some(format!(
            "another registry has taken over {place}: nothing is removed from there, because this one does not know what it stored"
        )));
    }
    store.engine.content.expect_sole_writer().await?;
    let is_held = CollectionHold::exists(&store.engine.content).await?;
    Ok(is_held.then(|| {
        format!("a backup is copying {place}: nothing is removed from there until it has ended, or two minutes after it was killed")
    }))
}

fn progress(doing: String) -> AdminProgress {
    AdminProgress { doing, ..AdminProgress::default() }
}

fn planned_content(removal: PlannedRemoval) -> PlannedContent {
    let PlannedRemoval { repository, digest, is_manifest, reason, due_unix_ms, bytes } = removal;
    let kind = if is_manifest { "manifest" } else { "blob" };
    let reason = match reason {
        RemovalReason::Deleted => "deleted",
        RemovalReason::Untagged => "untagged",
        RemovalReason::SubjectGone => "its subject is gone",
        RemovalReason::Unused => "no manifest needs it",
    };
    PlannedContent {
        repository: repository.to_string(),
        digest: digest.to_string(),
        kind: kind.to_owned(),
        reason: reason.to_owned(),
        due_unix_ms,
        bytes,
    }
}
