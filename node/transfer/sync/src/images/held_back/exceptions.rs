//! Finds the images that do not wait (`cooldownExcept`).

use zot_oci::{Digest, RepositoryName, Tag};

use crate::{cooldown::rule::CooldownRule, upstream::UpstreamRepository};

/// Stands for an unknown digest. No exception is this text.
const ANY_DIGEST: &str = "@";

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
        self.excepts_by_name(source, here, tag, &digest.to_string())
    }

    /// Whether all images of a tag come at once.
    pub(super) fn excepts_tag(
        &self,
        source: &UpstreamRepository,
        here: &RepositoryName,
        tag: &Tag,
    ) -> bool {
        self.excepts_by_name(source, here, Some(tag), ANY_DIGEST)
    }

    fn excepts_by_name(
        &self,
        source: &UpstreamRepository,
        here: &RepositoryName,
        tag: Option<&Tag>,
        digest: &str,
    ) -> bool {
        let text = tag.map(Tag::as_str);
        // Docker Hub's official images have two names.
        let short = source.upstream.names.there(here.as_str());
        let names = [Some(source.name().as_str()), short.as_deref()];
        tag.is_some_and(|tag| tag.digest_in_name().is_some())
            || self.exceptions.iter().any(|exception| {
                names.into_iter().flatten().any(|name| exception.covers(name, text, digest))
            })
    }
}
