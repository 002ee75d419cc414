//! Handles messages from other sites.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{sync::Semaphore, time::timeout};
use zot_contract::{CallSubject, RegistryError, Result};
use zot_oci::{ManifestReference, RepositoryName};
use zot_registry_client::PeerError;
use zot_runtime::tasks::{BackgroundTasks, DeduplicatedTasks, SharedTask};
use zot_storage::KnownChange;

use super::{
    Replicator,
    message::{
        ChangeNotice, ChangePage, FailedChange, REFERENCES_MAX, SiteMessage, SiteRequest,
        SiteResponse, SiteResult,
    },
    site::OtherSite,
};

/// How long the response to a notice waits for its changes. Then the sender asks again, so that no
/// request lasts as long as a large blob takes.
const TAKEN_WITHIN: Duration = Duration::from_secs(2);
/// The most notices that are worked on at a time.
const JOBS_MAX: usize = 256;

/// A site, a repository, and the references and number of a notice.
type NoticeKey = (String, RepositoryName, Option<Vec<ManifestReference>>, u64);
type NoticeResult = std::result::Result<Vec<FailedChange>, PeerError>;

/// The work on notices, which goes on when their requests have ended.
pub(super) struct TakingJobs {
    running: DeduplicatedTasks<NoticeKey, NoticeResult>,
    permits: Semaphore,
}

impl TakingJobs {
    pub(super) fn new(tasks: &BackgroundTasks) -> Self {
        let running = DeduplicatedTasks::new("take-changes", tasks.clone());
        Self { running, permits: Semaphore::new(JOBS_MAX) }
    }
}

impl Replicator {
    /// Responds to a message of another site.
    pub(super) async fn handle_message(
        self: &Arc<Self>,
        sender: &CallSubject,
        repository: &RepositoryName,
        message: &[u8],
    ) -> Result<Bytes> {
        let result = match serde_json::from_slice(message) {
            Ok(message) => self.result(sender, repository, message).await?,
            Err(error) => SiteResult::Failed(format!("the message cannot be read: {error}")),
        };
        let response =
            SiteResponse { site: self.name.clone(), now_unix_ms: self.now_unix_ms(), result };
        Ok(serde_json::to_vec(&response).map_err(RegistryError::internal)?.into())
    }

    async fn result(
        self: &Arc<Self>,
        sender: &CallSubject,
        repository: &RepositoryName,
        message: SiteMessage,
    ) -> Result<SiteResult> {
        let Some(site) = self.sites.iter().find(|site| site.peer.name == message.site) else {
            let name = message.site.escape_debug();
            return Ok(SiteResult::Unavailable(format!(
                "`extensions.replication.sites` has no site `{name}`"
            )));
        };
        if site.user.as_ref().is_some_and(|user| user != sender.name()) {
            let name = &site.peer.name;
            return Ok(SiteResult::Unavailable(format!(
                "the site `{name}` has to log in as its `user`"
            )));
        }
        let is_shared = site.peer.selection.has(repository)
            && if matches!(message.request, SiteRequest::Notice(_)) {
                site.receives()
            } else {
                site.sends()
            };
        let own = self.engine(repository).site_changes();
        Ok(match message.request {
            // In either direction: a site that only receives gets the sender's deletions.
            SiteRequest::Use(query) => {
                let shared = site.peer.selection.has(repository).then_some(repository);
                match self.tracker.get() {
                    Some(tracker) => SiteResult::Use(tracker.serve_site(shared, query).await?),
                    None => SiteResult::NotShared,
                }
            }
            _ if !is_shared => SiteResult::NotShared,
            SiteRequest::Read(named)
            | SiteRequest::Notice(ChangeNotice { references: Some(named), .. })
                if named.len() > REFERENCES_MAX =>
            {
                SiteResult::Failed(format!(
                    "a message may name {REFERENCES_MAX} references at most"
                ))
            }
            SiteRequest::Read(named) => {
                let changes = own.last_changes(repository, &distinct(named)).await?;
                SiteResult::Changes(page(site, changes))
            }
            SiteRequest::List(from) => {
                let (changes, next) = own.all_changes(repository, from).await?;
                SiteResult::Changes(ChangePage { next, ..page(site, changes) })
            }
            SiteRequest::Notice(ChangeNotice { references, number }) => {
                let job = self.begin_taking(site, repository, references.map(distinct), number);
                match timeout(TAKEN_WITHIN, job.result()).await {
                    Err(_) => SiteResult::Pending,
                    Ok(Some(Ok(failed))) => SiteResult::Taken(failed),
                    Ok(Some(Err(PeerError::Unreachable { reason, .. }))) => {
                        SiteResult::Unavailable(reason)
                    }
                    Ok(Some(Err(error))) => SiteResult::Failed(error.to_string()),
                    Ok(None) => SiteResult::Unavailable("the process is shutting down".to_owned()),
                }
            }
        })
    }

    /// Begins to take changes of a site, unless that is in progress for the same `number`.
    pub(super) fn begin_taking(
        self: &Arc<Self>,
        site: &Arc<OtherSite>,
        repository: &RepositoryName,
        references: Option<Vec<ManifestReference>>,
        number: u64,
    ) -> SharedTask<NoticeResult> {
        let key = (site.peer.name.clone(), repository.clone(), references.clone(), number);
        let this = Arc::clone(self);
        let site = Arc::clone(site);
        let repository = repository.clone();
        self.jobs.running.begin(key, async move {
            let _permit = this.jobs.permits.try_acquire().map_err(|_| {
                PeerError::unreachable(format!(
                    "{JOBS_MAX} change notifications are already in progress"
                ))
            })?;
            this.take(&site, &repository, references).await
        })
    }
}

/// Returns each reference once, in their order.
fn distinct(named: Vec<ManifestReference>) -> Vec<ManifestReference> {
    let mut references = Vec::with_capacity(named.len());
    for reference in named {
        if !references.contains(&reference) {
            references.push(reference);
        }
    }
    references
}

/// Returns the changes that are shared with a site.
fn page(site: &OtherSite, mut changes: Vec<KnownChange>) -> ChangePage {
    let selection = &site.peer.selection;
    changes.retain(|known| selection.may_have(&known.change.reference));
    let changes = changes.into_iter().map(Into::into).collect();
    ChangePage { changes, next: None, is_partial: selection.is_partial() }
}
