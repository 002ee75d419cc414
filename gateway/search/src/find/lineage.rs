//! Base and derived images: the layers of a derived image begin with those of its base.

use std::{collections::BTreeSet, sync::Arc};

use zot_oci::Digest;

use super::{IndexedImage, ReaderRights};
use crate::{index::SearchIndex, manifest_facts::ManifestFacts};

/// If more manifests than this are related, scanning every tag is quicker than looking up the tags
/// of each.
pub(crate) const LOOKED_UP_MAX: usize = 1000;

/// The relation of the wanted images to the given one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImageLineage {
    /// They are derived from it.
    Derived,
    /// They are its base images.
    Base,
}

/// The images with some relation, each with the manifests that have it.
pub(crate) type Lineage<'i> = Vec<(IndexedImage<'i>, Vec<Digest>)>;

impl SearchIndex {
    /// The images with a relation to `image`, or only to one of its manifests.
    pub(crate) fn related<'i>(
        &'i self,
        reader: &'i dyn ReaderRights,
        image: &IndexedImage<'_>,
        only: Option<&Digest>,
        relation: ImageLineage,
    ) -> Lineage<'i> {
        let own: Vec<&Arc<ManifestFacts>> =
            image.repository.images_of(&image.tagged.digest).map(|found| &found.summary).collect();
        let own: Vec<&Arc<ManifestFacts>> =
            own.into_iter().filter(|own| only.is_none_or(|only| *only == own.digest)).collect();
        let is_related = |other: &ManifestFacts| {
            let is_one = |own: &&Arc<ManifestFacts>| match relation {
                ImageLineage::Derived => is_built_on(other, own),
                ImageLineage::Base => is_built_on(own, other),
            };
            own.iter().any(|own| own.digest != other.digest && is_one(own))
        };
        // A derived image has the last layer of its base, and every image has the first layer of
        // its base.
        let layers = own.iter().filter_map(|own| match relation {
            ImageLineage::Derived => own.layers.last(),
            ImageLineage::Base => own.layers.first(),
        });
        let sharing = layers.flat_map(|layer| self.naming(&layer.digest));
        let mut related = BTreeSet::new();
        for other in sharing.filter(|other| is_related(other)) {
            related.insert(other.digest);
            if related.len() > LOOKED_UP_MAX {
                return self.among_all(reader, is_related);
            }
        }
        self.images_of(reader, related.into_iter())
    }

    /// The images with manifests that a condition admits.
    pub(crate) fn among_all<'i>(
        &'i self,
        reader: &'i dyn ReaderRights,
        admits: impl Fn(&ManifestFacts) -> bool,
    ) -> Lineage<'i> {
        let mut found = Vec::new();
        for (name, repository) in self.visible(reader) {
            for (tag, tagged) in &repository.tags {
                let manifests = repository
                    .images_of(&tagged.digest)
                    .filter(|found| admits(&found.summary))
                    .map(|found| found.summary.digest);
                let manifests: Vec<Digest> = manifests.collect();
                if !manifests.is_empty() {
                    found.push((IndexedImage { name, repository, tag, tagged }, manifests));
                }
            }
        }
        found
    }
}

/// Whether the layers of an image begin with those of a base.
pub(crate) fn is_built_on(image: &ManifestFacts, base: &ManifestFacts) -> bool {
    let same =
        || image.layers.iter().zip(&base.layers).all(|(one, other)| one.digest == other.digest);
    !base.layers.is_empty() && base.layers.len() <= image.layers.len() && same()
}
