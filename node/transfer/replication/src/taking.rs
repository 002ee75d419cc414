//! Reads the changes of another site, and applies those that are later than the last ones here.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    pin::pin,
};

use futures::{FutureExt as _, StreamExt as _, stream::FuturesOrdered};
use zot_config::extensions::ReplicationAction;
use zot_contract::ManifestPush;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_registry_client::PeerError;
use zot_storage::{ChangeCursor, KnownChange, ReceivedChange, ReceivedOutcome, StampedChange};

use super::{
    Replicator,
    content::ChangeFetch,
    message::{ChangePage, FailedChange, REFERENCES_MAX, SiteRequest},
    metrics,
    peer::SelectionReason,
    site::OtherSite,
};

/// The most images of a repository that are fetched ahead of the change that is applied.
const IMAGES_AHEAD: usize = 16;
/// The most result pages of one repository's changes: 25 million changes.
const PAGES_MAX: usize = 100_000;
/// The most deletions that are tried again after the others.
const BLOCKED_MAX: usize = 10_000;
/// How often they are tried again, and how often signatures of signatures are looked for.
const DEPTH_MAX: usize = 4;

/// A change, whether it needs its image, and the image if it was fetched ahead.
type FetchedChange = (KnownChange, bool, Option<Result<ManifestPush, PeerError>>);

/// The work on some changes of one repository.
struct RepositoryTaking<'a> {
    replicator: &'a Replicator,
    site: &'a OtherSite,
    repository: &'a RepositoryName,
    failed: Vec<FailedChange>,
    /// Deletions of manifests that something here needs, which a later change may delete.
    blocked: Vec<KnownChange>,
    /// Whether only some tags are replicated.
    is_partial: bool,
    /// Whether an image has arrived whose referrers may be older changes: they were left out, or
    /// garbage collection has removed them with the image.
    may_lack_referrers: bool,
}

impl Replicator {
    /// Takes the changes of some tags and manifests from a site, or of all. Returns those that
    /// failed.
    pub(super) async fn take(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        references: Option<Vec<ManifestReference>>,
    ) -> Result<Vec<FailedChange>, PeerError> {
        let mut taking = RepositoryTaking {
            replicator: self,
            site,
            repository,
            failed: Vec::new(),
            blocked: Vec::new(),
            is_partial: site.peer.selection.is_partial(),
            may_lack_referrers: false,
        };
        let taken = taking.run(references.as_deref()).await.map(|()| taking.failed);
        // A comparison leaves out what the account may not read. Only a notice of it is a mistake.
        if references.is_some() || !matches!(taken, Err(PeerError::Denied(_))) {
            site.peer.progress.took(repository, references.as_deref(), &taken, self.now_unix_ms());
        }
        taken
    }

    /// Whether a site may make a change here, where its tag or manifest leads to `current`. A
    /// change that another site passes on also needs the permissions of the site that made it.
    pub(super) fn may_make(
        &self,
        site: &OtherSite,
        change: &StampedChange,
        current: Option<Digest>,
    ) -> bool {
        let mut origin = self.sites.iter().filter(|origin| origin.peer.name == change.site);
        site.peer.selection.may_have(&change.reference)
            && site.peer.allows(change, current)
            && origin.all(|origin| origin.peer.allows(change, current))
    }
}

impl RepositoryTaking<'_> {
    async fn run(&mut self, references: Option<&[ManifestReference]>) -> Result<(), PeerError> {
        match references {
            Some(references) => {
                let request = SiteRequest::Read(references.to_vec());
                let page = self.replicator.read_at(self.site, self.repository, request).await?;
                self.take_page(page).await?;
            }
            None => self.take_all().await?,
        }
        for _ in 0..DEPTH_MAX {
            if std::mem::take(&mut self.may_lack_referrers) {
                self.take_all().await?;
            }
            for known in std::mem::take(&mut self.blocked) {
                self.apply(&known, None).await;
            }
        }
        Ok(())
    }

    async fn take_all(&mut self) -> Result<(), PeerError> {
        let mut from = ChangeCursor::default();
        for _ in 0..PAGES_MAX {
            let request = SiteRequest::List(from);
            let mut page = self.replicator.read_at(self.site, self.repository, request).await?;
            let next = page.next.take();
            self.take_page(page).await?;
            let Some(next) = next else { return Ok(()) };
            from = next;
        }
        Err(PeerError::failed(format!("its list of changes exceeds {PAGES_MAX} result pages")))
    }

    /// Applies changes in their order, while the content of the next ones is fetched.
    async fn take_page(&mut self, page: ChangePage) -> Result<(), PeerError> {
        let (replicator, site, repository) = (self.replicator, self.site, self.repository);
        let (mut digests, mut steps) = (HashSet::new(), Vec::new());
        for (known, needs_image) in self.news(page).await? {
            // A tag and its manifest are two changes. The second finds the image here.
            let is_first = needs_image && digests.insert(known.change.digest);
            steps.push(
                async move {
                    let fetch = ChangeFetch { replicator, site, repository, known: &known };
                    let image = if is_first { Some(fetch.image().await) } else { None };
                    (known, needs_image, image)
                }
                .boxed(),
            );
        }
        let mut steps = steps.into_iter();
        let mut broken = HashMap::new();
        let mut fetching = FuturesOrdered::new();
        let mut fetched = VecDeque::new();
        loop {
            let room = IMAGES_AHEAD - fetching.len() - fetched.len();
            fetching.extend(steps.by_ref().take(room));
            if fetched.is_empty() {
                fetched.extend(fetching.next().await);
            }
            let Some(next) = fetched.pop_front() else { return Ok(()) };
            // Every fetch that has started is polled: it may hold the lock of a blob, or a download
            // slot, that this change or another repository waits for.
            let mut applying = pin!(self.apply_fetched(next, &mut broken));
            loop {
                tokio::select! {
                    biased;
                    () = &mut applying => break,
                    Some(done) = fetching.next() => fetched.push_back(done),
                }
            }
        }
    }

    /// Applies a change. `broken` has the images that could not be fetched.
    async fn apply_fetched(
        &mut self,
        (known, needs_image, image): FetchedChange,
        broken: &mut HashMap<Option<Digest>, PeerError>,
    ) {
        let replicator = self.replicator;
        let site = self.site;
        let repository = self.repository;
        let fetch = ChangeFetch { replicator, site, repository, known: &known };
        let change = &known.change;
        let image = match (image, broken.get(&change.digest).cloned()) {
            (Some(image), _) => image.map(Some),
            (None, _) if change.digest.is_none() => Ok(None),
            (None, Some(error)) => Err(error),
            // A repeated push of an image that is here may have brought optional blobs.
            (None, None) => fetch.image().await.map(|image| needs_image.then_some(image)),
        };
        match image {
            Ok(image) => self.apply(&known, image.as_ref()).await,
            Err(error) => {
                self.fail(change, &error);
                broken.insert(change.digest, error);
            }
        }
    }

    /// Returns the changes that are to be applied, and whether each needs its image.
    async fn news(&mut self, page: ChangePage) -> Result<Vec<(KnownChange, bool)>, PeerError> {
        self.is_partial |= page.is_partial;
        let now = self.replicator.now_unix_ms();
        let mut changes = Vec::new();
        let mut seen = HashSet::new();
        for entry in page.changes {
            match entry.checked(now) {
                Ok(known) if seen.insert(known.change.reference.clone()) => changes.push(known),
                Ok(_) => {}
                Err(failed) => self.note_failure(failed),
            }
        }
        // The manifests of tags too.
        seen.extend(
            changes.iter().filter_map(|known| known.change.digest).map(ManifestReference::from),
        );
        let references: Vec<_> = seen.into_iter().collect();
        let site = self.replicator.engine(self.repository).site_changes();
        let here =
            site.last_changes(self.repository, &references).await.map_err(PeerError::failed)?;
        let here: HashMap<_, _> =
            here.iter().map(|known| (&known.change.reference, known)).collect();
        let conflicting =
            self.replicator.conflicting_tags(self.site, self.repository, &changes, &here).await?;
        let mut news = Vec::new();
        for known in changes {
            let (change, last) = (&known.change, here.get(&known.change.reference));
            let is_removed = change.digest.is_some() && known.stored_as.is_none();
            if is_removed || conflicting.contains(&change.reference) {
                continue;
            }
            let image = change.digest.and_then(|digest| here.get(&ManifestReference::from(digest)));
            let is_collected =
                image.is_some_and(|it| it.change.digest.is_some() && it.stored_as.is_none());
            if last.is_some_and(|last| !change.is_later_than(&last.change)) {
                if is_collected && let Err(error) = self.refetch_referrer(&known).await {
                    self.fail(change, &error);
                }
                continue;
            }
            let current =
                last.filter(|last| last.stored_as.is_some()).and_then(|last| last.change.digest);
            let needs_image = change.digest.is_some() && change.digest != current;
            if !self.site.peer.selection.may_have(&change.reference)
                || needs_image && !self.is_selected(change).await?
            {
                continue;
            }
            if self.replicator.may_make(self.site, change, current) {
                self.may_lack_referrers |= is_collected;
                news.push((known, needs_image));
            } else if change.digest != current {
                self.refuse(change);
            }
        }
        Ok(news)
    }

    /// Fetches a referrer again that garbage collection has removed here, if its subject is back.
    async fn refetch_referrer(&self, known: &KnownChange) -> Result<(), PeerError> {
        let Self { replicator, site, repository, .. } = *self;
        let Some(subject) = &known.change.subject else { return Ok(()) };
        if !replicator.may_make(site, &known.change, None)
            || !replicator.has_manifest(repository, subject).await?
        {
            return Ok(());
        }
        let image = ChangeFetch { replicator, site, repository, known }.image().await?;
        let stored = replicator
            .engine(repository)
            .site_changes()
            .store_listed(repository, &known.change, &image)
            .await;
        stored.map_err(PeerError::failed)
    }

    async fn is_selected(&self, change: &StampedChange) -> Result<bool, PeerError> {
        match SelectionReason::of(change) {
            _ if !self.is_partial => Ok(true),
            SelectionReason::Tag => Ok(true),
            SelectionReason::AttachedTo(image) => {
                self.replicator.has_manifest(self.repository, &image).await
            }
            SelectionReason::None => Ok(false),
        }
    }

    async fn apply(&mut self, known: &KnownChange, manifest: Option<&ManifestPush>) {
        let (change, peer, repository) = (&known.change, &self.site.peer, self.repository);
        let may_move = peer.actions.contains(&ReplicationAction::Update);
        let received = ReceivedChange { change, manifest, from: peer.queue, may_move };
        match self
            .replicator
            .engine(repository)
            .site_changes()
            .apply_change(repository, received)
            .await
        {
            Ok(ReceivedOutcome::Applied(replaced)) => {
                self.may_lack_referrers |= self.is_partial && manifest.is_some();
                metrics::changed(&peer.name, "applied");
                let is_tag = matches!(change.reference, ManifestReference::Tag(_));
                if let Some(lost) = replaced.filter(|lost| is_tag && change.conflicts_with(lost)) {
                    peer.progress.conflict(repository, change, &lost);
                }
            }
            Ok(ReceivedOutcome::Outdated) => {}
            Ok(ReceivedOutcome::Refused) => self.refuse(change),
            Ok(ReceivedOutcome::Needed) if self.blocked.len() < BLOCKED_MAX => {
                self.blocked.push(known.clone())
            }
            Ok(ReceivedOutcome::Needed) => {}
            Err(error) => self.fail(change, &PeerError::failed(error)),
        }
    }

    fn refuse(&self, change: &StampedChange) {
        let site = &self.site.peer.name;
        let repository = self.repository;
        let reference = &change.reference;
        metrics::changed(site, "refused");
        tracing::debug!(site, %repository, %reference, "skipped a change that the site's `actions` do not allow");
    }

    fn fail(&mut self, change: &StampedChange, error: &PeerError) {
        let reference = change.reference.clone();
        self.note_failure(FailedChange { reference, reason: error.to_string() });
    }

    /// The first failures are kept. They include all that a notice can name.
    fn note_failure(&mut self, failed: FailedChange) {
        metrics::changed(&self.site.peer.name, "failed");
        if self.failed.len() < REFERENCES_MAX {
            self.failed.push(failed);
        }
    }
}
