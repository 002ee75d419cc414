//! The referrers of a manifest at an upstream (distribution-spec, "Listing Referrers").

use serde::Deserialize;
use tokio::time::timeout_at;
use zot_oci::{Descriptor, Digest, ManifestReference, Tag};

use super::{
    UpstreamDeadlines, UpstreamRepository, client::read_body, lists::next_page,
    repository::MANIFEST_BYTES_MAX, request::UpstreamRequestKind,
};
use crate::failure::UpstreamFailure;

/// The most result pages that are read of one list.
const PAGES_MAX: usize = 16;

/// The most characters of a digest's value in the tag of a list of referrers.
const VALUE_MAX: usize = 64;

/// The part of an index that lists manifests.
#[derive(Deserialize)]
pub(super) struct UpstreamReferrersIndex {
    /// Tools in Go write `null` for an empty list.
    #[serde(default)]
    manifests: Option<Vec<Descriptor>>,
}

impl UpstreamRepository {
    /// Returns all referrers of `subject`, in no order.
    pub(crate) async fn referrers(
        &self,
        subject: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let mut referrers = Vec::new();
        let mut what = format!("referrers/{subject}");
        for _ in 0..PAGES_MAX {
            let question = self.question(UpstreamRequestKind::Referrers, what, patience);
            let answer = match self.upstream.request(&question).await {
                Ok((answer, _)) => answer,
                // Registries older than version 1.1 of the specification have no such list. Clients
                // may have put one under a tag.
                Err(UpstreamFailure::Absent) => {
                    return self.tagged_referrers(subject, patience).await;
                }
                Err(failure) => return Err(failure),
            };
            let next = next_page(answer.headers());
            let read =
                timeout_at(self.trail.deadline(patience), read_body(answer, MANIFEST_BYTES_MAX))
                    .await;
            let list: UpstreamReferrersIndex =
                parse(&read.map_err(UpstreamFailure::unavailable)??)?;
            referrers.extend(list.manifests.unwrap_or_default());
            match next {
                Some(query) => what = format!("referrers/{subject}?{query}"),
                None => return Ok(referrers),
            }
        }
        Ok(referrers)
    }

    /// Returns the list that clients keep under a tag if the registry has none (distribution-spec,
    /// "Referrers Tag Schema").
    async fn tagged_referrers(
        &self,
        subject: &Digest,
        patience: UpstreamDeadlines,
    ) -> Result<Vec<Descriptor>, UpstreamFailure> {
        let Some(tag) = referrers_tag(subject) else { return Ok(Vec::new()) };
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

/// Returns the tag of the list of a manifest's referrers: its digest with at most 64 characters of
/// the value, so that it is short enough for a tag.
pub fn referrers_tag(subject: &Digest) -> Option<Tag> {
    let subject = subject.to_string();
    let (algorithm, value) = subject.split_once(':')?;
    format!("{algorithm}-{}", value.get(..VALUE_MAX).unwrap_or(value)).parse().ok()
}

fn parse<T: for<'de> Deserialize<'de>>(text: &[u8]) -> Result<T, UpstreamFailure> {
    serde_json::from_slice(text).map_err(UpstreamFailure::unavailable)
}
