//! The two registries as the source and the destination of one image's copy.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;
use zot_archive::RegistryAccess;
use zot_contract::{OriginalPush, TagRule};
use zot_graph::{DestinationState, GraphDestination, GraphManifest, GraphSource};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, RepositoryName};
use zot_registry_client::{PeerError, SourceClient, SourceManifest};
use zot_timing::now_unix_ms;

/// The most blobs of which a repository is remembered, at about 100 bytes each.
const REMEMBERED_MAX: usize = 200_000;

/// The registries of a migration.
pub(crate) struct MigrationEnds {
    pub(crate) source: SourceClient,
    pub(crate) destination: RegistryAccess,
    /// The user as whom tags are written.
    pub(crate) user: String,
    pub(crate) is_dry_run: bool,
    /// A repository here with each blob, from which others can mount it.
    holders: Mutex<HashMap<Digest, RepositoryName>>,
}

impl MigrationEnds {
    pub(crate) fn new(
        source: SourceClient,
        destination: &RegistryAccess,
        is_dry_run: bool,
    ) -> Self {
        let user = format!("zot migrate from {}", source.host());
        let destination = destination.as_user(&user);
        Self { source, destination, user, is_dry_run, holders: Mutex::default() }
    }

    fn remember(&self, digest: Digest, name: &RepositoryName) {
        let mut holders = self.holders.lock();
        if holders.len() >= REMEMBERED_MAX {
            holders.clear();
        }
        holders.insert(digest, name.clone());
    }
}

/// Both ends of the copy of one image.
pub(crate) struct ImageTransfer<'a> {
    pub(crate) ends: &'a MigrationEnds,
    pub(crate) name: &'a RepositoryName,
    /// The manifest that has to stay without a tag.
    pub(crate) pinned: Option<Digest>,
    /// The permitted change to the image's tag.
    pub(crate) rule: TagRule,
    /// The configs and layers. Only those are mounted: the source's repository may lack other blobs,
    /// and must not get them from another one.
    pub(crate) required: Mutex<HashSet<Digest>>,
    /// The blobs and manifests that the repository has received, or would in a dry run.
    pub(crate) added: &'a Mutex<AddedContent>,
}

/// The content that a repository has received.
#[derive(Debug, Default)]
pub(crate) struct AddedContent {
    pub(crate) manifests: HashSet<Digest>,
    pub(crate) blobs: HashMap<Digest, u64>,
}

impl ImageTransfer<'_> {
    /// Notes the blobs of a manifest that is about to be copied.
    pub(crate) fn require(&self, manifest: &GraphManifest) {
        self.required.lock().extend(manifest.needs.blobs.iter().map(|blob| blob.digest));
    }

    /// Stores a blob, and returns its size; nothing if the source lacks it.
    async fn store_blob(&self, blob: &Descriptor) -> Result<Option<u64>, PeerError> {
        let (ends, digest) = (self.ends, &blob.digest);
        let is_required = self.required.lock().contains(digest);
        if ends.is_dry_run {
            return Ok(Some(blob.size));
        }
        let holder =
            ends.holders.lock().get(digest).filter(|it| is_required && *it != self.name).cloned();
        // If that fails, the source still has it.
        if let Some(holder) = holder
            && ends.destination.share_blob(self.name, digest, &holder).await.is_ok()
        {
            return Ok(Some(blob.size));
        }
        let Some(download) = ends.source.blob(self.name, digest).await? else { return Ok(None) };
        let size = download.size.unwrap_or(blob.size);
        ends.destination.upload(self.name, digest, size, download.bytes).await?;
        ends.remember(*digest, self.name);
        Ok(Some(size))
    }
}

#[boxed]
impl GraphSource for ImageTransfer<'_> {
    type Error = PeerError;

    /// Manifests that are here cost no request to the source.
    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>, PeerError> {
        let manifest = match self.ends.destination.manifest(self.name, listed.digest).await? {
            Some(here) => here,
            None => match self.ends.source.manifest(self.name, &listed.digest.into()).await? {
                SourceManifest::Found(found) => GraphManifest::try_from(*found)?,
                SourceManifest::Schema1 | SourceManifest::Absent => return Ok(None),
            },
        };
        self.require(&manifest);
        Ok(Some(manifest))
    }

    async fn referrers(&self, subject: &Digest) -> Result<Vec<Descriptor>, PeerError> {
        self.ends.source.referrers(self.name, subject).await
    }
}

#[boxed]
impl<S: GraphSource<Error = PeerError>> GraphDestination<S> for ImageTransfer<'_> {
    type Error = PeerError;

    async fn manifest_state(&self, digest: &Digest) -> Result<DestinationState, PeerError> {
        let is_planned = self.ends.is_dry_run && self.added.lock().manifests.contains(digest);
        let found = self.ends.destination.resolve(self.name, (*digest).into()).await?;
        Ok((is_planned || found.is_some()).into())
    }

    async fn blob_state(&self, digest: &Digest) -> Result<DestinationState, PeerError> {
        let is_planned = self.ends.is_dry_run && self.added.lock().blobs.contains_key(digest);
        let found = self.ends.destination.blob_size(self.name, digest).await?;
        if found.is_some() {
            self.ends.remember(*digest, self.name);
        }
        Ok((is_planned || found.is_some()).into())
    }

    async fn copy_blob(&self, _: &S, blob: &Descriptor) -> Result<bool, PeerError> {
        let size = self.store_blob(blob).await?;
        self.added.lock().blobs.extend(size.map(|size| (blob.digest, size)));
        Ok(size.is_some())
    }

    async fn put_manifest(&self, manifest: &GraphManifest) -> Result<(), PeerError> {
        let destination = &self.ends.destination;
        let is_new = destination.resolve(self.name, manifest.digest.into()).await?.is_none();
        if !self.ends.is_dry_run {
            let mut push = manifest.to_push();
            push.tags.iter_mut().for_each(|tag| tag.rule = self.rule);
            if self.pinned == Some(manifest.digest) {
                // No registry API has the time of a push.
                let unix_ms = now_unix_ms();
                push.original = Some(OriginalPush { unix_ms, is_exact: false, is_pinned: true });
            }
            destination.push(self.name, &push).await?;
        }
        self.added.lock().manifests.extend(is_new.then_some(manifest.digest));
        Ok(())
    }
}
