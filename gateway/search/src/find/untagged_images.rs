//! Finds images without a tag by their digest: those that were never tagged, and those whose tag
//! was moved or deleted.
//!
//! The index has tagged images only, because the others can be many and users seldom search for
//! them. So the registry is queried when a user searches for a full digest.

use std::{cmp::Reverse, sync::Arc};

use futures::{StreamExt as _, stream};
use zot_contract::{RegistryError, Result};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use super::{IndexedImage, ReaderRights, WantedDigest};
use crate::{
    ImageSearch,
    index::{IndexedRepository, SearchIndex},
    manifest_facts::ManifestFacts,
    workers::take_turn,
};

/// The maximum number of repositories that are asked for one digest: those that changed last.
const REPOSITORIES_MAX: usize = 10_000;

/// Repositories that are asked at a time. Other searches of this kind wait, so that they do not
/// slow down pulls.
const AT_A_TIME: usize = 16;

/// The images without a tag that have a digest.
#[derive(Debug, Default)]
pub struct UntaggedImages(Vec<(RepositoryName, IndexedRepository)>);

/// The repositories to ask for a digest.
#[derive(Debug)]
struct UntaggedCandidates {
    names: Vec<RepositoryName>,
    /// Whether the index has an image with this digest.
    is_known: bool,
}

impl UntaggedImages {
    /// The images, each with its digest.
    pub(crate) fn images(&self) -> impl Iterator<Item = (IndexedImage<'_>, Vec<Digest>)> {
        self.0.iter().flat_map(|(name, repository)| {
            repository.tags.iter().map(move |(tag, tagged)| {
                (IndexedImage { name, repository, tag, tagged }, vec![tagged.digest])
            })
        })
    }
}

impl ImageSearch {
    /// Finds the images without a tag for a text that a user searches for. There are none unless
    /// the text has a whole digest.
    ///
    /// # Errors
    /// A repository cannot be asked at the moment, and no other one has the digest.
    #[boxed]
    pub async fn untagged(
        self: &Arc<Self>,
        reader: Arc<dyn ReaderRights>,
        text: &str,
    ) -> Result<UntaggedImages> {
        let Some(wanted) = WantedDigest::read(&text.trim().to_lowercase()) else {
            return Ok(UntaggedImages::default());
        };
        let Ok(digest) = wanted.digest.parse::<Digest>() else {
            return Ok(UntaggedImages::default());
        };
        self.acknowledged.wait_until_indexed().await;
        // The search in the index fails too, and tells the user why.
        if self.complete().await.is_err() {
            return Ok(UntaggedImages::default());
        }
        let search = Arc::clone(self);
        let asked = self
            .workers
            .try_run(move || search.index.read().unasked(&*reader, &wanted, &digest))
            .await;
        let UntaggedCandidates { names, is_known } = asked?;
        if names.is_empty() {
            return Ok(UntaggedImages::default());
        }
        let _turn = take_turn(&self.asking).await?;
        let mut responses = stream::iter(names)
            .map(|name| self.find_in_repository(name, digest))
            .buffer_unordered(AT_A_TIME);
        let (mut found, mut failure) = (Vec::new(), None);
        while let Some((name, response)) = responses.next().await {
            match response {
                Ok(Some(repository)) => found.push((name, repository)),
                Ok(None) | Err(RegistryError::NameUnknown { .. }) => {}
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            Some(error) if found.is_empty() && !is_known => Err(error),
            _ => Ok(UntaggedImages(found)),
        }
    }

    async fn find_in_repository(
        self: &Arc<Self>,
        name: RepositoryName,
        digest: Digest,
    ) -> (RepositoryName, Result<Option<IndexedRepository>>) {
        let response = self.read_untagged(&name, digest).await;
        (name, response)
    }
}

impl SearchIndex {
    /// The repositories that may have a manifest without a tag.
    fn unasked(
        &self,
        reader: &dyn ReaderRights,
        wanted: &WantedDigest,
        digest: &Digest,
    ) -> UntaggedCandidates {
        let is_blob = |manifest: &Arc<ManifestFacts>| {
            manifest.config.iter().chain(&manifest.layers).any(|blob| blob.digest == *digest)
        };
        if self.naming(digest).iter().any(is_blob) {
            return UntaggedCandidates { names: Vec::new(), is_known: true };
        }
        let sees_everything = reader.sees_everything();
        let visible = self
            .repositories
            .iter()
            .filter(|(name, _)| wanted.admits(name) && (sees_everything || reader.sees(name)));
        let (known, others): (Vec<_>, Vec<_>) =
            visible.partition(|(_, repository)| repository.manifests.contains_key(digest));
        let mut others: Vec<_> = others
            .into_iter()
            .map(|(name, repository)| (Reverse(repository.updated_unix_ms), name))
            .collect();
        if others.len() > REPOSITORIES_MAX {
            others.select_nth_unstable(REPOSITORIES_MAX);
            others.truncate(REPOSITORIES_MAX);
        }
        UntaggedCandidates {
            names: others.into_iter().map(|(_, name)| name.clone()).collect(),
            is_known: !known.is_empty(),
        }
    }
}
