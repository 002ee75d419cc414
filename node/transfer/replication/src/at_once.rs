//! Pull at once: fetches images from other sites before replication has delivered them.
//!
//! An unresponsive site is skipped until it is back, and clients get the local state: a site has to
//! work during a network partition.

use std::{num::NonZeroUsize, sync::Arc, time::Duration};

use futures::future::join_all;
use lru::LruCache;
use parking_lot::Mutex;
use tokio::time::timeout;
use zot_config::extensions::{PullAtOnce, ReplicationAction};
use zot_contract::{BlobBody, ManifestInfo, StoredManifest};
use zot_graph::GraphManifest;
use zot_oci::{ByteRange, Descriptor, Digest, ManifestReference, MediaType, RepositoryName};
use zot_registry_client::PeerError;
use zot_storage::KnownChange;

use super::{Replicator, message::SiteRequest, peer::SelectionReason, site::OtherSite};

/// How long a client waits for a site if an image is here under the tag, and if none is.
const MOVED_TIMEOUT: Duration = Duration::from_secs(2);
const MISSING_TIMEOUT: Duration = Duration::from_secs(5);
/// The most blobs and manifests whose site is remembered.
const LISTED_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// The content that clients are about to pull, because it is listed in a response that came from
/// another site.
#[derive(Debug)]
pub(super) struct ListedContent(Mutex<LruCache<(RepositoryName, Digest), Arc<OtherSite>>>);

/// The response for a manifest after other sites were asked.
pub(super) enum ManifestAtOnce {
    /// No site has a later change.
    AsHere,
    /// Another site has pushed it.
    Pushed(Box<StoredManifest>),
    /// Another site has deleted the tag.
    Deleted,
}

impl Default for ListedContent {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(LISTED_MAX)))
    }
}

impl ListedContent {
    fn note<'a>(
        &self,
        site: &Arc<OtherSite>,
        repository: &RepositoryName,
        content: impl Iterator<Item = &'a Descriptor>,
    ) {
        let mut listed = self.0.lock();
        for descriptor in content {
            listed.put((repository.clone(), descriptor.digest), Arc::clone(site));
        }
    }

    /// Returns the site that has a blob or a manifest, if that is known.
    pub(super) fn site(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Option<Arc<OtherSite>> {
        self.0.lock().get(&(repository.clone(), *digest)).cloned()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}

impl Replicator {
    /// Whether any site is asked for images of a repository.
    pub(super) fn queries_sites(&self, repository: &RepositoryName) -> bool {
        !self.sites_to_query(repository, false).is_empty()
    }

    fn sites_to_query(&self, repository: &RepositoryName, is_here: bool) -> Vec<&Arc<OtherSite>> {
        let is_asked = |site: &&Arc<OtherSite>| {
            let is_wanted = match site.pull_at_once {
                PullAtOnce::Always => true,
                PullAtOnce::Missing => !is_here,
                PullAtOnce::Never => false,
            };
            is_wanted
                && site.receives()
                && site.is_connected()
                && site.peer.selection.has(repository)
        };
        self.sites.iter().filter(is_asked).collect()
    }

    /// Asks the sites for a later change of a tag, or for a manifest that is missing here. Begins to
    /// take it.
    pub(super) async fn manifest_at_once(
        self: &Arc<Self>,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ManifestAtOnce, PeerError> {
        if let ManifestReference::Digest(digest) = reference
            && self.has_manifest(repository, digest).await?
        {
            return Ok(ManifestAtOnce::AsHere);
        }
        let here = self
            .engine(repository)
            .site_changes()
            .last_changes(repository, std::slice::from_ref(reference))
            .await;
        let here = here.map_err(PeerError::failed)?.pop();
        let current = here
            .as_ref()
            .filter(|here| here.stored_as.is_some())
            .and_then(|here| here.change.digest);
        let sites = self.sites_to_query(repository, current.is_some());
        let asking: Vec<_> =
            sites.iter().map(|site| self.change_at(site, repository, reference, current)).collect();
        let responses = join_all(asking).await;
        let found =
            sites.into_iter().zip(responses).filter_map(|(site, known)| Some((site, known?)));
        let latest = found.reduce(|one, other| {
            let is_better = other.1.change.is_later_than(&one.1.change)
                || one.1.stored_as.is_none() && !one.1.change.is_later_than(&other.1.change);
            if is_better { other } else { one }
        });
        let Some((site, KnownChange { change, stored_as })) = latest else {
            return Ok(ManifestAtOnce::AsHere);
        };
        let is_later = here.as_ref().is_none_or(|here| change.is_later_than(&here.change));
        // Garbage collection here may have removed a manifest that another site still has.
        let is_collected = matches!(reference, ManifestReference::Digest(_))
            && here.is_some_and(|here| here.change.digest.is_some());
        let references = Some(vec![reference.clone()]);
        let taking = is_later.then(|| self.begin_taking(site, repository, references, change.time));
        // Clients must not get an image that this site refuses.
        if self.engine(repository).requires_annotations() {
            if let Some(taking) = taking {
                timeout(MISSING_TIMEOUT, taking.result()).await.ok();
            }
            return Ok(ManifestAtOnce::AsHere);
        }
        match (change.digest, stored_as) {
            _ if change.digest == current || !(is_later || is_collected) => {
                Ok(ManifestAtOnce::AsHere)
            }
            (Some(digest), Some(media_type)) => self
                .pass_on(site, repository, digest, media_type)
                .await
                .map(Box::new)
                .map(ManifestAtOnce::Pushed),
            (Some(_), None) => Ok(ManifestAtOnce::AsHere),
            (None, _) => Ok(ManifestAtOnce::Deleted),
        }
    }

    /// Returns the last change of a reference at a site, if the site may make it here.
    async fn change_at(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        reference: &ManifestReference,
        current: Option<Digest>,
    ) -> Option<KnownChange> {
        if !site.peer.selection.may_have(reference) {
            return None;
        }
        let request = SiteRequest::Read(vec![reference.clone()]);
        let page =
            in_time(site, repository, current.is_some(), self.read_at(site, repository, request))
                .await?;
        let known = page.changes.into_iter().next()?.checked(self.now_unix_ms()).ok()?;
        let is_selected = match (reference, SelectionReason::of(&known.change)) {
            _ if !page.is_partial && !site.peer.selection.is_partial() => true,
            (ManifestReference::Digest(digest), SelectionReason::None) => {
                self.listed.site(repository, digest).is_some()
            }
            _ => true,
        };
        let is_allowed =
            known.change.reference == *reference && self.may_make(site, &known.change, current);
        if let ManifestReference::Tag(tag) = reference {
            let rules = &self.engine(repository).immutable_tags;
            let next = known.change.digest;
            if rules.forbids_tag_change(repository, tag, current, next).await.ok()? {
                return None;
            }
        }
        (is_selected && is_allowed).then_some(known)
    }

    /// Returns a manifest of a site for a client, and remembers where its content is.
    async fn pass_on(
        &self,
        site: &Arc<OtherSite>,
        repository: &RepositoryName,
        digest: Digest,
        media_type: MediaType,
    ) -> Result<StoredManifest, PeerError> {
        let GraphManifest { media_type, bytes, needs, .. } =
            self.fetch_manifest(site, repository, digest, media_type).await?;
        let size = bytes.len() as u64;
        self.listed.note(site, repository, needs.all_parts());
        // Many clients look up a tag, and pull its digest.
        self.listed.0.lock().put((repository.clone(), digest), Arc::clone(site));
        let info = ManifestInfo {
            digest,
            media_type,
            size,
            modified_unix_ms: None,
            is_pushed: true,
            listed_by: None,
            warning: None,
        };
        Ok(StoredManifest { info, bytes })
    }

    /// Reads a blob that is missing here while it is fetched from a site. Returns nothing if it is
    /// stored by now.
    pub(super) async fn blob_at_once(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        range: Option<ByteRange>,
    ) -> Result<Option<BlobBody>, PeerError> {
        let mut failure = PeerError::Absent;
        if let Some(site) = self.listed.site(repository, digest) {
            if self.mount_from_shared(&site, repository, digest).await {
                return Ok(None);
            }
            let read = match site.is_connected() {
                true => site.link.read_blob(repository, digest, range).await,
                false => {
                    Err(PeerError::unreachable(format!("{} does not respond", site.peer.name)))
                }
            };
            match read {
                Ok(body) => return Ok(body),
                Err(error) => failure = error,
            }
        }
        // Another process may have responded for the manifest.
        for site in self.sites_to_query(repository, false) {
            if takes_new_content(site) && !site.peer.selection.is_partial() {
                let reading = site.link.read_blob(repository, digest, range);
                if let Some(body) = in_time(site, repository, false, reading).await {
                    return Ok(body);
                }
            }
        }
        Err(failure)
    }

    /// Returns the referrers of a manifest at other sites, except those that were deleted here.
    pub(super) async fn referrers_at_once(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        here: &[Descriptor],
    ) -> Vec<Descriptor> {
        let mut sites = self.sites_to_query(repository, !here.is_empty());
        sites.retain(|site| takes_new_content(site));
        let mut asking = Vec::new();
        for site in sites {
            asking.push(async move {
                let listing = site.link.referrers(repository, subject);
                let mut there = in_time(site, repository, !here.is_empty(), listing).await?;
                there.retain(|entry| here.iter().all(|known| known.digest != entry.digest));
                there.truncate(super::message::REFERENCES_MAX);
                self.shared_referrers(site, repository, there).await
            });
        }
        join_all(asking).await.into_iter().flatten().flatten().collect()
    }

    /// Keeps the referrers that a site shares, and whose push is later than their last change here.
    async fn shared_referrers(
        &self,
        site: &Arc<OtherSite>,
        repository: &RepositoryName,
        mut referrers: Vec<Descriptor>,
    ) -> Option<Vec<Descriptor>> {
        referrers.first()?;
        let references: Vec<ManifestReference> =
            referrers.iter().map(|entry| entry.digest.into()).collect();
        let request = SiteRequest::Read(references.to_vec());
        let page =
            in_time(site, repository, false, self.read_at(site, repository, request)).await?;
        let here = self
            .engine(repository)
            .site_changes()
            .last_changes(repository, &references)
            .await
            .ok()?;
        let now = self.now_unix_ms();
        let mut pushes: Vec<KnownChange> =
            page.changes.into_iter().flat_map(|entry| entry.checked(now)).collect();
        pushes.retain(|KnownChange { change, .. }| {
            let mut same = here.iter().filter(|here| here.change.reference == change.reference);
            same.all(|here| here.change.digest.is_some() || change.is_later_than(&here.change))
        });
        referrers
            .retain(|entry| pushes.iter().any(|known| known.change.digest == Some(entry.digest)));
        self.listed.note(site, repository, referrers.iter());
        Some(referrers)
    }
}

fn takes_new_content(site: &OtherSite) -> bool {
    site.peer.actions.contains(&ReplicationAction::Create)
}

/// Waits for the response of a site as long as a client may. Later clients do not wait for a site
/// that was silent.
async fn in_time<T>(
    site: &OtherSite,
    repository: &RepositoryName,
    is_here: bool,
    asking: impl Future<Output = Result<T, PeerError>>,
) -> Option<T> {
    let response = timeout(if is_here { MOVED_TIMEOUT } else { MISSING_TIMEOUT }, asking).await;
    response.inspect_err(|_| site.note_silence(repository)).ok()?.ok()
}
