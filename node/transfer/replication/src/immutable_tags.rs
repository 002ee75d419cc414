//! Immutable tags do not follow other sites. If one differs at a site, each site keeps its own.

use std::collections::{HashMap, HashSet};

use zot_oci::{ManifestReference, RepositoryName};
use zot_registry_client::PeerError;
use zot_storage::{ComparedTag, KnownChange};

use super::{Replicator, site::OtherSite};

impl Replicator {
    /// Returns the tags whose changes at a site must not be made here, and reports these conflicts.
    /// `here` has the last changes at this site.
    pub(super) async fn conflicting_tags(
        &self,
        site: &OtherSite,
        repository: &RepositoryName,
        changes: &[KnownChange],
        here: &HashMap<&ManifestReference, &KnownChange>,
    ) -> Result<HashSet<ManifestReference>, PeerError> {
        let mut tags = Vec::new();
        for KnownChange { change, stored_as } in changes {
            let ManifestReference::Tag(tag) = &change.reference else { continue };
            let last = here.get(&change.reference);
            let current =
                last.filter(|last| last.stored_as.is_some()).and_then(|last| last.change.digest);
            // Neither retention there nor an earlier deletion asks for a change here.
            let is_relevant = match change.digest {
                Some(_) => stored_as.is_some(),
                None => last.is_none_or(|last| change.is_later_than(&last.change)),
            };
            let is_compared = is_relevant && site.peer.selection.may_have(&change.reference);
            let there = if is_compared { change.digest } else { current };
            tags.push(ComparedTag { tag: tag.clone(), here: current, there });
        }
        let rules = &self.engine(repository).immutable_tags;
        let conflicts = rules.compare_immutable_tags(repository, &site.peer.name, tags).await;
        let mut conflicting = HashSet::new();
        for (compared, is_new) in conflicts.map_err(PeerError::failed)? {
            site.peer.progress.immutable_conflict(repository, &compared, is_new);
            conflicting.insert(compared.tag.into());
        }
        Ok(conflicting)
    }
}
