//! Clients that push images, read and list tags, and remember the answers.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use futures::TryStreamExt as _;
use tokio::time::sleep;
use zot_contract::{
    Blobs as _, CallContext, Catalog as _, ManifestPush, Manifests as _, PageRequest,
    RegistryError,
    suite::content::{self, CONFIG, LAYER, ManifestBuilder, describe},
};
use zot_gateway::response_cache::CachingRegistry;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};

use crate::{
    gateway::{Failure, Gateways},
    history::{History, Image},
};
use zot_services::SeededRandom;

/// The repositories that clients use.
pub(crate) const REPOSITORIES: [&str; 3] = ["a", "b", "c"];
/// The tags that all clients move.
pub(crate) const TAGS: [&str; 2] = ["latest", "stable"];
/// The most bytes of a layer: more than one chunk and more than a row holds, but fewer than threads
/// would hash. No seed controls the speed of threads.
const LAYER_BYTES_MAX: u64 = 60_000;

/// How often a missing layer of an existing manifest is requested before it counts as lost.
const READS_OF_COLLECTED: usize = 3;

/// A client; clones are further clients with the same knowledge.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) name: String,
    pub(crate) gateways: Gateways,
    pub(crate) history: History,
    pub(crate) random: SeededRandom,
    /// How often sessions were emptied or could not be saved.
    pub(crate) unsaved: Arc<AtomicU64>,
    /// Tells the client to begin nothing new.
    pub(crate) ends: Arc<AtomicBool>,
    /// The gateway of the last request. The next request uses another one.
    pub(crate) turn: Arc<AtomicUsize>,
}

impl Client {
    /// Pushes until the end.
    pub(crate) async fn push(self) {
        for number in 0.. {
            if self.ends.load(Ordering::Relaxed) {
                return;
            }
            self.push_one(number).await;
            sleep(self.random.milliseconds(50..800)).await;
        }
    }

    /// Reads until the end.
    pub(crate) async fn read(self) {
        while !self.ends.load(Ordering::Relaxed) {
            let repository = self.repository();
            if self.random.once_in(4) {
                self.list(&repository).await;
            } else {
                let tag = TAGS[self.random.place(TAGS.len())];
                self.read_tag(self.next_gateway(), &repository, tag).await.ok();
            }
            sleep(self.random.milliseconds(20..400)).await;
        }
    }

    /// Resolves the tags of one repository until the end, so fast that it is served from memory.
    pub(crate) async fn roll_out(self, gateway: usize) {
        let repository = content::repository(REPOSITORIES[0]);
        while !self.ends.load(Ordering::Relaxed) {
            let tag = TAGS[self.random.place(TAGS.len())];
            if self.resolve(gateway, &repository, tag).await.is_err() {
                self.pause().await;
            }
            sleep(self.random.milliseconds(1..30)).await;
        }
    }

    async fn push_one(&self, number: u64) {
        let unique = format!("{}-{number}", self.name);
        let known = self.history.images();
        if self.history.collects() && !known.is_empty() && self.random.once_in(3) {
            return self.push_again(&known[self.random.place(known.len())], &unique).await;
        }
        let repository = self.repository();
        let length = self.random.within(10..LAYER_BYTES_MAX) as usize;
        let bytes = content::blob_of(self.random.next(), length);
        let layer = Digest::sha256(&bytes);
        if !self.upload(&repository, &bytes).await {
            return self.note(format_args!("gave up a blob of {length} bytes"));
        }
        let tag =
            if self.random.once_in(3) { &unique } else { TAGS[self.random.place(TAGS.len())] };
        let manifest =
            ManifestBuilder::image(&describe(CONFIG, &bytes), &[describe(LAYER, &bytes)])
                .push(&[tag]);
        let image = Image { repository, manifest, layer, bytes };
        self.put(&image, &tag_of(&image.repository, tag)).await;
    }

    /// Pushes an image that some repository has or had, and sends its bytes only if it has to.
    async fn push_again(&self, image: &Image, tag: &str) {
        let (repository, from, layer) = (self.repository(), image.repository.clone(), image.layer);
        let (of, is_found) = (repository.clone(), self.random.once_in(2));
        let ask = async move |registry: CachingRegistry, cx: CallContext| match is_found {
            true => registry.stat_blob(&cx, &of, &layer).await.map(|_| true),
            false => registry.mount_blob(&cx, &of, &layer, Some(&from)).await,
        };
        let is_there = self
            .gateways
            .call_as_client(self.next_gateway(), &repository, ask)
            .await
            .is_ok_and(|there| there);
        if !is_there && !self.upload(&repository, &image.bytes).await {
            return self.note("gave up a blob that it had to send again");
        }
        let manifest =
            ManifestPush { tags: vec![content::tag(tag).into()], ..image.manifest.clone() };
        let name = tag_of(&repository, tag);
        self.put(&Image { repository, manifest, ..image.clone() }, &name).await;
    }

    async fn put(&self, image: &Image, tag: &str) {
        let Image { repository, manifest, .. } = image.clone();
        let digest = manifest.digest;
        self.history.know(digest, image.layer);
        self.history.register(|register| register.begin(tag, digest, self.history.step()));
        let put = async move |registry: CachingRegistry, cx: CallContext| {
            registry.put_manifest(&cx, &repository, manifest).await
        };
        match self.gateways.call_as_client(self.next_gateway(), &image.repository, put).await {
            Ok(_) => {
                self.history
                    .register(|register| register.acknowledge(tag, digest, self.history.step()));
                self.history.acknowledge(image.clone());
                self.note(format_args!("{tag} is {}", short(&digest)));
                // From now on every gateway must know it, unless its tag has moved.
                if (!self.history.collects() || image.has_own_tag())
                    && let Ok(None) =
                        self.manifest(self.next_gateway(), &image.repository, digest.into()).await
                {
                    self.history.violate(format_args!(
                        "manifest {} was pushed and is not there",
                        short(&digest)
                    ));
                }
            }
            Err(Failure::Refused(RegistryError::ManifestBlobUnknown { .. }))
                if self.history.collects() =>
            {
                self.note("was too slow: its blob was collected");
            }
            Err(Failure::Refused(RegistryError::ManifestBlobUnknown { digest, .. })) => {
                self.history
                    .violate(format_args!("blob {} was pushed and is not there", short(&digest)));
            }
            Err(failure) => {
                self.note(format_args!("{tag} may be {}: {}", short(&digest), print(&failure)))
            }
        }
    }

    /// Reads a tag and its manifest, and notes what it found.
    pub(crate) async fn read_tag(
        &self,
        gateway: usize,
        repository: &RepositoryName,
        tag: &str,
    ) -> Result<(), Failure> {
        let value = self.resolve(gateway, repository, tag).await?;
        match value.and_then(|digest| Some((digest, self.history.layer(&digest)?))) {
            Some(image) => self.read_layer(gateway, repository, image).await,
            None => Ok(()),
        }
    }

    /// Reads a tag, and notes the value in its register.
    async fn resolve(
        &self,
        gateway: usize,
        repository: &RepositoryName,
        tag: &str,
    ) -> Result<Option<Digest>, Failure> {
        let began = self.history.step();
        let reference = ManifestReference::Tag(tag.parse::<Tag>().unwrap());
        let value = self.manifest(gateway, repository, reference).await?;
        let at = (began, self.history.step());
        let name = tag_of(repository, tag);
        self.note(format_args!(
            "reads {name} as {}",
            value.as_ref().map_or_else(|| "nothing".to_owned(), short)
        ));
        if !self.history.register(|register| register.read(&name, value, at)) {
            self.history.violate(format_args!("tag {name} points to what nobody had pushed"));
        }
        Ok(value)
    }

    /// Returns the digest of a manifest, or `None` if there is none.
    pub(crate) async fn manifest(
        &self,
        gateway: usize,
        repository: &RepositoryName,
        reference: ManifestReference,
    ) -> Result<Option<Digest>, Failure> {
        let of = repository.clone();
        let get = async move |registry: CachingRegistry, cx: CallContext| {
            registry.get_manifest(&cx, &of, &reference).await
        };
        match self.gateways.call_as_client(gateway, repository, get).await {
            Ok(manifest) if Digest::sha256(&manifest.bytes) != manifest.info.digest => {
                self.history.violate(format_args!(
                    "manifest {} has other bytes",
                    short(&manifest.info.digest)
                ));
                Ok(Some(manifest.info.digest))
            }
            Ok(manifest) => Ok(Some(manifest.info.digest)),
            Err(Failure::Refused(
                RegistryError::ManifestUnknown { .. } | RegistryError::NameUnknown { .. },
            )) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Reads the layer of an existing manifest.
    pub(crate) async fn read_layer(
        &self,
        gateway: usize,
        repository: &RepositoryName,
        (manifest, layer): (Digest, Digest),
    ) -> Result<(), Failure> {
        for _ in 0..READS_OF_COLLECTED {
            if self.has_layer(gateway, repository, layer).await? {
                return Ok(());
            }
            // An image whose tag moved may be collected at any moment, and be pushed again.
            if self.history.collects()
                && self.manifest(gateway, repository, manifest.into()).await?.is_none()
            {
                return Ok(());
            }
        }
        self.history.violate(format_args!("blob {} of a manifest is not there", short(&layer)));
        Ok(())
    }

    async fn has_layer(
        &self,
        gateway: usize,
        repository: &RepositoryName,
        layer: Digest,
    ) -> Result<bool, Failure> {
        let of = repository.clone();
        let read = async move |registry: CachingRegistry, cx: CallContext| {
            let body = registry.read_blob(&cx, &of, &layer, None).await?;
            body.in_memory().try_collect::<Vec<Bytes>>().await
        };
        match self.gateways.call_as_client(gateway, repository, read).await {
            Ok(pieces) if Digest::sha256(&pieces.concat()) == layer => Ok(true),
            Ok(pieces) => {
                self.history.violate(format_args!(
                    "{} bytes were served as {}, which they are not",
                    pieces.concat().len(),
                    short(&layer)
                ));
                Ok(true)
            }
            Err(Failure::Refused(
                RegistryError::BlobUnknown { .. } | RegistryError::NameUnknown { .. },
            )) => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Lists tags and checks that all acknowledged ones are there.
    async fn list(&self, repository: &RepositoryName) {
        self.list_through(self.next_gateway(), repository).await.ok();
    }

    pub(crate) async fn list_through(
        &self,
        gateway: usize,
        repository: &RepositoryName,
    ) -> Result<(), Failure> {
        let start = tag_of(repository, "");
        let acknowledged = self.history.register(|register| register.acknowledged());
        let of = repository.clone();
        let list = async move |registry: CachingRegistry, cx: CallContext| {
            registry.list_tags(&cx, &of, &PageRequest::first(10_000)).await
        };
        let tags: Vec<String> = match self.gateways.call_as_client(gateway, repository, list).await
        {
            Ok(page) => page.entries.iter().map(ToString::to_string).collect(),
            Err(Failure::Refused(RegistryError::NameUnknown { .. })) => Vec::new(),
            Err(failure) => return Err(failure),
        };
        self.note(format_args!("lists {} tags of {repository}", tags.len()));
        if !tags.is_sorted() {
            self.history.violate(format_args!("tags of {repository} are listed in no order"));
        }
        for tag in acknowledged.iter().filter_map(|tag| tag.strip_prefix(&start)) {
            if !tags.iter().any(|listed| listed == tag) {
                self.history.violate(format_args!("tag {start}{tag} was pushed and is not listed"));
            }
        }
        Ok(())
    }

    /// Returns another gateway each time.
    pub(crate) fn next_gateway(&self) -> usize {
        self.turn.fetch_add(1, Ordering::Relaxed) % self.gateways.len()
    }

    pub(crate) fn note(&self, what: impl std::fmt::Display) {
        self.history.note(format_args!("{} {what}", self.name));
    }

    pub(crate) async fn pause(&self) {
        sleep(self.random.milliseconds(50..500)).await;
    }

    fn repository(&self) -> RepositoryName {
        content::repository(REPOSITORIES[self.random.place(REPOSITORIES.len())])
    }
}

/// How long a client that verifies waits before it tries again.
pub(crate) const ASK_AGAIN: Duration = Duration::from_millis(500);

fn tag_of(repository: &RepositoryName, tag: &str) -> String {
    format!("{repository}:{tag}")
}

pub(crate) fn short(digest: &Digest) -> String {
    digest.hex()[..8].to_owned()
}

/// Describes a failure without details that differ from run to run, such as the ID of an upload.
pub(crate) fn print(failure: &Failure) -> &'static str {
    match failure {
        Failure::Lost => "no answer",
        Failure::Refused(RegistryError::Unavailable { .. }) => "not available",
        Failure::Refused(RegistryError::UploadBusy { .. }) => "busy",
        Failure::Refused(RegistryError::UploadOffset { .. }) => "another offset",
        Failure::Refused(RegistryError::UploadUnknown { .. }) => "no such upload",
        Failure::Refused(RegistryError::Internal(_)) => "internal error",
        Failure::Refused(_) => "refused",
    }
}
