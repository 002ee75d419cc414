//! The referrers of a manifest at an upstream (distribution-spec, "Listing Referrers").

use std::num::NonZeroUsize;

use futures::{StreamExt as _, stream};
use lru::LruCache;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::timeout_at;
use zot_contract::StoredManifest;
use zot_oci::{Descriptor, Digest, Manifest, ManifestReference, RepositoryName, Tag};

use super::{
    UpstreamDeadlines, UpstreamRepository,
    client::read_body,
    lists::{PAGES_MAX, next_page, too_many_pages},
    repository::MANIFEST_BYTES_MAX,
    request::UpstreamRequestKind,
};
use crate::failure::UpstreamFailure;

/// The most bytes of all result pages of a list, which are in memory together.
const LIST_BYTES_MAX: usize = 16 * MANIFEST_BYTES_MAX;

/// The most manifests that are fetched for the incomplete entries of one list, and at a time.
const FETCHED_MAX: usize = 100;
const FETCHED_AT_A_TIME: usize = 8;
/// The most completed entries that are cached for an upstream, and the largest one.
const CACHED_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
const CACHED_BYTES_MAX: usize = 4 << 10;

/// Entries that were completed from their manifests, which never change.
#[derive(Debug)]
pub(super) struct CompletedReferrers(Mutex<LruCache<(RepositoryName, Digest), Descriptor>>);

impl Default for CompletedReferrers {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(CACHED_MAX)))
    }
}

/// The part of an index that lists manifests.
#[derive(Deserialize)]
pub(super) struct UpstreamReferrersIndex {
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

impl UpstreamRepository {
    /// Returns all referrers of `subject`, in no order. An entry that does not say what it is gets
    /// the artifact type and the annotations of its manifest, if that can be read.
    pub(crate) async fn referrers(
        &self,
        subject: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let mut examined = self.examine_referrers(subject, patience).await?;
        examined.complete.append(&mut examined.incomplete);
        Ok(examined.complete)
    }

    /// Whether a referrer of `subject` is a signature. Fails if only an unread one could be.
    pub(crate) async fn lists_signature(
        &self,
        subject: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<bool, UpstreamFailure> {
        let examined = self.examine_referrers(subject, patience).await?;
        if examined.exceeds_limit && !examined.has_signature() {
            return Err(UpstreamFailure::unavailable(format!(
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
        patience: UpstreamDeadlines,
    ) -> Result<ExaminedReferrers, UpstreamFailure> {
        let (mut examined, mut fetches) = (ExaminedReferrers::default(), Vec::new());
        for entry in self.listed_referrers(subject, patience).await? {
            let key = (self.name.clone(), entry.digest);
            match self.upstream.completed_referrers.0.lock().get(&key) {
                Some(completed) => examined.complete.push(completed.clone()),
                None if !entry.is_incomplete_referrer() => examined.complete.push(entry),
                None if fetches.len() < FETCHED_MAX => fetches.push(async move {
                    let completed = self.complete_referrer(entry.digest, patience).await;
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
                Err(UpstreamFailure::Absent) if listed.referrer_kind().is_signature() => {}
                Ok(None) | Err(UpstreamFailure::Absent) => examined.incomplete.push(listed),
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
        patience: UpstreamDeadlines,
    ) -> Result<Option<Descriptor>, UpstreamFailure> {
        let StoredManifest { info, bytes } = self.manifest(&digest.into(), patience).await?;
        let Ok(manifest) = Manifest::parse_served(&info.media_type, &bytes) else {
            return Ok(None);
        };
        let entry = manifest.referrer_entry(digest, info.media_type.as_str(), info.size);
        if entry.json_bytes() <= CACHED_BYTES_MAX {
            let key = (self.name.clone(), digest);
            self.upstream.completed_referrers.0.lock().put(key, entry.clone());
        }
        Ok(Some(entry))
    }

    /// Returns the referrers as the upstream lists them, without reading their manifests.
    pub(super) async fn listed_referrers(
        &self,
        subject: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let (mut referrers, mut left) = (Vec::new(), LIST_BYTES_MAX);
        let mut what = format!("referrers/{subject}");
        for page in 0..PAGES_MAX {
            let question = self.question(UpstreamRequestKind::Referrers, what.clone(), patience);
            let response = match self.upstream.request(&question).await {
                Ok((response, _)) => response,
                // Registries older than version 1.1 of the specification have no such list. Clients
                // may have put one under a tag.
                Err(UpstreamFailure::Absent) if page == 0 => {
                    return self.tagged_referrers(subject, patience).await;
                }
                Err(UpstreamFailure::Absent) => {
                    return Err(UpstreamFailure::unavailable(format!(
                        "{what} is refused or missing"
                    )));
                }
                Err(failure) => return Err(failure),
            };
            let next = next_page(response.headers());
            let body = read_body(response, MANIFEST_BYTES_MAX.min(left));
            let read = timeout_at(self.trail.deadline(patience), body).await;
            let read = read.map_err(UpstreamFailure::unavailable)??;
            left -= read.len();
            let list: UpstreamReferrersIndex = parse(&read)?;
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
        patience: UpstreamDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let tag = Tag::of_digest(subject);
        match self.manifest(&ManifestReference::Tag(tag), patience).await {
            // GitLab takes the tag for the digest and returns the subject itself.
            Ok(index) if index.info.digest == *subject => Ok(Vec::new()),
            Ok(index) => parse::<UpstreamReferrersIndex>(&index.bytes)
                .map(|list| list.manifests.unwrap_or_default()),
            Err(UpstreamFailure::Absent) => Ok(Vec::new()),
            Err(failure) => Err(failure),
        }
    }
}

fn parse<T: for<'de> Deserialize<'de>>(text: &[u8]) -> Result<T, UpstreamFailure> {
    serde_json::from_slice(text).map_err(UpstreamFailure::unavailable)
}
