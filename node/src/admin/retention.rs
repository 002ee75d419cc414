//! `zot retention`: retention decisions on request.

use zot_admin::{AdminProgress, AdminResponses, ConfirmedRetention, DecidedTag};
use zot_contract::{BoxError, HELD_UNTIL_CONFIRMED_UNIX_MS};
use zot_maintenance::{RetentionHold, TagDecision};
use zot_oci::RepositoryName;
use zot_runtime::telemetry::AUDITED;

use super::execute::NodeAdministration;
use crate::{repositories::all_repositories, retention::RetentionPlan, stores::OpenedStore};

impl NodeAdministration {
    /// Decides about the tags of all repositories, or of one, as the next run does.
    pub(super) async fn plan_retention(
        &self,
        only: Option<RepositoryName>,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        for (store, settings) in self.collecting(responses).await? {
            let names = self.repositories_in(store, only.as_ref()).await?;
            if names.is_empty() {
                continue;
            }
            self.remark_on_dry_run(store, settings, responses).await?;
            let rules = settings.rules(self.node.projects()).await?;
            for (done, name) in names.iter().enumerate() {
                responses.progress(AdminProgress {
                    doing: format!("evaluating {name}"),
                    done: done as u64,
                    all: names.len() as u64,
                });
                let RetentionPlan { decisions, freed, hold } =
                    RetentionPlan::compute(&store.retention, &rules, name).await?;
                let held_until_unix_ms = hold.map(|hold| hold.until_unix_ms);
                for (decision, bytes) in decisions.into_iter().zip(freed) {
                    responses.item(&decided(decision, bytes, held_until_unix_ms)).await?;
                }
            }
        }
        Ok(())
    }

    /// Lets the next run remove what it is held for, from all repositories or from one.
    pub(super) async fn confirm_retention(
        &self,
        only: Option<RepositoryName>,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        for (store, settings) in self.collecting(responses).await? {
            let names = self.repositories_in(store, only.as_ref()).await?;
            let rules = settings.rules(self.node.projects()).await?;
            for (done, name) in names.iter().enumerate() {
                responses.progress(AdminProgress {
                    doing: format!("checking {name}"),
                    done: done as u64,
                    all: names.len() as u64,
                });
                let Some(hold) = store.retention.confirm_retention(&rules, name).await? else {
                    continue;
                };
                let RetentionHold {
                    tags: (tags, all_tags), untagged: (untagged, _), reason, ..
                } = hold;
                tracing::info!(target: AUDITED, repository = %name, tags, untagged, reason, "confirmed the retention policies");
                responses
                    .item(&ConfirmedRetention {
                        repository: name.to_string(),
                        tags,
                        all_tags,
                        untagged,
                    })
                    .await?;
            }
        }
        Ok(())
    }

    /// Returns all repositories of a store, or only one, if the store has it.
    pub(super) async fn repositories_in(
        &self,
        store: &OpenedStore,
        only: Option<&RepositoryName>,
    ) -> Result<Vec<RepositoryName>, BoxError> {
        match only {
            Some(name) if std::ptr::eq(self.node.store_of(name), store) => Ok(vec![name.clone()]),
            Some(_) => Ok(Vec::new()),
            None => Ok(all_repositories(&store.engine).await?),
        }
    }
}

fn decided(decision: TagDecision, bytes: u64, held_until_unix_ms: Option<u64>) -> DecidedTag {
    let TagDecision {
        repository,
        tag,
        digest,
        keeps,
        reason,
        pushed_unix_ms,
        pulled_unix_ms,
        is_attached: _,
        needs_confirmation,
    } = decision;
    let unconfirmed = needs_confirmation.then_some(HELD_UNTIL_CONFIRMED_UNIX_MS);
    DecidedTag {
        repository: repository.to_string(),
        tag: tag.map(|tag| tag.to_string()),
        digest: digest.to_string(),
        keeps,
        reason,
        pushed_unix_ms,
        pulled_unix_ms,
        bytes,
        held_until_unix_ms: unconfirmed.or(held_until_unix_ms).filter(|_| !keeps),
    }
}
