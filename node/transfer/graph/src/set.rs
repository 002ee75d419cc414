//! Manifests in memory as the source of a walk.

use std::collections::{HashMap, HashSet};

use zot_macros::boxed;
use zot_oci::{Descriptor, Digest};

use crate::{
    error::GraphError,
    needs::GraphManifest,
    options::GraphOptions,
    walk::{GraphSource, walk_graph},
};

/// The manifests of one repository in an archive or a backup.
#[derive(Debug, Default)]
pub struct ManifestSet {
    manifests: HashMap<Digest, GraphManifest>,
    referrers: HashMap<Digest, Vec<Descriptor>>,
}

impl ManifestSet {
    /// Returns `roots` and all manifests that belong to them, including those that the set lacks.
    pub async fn reachable(
        &self,
        mut roots: HashSet<Digest>,
    ) -> Result<HashSet<Digest>, GraphError> {
        let found = roots.iter().filter_map(|root| self.manifests.get(root).cloned()).collect();
        let graph = walk_graph(self, found, GraphOptions::default().unlimited()).await?;
        roots.extend(graph.manifests.iter().map(|manifest| manifest.digest));
        roots.extend(graph.omitted.iter().map(|omitted| omitted.digest));
        Ok(roots)
    }
}

impl FromIterator<GraphManifest> for ManifestSet {
    fn from_iter<T: IntoIterator<Item = GraphManifest>>(manifests: T) -> Self {
        let mut set = Self::default();
        for manifest in manifests {
            if let Some(subject) = manifest.needs.subject {
                set.referrers.entry(subject).or_default().push(Descriptor {
                    media_type: manifest.media_type.to_string(),
                    digest: manifest.digest,
                    size: manifest.bytes.len() as u64,
                    artifact_type: None,
                    annotations: Default::default(),
                });
            }
            set.manifests.insert(manifest.digest, manifest);
        }
        set
    }
}

#[boxed]
impl GraphSource for ManifestSet {
    type Error = GraphError;

    async fn manifest(&self, listed: &Descriptor) -> Result<Option<GraphManifest>, GraphError> {
        Ok(self.manifests.get(&listed.digest).cloned())
    }

    async fn referrers(&self, subject: &Digest) -> Result<Vec<Descriptor>, GraphError> {
        Ok(self.referrers.get(subject).cloned().unwrap_or_default())
    }
}
