//! Cooldown: new upstream images wait before clients get them (`cooldown`). Until then, clients get
//! the former image of the tag.
//!
//! Pulls and scheduled sync call [`admit`](super::UpstreamImages::admit) for each upstream image.
//! `by_tag.rs` decides about tags, `by_digest.rs` about digests, `by_blob.rs` about layers, and
//! `listed_tags.rs` about tag lists. `signatures.rs` finds the images that may come sooner, and
//! `watch.rs` looks up tags that no client wants meanwhile.

mod admission;
mod by_blob;
mod by_digest;
mod by_tag;
mod exceptions;
mod listed_tags;
mod signatures;
mod verifier;
mod watch;

use std::{
    collections::{HashMap, HashSet},
    num::NonZeroUsize,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use lru::LruCache;
use parking_lot::Mutex;
use zot_contract::RegistryError;
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_timing::{milliseconds, rfc3339};
use zot_trust::SignatureVerifier;

use self::verifier::NewImageVerifier;
pub use self::watch::{AcceptedImage, HeldTag};
use crate::{
    cooldown::{record::CooldownState, rule::CooldownRule},
    metrics,
    upstream::UpstreamRepository,
};

/// How many tags are remembered whose clients are warned that they get a former image.
const NOTICES_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();
/// How many manifests of waiting images are remembered.
const MANIFESTS_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
/// How long the tag of the former image stays after the last check, besides the cooldown. Retention
/// and a full cache leave it alone.
const NEEDED_FOR: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The record of a tag or an image in the store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredCooldown {
    /// The record.
    pub record: Bytes,
    /// The time until which retention must not remove the tag here, in milliseconds since the Unix
    /// epoch; zero if it may.
    pub needed_until_unix_ms: u64,
}

/// Stores how long images have waited. All processes with the same repositories share the records.
#[boxed]
pub trait CooldownRecords: Send + Sync {
    /// The time of day, in milliseconds since the Unix epoch.
    fn now_unix_ms(&self) -> u64;

    /// Returns a record and its version.
    async fn read(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<Option<(StoredCooldown, u64)>, RegistryError>;

    /// Replaces a record, or removes it. Returns false and changes nothing if it does not have the
    /// `expected` version; `None` is an absent record. `news` is sent to the sinks.
    async fn write(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        record: Option<StoredCooldown>,
        expected: Option<u64>,
        news: Option<&HeldTag>,
    ) -> Result<bool, RegistryError>;

    /// Returns the records of a repository, or of all.
    async fn list(
        &self,
        repository: Option<&RepositoryName>,
    ) -> Result<Vec<(RepositoryName, ManifestReference, Bytes)>, RegistryError>;

    /// Whether an index that is here lists a manifest.
    async fn is_listed(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError>;
}

/// The images that wait.
pub struct HeldBackImages {
    records: Arc<dyn CooldownRecords>,
    signatures: OnceLock<NewImageVerifier>,
    /// The tags whose former image clients get, with the time until which they do.
    notices: Mutex<LruCache<(RepositoryName, Tag), TagNotice>>,
    /// The parts of the manifests of waiting images, by upstream repository: another may lack them.
    parts: Mutex<LruCache<(RepositoryName, Digest), Arc<ManifestParts>>>,
}

/// The manifests that a manifest lists, and its blobs.
#[derive(Debug, Default)]
struct ManifestParts {
    children: Vec<Digest>,
    blobs: Vec<Digest>,
}

/// All records of a repository.
#[derive(Debug, Default)]
struct RepositoryCooldowns {
    /// The images that an administrator has accepted.
    accepted: HashSet<Digest>,
    tags: HashMap<Tag, CooldownState>,
}

impl RepositoryCooldowns {
    /// The images that were withdrawn under a tag, and not accepted since.
    fn withdrawn(&self) -> HashSet<Digest> {
        let images = self.tags.values().flat_map(|state| &state.images);
        let withdrawn = images.filter(|image| image.is_withdrawn).map(|image| image.digest);
        withdrawn.filter(|digest| !self.accepted.contains(digest)).collect()
    }
}

/// The remark that clients of a tag get, or that the log has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TagNotice {
    /// They get this former image until then.
    Former { digest: Digest, until_unix_ms: Option<u64>, is_frozen: bool },
    /// They would not get this image without `cooldownDryRun`.
    DryRun { digest: Digest },
}

/// A state, and the version of its record.
struct ReadState {
    state: CooldownState,
    version: Option<u64>,
}

impl HeldBackImages {
    /// Remembers them in `records`. `verifier` finds those that are trusted, if a rule asks for that.
    pub fn new(records: Arc<dyn CooldownRecords>, verifier: Option<SignatureVerifier>) -> Self {
        Self {
            records,
            signatures: verifier.map(NewImageVerifier::new).map(OnceLock::from).unwrap_or_default(),
            notices: Mutex::new(LruCache::sparse(NOTICES_MAX)),
            parts: Mutex::new(LruCache::sparse(MANIFESTS_MAX)),
        }
    }

    /// Whether signatures of new images can be verified.
    pub fn has_verifier(&self) -> bool {
        self.signatures.get().is_some()
    }

    /// Verifies signatures of new images from now on, unless there is a verifier already.
    pub fn verify_with(&self, verifier: SignatureVerifier) {
        self.signatures.get_or_init(|| NewImageVerifier::new(verifier));
    }

    /// Returns the remark for clients who get `digest` under a tag, if it is the former image.
    pub(crate) fn warning(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        digest: &Digest,
    ) -> Option<String> {
        let mut notices = self.notices.lock();
        if notices.is_empty() {
            return None;
        }
        match notices.get(&(repository.clone(), tag.clone()))? {
            TagNotice::Former { digest: former, is_frozen: true, .. } if former == digest => {
                Some(format!(
                    "{repository}:{tag} moves upstream more often than its cooldown lasts, so it is frozen at this old image"
                ))
            }
            TagNotice::Former { digest: former, until_unix_ms, .. } if former == digest => {
                Some(format!(
                    "{repository}:{tag} has a new upstream image, which is in cooldown until {}: this is the former one",
                    end_of_wait(*until_unix_ms)
                ))
            }
            TagNotice::Former { .. } | TagNotice::DryRun { .. } => None,
        }
    }

    async fn read(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> Result<ReadState, RegistryError> {
        let Some((stored, version)) = self.records.read(repository, reference).await? else {
            return Ok(ReadState { state: CooldownState::default(), version: None });
        };
        Ok(ReadState { state: decode(&stored.record)?, version: Some(version) })
    }

    async fn read_all(
        &self,
        repository: &RepositoryName,
    ) -> Result<RepositoryCooldowns, RegistryError> {
        let mut all = RepositoryCooldowns::default();
        for (_, reference, record) in self.records.list(Some(repository)).await? {
            let state = decode(&record)?;
            match reference {
                ManifestReference::Digest(digest) => {
                    all.accepted.extend((state.accepted_unix_ms > 0).then_some(digest));
                }
                ManifestReference::Tag(tag) => drop(all.tags.insert(tag, state)),
            }
        }
        Ok(all)
    }

    /// Replaces a state. If another process has changed it meanwhile, that one stays: the next
    /// check counts the time.
    async fn write(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
        ReadState { state, version }: &ReadState,
        rule: &CooldownRule,
        news: Option<&HeldTag>,
    ) -> Result<bool, RegistryError> {
        let needed_for = milliseconds(rule.cooldown + NEEDED_FOR);
        let record = StoredCooldown {
            record: serde_json::to_vec(state).map_err(RegistryError::internal)?.into(),
            needed_until_unix_ms: match state.current() {
                Some(_) => state.looked_unix_ms.saturating_add(needed_for),
                None => 0,
            },
        };
        self.records.write(repository, reference, Some(record), *version, news).await
    }

    /// Whether an administrator has accepted an image.
    async fn is_accepted(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<bool, RegistryError> {
        Ok(self.read(repository, &(*digest).into()).await?.state.accepted_unix_ms > 0)
    }
}

fn log_held_back(source: &UpstreamRepository, held: &HeldTag, has_former: bool) {
    let HeldTag { repository, tag, digest, until_unix_ms, is_frozen } = held;
    metrics::held_back(source.upstream.client.label(), false);
    let upstream = &source.upstream.client.name;
    let until = end_of_wait(*until_unix_ms);
    let meanwhile = if has_former { "the former image" } else { "an error" };
    tracing::info!(%repository, %tag, %digest, upstream, "{repository}:{tag} has a new image at {upstream}, {digest}, which is in cooldown until {until}: clients get {meanwhile}");
    if *is_frozen {
        tracing::warn!(%repository, %tag, upstream, "{repository}:{tag} is frozen, because it moves at {upstream} more often than its cooldown lasts: shorten `cooldown`, add the tag to `cooldownExcept`, or set `cooldownServeReplaced`");
    }
}

/// Returns the words after "waits until".
fn end_of_wait(until_unix_ms: Option<u64>) -> String {
    until_unix_ms.map_or_else(
        || "an administrator accepts it (`zot sync now --accept`)".to_owned(),
        |until| rfc3339(until).to_string(),
    )
}

fn decode(record: &[u8]) -> Result<CooldownState, RegistryError> {
    serde_json::from_slice(record).map_err(RegistryError::internal)
}
