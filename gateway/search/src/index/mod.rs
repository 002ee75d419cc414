//! The index: all repositories with their images, in memory. It also knows which manifests name a
//! digest.

mod manifests_by_digest;
mod ordered_images;
mod ranking;
mod repository;
mod stars;
mod tag;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use zot_oci::{Digest, RepositoryName, Tag};

use self::manifests_by_digest::ManifestsByDigest;
pub(crate) use self::{
    ordered_images::{OrderedImage, TagPlace},
    ranking::{RepositoryRanking, RepositorySum},
    repository::{IndexedRepository, RepositoryManifest},
    stars::Stars,
    tag::IndexedTag,
};
use crate::manifest_facts::ManifestFacts;

/// All images.
#[derive(Debug)]
pub(crate) struct SearchIndex {
    pub(crate) repositories: BTreeMap<RepositoryName, Arc<IndexedRepository>>,
    pub(crate) stars: Arc<Stars>,
    pub(crate) ranking: RepositoryRanking,
    manifests: HashMap<Digest, IndexedManifest>,
    /// The maximum number of different manifests.
    manifests_max: usize,
    /// The repositories that lack manifests here, because there was no room for them. Each has the
    /// number of these manifests.
    cut: BTreeMap<RepositoryName, usize>,
    naming: ManifestsByDigest,
}

/// A manifest that at least one repository has.
#[derive(Debug)]
struct IndexedManifest {
    summary: Arc<ManifestFacts>,
    /// The number of repositories that have it.
    repositories: u32,
    /// The tags that point to it.
    tags: Vec<(RepositoryName, Tag)>,
}

impl SearchIndex {
    /// Creates an index with room for this many different manifests.
    pub(crate) fn new(manifests_max: usize) -> Self {
        Self {
            repositories: BTreeMap::new(),
            stars: Arc::default(),
            ranking: RepositoryRanking::default(),
            manifests: HashMap::new(),
            manifests_max,
            cut: BTreeMap::new(),
            naming: ManifestsByDigest::default(),
        }
    }

    /// Replaces a repository. Manifests without room stay out until the repository is put again.
    pub(crate) fn put(&mut self, name: &RepositoryName, mut repository: IndexedRepository) {
        self.cut_to_room(name, &mut repository);
        self.share(&mut repository);
        repository.link_manifests();
        let repository = Arc::new(repository);
        let former =
            self.repositories.insert(name.clone(), Arc::clone(&repository)).unwrap_or_default();
        self.ranking.remove(name, &former);
        self.ranking.add(name, &repository);
        // First, so that manifests which stay are not dropped in between.
        self.add(name, &repository, &former);
        self.withdraw(name, &former, &repository);
    }

    /// Removes a repository.
    pub(crate) fn remove(&mut self, name: &RepositoryName) {
        self.cut.remove(name);
        if let Some(former) = self.repositories.remove(name) {
            self.ranking.remove(name, &former);
            self.withdraw(name, &former, &IndexedRepository::default());
        }
    }

    /// Whether manifests are missing, because there was no room for them.
    pub(crate) fn is_full(&self) -> bool {
        !self.cut.is_empty()
    }

    /// The repositories that lack manifests for which there is room by now.
    pub(crate) fn fitting(&self) -> impl Iterator<Item = &RepositoryName> {
        let room = self.room();
        self.cut.iter().filter(move |(_, missing)| **missing <= room).map(|(name, _)| name)
    }

    /// The number of further manifests that fit.
    fn room(&self) -> usize {
        self.manifests_max.saturating_sub(self.manifests.len())
    }

    /// The summary of a manifest that some repository has.
    pub(crate) fn summary(&self, digest: &Digest) -> Option<&Arc<ManifestFacts>> {
        self.manifests.get(digest).map(|manifest| &manifest.summary)
    }

    /// The tags that point to a manifest.
    pub(crate) fn tags_of(&self, digest: &Digest) -> impl Iterator<Item = &(RepositoryName, Tag)> {
        self.manifests.get(digest).into_iter().flat_map(|manifest| &manifest.tags)
    }

    /// The manifests that name a blob or another manifest.
    pub(crate) fn naming(&self, digest: &Digest) -> &[Arc<ManifestFacts>] {
        self.naming.of(digest)
    }

    /// The digests of all manifests, and of everything that they name, in whose text `part` occurs.
    /// A part that begins like a digest is looked up; any other one is compared with every digest.
    pub(crate) fn digests_with(&self, part: &str) -> BTreeSet<Digest> {
        if let Ok(whole) = part.parse::<Digest>() {
            let is_there = self.manifests.contains_key(&whole) || !self.naming(&whole).is_empty();
            return is_there.then_some(whole).into_iter().collect();
        }
        if let Some([first, last]) = digests_between(part) {
            let is_between = |digest: &&Digest| (first..=last).contains(*digest);
            let named = self.naming.digests_from(first).take_while(is_between);
            return named.chain(self.manifests.keys().filter(is_between)).copied().collect();
        }
        let all = self.naming.digests().chain(self.manifests.keys());
        all.filter(|digest| digest.to_string().contains(part)).copied().collect()
    }

    /// Lets a repository use the summaries of the index. Repositories that are read at the same
    /// time have their own of the same manifest, but the result of a scan is reported for one
    /// repository only.
    fn share(&self, repository: &mut IndexedRepository) {
        for (digest, found) in &mut repository.manifests {
            let Some(known) =
                self.summary(digest).filter(|known| !Arc::ptr_eq(known, &found.summary))
            else {
                continue;
            };
            known.take_scan(&found.summary);
            found.summary = Arc::clone(known);
        }
    }

    /// Drops the manifests of a repository for which there is no room, and their tags.
    fn cut_to_room(&mut self, name: &RepositoryName, repository: &mut IndexedRepository) {
        let (room, mut unknown) = (self.room(), 0);
        repository.manifests.retain(|digest, _| {
            let is_known = self.manifests.contains_key(digest);
            unknown += usize::from(!is_known);
            is_known || unknown <= room
        });
        if unknown <= room {
            self.cut.remove(name);
            return;
        }
        // Tags take memory too.
        repository.tags.retain(|_, tagged| repository.manifests.contains_key(&tagged.digest));
        self.cut.insert(name.clone(), unknown - room);
    }

    /// Adds the manifests of a repository, and those tags that its `former` state has not.
    fn add(
        &mut self,
        name: &RepositoryName,
        repository: &IndexedRepository,
        former: &IndexedRepository,
    ) {
        for (digest, found) in &repository.manifests {
            let manifest = self.manifests.entry(*digest).or_insert_with(|| {
                self.naming.add(&found.summary);
                IndexedManifest {
                    summary: Arc::clone(&found.summary),
                    repositories: 0,
                    tags: Vec::new(),
                }
            });
            manifest.repositories += 1;
        }
        for (tag, tagged) in repository.tags_beside(former) {
            if let Some(manifest) = self.manifests.get_mut(&tagged.digest) {
                manifest.tags.reserve_exact(usize::from(manifest.tags.is_empty()));
                manifest.tags.push((name.clone(), tag.clone()));
            }
        }
    }

    /// Removes the manifests of the `former` state of a repository, and those tags that its
    /// `present` state has not.
    fn withdraw(
        &mut self,
        name: &RepositoryName,
        former: &IndexedRepository,
        present: &IndexedRepository,
    ) {
        // Many tags may point to one manifest, and many manifests name one layer. Each list is
        // scanned once.
        let mut tags: BTreeMap<Digest, BTreeSet<&Tag>> = BTreeMap::new();
        for (tag, tagged) in former.tags_beside(present) {
            tags.entry(tagged.digest).or_default().insert(tag);
        }
        for (digest, tags) in tags {
            if let Some(manifest) = self.manifests.get_mut(&digest) {
                manifest.tags.retain(|(of, tag)| of != name || !tags.contains(tag));
            }
        }
        let mut gone = Vec::new();
        for digest in former.manifests.keys() {
            let Some(manifest) = self.manifests.get_mut(digest) else { continue };
            manifest.repositories -= 1;
            if manifest.repositories == 0 {
                gone.extend(self.manifests.remove(digest).map(|manifest| manifest.summary));
            }
        }
        self.naming.remove(&gone);
    }
}

/// The first and the last digest that can begin with `part`, if `part` is an algorithm with the
/// beginning of a hash.
fn digests_between(part: &str) -> Option<[Digest; 2]> {
    let (algorithm, hash) = part.split_once(':')?;
    let length = algorithm.parse::<zot_oci::DigestAlgorithm>().ok()?.size() * 2;
    let first = format!("{algorithm}:{hash:0<length$}").parse().ok()?;
    Some([first, format!("{algorithm}:{hash:f<length$}").parse().ok()?])
}

#[cfg(test)]
mod tests;
