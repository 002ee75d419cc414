//! `zot sync`: on-request sync from upstreams, and its status.

use serde::{Deserialize, Serialize};
use zot_contract::RegistryError;
use zot_oci::{ManifestReference, RepositoryName, Tag};
use zot_runtime::telemetry::chain;
use zot_sync::{
    AcceptedImage, CopyCounts, CopyOutcome, CopyProgress, CopyState, HeldTag, RegistryCopier,
    RequestAllowance,
};
use zot_timing::unix_ms;

use super::{
    AcceptedName, ControlProgress, ImageName,
    execute::{BoxError, ControlExecutor},
    response::ControlResponseSender,
};

/// How the scheduled copies of a repository went. For a registry without a schedule, and for one
/// that does not list its repositories, there is one without a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiedRepository {
    /// The upstream.
    pub upstream: String,
    /// The requests that it still allows, if it says so.
    pub requests_left: Option<u64>,
    /// The requests that it allows in a period.
    pub requests_limit: Option<u64>,
    /// The length of the period, in seconds.
    pub requests_period_s: Option<u64>,
    /// The repository here.
    pub repository: Option<String>,
    /// Its name at the upstream.
    pub there: Option<String>,
    /// Whether it is being copied.
    pub is_running: bool,
    /// Tags whose images are here, after the last copy.
    pub images: u64,
    /// Tags whose images have no signature, and are not copied because of `onlySigned`.
    pub unsigned: u64,
    /// Tags that clients pushed here, which stay as they are.
    pub pushed: u64,
    /// Bytes that were copied since the process started.
    pub bytes: u64,
    /// When the last copy without a failure ended, in milliseconds since the Unix epoch.
    pub copied_unix_ms: Option<u64>,
    /// When the next copy begins; nothing without a schedule.
    pub next_unix_ms: Option<u64>,
    /// Why the last copy failed.
    pub failure: Option<String>,
    /// The tags of all repositories of this registry whose new images wait (`cooldown`). Only the
    /// first entry about the registry has them.
    #[serde(default)]
    pub waiting: Vec<WaitingTag>,
    /// The cached tags that clients got although this registry no longer has them. Only the first
    /// entry about the registry has them.
    #[serde(default)]
    pub deleted_upstream: Vec<String>,
}

/// A tag whose new image at the upstream waits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitingTag {
    /// The repository here, with the tag.
    pub image: String,
    /// The new image.
    pub digest: String,
    /// When clients get it, in milliseconds since the Unix epoch; nothing if an administrator has
    /// to accept it.
    pub until_unix_ms: Option<u64>,
    /// Whether the tag moves more often than its cooldown, so that no new image gets old enough.
    #[serde(default)]
    pub is_frozen: bool,
}

/// The result of copying a repository, or one of its tags, on request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyResult {
    /// The image, as it was requested.
    pub image: String,
    /// The registry that it came from; empty if none has it.
    pub upstream: String,
    /// Images that were copied.
    pub copied: u64,
    /// Their bytes that were not here.
    pub bytes: u64,
    /// Images that were here already.
    pub unchanged: u64,
    /// Images that have no signature, and were not copied because of `onlySigned`.
    pub unsigned: u64,
    /// Tags that clients pushed here, which stay as they are.
    pub pushed: u64,
    /// Tags whose new image waits (`cooldown`).
    #[serde(default)]
    pub waiting: u64,
    /// Why something could not be copied.
    pub failure: Option<String>,
}

impl ControlExecutor {
    /// Says how the scheduled copies went.
    pub(super) async fn list_copies(
        &self,
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        if !self.is_running {
            return Err("no registry runs with this configuration, and only a running one knows its sync status".into());
        }
        for copying in &self.copies()? {
            let states = copying.states();
            let mut upstream = described(copying);
            if copying.has_cooldown() {
                let held = copying.held_tags(&*self.owns).await?;
                upstream.waiting = held.into_iter().map(waiting).collect();
            }
            upstream.deleted_upstream = copying.deleted_upstream(&*self.owns, usize::MAX).await;
            if states.is_empty() {
                responses.item(&upstream).await?;
            }
            for state in states {
                responses.item(&of_state(upstream.clone(), state)).await?;
                (upstream.waiting, upstream.deleted_upstream) = Default::default();
            }
        }
        Ok(())
    }

    /// Copies images now; without names, all that the schedules copy.
    pub(super) async fn copy_images(
        &self,
        images: &[ImageName],
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        let copies = self.copies()?;
        let on_progress = |CopyProgress { repository, done, all, bytes }: CopyProgress<'_>| {
            let megabytes = bytes / 1_000_000;
            responses.progress(ControlProgress {
                doing: format!("copying {repository}, {megabytes} MB so far"),
                done,
                all,
            });
        };
        for image in images {
            let ImageName { repository, tag } = image;
            if !(self.owns)(&repository.0) {
                return Err(format!(
                    "another node of the cluster has {}: run this command on that node",
                    repository.0
                )
                .into());
            }
            responses
                .item(
                    &copy(
                        &self.node.pull_through().copies_of(&repository.0),
                        &repository.0,
                        tag.as_ref().map(|tag| &tag.0),
                        &image.to_string(),
                        &on_progress,
                    )
                    .await,
                )
                .await?;
        }
        if !images.is_empty() {
            return Ok(());
        }
        if copies.iter().all(|copying| copying.interval().is_none()) {
            return Err("no upstream in `extensions.sync` has a `pollInterval` with `content`: name the images to copy".into());
        }
        for copying in &copies {
            for (repository, outcome) in copying.copy_all(&*self.owns, &on_progress).await {
                responses.item(&result(repository.to_string(), copying, &outcome)).await?;
            }
            // The list of repositories may have failed.
            if let Some(failure) = copying
                .states()
                .into_iter()
                .find(|state| state.repository.is_none())
                .and_then(|state| state.failure)
            {
                responses
                    .item(&CopyResult {
                        upstream: copying.upstream().to_owned(),
                        failure: Some(failure),
                        ..CopyResult::default()
                    })
                    .await?;
            }
        }
        Ok(())
    }

    /// Lets images in that wait, and copies the tags that point to them.
    pub(super) async fn accept_images(
        &self,
        images: &[AcceptedName],
        responses: &ControlResponseSender,
    ) -> Result<(), BoxError> {
        self.copies()?;
        for image in images {
            let repository = &image.repository.0;
            let reference = &image.reference.0;
            let copies = &self.node.pull_through().copies_of(repository);
            let accepted = self.node.pull_through().accept(repository, reference).await?;
            let AcceptedImage { digest, mut tags } = accepted
                .ok_or_else(|| format!("no upstream in `extensions.sync` has {repository}"))?;
            responses.remark(format!("{digest} of {repository} is released from cooldown")).await?;
            if !(self.owns)(repository) {
                let remark = format!(
                    "another node of the cluster has {repository}: it copies the image with the next pull"
                );
                responses.remark(remark).await?;
                continue;
            }
            if let ManifestReference::Tag(tag) = reference
                && !tags.contains(tag)
            {
                tags.push(tag.clone());
            }
            for tag in tags {
                let name = format!("{repository}:{tag}");
                let result = copy(copies, repository, Some(&tag), &name, &|_| {}).await;
                responses.item(&result).await?;
            }
        }
        Ok(())
    }

    fn copies(&self) -> Result<Vec<std::sync::Arc<RegistryCopier>>, BoxError> {
        let upstreams = self.node.pull_through();
        if !upstreams.has_upstreams() {
            return Err("the configuration has no active upstream in `extensions.sync`".into());
        }
        Ok(upstreams.copies())
    }
}

fn waiting(HeldTag { repository, tag, digest, until_unix_ms, is_frozen }: HeldTag) -> WaitingTag {
    let image = format!("{repository}:{tag}");
    let digest = digest.to_string();
    WaitingTag { image, digest, until_unix_ms, is_frozen }
}

/// Copies an image from the first registry that has it.
async fn copy(
    copies: &[std::sync::Arc<RegistryCopier>],
    repository: &RepositoryName,
    tag: Option<&Tag>,
    image: &str,
    on_progress: zot_sync::OnCopyProgress<'_>,
) -> CopyResult {
    let mut failed = None;
    for copying in copies {
        let Some(outcome) = copying.copy_now(repository, tag, on_progress).await else { continue };
        let is_absent = matches!(outcome.failure, Some(RegistryError::NameUnknown { .. }))
            || (tag.is_some() && outcome.copied.absent > 0);
        if !is_absent {
            let result = result(image.to_owned(), copying, &outcome);
            if result.failure.is_none() {
                return result;
            }
            failed = failed.or(Some(result));
        }
    }
    let failure = Some("no upstream in `extensions.sync` has it, or access is denied".to_owned());
    failed.unwrap_or_else(|| CopyResult {
        image: image.to_owned(),
        failure,
        ..CopyResult::default()
    })
}

fn result(image: String, copying: &RegistryCopier, outcome: &CopyOutcome) -> CopyResult {
    let CopyCounts { images, bytes, unchanged, unsigned, pushed, absent: _, waiting } =
        outcome.copied;
    let failure = outcome.failure.as_ref().map(|error| chain(error).to_string());
    CopyResult {
        image,
        upstream: copying.upstream().to_owned(),
        copied: images,
        bytes,
        unchanged,
        unsigned,
        pushed,
        waiting,
        failure,
    }
}

/// A registry, without a repository.
fn described(copying: &RegistryCopier) -> CopiedRepository {
    let allowance = copying.allowance();
    CopiedRepository {
        upstream: copying.upstream().to_owned(),
        requests_left: allowance.map(|allowance| allowance.left),
        requests_limit: allowance.map(|allowance| allowance.limit),
        requests_period_s: allowance
            .and_then(|RequestAllowance { period, .. }| period)
            .map(|period| period.as_secs()),
        ..CopiedRepository::default()
    }
}

fn of_state(upstream: CopiedRepository, state: CopyState) -> CopiedRepository {
    let CopyState { repository, there, is_running, last, copied_at, next_at, bytes, failure } =
        state;
    CopiedRepository {
        there: repository.is_some().then_some(there),
        repository: repository.map(|name| name.to_string()),
        is_running,
        images: last.images + last.unchanged,
        unsigned: last.unsigned,
        pushed: last.pushed,
        bytes,
        copied_unix_ms: copied_at.map(unix_ms),
        next_unix_ms: Some(unix_ms(next_at)),
        failure,
        ..upstream
    }
}
