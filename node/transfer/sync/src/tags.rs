//! Caches the manifests to which upstream tags pointed at their last lookup.

use std::{collections::HashMap, num::NonZeroUsize, sync::Arc, time::Instant};

use lru::LruCache;
use parking_lot::Mutex;
use zot_oci::{Digest, RepositoryName, Tag};

use crate::upstream::{TagCacheTtl, UpstreamRepository};

/// How many tags are remembered at most.
const TAGS_MAX: NonZeroUsize = NonZeroUsize::new(16_384).unwrap();

/// The most recently used tags.
#[derive(Debug)]
pub(crate) struct UpstreamTagCache(Mutex<LruCache<LookedUp, CachedTagLookup>>);

/// A tag, and the registries in which it was looked up. A client may name one of several that have
/// repositories of this name.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct LookedUp {
    pub(crate) repository: RepositoryName,
    pub(crate) tag: Tag,
    pub(crate) registries: RegistryHosts,
}

/// The hosts of the registries that are asked for a repository, in this order.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct RegistryHosts(pub(crate) Arc<[String]>);

/// The result of a lookup, and when it was made.
#[derive(Debug, Clone, Copy)]
struct CachedTagLookup {
    digest: Option<Digest>,
    at: Instant,
    /// Whether the configuration of its registries is unchanged since.
    is_valid: bool,
}

impl CachedTagLookup {
    fn now(digest: Option<Digest>) -> Self {
        Self { digest, at: Instant::now(), is_valid: true }
    }
}

impl Default for UpstreamTagCache {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(TAGS_MAX)))
    }
}

impl LookedUp {
    /// A tag that was looked up in one registry.
    pub(crate) fn at(source: &UpstreamRepository, repository: &RepositoryName, tag: &Tag) -> Self {
        let registries = RegistryHosts([source.upstream.client.name.clone()].into());
        Self { repository: repository.clone(), tag: tag.clone(), registries }
    }
}

impl RegistryHosts {
    fn overlap(&self, other: &Self) -> bool {
        self.0.iter().any(|registry| other.0.contains(registry))
    }
}

impl UpstreamTagCache {
    /// Notes what a tag points to, or that no registry has it.
    pub(crate) fn note(&self, looked_up: &LookedUp, digest: Option<Digest>) {
        self.0.lock().put(looked_up.clone(), CachedTagLookup::now(digest));
    }

    /// Invalidates the lookups in a registry: other rules apply to it now. Images that are being
    /// downloaded still get their tags.
    pub(crate) fn invalidate(&self, registry: &str) {
        for (looked_up, cached) in self.0.lock().iter_mut() {
            cached.is_valid &= looked_up.registries.0.iter().all(|host| host != registry);
        }
    }

    /// Corrects what is remembered of a tag of a registry, if anything is: a scheduled copy has
    /// just looked it up.
    pub(crate) fn correct(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        registry: &str,
        digest: Digest,
    ) {
        for (looked_up, cached) in self.0.lock().iter_mut() {
            let is_there = || looked_up.registries.0.iter().any(|host| host == registry);
            if looked_up.tag == *tag && looked_up.repository == *repository && is_there() {
                *cached = CachedTagLookup::now(Some(digest));
            }
        }
    }

    /// Returns the last result for a tag, unless it is too old. A missing tag has its own time:
    /// clusters ask for the signatures of unsigned images again and again.
    pub(crate) fn get(
        &self,
        looked_up: &LookedUp,
        TagCacheTtl { present, absent }: TagCacheTtl,
    ) -> Option<Option<Digest>> {
        let cached = *self.0.lock().get(looked_up)?;
        let limit = if cached.digest.is_some() { present } else { absent };
        (cached.is_valid && cached.at.elapsed() < limit).then_some(cached.digest)
    }

    /// Returns the tags that pointed to a manifest at their last lookup.
    pub(crate) fn pointing_to(&self, repository: &RepositoryName, digest: &Digest) -> Vec<Tag> {
        let tags = self.0.lock();
        let mut last: HashMap<&Tag, &CachedTagLookup> = HashMap::new();
        for (looked_up, cached) in
            tags.iter().filter(|(looked_up, _)| looked_up.repository == *repository)
        {
            let newest = last.entry(&looked_up.tag).or_insert(cached);
            if newest.at < cached.at {
                *newest = cached;
            }
        }
        last.into_iter()
            .filter(|(_, cached)| cached.digest == Some(*digest))
            .map(|(tag, _)| tag.clone())
            .collect()
    }

    /// Whether the manifest that is here under a tag is known to come from upstreams other than
    /// these.
    pub(crate) fn is_of_others(&self, looked_up: &LookedUp, digest: &Digest) -> bool {
        let tags = self.0.lock();
        // If several were asked, any of them may have responded.
        let has_it = |(other, cached): &(&LookedUp, &CachedTagLookup)| {
            let is_same_tag =
                || other.tag == looked_up.tag && other.repository == looked_up.repository;
            cached.is_valid
                && cached.digest == Some(*digest)
                && other.registries.0.len() == 1
                && is_same_tag()
        };
        let mut found = tags
            .iter()
            .filter(has_it)
            .map(|(other, _)| other.registries.overlap(&looked_up.registries))
            .peekable();
        found.peek().is_some() && !found.any(|is_ours| is_ours)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn looked_up(registries: &[&str]) -> LookedUp {
        let registries = RegistryHosts(registries.iter().map(|host| (*host).to_owned()).collect());
        LookedUp { repository: "app".parse().unwrap(), tag: "v1".parse().unwrap(), registries }
    }

    #[test]
    fn a_tag_belongs_to_what_it_pointed_to_last() {
        let (tags, tag) = (UpstreamTagCache::default(), looked_up(&["one"]));
        let (old, new) = (Digest::sha256(b"old"), Digest::sha256(b"new"));
        let of = |digest| tags.pointing_to(&tag.repository, digest);
        tags.note(&tag, Some(old));
        assert_eq!(of(&old), std::slice::from_ref(&tag.tag));
        tags.note(&tag, Some(new));
        assert_eq!((of(&old), of(&new)), (vec![], vec![tag.tag.clone()]));
        let zero = Duration::ZERO;
        assert_eq!(tags.get(&tag, TagCacheTtl { present: MINUTE, absent: zero }), Some(Some(new)));
        assert_eq!(tags.get(&tag, TagCacheTtl { present: zero, absent: MINUTE }), None);
        tags.note(&tag, None);
        assert_eq!(tags.get(&tag, TagCacheTtl { present: zero, absent: MINUTE }), Some(None));
        assert_eq!(tags.get(&tag, TagCacheTtl { present: MINUTE, absent: zero }), None);
    }

    #[test]
    fn a_reload_invalidates_a_lookup_but_its_image_is_still_stored_under_the_tag() {
        let (tags, image) = (UpstreamTagCache::default(), Digest::sha256(b"image"));
        let [changed, other] = [["changed"], ["other"]].map(|hosts| looked_up(&hosts));
        tags.note(&changed, Some(image));
        tags.invalidate("changed");
        assert_eq!(tags.get(&changed, TagCacheTtl { present: MINUTE, absent: MINUTE }), None);
        assert!(!tags.is_of_others(&other, &image));
        assert_eq!(tags.pointing_to(&changed.repository, &image), [changed.tag]);
    }

    #[test]
    fn identical_tag_names_are_cached_separately_per_upstream() {
        let (tags, [one, other, both]) = (
            UpstreamTagCache::default(),
            [&["one"][..], &["other"], &["one", "other"]].map(looked_up),
        );
        let [of_one, of_other] = [b"one".as_slice(), b"other"].map(Digest::sha256);
        let believed = |tag: &LookedUp| {
            tags.get(tag, TagCacheTtl { present: MINUTE, absent: MINUTE }).flatten()
        };
        assert!(!tags.is_of_others(&one, &of_other), "nothing is known of it");
        tags.note(&one, Some(of_one));
        tags.note(&other, Some(of_other));
        let is_of_others = [&one, &other, &both].map(|tag| tags.is_of_others(tag, &of_one));
        assert_eq!([&one, &other, &both].map(believed), [Some(of_one), Some(of_other), None]);
        assert_eq!(
            (
                tags.pointing_to(&one.repository, &of_one),
                tags.pointing_to(&one.repository, &of_other)
            ),
            (vec![], vec![one.tag.clone()])
        );
        assert_eq!(is_of_others, [false, true, false]);
        tags.note(&both, Some(of_one));
        assert!(tags.is_of_others(&other, &of_one), "one of both had it");
        let moved = Digest::sha256(b"moved");
        tags.correct(&one.repository, &one.tag, "one", moved);
        assert_eq!([&one, &other].map(believed), [Some(moved), Some(of_other)]);
    }
}
