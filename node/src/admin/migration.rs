//! `zot migrate` for Distribution's storage: a dry run, a pass with its comparison, and the release.

use parking_lot::Mutex;
use zot_admin::{AdminEvent, AdminProgress, AdminResponses, ReleaseRequest, ReleaseSubject};
use zot_adoption::{AdoptionContext, ReleaseOptions, survey_tree};
use zot_config::Config;
use zot_contract::BoxError;
use zot_graph::MigrationReport;
use zot_macros::boxed;
use zot_oci::RepositoryName;

use super::{ControlError, execute::NodeAdministration};
use crate::{jobs::adoption, stores};

/// The most findings in one response, so that it fits into a line.
const FINDINGS_AT_A_TIME: usize = 100;

const NO_TREE: &str = "found no storage of Distribution (`docker/registry/v2/repositories`) to adopt: point `storage.rootDirectory` or \
    `storageDriver.rootdirectory` to its `rootdirectory`, or set `storage.distributionRoot`; `--from URL` copies from a running registry";

const NOT_ADOPTED: &str = "there is nothing to release: no storage of Distribution was adopted";

fn progress_of(doing: &str, done: u64, all: u64) -> AdminProgress {
    AdminProgress { doing: doing.to_owned(), done, all }
}

/// Reports what an adoption would do, without opening the stores.
///
/// # Errors
/// There is no storage of Distribution, or it cannot be read or adopted.
#[boxed]
pub async fn survey_distribution(
    config: &Config,
    take: &mut (dyn FnMut(AdminEvent) + Send),
) -> Result<MigrationReport, ControlError> {
    let take = Mutex::new(take);
    let mut report = MigrationReport::default();
    let mut places = Vec::new();
    let progress = |doing: &'static str, done: u64, all: u64| {
        (*take.lock())(AdminEvent::Progress(progress_of(doing, done, all)));
    };
    let sections: Vec<_> = config.storage.stores().map(|(_, store)| store).collect();
    for store in sections {
        if !store.adopt_distribution || places.contains(&store.location()) {
            continue;
        }
        places.push(store.location());
        let Some(tree) = stores::find_tree(store).await.map_err(ControlError::Failed)? else {
            continue;
        };
        adoption::expect_adoptable(config).map_err(ControlError::Failed)?;
        let serves = |name: &RepositoryName| adoption::is_routed_to(config, store, name);
        let found =
            survey_tree(&*tree, AdoptionContext { serves: &serves, progress: &progress }).await;
        report.merge(found.map_err(|error| ControlError::Failed(error.into()))?);
    }
    if report.sources.is_empty() { Err(ControlError::Failed(NO_TREE.into())) } else { Ok(report) }
}

impl NodeAdministration {
    /// Makes a pass over each tree. Sends reports that add up to the result.
    pub(super) async fn migrate(&self, responses: &AdminResponses) -> Result<(), BoxError> {
        let progress =
            |doing: &'static str, done, all| responses.progress(progress_of(doing, done, all));
        let mut has_tree = false;
        for (store, adoption) in self.node.adoptions() {
            let serves = |name: &RepositoryName| self.node.routes_to(store, name);
            let cx = AdoptionContext { serves: &serves, progress: &progress };
            let report = tokio::select! {
                report = adoption.migrate(cx) => report?,
                never = adoption::hold_bucket(store), if !self.is_running => match never {},
            };
            let Some(mut report) = report else { continue };
            has_tree = true;
            let findings = std::mem::take(&mut report.findings);
            responses.item(&report).await?;
            for some in findings.chunks(FINDINGS_AT_A_TIME) {
                responses
                    .item(&MigrationReport { findings: some.to_vec(), ..Default::default() })
                    .await?;
            }
        }
        if has_tree { Ok(()) } else { Err(NO_TREE.into()) }
    }

    /// Ends a protection in each store that has adopted a tree.
    pub(super) async fn release_adopted(
        &self,
        ReleaseRequest { subject, is_dry_run, is_forced, is_source_stopped }: ReleaseRequest,
        answers: &AdminResponses,
    ) -> Result<(), BoxError> {
        let progress =
            |doing: &'static str, done, all| answers.progress(progress_of(doing, done, all));
        let options = ReleaseOptions { is_dry_run, is_forced, is_source_stopped };
        let mut has_adopted = false;
        for store in self.node.stores() {
            let Some(adoption) = &store.adoption else {
                continue;
            };
            let serves = |name: &RepositoryName| self.node.routes_to(store, name);
            let cx = AdoptionContext { serves: &serves, progress: &progress };
            let releasing = match subject {
                ReleaseSubject::Storage => adoption.release_storage(cx, options),
                ReleaseSubject::Untagged => adoption.release_untagged(cx, is_dry_run),
            };
            let released = tokio::select! {
                released = releasing => released?,
                never = adoption::hold_bucket(store), if !self.is_running => match never {},
            };
            if let Some(released) = released {
                has_adopted = true;
                answers.item(&released).await?;
            }
        }
        if has_adopted { Ok(()) } else { Err(NOT_ADOPTED.into()) }
    }
}
