//! Finds the images that do not wait (`cooldownExcept`).

use zot_oci::{Digest, RepositoryName, Tag};

use super::rule::CooldownRule;
use crate::upstream::UpstreamRepository;

impl CooldownRule {
    /// Whether an image comes at once.
    ///
    /// Signatures and SBOMs do, which cosign and older clients keep under tags with the digest of
    /// their image: they belong to the image that clients get.
    pub(crate) fn excepts(
        &self,
        source: &UpstreamRepository,
        here: &RepositoryName,
        tag: Option<&Tag>,
        digest: &Digest,
    ) -> bool {
        let (text, digest) = (tag.map(Tag::as_str), digest.to_string());
        // Docker Hub's official images have two names.
        let short = source.upstream.names.there(here.as_str());
        let names = [Some(source.name().as_str()), short.as_deref()];
        tag.is_some_and(|tag| tag.digest_in_name().is_some())
            || self.exceptions.iter().any(|exception| {
                names.into_iter().flatten().any(|name| exception.covers(name, text, &digest))
            })
    }
}
