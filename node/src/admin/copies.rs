//! `zot sync`: on-request sync from upstreams, and its status.

use zot_admin::{
    AdminProgress, AdminResponses, CopiedRepository, CopyResult, ImageName, ImageReference,
    WaitingTag,
};
use zot_contract::{BoxError, RegistryError};
use zot_oci::{ManifestReference, RepositoryName, Tag};
use zot_runtime::telemetry::chain;
use zot_sync::{
    AcceptedImage, CopyCounts, CopyOutcome, CopyProgress, CopyState, HeldTag, RegistryCopier,
    RequestAllowance,
};
use zot_timing::unix_ms;

use super::execute::NodeAdministration;

impl NodeAdministration {
    /// Says how the scheduled copies went. Every node's schedule has all repositories, but only an
    /// owner knows their state. So a report that a gateway merges has `only_own` ones.
    pub(super) async fn list_copies(
        &self,
        only_own: bool,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        if !self.is_running {
            return Err("no registry runs with this configuration, and only a running one knows its sync status".into());
        }
        for copying in &self.copies()? {
            let mut states = copying.states();
            if only_own {
                states.retain(|state| state.repository.as_ref().is_none_or(|it| (self.owns)(it)));
            }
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
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        let copies = self.copies()?;
        let on_progress = |CopyProgress { repository, done, all, bytes }: CopyProgress<'_>| {
            let megabytes = bytes / 1_000_000;
            responses.progress(AdminProgress {
                doing: format!("copying {repository}, {megabytes} MB so far"),
                done,
                all,
            });
        };
        for image in images {
            let ImageName { repository, tag } = image;
            if !(self.owns)(repository) {
                return Err(format!(
                    "another node of the cluster has {repository}: run this command on that node, or with `--registry`")
                .into());
            }
            responses
                .item(
                    &copy(
                        &self.node.pull_through().copies_of(repository),
                        repository,
                        tag.as_ref(),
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
        images: &[ImageReference],
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        self.copies()?;
        for image in images {
            let repository = &image.repository;
            let reference = &image.reference;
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
