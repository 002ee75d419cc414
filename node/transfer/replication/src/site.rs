//! Another site, and the messages that this one sends to it.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};
use zot_config::extensions::{PullAtOnce, ReplicationDirection, ReplicationSite};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_oci::{ManifestReference, RepositoryName};
use zot_registry_client::{PeerError, SiteLink};

use super::{
    Replicator,
    message::{
        ChangeNotice, ChangePage, FailedChange, SiteMessage, SiteRequest, SiteResponse, SiteResult,
    },
    peer::{ImageSelection, ReplicationPeer},
    sending::ChangeRecipient,
};

/// How long the response to a message may take, and a result page of all changes.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The most blobs that replication fetches from a site at a time.
const DOWNLOADS_MAX: usize = 24;
/// The pause before a notice is repeated whose changes are being fetched.
const PENDING_PAUSE: Duration = Duration::from_millis(20);

/// Another site.
#[derive(Debug)]
pub(super) struct OtherSite {
    pub(super) peer: ReplicationPeer,
    pub(super) link: Arc<dyn SiteLink>,
    direction: ReplicationDirection,
    /// The only user who may send messages in its name, if that is configured.
    pub(super) user: Option<String>,
    pub(super) pull_at_once: PullAtOnce,
    pub(super) downloads: Semaphore,
    /// The repository of the last message, if that got no response.
    unanswered: watch::Sender<Option<RepositoryName>>,
}

impl OtherSite {
    pub(super) fn new(config: &ReplicationSite, link: Arc<dyn SiteLink>) -> Result<Self, BoxError> {
        let selection = ImageSelection::new(&config.repositories, &config.tags)?;
        let direction = config.direction.as_str();
        let interval = config.compare_interval;
        Ok(Self {
            peer: ReplicationPeer::new(
                &config.name,
                direction,
                selection,
                &config.actions,
                interval,
            ),
            link,
            direction: config.direction,
            user: config.user.clone(),
            pull_at_once: config.pull_at_once,
            downloads: Semaphore::new(DOWNLOADS_MAX),
            unanswered: watch::Sender::default(),
        })
    }

    /// Whether changes go to it.
    pub(super) fn sends(&self) -> bool {
        self.direction != ReplicationDirection::Receive
    }

    /// Whether changes come from it.
    pub(super) fn receives(&self) -> bool {
        self.direction != ReplicationDirection::Send
    }

    /// Whether it responded to the last message. Clients do not wait for a site that did not.
    pub(super) fn is_connected(&self) -> bool {
        self.unanswered.borrow().is_none()
    }

    /// Notes that it did not respond to a request about a repository.
    pub(super) fn note_silence(&self, repository: &RepositoryName) {
        self.unanswered.send_replace(Some(repository.clone()));
    }
}

impl Replicator {
    /// Sends a request to a site, and returns its result unless that is a failure.
    pub(super) async fn exchange(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        request: SiteRequest,
    ) -> Result<SiteResult, PeerError> {
        let name = &site.peer.name;
        let limit =
            if matches!(request, SiteRequest::List(_)) { PAGE_TIMEOUT } else { MESSAGE_TIMEOUT };
        let message = SiteMessage { site: self.name.clone(), request };
        let message = serde_json::to_vec(&message).map_err(PeerError::failed)?;
        let response = timeout(limit, site.link.exchange(repository, message.into())).await;
        let response = response
            .unwrap_or_else(|_| Err(PeerError::unreachable(format!("{name} does not respond"))));
        let result = response.and_then(|response| self.parse_response(site, &response));
        match &result {
            Err(PeerError::Unreachable { reason, .. }) => {
                site.note_silence(repository);
                site.peer.progress.unreachable(reason);
            }
            _ => {
                site.unanswered.send_if_modified(|unanswered| unanswered.take().is_some());
                site.peer.progress.reached();
            }
        }
        match result? {
            SiteResult::Failed(reason) => {
                Err(PeerError::failed(format!("{name} reports: {reason}")))
            }
            result => Ok(result),
        }
    }

    fn parse_response(&self, site: &OtherSite, response: &[u8]) -> Result<SiteResult, PeerError> {
        let name = &site.peer.name;
        let response: SiteResponse = serde_json::from_slice(response).map_err(|error| {
            PeerError::unreachable(format!(
                "{name} did not respond like a replication site: {error}"
            ))
        })?;
        if response.site != *name {
            let other = response.site.escape_debug();
            let reason =
                format!("the `url` of {name} points to the site `{other}`; correct one of them");
            return Err(PeerError::unreachable(reason));
        }
        for clock in self.stores.all.iter().filter_map(|store| store.replication.site_clock()) {
            clock.note(name, response.now_unix_ms);
        }
        site.peer.progress.note_clock(response.now_unix_ms, self.now_unix_ms());
        match response.result {
            SiteResult::Unavailable(reason) => {
                Err(PeerError::unreachable(format!("{name} reports: {reason}")))
            }
            result => Ok(result),
        }
    }

    /// Reads changes at a site. There are none in a repository that it does not share.
    pub(super) async fn read_at(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        request: SiteRequest,
    ) -> Result<ChangePage, PeerError> {
        match self.exchange(site, repository, request).await? {
            SiteResult::Changes(page) => Ok(page),
            SiteResult::NotShared => Ok(ChangePage::default()),
            _ => Err(unexpected(site)),
        }
    }

    /// Asks a site that did not respond until it does, so that clients get its images at once
    /// again, and its first source of images in use is noticed.
    pub(super) async fn keep_probing(&self, site: &OtherSite) {
        let mut unanswered = site.unanswered.subscribe();
        loop {
            let found = unanswered.wait_for(Option::is_some).await.map(|found| found.clone());
            let Ok(Some(repository)) = found else { return };
            let asked = self.read_at(site, &repository, SiteRequest::Read(Vec::new())).await;
            if let Err(PeerError::Unreachable { pause, .. }) = asked {
                sleep(pause).await;
            }
        }
    }
}

#[boxed]
impl ChangeRecipient for OtherSite {
    fn peer(&self) -> &ReplicationPeer {
        &self.peer
    }

    /// A site compares by itself.
    fn offer_interval(&self) -> Option<Duration> {
        None
    }

    async fn deliver(
        &self,
        replicator: &Replicator,
        repository: &RepositoryName,
        references: Option<&[ManifestReference]>,
        number: u64,
    ) -> Result<Vec<FailedChange>, PeerError> {
        let references = references.map(<[_]>::to_vec);
        let notice = ChangeNotice { references, number };
        loop {
            let request = SiteRequest::Notice(notice.clone());
            match replicator.exchange(self, repository, request).await? {
                SiteResult::Pending => sleep(PENDING_PAUSE).await,
                SiteResult::Taken(failed) => return Ok(failed),
                SiteResult::NotShared => return Ok(Vec::new()),
                _ => return Err(unexpected(self)),
            }
        }
    }
}

fn unexpected(site: &OtherSite) -> PeerError {
    PeerError::failed(format!("the response from {} does not match the request", site.peer.name))
}
