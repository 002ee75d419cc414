//! Cached tags that their upstream no longer has. Clients still get them, with a warning: the
//! publisher may have withdrawn the image.

use std::{num::NonZeroUsize, time::Duration};

use lru::LruCache;
use parking_lot::Mutex;
use zot_contract::CallContext;
use zot_oci::{RepositoryName, Tag};
use zot_registry_client::is_absence;

use super::{UpstreamImages, registries};
use crate::{
    tags::LookedUp,
    upstream::{Sources, TagCacheTtl},
};

/// The most such tags that are remembered for administrators.
const TAGS_MAX: NonZeroUsize = NonZeroUsize::new(1024).unwrap();

/// The tags that clients got although the last lookup did not find them upstream.
#[derive(Debug)]
pub(super) struct TagsDeletedUpstream(Mutex<LruCache<(RepositoryName, Tag), ()>>);

impl Default for TagsDeletedUpstream {
    fn default() -> Self {
        Self(Mutex::new(LruCache::sparse(TAGS_MAX)))
    }
}

impl UpstreamImages {
    /// Returns the warning for a client that gets a cached tag, if no upstream has it any more.
    pub(crate) fn warn_of_deletion(
        &self,
        repository: &RepositoryName,
        tag: &Tag,
        sources: &Sources,
    ) -> Option<String> {
        let key = (repository.clone(), tag.clone());
        let looked_up = LookedUp {
            repository: key.0.clone(),
            tag: key.1.clone(),
            registries: registries(sources),
        };
        let last_result = TagCacheTtl { present: Duration::MAX, absent: Duration::MAX };
        if self.tags.get(&looked_up, last_result) != Some(None) {
            self.deleted_upstream.0.lock().pop(&key);
            return None;
        }
        let upstream = looked_up.registries.0.join(", ");
        let warning = format!(
            "{repository}:{tag} was deleted at {upstream}, or access to it is denied: this is the cached image"
        );
        if self.deleted_upstream.0.lock().put(key, ()).is_none() {
            tracing::warn!(%repository, %tag, upstream, "{repository}:{tag} was deleted at {upstream}, or access to it is denied: clients get the cached image until you delete the tag here");
        }
        Some(warning)
    }

    /// Returns up to `most` of those tags that are still copies here, the last pulled first.
    pub(crate) async fn deleted_upstream(
        &self,
        is_wanted: &(dyn Fn(&RepositoryName) -> bool + Send + Sync),
        most: usize,
    ) -> Vec<(RepositoryName, Tag)> {
        let noted: Vec<_> =
            self.deleted_upstream.0.lock().iter().map(|(key, ())| key.clone()).collect();
        let cx = CallContext::internal();
        let mut tags = Vec::new();
        for key in noted {
            if tags.len() == most || !is_wanted(&key.0) {
                continue;
            }
            let is_gone =
                match self.registry.stat_manifest(&cx, &key.0, &key.1.clone().into()).await {
                    Ok(here) => here.is_pushed,
                    Err(error) => is_absence(&error),
                };
            if is_gone {
                self.deleted_upstream.0.lock().pop(&key);
            } else {
                tags.push(key);
            }
        }
        tags
    }
}
