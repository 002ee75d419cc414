//! Whether a new image has the signatures that `cooldownTrusted` requires.

use std::sync::Arc;

use zot_contract::{CallContext, RegistryError, UserName};
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_registry_client::RequestDeadlines;
use zot_trust::{SignedRepository, TrustedSigner, WantedSigner, is_attestation};

use super::verifier::{NewImageVerifier, TrustVerdict};
use crate::{
    PullThrough, failure::UpstreamFailure, images::UpstreamImages, upstream::UpstreamRepository,
};

/// How long a verdict holds, in milliseconds. Each new one may take requests to the upstream, and
/// publishers sign an image a moment after its push.
const VERDICT_HOLDS_MS: u64 = 30_000;
/// The most attestations of an index that are fetched.
const ATTESTATIONS_MAX: usize = 64;

impl UpstreamImages {
    /// Whether a `wanted` signer vouches for an upstream image. The signatures that are read there
    /// stay here; nothing of the image does.
    pub(super) async fn is_trusted(
        self: &Arc<Self>,
        source: &UpstreamRepository,
        repository: &RepositoryName,
        digest: &Digest,
        wanted: &WantedSigner,
    ) -> Result<bool, RegistryError> {
        let Some(NewImageVerifier { verifier, verdicts }) = self.cooldowns.signatures.get() else {
            return Ok(false);
        };
        let cx = CallContext::internal();
        let found = self.registry.find_user(&cx, &UserName::of_trusted_keys()).await?;
        verifier.use_keys(&found.map(|found| found.record.trusted_keys).unwrap_or_default());
        let image = (repository.clone(), *digest);
        let keys = verifier.keys();
        let now = self.cooldowns.records.now_unix_ms();
        let previous = verdicts.lock().get(&image).copied().filter(|known| known.keys == keys);
        let known = previous.filter(|known| now.abs_diff(known.found_unix_ms) < VERDICT_HOLDS_MS);
        if let Some(known) = known {
            return Ok(known.is_trusted);
        }
        let cache = PullThrough::for_upstream(self, &source.upstream);
        let signed = SignedRepository { registry: &cache, cx: &cx, name: repository };
        let mut found = verifier.find_signer(signed, *digest, None, wanted).await?.map(|_| true);
        if found.is_err() && !wanted.provenance.is_empty() {
            found = match verifier.find_signer(signed, *digest, None, &wanted.of_index()).await? {
                Ok(by) => Ok(self.lists_provenance(source, signed, digest, &by, wanted).await?),
                Err(rejection) => Err(rejection),
            };
        }
        let is_trusted = found.unwrap_or_else(|rejection| {
            if let Some(reason) = rejection.detail().filter(|_| previous.is_none()) {
                tracing::info!(%repository, %digest, reason, "an upstream image does not meet `cooldownTrusted`");
            }
            false
        });
        verdicts.lock().put(image, TrustVerdict { is_trusted, keys, found_unix_ms: now });
        Ok(is_trusted)
    }

    /// Whether a signed index has the `wanted` provenance of its images, as BuildKit writes it.
    async fn lists_provenance(
        &self,
        source: &UpstreamRepository,
        signed: SignedRepository<'_>,
        index: &Digest,
        signer: &TrustedSigner,
        wanted: &WantedSigner,
    ) -> Result<bool, RegistryError> {
        let fetch = async |digest: Digest| match source
            .manifest(&digest.into(), RequestDeadlines::scheduled())
            .await
        {
            Err(UpstreamFailure::Absent) => Ok(None),
            found => found.map(Some).map_err(|failure| {
                failure
                    .into_error(|| RegistryError::NameUnknown { repository: signed.name.clone() })
            }),
        };
        let Some(index) = fetch(*index).await? else { return Ok(false) };
        let Ok(index) = Manifest::parse_served(&index.info.media_type, &index.bytes) else {
            return Ok(false);
        };
        let attestations = index.children.iter().filter(|entry| is_attestation(entry));
        let attestations: Vec<Digest> =
            attestations.take(ATTESTATIONS_MAX).map(|entry| entry.digest).collect();
        // The cache refuses all manifests of an index that waits, except those that it remembers.
        for attestation in attestations {
            if let Some(manifest) = fetch(attestation).await? {
                self.passing.add(signed.name, &manifest);
            }
        }
        signed.has_provenance_of_all(&index, signer, wanted).await
    }
}
