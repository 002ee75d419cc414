//! Finds out what policies mean for the images on a page. The page is shown even if that fails.

use std::{future::Future, time::Duration};

use futures::{StreamExt as _, stream};
use tokio::time::{Instant, timeout, timeout_at};
use zot_contract::{QuotaStatus, Result, RetentionPreview, TagStatus};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_search::{ImageView, PullVerdict};

use super::show::BrowserRequest;
use crate::pull_rules::RuledRepository;

/// How long a page waits for each kind of policy. Pull policies may look for signatures elsewhere.
pub(super) const POLICIES_WITHIN: Duration = Duration::from_secs(2);

/// The images of a page that are judged at a time.
const JUDGED_AT_A_TIME: usize = 4;

/// The most tags of a page whose immutability is shown.
const TAGS_MAX: usize = 1000;

impl BrowserRequest<'_> {
    /// Notes in each image whether a pull policy refuses it.
    #[boxed]
    pub(super) async fn judge_images(&self, images: &mut [ImageView]) {
        let deadline = Instant::now() + POLICIES_WITHIN;
        let mut judging = Vec::new();
        for image in images.iter() {
            judging.push(self.judge_image(&image.repository, image.digest, deadline));
        }
        let verdicts: Vec<PullVerdict> =
            stream::iter(judging).buffered(JUDGED_AT_A_TIME).collect().await;
        for (image, verdict) in images.iter_mut().zip(verdicts) {
            image.verdict = verdict;
        }
    }

    /// Whether a pull policy refuses the main image of a repository, if it has one.
    pub(super) async fn judge_main(
        &self,
        name: &RepositoryName,
        digest: Option<Digest>,
    ) -> Option<PullVerdict> {
        Some(self.judge_image(name, digest?, Instant::now() + POLICIES_WITHIN).await)
    }

    #[boxed]
    async fn judge_image(
        &self,
        name: &RepositoryName,
        digest: Digest,
        deadline: Instant,
    ) -> PullVerdict {
        let call = self.call;
        for layer in call.permit.access.policy().pull_policies(name.as_str()) {
            let (registry, signatures) = (&**call.registry, call.signatures);
            let cx = &self.finder.search.reading(name);
            let ruled = RuledRepository { registry, cx, name, rules: &layer.rules, signatures };
            match timeout_at(deadline, ruled.refusal(digest)).await {
                Ok(Ok(None)) => {}
                Ok(Ok(Some(rule))) => return PullVerdict::Blocked(rule.reason),
                Ok(Err(_)) | Err(_) => return PullVerdict::Unknown,
            }
        }
        PullVerdict::Allowed
    }

    /// The immutable tags among those of some images.
    #[boxed]
    pub(super) async fn protected_tags(
        &self,
        name: &RepositoryName,
        images: &[ImageView],
    ) -> Vec<TagStatus> {
        let tags = images.iter().flat_map(|image| &image.tags).filter_map(|tag| tag.parse().ok());
        let tags: Vec<Tag> = tags.take(TAGS_MAX).collect();
        let cx = self.finder.search.reading(name);
        in_time(self.call.registry.describe_tags(&cx, name, &tags)).await.unwrap_or_default()
    }

    /// Whether the reader sees quotas and retention, which are not for the public.
    pub(super) fn sees_limits(&self) -> bool {
        !self.call.permit.who.is_anonymous() || !self.pages.have_logins()
    }

    /// The quotas that a repository counts against. It need not exist.
    #[boxed]
    pub(super) async fn quotas(&self, name: &RepositoryName) -> Vec<QuotaStatus> {
        if !self.sees_limits() {
            return Vec::new();
        }
        let cx = self.finder.search.reading(name);
        in_time(self.call.registry.get_quotas(&cx, name)).await.unwrap_or_default()
    }

    /// The next removals by the retention policies that are in force.
    #[boxed]
    pub(super) async fn next_removals(&self, name: &RepositoryName) -> Result<RetentionPreview> {
        let cx = self.finder.search.reading(name);
        self.call.registry.preview_retention(&cx, name, None).await
    }
}

/// The result of a call, unless it fails or takes too long. Nodes of older releases fail it.
pub(super) async fn in_time<T>(call: impl Future<Output = Result<T>>) -> Option<T> {
    timeout(POLICIES_WITHIN, call).await.ok()?.ok()
}
