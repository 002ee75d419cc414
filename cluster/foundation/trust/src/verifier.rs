//! Finds the signatures of an image in a registry, and who made them.

use std::{
    collections::BTreeSet,
    iter,
    num::NonZeroUsize,
    sync::Arc,
    time::{Duration, Instant},
};

use lru::LruCache;
use parking_lot::Mutex;
use zot_contract::{CallContext, DescribedImage, Registry, RegistryError, Result, TrustedKey};
use zot_macros::boxed;
use zot_oci::{Descriptor, Digest, Manifest, ReferrerKind, RepositoryName};
use zot_timing::now_since_epoch;

use crate::{
    SignatureRejection, SignerVerdict, SigningTool, TrustedSigner, WantedSigner,
    keyring::{SignatureKeyring, TrustedRootFile},
    provenance::TYPES,
    reading::{SignedRepository, TaggedContent, VerifiedSignatures, with_all_signatures},
};

/// The characters of a key's identifier that people see.
const LABEL_LENGTH: usize = 12;

/// The maximum number of signatures that one call reads. Remembered verdicts do not count, so the
/// next call reads further ones.
const READ_MAX: usize = 50;

/// The maximum number of signatures of one image that people see.
const SHOWN_MAX: usize = 50;

/// When a client should ask again for an image whose signatures are not all verified yet.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long a call looks for signatures at upstreams after a lookup has failed.
const FAILING_SEARCH_MAX: Duration = Duration::from_secs(5);

/// The maximum number of manifests whose signatures are searched for at upstreams: the image, and
/// indexes that list it.
const LOOKED_UP_MAX: usize = 8;

/// The results that are kept: about 20 MiB, or 100 MiB if all are keyless.
const VERDICTS_MAX: NonZeroUsize = NonZeroUsize::new(100_000).expect("not zero");

/// Verifies signatures with the keys that were set last.
#[derive(Debug)]
pub struct SignatureVerifier {
    tools: Vec<SigningTool>,
    pub(crate) keyring: Arc<Mutex<Arc<SignatureKeyring>>>,
    pub(crate) trusted_root: Option<TrustedRootFile>,
    verdicts: Mutex<LruCache<SignatureVerdictKey, Arc<VerifiedSignatures>>>,
}

/// A manifest with signatures of an image, and the keys that verify them. The verdict does not
/// depend on the time: it says when each signature counts.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct SignatureVerdictKey {
    keys: u64,
    image: Digest,
    signature: Digest,
}

/// A signature of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageSignature {
    /// The tool that made it.
    pub tool: SigningTool,
    /// The manifest of the signature.
    pub manifest: Digest,
    /// The signer, if the signature is trusted. It may be valid at other times only.
    pub signer: Option<TrustedSigner>,
}

impl ImageSignature {
    /// Returns the name of the signer, if the signature is valid and trusted now.
    pub fn signed_by(&self) -> Option<&str> {
        self.signer.as_ref().filter(|signer| signer.is_valid_at(now())).map(|signer| &*signer.name)
    }

    /// Returns a short name of the signer for people.
    pub fn signer_label(&self) -> Option<String> {
        self.signed_by().map(key_label)
    }
}

/// Returns a short name of a signer for people: what an administrator wrote before the key, or else
/// the beginning of the key's identifier. A certificate has its subject.
pub fn key_label(name: &str) -> String {
    match name.split_once("-----BEGIN") {
        None => name.to_owned(),
        Some((given, _)) => match given.lines().map(str::trim).find(|line| !line.is_empty()) {
            Some(given) => given.to_owned(),
            None => {
                format!("key {}", Digest::sha256(name.as_bytes()).hex().split_at(LABEL_LENGTH).0)
            }
        },
    }
}

/// Returns the manifests that may be signatures of an image: those among its referrers, and the one
/// that cosign has `tagged` with the name of the image.
pub fn candidates(referrers: &[Descriptor], tagged: Option<Digest>) -> Vec<(SigningTool, Digest)> {
    let referring =
        referrers.iter().filter_map(|referrer| Some((SigningTool::of(referrer)?, referrer.digest)));
    tagged.map(|digest| (SigningTool::Cosign, digest)).into_iter().chain(referring).collect()
}

/// A search for the signer of an image.
struct SignerSearch<'a> {
    repository: SignedRepository<'a>,
    wanted: &'a WantedSigner,
    effort: VerificationBudget,
    /// Why the signatures so far do not count.
    rejection: SignatureRejection,
}

impl<'a> SignerSearch<'a> {
    fn new(repository: SignedRepository<'a>, wanted: &'a WantedSigner) -> Self {
        let (effort, rejection) = (VerificationBudget::new(), SignatureRejection::default());
        Self { repository, wanted, effort, rejection }
    }

    /// Notes why a signature does not count. Keyless ones matter only to rules with `signedBy`.
    fn reject(&mut self, rejection: SignatureRejection) {
        if !self.wanted.keyless.is_empty() {
            self.rejection.merge(rejection);
        }
    }

    /// The manifests to look for under tags with the name of the image.
    fn tagged_contents(&self) -> &'static [TaggedContent] {
        if self.wanted.writes_statements() {
            &[TaggedContent::Signatures, TaggedContent::Statements]
        } else {
            &[TaggedContent::Signatures]
        }
    }

    /// Returns the manifests that may have a signature of a wanted signer.
    fn candidates(
        &self,
        referrers: &[Descriptor],
        tagged: Vec<Digest>,
    ) -> Vec<(SigningTool, Digest)> {
        let mut found = candidates(referrers, None);
        found.extend(tagged.into_iter().map(|digest| (SigningTool::Cosign, digest)));
        if self.wanted.writes_statements() {
            let statements = referrers.iter().filter(|referrer| is_provenance(referrer));
            found.extend(statements.map(|referrer| (SigningTool::Cosign, referrer.digest)));
        }
        found
    }
}

/// Whether a referrer states the provenance of its subject.
fn is_provenance(referrer: &Descriptor) -> bool {
    matches!(referrer.referrer_kind(), ReferrerKind::Attestation(kind) if kind.starts_with(TYPES))
}

/// The work of one call, and the reason why its result may be incomplete.
#[derive(Debug)]
struct VerificationBudget {
    /// The signatures that may still be read.
    reads: usize,
    /// Whether more would have to be read.
    is_used_up: bool,
    /// The first error.
    error: Option<RegistryError>,
}

impl VerificationBudget {
    fn new() -> Self {
        Self { reads: READ_MAX, is_used_up: false, error: None }
    }

    /// Whether another signature may be read.
    fn spend(&mut self) -> bool {
        self.is_used_up |= self.reads == 0;
        self.reads = self.reads.saturating_sub(1);
        !self.is_used_up
    }

    /// Returns what was found. A failed lookup finds nothing: the signatures of other lookups still
    /// count.
    fn found<T: Default>(&mut self, looked_up: Result<T>) -> T {
        looked_up.unwrap_or_else(|error| {
            self.error.get_or_insert(error);
            T::default()
        })
    }

    /// Notes that a signature could not be read.
    fn fail(&mut self, error: RegistryError) {
        self.error.get_or_insert(error);
        // A store that does not respond takes long to fail.
        self.reads /= 4;
    }
}

impl SignatureVerifier {
    /// Verifies the signatures of these signing tools.
    pub fn new(tools: Vec<SigningTool>) -> Self {
        Self {
            tools,
            keyring: Arc::default(),
            trusted_root: None,
            verdicts: Mutex::new(LruCache::new(VERDICTS_MAX)),
        }
    }

    /// Whether the signatures of a signing tool are verified.
    pub fn verifies(&self, tool: SigningTool) -> bool {
        self.tools.contains(&tool)
    }

    /// Uses these keys from now on. Returns whether they are others than before.
    pub fn use_keys(&self, keys: &[TrustedKey]) -> bool {
        let mut keyring = self.keyring.lock();
        let changed = keyring.with_other_keys(keys);
        changed.map(|changed| *keyring = Arc::new(changed)).is_some()
    }

    /// Returns the identifier of the keys and the trusted root in use.
    pub fn keys(&self) -> u64 {
        self.keyring.lock().id()
    }

    /// Returns a `wanted` signer of an image, or of an index of the repository that lists it, or
    /// why there is none. `listed_by` is such an index too.
    ///
    /// A cache asks upstreams only if no signature here is trusted. It keeps the signatures that
    /// are read there.
    ///
    /// # Errors
    /// The registry does not respond, or the image has so many signatures that the next call has to
    /// verify the rest.
    #[boxed]
    pub async fn find_signer(
        &self,
        repository: SignedRepository<'_>,
        image: Digest,
        listed_by: Option<Digest>,
        wanted: &WantedSigner,
    ) -> Result<SignerVerdict> {
        let mut search = SignerSearch::new(repository, wanted);
        // An image that still comes from an upstream has no description.
        let described = repository
            .describe(image)
            .await?
            .map(|described| (described.referrers, described.indexes));
        let (referrers, indexes) = described.unwrap_or_default();
        if let Some(signer) = self.signer_here(&mut search, image, referrers).await? {
            return Ok(Ok(signer));
        }
        let indexes: BTreeSet<Digest> = indexes.into_iter().chain(listed_by).collect();
        for index in &indexes {
            let Some(described) = repository.describe(*index).await? else { continue };
            let referrers = described.referrers.clone();
            let signer = match self.signer_here(&mut search, *index, referrers).await? {
                None => self.signer_of_listed(&mut search, image, *index, &described).await?,
                signer => signer,
            };
            if let Some(signer) = signer {
                return Ok(Ok(signer));
            }
        }
        self.signer_elsewhere(search, iter::once(image).chain(indexes)).await
    }

    /// Looks for signatures at upstreams too.
    async fn signer_elsewhere(
        &self,
        mut search: SignerSearch<'_>,
        manifests: impl Iterator<Item = Digest> + Send,
    ) -> Result<SignerVerdict> {
        let (begun, repository) = (Instant::now(), search.repository);
        for manifest in manifests.take(LOOKED_UP_MAX) {
            // Each lookup may take as long as the one that failed.
            if search.effort.error.is_some() && begun.elapsed() > FAILING_SEARCH_MAX {
                break;
            }
            let mut tagged = Vec::new();
            for content in search.tagged_contents() {
                let found = repository.tagged(&manifest, *content).await;
                tagged.extend(search.effort.found(found));
            }
            let referrers = search.effort.found(repository.referrers(&manifest).await);
            let found = search.candidates(&referrers, tagged);
            if let Some(signer) = self.signer_among(&mut search, manifest, found).await {
                return Ok(Ok(signer));
            }
        }
        match search.effort {
            VerificationBudget { error: Some(error), .. } => Err(error),
            VerificationBudget { is_used_up: true, .. } => {
                let source =
                    "the image has many signatures, and not all of them are verified yet".into();
                Err(RegistryError::Unavailable {
                    what: "a verdict on all signatures of the image",
                    retry_after: RETRY_AFTER,
                    source,
                })
            }
            _ => Ok(Err(search.rejection)),
        }
    }

    async fn signer_here(
        &self,
        search: &mut SignerSearch<'_>,
        image: Digest,
        referrers: Vec<Descriptor>,
    ) -> Result<Option<TrustedSigner>> {
        let SignedRepository { registry, cx, name } = search.repository;
        let mut tagged = Vec::new();
        for content in search.tagged_contents() {
            tagged.extend(search.repository.tagged_here(&image, *content).await?);
        }
        let referrers = with_all_signatures(registry, cx, name, &image, referrers).await?;
        let found = search.candidates(&referrers, tagged);
        Ok(self.signer_among(search, image, found).await)
    }

    /// Returns the signer of an index that has the wanted provenance of an image, as BuildKit writes
    /// it there.
    async fn signer_of_listed(
        &self,
        search: &mut SignerSearch<'_>,
        image: Digest,
        index: Digest,
        described: &DescribedImage,
    ) -> Result<Option<TrustedSigner>> {
        if search.wanted.provenance.is_empty() {
            return Ok(None);
        }
        let Ok(listing) = Manifest::parse_served(&described.media_type, &described.manifest) else {
            return Ok(None);
        };
        let mut wanted = search.wanted.of_index();
        let found = search.repository.wanted_provenance_in(&listing, &image, &wanted.provenance);
        let Some(provenance) = found.await? else { return Ok(None) };
        wanted.provenance.retain(|wanted| wanted.is(&provenance));
        let mut of_index = SignerSearch::new(search.repository, &wanted);
        let signer = self.signer_here(&mut of_index, index, described.referrers.clone()).await?;
        search.reject(of_index.rejection);
        let provenance = Some(Arc::new(provenance));
        Ok(signer.map(|signer| TrustedSigner { provenance, ..signer }))
    }

    /// Returns the first signer who is wanted.
    async fn signer_among(
        &self,
        search: &mut SignerSearch<'_>,
        image: Digest,
        found: Vec<(SigningTool, Digest)>,
    ) -> Option<TrustedSigner> {
        for (_, signature) in self.known_first(image, found) {
            let verified =
                self.signers(&search.repository, image, signature, &mut search.effort).await;
            for signer in verified.signers.iter().filter(|signer| signer.is_valid_at(now())) {
                match search.wanted.check(signer) {
                    Ok(()) => return Some(signer.clone()),
                    Err(rejection) => search.reject(rejection),
                }
            }
            search.reject(verified.rejection.clone());
        }
        None
    }

    /// Returns the candidates whose signatures are verified, those with a remembered verdict first.
    /// The others begin at a place that changes, so that signatures which cannot be read do not use
    /// up every call.
    fn known_first(
        &self,
        image: Digest,
        mut candidates: Vec<(SigningTool, Digest)>,
    ) -> Vec<(SigningTool, Digest)> {
        candidates.retain(|(tool, _)| self.verifies(*tool));
        let (keys, verdicts) = (self.keys(), self.verdicts.lock());
        let is_known = |(_, signature): &(SigningTool, Digest)| {
            verdicts.contains(&SignatureVerdictKey { keys, image, signature: *signature })
        };
        let (mut ordered, mut unknown): (Vec<_>, Vec<_>) =
            candidates.into_iter().partition(is_known);
        let first = now().unsigned_abs() as usize % unknown.len().max(1);
        unknown.rotate_left(first);
        ordered.append(&mut unknown);
        ordered
    }

    /// Returns the signatures of an image, which are among its [`candidates`]. One that is not
    /// verified yet, or cannot be read, counts as not trusted; the second part of the result says
    /// why it cannot be read.
    #[boxed]
    pub async fn signatures(
        &self,
        registry: &dyn Registry,
        cx: &CallContext,
        repository: &RepositoryName,
        image: Digest,
        candidates: Vec<(SigningTool, Digest)>,
    ) -> (Vec<ImageSignature>, Result<()>) {
        let repository = SignedRepository { registry, cx, name: repository };
        let (mut signatures, mut effort) =
            (Vec::with_capacity(candidates.len()), VerificationBudget::new());
        for (tool, manifest) in candidates {
            let verified = if self.verifies(tool) {
                self.signers(&repository, image, manifest, &mut effort).await
            } else {
                Arc::default()
            };
            // Without a rule that names them, keyless signers may be anybody.
            let wanted = WantedSigner::with_key();
            let signer =
                verified.signers.iter().find(|signer| wanted.check(signer).is_ok()).cloned();
            signatures.push(ImageSignature { tool, manifest, signer });
        }
        if signatures.len() > SHOWN_MAX {
            signatures.sort_by_key(|signature| signature.signed_by().is_none());
            signatures.truncate(SHOWN_MAX);
        }
        (signatures, effort.error.map_or(Ok(()), Err))
    }

    /// Returns the trusted signers of the signatures in a manifest, as far as they are known or the
    /// effort suffices to find out.
    async fn signers(
        &self,
        repository: &SignedRepository<'_>,
        image: Digest,
        signature: Digest,
        effort: &mut VerificationBudget,
    ) -> Arc<VerifiedSignatures> {
        let keyring = Arc::clone(&self.keyring.lock());
        let question = SignatureVerdictKey { keys: keyring.id(), image, signature };
        if let Some(known) = self.verdicts.lock().get(&question) {
            return Arc::clone(known);
        }
        if !effort.spend() {
            return Arc::default();
        }
        match repository.signers(&keyring, &image, signature).await {
            Ok(verified) => {
                let verified = Arc::new(verified);
                self.verdicts.lock().put(question, Arc::clone(&verified));
                verified
            }
            // It was deleted a moment ago, or is too large. It may be pushed again.
            Err(
                RegistryError::BlobUnknown { .. }
                | RegistryError::ManifestUnknown { .. }
                | RegistryError::NameUnknown { .. },
            ) => Arc::default(),
            // It is damaged. The other signatures still count, and this one does when it was pushed
            // again.
            Err(RegistryError::Internal(source)) => {
                let name = repository.name;
                tracing::warn!(repository = %name, %image, %signature, error = %source, "a signature cannot be read and does not count: sign the image again");
                Arc::default()
            }
            Err(error) => {
                effort.fail(error);
                Arc::default()
            }
        }
    }
}

fn now() -> i64 {
    now_since_epoch().as_secs().cast_signed()
}
