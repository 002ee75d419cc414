//! The referrers of a manifest at another registry (distribution-spec, "Listing Referrers").

use std::num::NonZeroUsize;

use futures::{StreamExt as _, stream};
use lru::LruCache;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::timeout_at;
use zot_contract::StoredManifest;
use zot_oci::{Descriptor, Digest, Manifest, ManifestReference, RepositoryName, Tag};

use super::repository::{MANIFEST_BYTES_MAX, RemoteRepository};
use crate::{
    connection::read_body,
    deadlines::RequestDeadlines,
    error::PeerError,
    pager::{PAGES_MAX, missing_page, next_page, too_many_pages},
    request::RequestKind,
};

/// The most bytes of all result pages of a list, which are in memory together.
const LIST_BYTES_MAX: usize = 16 * MANIFEST_BYTES_MAX;

/// The most manifests that are fetched for the incomplete entries of one list, and at a time.
const FETCHED_MAX: usize = 100;
const FETCHED_AT_A_TIME: usize = 8;
/// The most completed entries that are cached for a registry, and the largest one.
const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
const CACHED_BYTES_MAX: usize = 4 << 10;

/// Entries that were completed from their manifests, which never change.
#[derive(Debug)]
pub(crate) struct CompletedReferrers(Mutex<LruCache<(RepositoryName, Digest), Descriptor>>);

impl Default for CompletedReferrers {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(CACHED_MAX)))
    }
}

/// The part of an index that lists manifests.
#[derive(Deserialize)]
pub(crate) struct ReferrersResponse {
    /// Tools in Go write `null` for an empty list.
    #[serde(default)]
    manifests: Option<Vec<Descriptor>>,
}

/// A list of referrers whose incomplete entries were replaced as far as possible.
#[derive(Default)]
struct ExaminedReferrers {
    complete: Vec<Descriptor>,
    /// Entries as they were listed. Without its annotations, an attestation would pass for a
    /// signature, so these count as none.
    incomplete: Vec<Descriptor>,
    /// Whether the list has more incomplete entries than are fetched.
    exceeds_limit: bool,
}

impl ExaminedReferrers {
    fn has_signature(&self) -> bool {
        self.complete.iter().any(|entry| entry.referrer_kind().is_signature())
    }
}

impl RemoteRepository {
    /// Returns all referrers of `subject`, in no order. An entry that does not say what it is gets
    /// the artifact type and the annotations of its manifest, if that can be read.
    pub async fn referrers(
        &self,
        subject: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Vec<Descriptor>, PeerError> {
        let mut examined = self.examine_referrers(subject, deadlines).await?;
        examined.complete.append(&mut examined.incomplete);
        Ok(examined.complete)
    }

    /// Whether a referrer of `subject` is a signature. Fails if only an unread one could be.
    pub async fn lists_signature(
        &self,
        subject: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<bool, PeerError> {
        let examined = self.examine_referrers(subject, deadlines).await?;
        if examined.exceeds_limit && !examined.has_signature() {
            return Err(PeerError::failed(format!(
                "{subject} has more than {FETCHED_MAX} referrers of unknown type; a retry reads the next ones"
            )));
        }
        Ok(examined.has_signature())
    }

    /// Lists and completes the referrers. A manifest that fails may be the only signature, so it
    /// fails the list unless that has another one.
    async fn examine_referrers(
        &self,
        subject: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<ExaminedReferrers, PeerError> {
        let mut examined = ExaminedReferrers::default();
        let mut fetches = Vec::new();
        for entry in self.listed_referrers(subject, deadlines).await? {
            let key = (self.name.clone(), entry.digest);
            match self.registry.completed_referrers.0.lock().get(&key) {
                Some(completed) => examined.complete.push(completed.clone()),
                None if !entry.is_incomplete_referrer() => examined.complete.push(entry),
                None if fetches.len() < FETCHED_MAX => fetches.push(async move {
                    let completed = self.complete_referrer(entry.digest, deadlines).await;
                    (entry, completed)
                }),
                None => examined.incomplete.push(entry),
            }
        }
        examined.exceeds_limit = !examined.incomplete.is_empty();
        let fetched: Vec<_> =
            stream::iter(fetches).buffer_unordered(FETCHED_AT_A_TIME).collect().await;
        let mut failed = None;
        for (listed, completed) in fetched {
            match completed {
                Ok(Some(entry)) => examined.complete.push(entry),
                // A bundle that was deleted.
                Err(error)
                    if error.is_absent_or_denied() && listed.referrer_kind().is_signature() => {}
                Ok(None) | Err(PeerError::Absent | PeerError::Denied(_)) => {
                    examined.incomplete.push(listed)
                }
                Err(failure) => {
                    failed = Some(failure);
                    examined.incomplete.push(listed);
                }
            }
        }
        match failed {
            Some(failure) if !examined.has_signature() => Err(failure),
            _ => Ok(examined),
        }
    }

    /// Returns the entry that a manifest should have; `None` if the manifest is invalid.
    async fn complete_referrer(
        &self,
        digest: Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Option<Descriptor>, PeerError> {
        let StoredManifest { info, bytes } = self.manifest(&digest.into(), deadlines).await?;
        let Ok(manifest) = Manifest::parse_served(&info.media_type, &bytes) else {
            return Ok(None);
        };
        let entry = manifest.referrer_entry(digest, info.media_type.as_str(), info.size);
        if entry.json_bytes() <= CACHED_BYTES_MAX {
            let key = (self.name.clone(), digest);
            self.registry.completed_referrers.0.lock().put(key, entry.clone());
        }
        Ok(Some(entry))
    }

    /// Returns the referrers as the registry lists them, without reading their manifests.
    pub(crate) async fn listed_referrers(
        &self,
        subject: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Vec<Descriptor>, PeerError> {
        let mut referrers = Vec::new();
        let mut left = LIST_BYTES_MAX;
        let mut what = format!("referrers/{subject}");
        for page in 0..PAGES_MAX {
            let request = self.request(RequestKind::Referrers, what.clone(), deadlines);
            let response = match self.registry.request(&request).await {
                Ok((response, _)) => response,
                // Registries older than version 1.1 of the specification have no such list. Clients
                // may have put one under a tag.
                Err(error) if error.is_absent_or_denied() && page == 0 => {
                    return self.tagged_referrers(subject, deadlines).await;
                }
                Err(error) if error.is_absent_or_denied() => return Err(missing_page(&what)),
                Err(failure) => return Err(failure),
            };
            let next = next_page(response.headers());
            let body = read_body(response, MANIFEST_BYTES_MAX.min(left));
            let read = timeout_at(self.cache_chain.deadline(deadlines), body).await;
            let read = read.map_err(PeerError::failed)??;
            left -= read.len();
            let list: ReferrersResponse = parse(&read)?;
            referrers.extend(list.manifests.unwrap_or_default());
            match next.map(|query| format!("referrers/{subject}?{query}")) {
                Some(next) if next != what => what = next,
                _ => return Ok(referrers),
            }
        }
        Err(too_many_pages())
    }

    /// Returns the list that clients keep under a tag if the registry has none (distribution-spec,
    /// "Referrers Tag Schema").
    async fn tagged_referrers(
        &self,
        subject: &Digest,
        deadlines: RequestDeadlines,
    ) -> Result<Vec<Descriptor>, PeerError> {
        let tag = Tag::of_digest(subject);
        match self.manifest(&ManifestReference::Tag(tag), deadlines).await {
            // GitLab takes the tag for the digest and returns the subject itself.
            Ok(index) if index.info.digest == *subject => Ok(Vec::new()),
            Ok(index) => parse::<ReferrersResponse>(&index.bytes)
                .map(|list| list.manifests.unwrap_or_default()),
            Err(error) if error.is_absent_or_denied() => Ok(Vec::new()),
            Err(failure) => Err(failure),
        }
    }
}

fn parse<T: for<'de> Deserialize<'de>>(text: &[u8]) -> Result<T, PeerError> {
    serde_json::from_slice(text).map_err(PeerError::failed)
}
