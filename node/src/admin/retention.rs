//! `zot retention`: retention decisions on request.

use serde::{Deserialize, Serialize};
use zot_contract::HELD_UNTIL_CONFIRMED_UNIX_MS;
use zot_maintenance::{RetentionHold, TagDecision};
use zot_oci::RepositoryName;
use zot_runtime::telemetry::AUDITED;

use super::{
    ControlProgress,
    execute::{BoxError, ControlExecutor},
    response::ControlResponseSender,
};
use crate::{repositories::all_repositories, stores::OpenedStore};

/// The decision about a tag, or about a manifest without tags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecidedTag {
    /// The repository.
    pub repository: String,
    /// The tag; nothing for a manifest without tags.
    pub tag: Option<String>,
    /// The manifest.
    pub digest: String,
    /// Whether it stays.
    pub keeps: bool,
    /// The rule that decided, in zot's words.
    pub reason: String,
    /// When it was pushed, in milliseconds since the Unix epoch.
    pub pushed_unix_ms: u64,
    /// When it was pulled last; nothing if no pull was counted.
    pub pulled_unix_ms: Option<u64>,
    /// The bytes that become free if it goes. A layer of several tags that go counts for the last
    /// of them.
    pub bytes: u64,
    /// The time until which it stays all the same, in milliseconds since the Unix epoch, because
    /// the rules may have a mistake. [`HELD_UNTIL_CONFIRMED_UNIX_MS`] if they have a known fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_until_unix_ms: Option<u64>,
}

/// A repository from which the next run of retention removes what it was held for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedRetention {
    /// The repository.
    pub repository: String,
    /// The tags that go.
    pub tags: usize,
    /// All tags.
    pub all_tags: usize,
    /// The untagged images that go.
    pub untagged: usize,
}

impl ControlExecutor {
    /// Decides about the tags of all repositories, or of one, as the next run does.
    pub(super) async fn plan_retention(
        &self,
        only: Option<RepositoryName>,
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        for (store, settings) in self.collecting(responses).await? {
            let names = self.repositories_in(store, only.as_ref()).await?;
            if names.is_empty() {
                continue;
            }
            self.remark_on_dry_run(store, settings, responses).await?;
            let rules = settings.rules(self.node.projects()).await?;
            for (done, name) in names.iter().enumerate() {
                responses.progress(ControlProgress {
                    doing: format!("evaluating {name}"),
                    done: done as u64,
                    all: names.len() as u64,
                });
                let decisions = store.retention.plan_retention(&rules, name).await?;
                let freed = store.retention.collector.freed_by(&rules, name, &decisions).await?;
                let hold = store.retention.retention_hold(&rules, name, &decisions).await?;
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
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        for (store, settings) in self.collecting(responses).await? {
            let names = self.repositories_in(store, only.as_ref()).await?;
            let rules = settings.rules(self.node.projects()).await?;
            for (done, name) in names.iter().enumerate() {
                responses.progress(ControlProgress {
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
