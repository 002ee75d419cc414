//! The page of a repository, and the way from selected tags to their comparison.

use std::{collections::BTreeSet, time::Duration};

use axum::{http::StatusCode, response::Response};
use zot_auth::authz::RepositoryAction;
use zot_contract::{DESCRIBED_TAGS_MAX, PageRequest, PastTag};
use zot_macros::boxed;
use zot_oci::{ManifestReference, RepositoryName, Tag};
use zot_pages::{PAGE_ENTRIES, PageFrame, RepositoryPage, TagHistory, TagPolicies};
use zot_search::RepositoryTags;

use super::{
    page,
    policy_effects::in_time,
    show::{BrowserRequest, redirected},
};
use crate::http::error::HttpRefusal;

/// The earlier values of tags on a page, unless a user asks for all.
const PAST_TAGS: usize = 10;

/// The most tags of a repository for which its page previews retention without being asked.
const PREVIEWED_TAGS_MAX: usize = 300;

/// How often, and after which pause, a page looks for a new repository in the index.
const INDEX_POLLS: usize = 40;
const INDEX_POLL_PAUSE: Duration = Duration::from_millis(50);

impl BrowserRequest<'_> {
    /// Waits a moment for the index, if a repository got its first image just now.
    async fn await_index(&self, name: &str) {
        let search = &self.finder.search;
        let name = name.parse().ok().filter(|name| self.call.permit.may_read(name));
        let Some(name) = name else { return };
        if search.exists(&name).await.unwrap_or_default() {
            for _ in 0..INDEX_POLLS {
                if search.has(&name).await.unwrap_or_default() {
                    return;
                }
                tokio::time::sleep(INDEX_POLL_PAUSE).await;
            }
        }
    }

    #[boxed]
    pub(super) async fn repository(&self, name: &str) -> Result<Response, HttpRefusal> {
        if self.parameters.has("compare") {
            return self.compare_selected(name).await;
        }
        self.await_index(name).await;
        let wanted = self.parameters.wanted();
        let (asked, named) = (wanted.clone(), name.to_owned());
        let mut found = match self.with_index(move |index| index.repository(&named, &asked)).await {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(self.absent("repository")),
            Err(response) => return Ok(response),
        };
        let repository = found.repository.name.clone();
        let history = self.history(&repository, &wanted.text).await?;
        // Lists assume that conditions hold, but a README is a blob of the main image.
        let main = found.repository.main.as_deref().unwrap_or_default();
        let readme = found.readme.filter(|manifest| {
            self.may_pull_tag(&repository, main)
                && self.may_pull(&repository, &ManifestReference::Digest(*manifest))
        });
        hide_deleted(&mut found, &history.just_deleted);
        let readme = match readme.filter(|_| wanted.offset == 0 && wanted.text.is_empty()) {
            Some(manifest) => self.finder.search.readme(&repository, manifest).await?,
            None => None,
        };
        let frame = PageFrame { search: String::new(), ..self.frame() };
        let protected = self.protected_tags(&repository, &found.images.entries).await;
        let ((), main_verdict, mut quotas) = tokio::join!(
            self.judge_images(&mut found.images.entries),
            self.judge_main(&repository, found.main_digest),
            self.quotas(&repository)
        );
        self.count_workloads(&mut found.images.entries).await;
        quotas.retain(|quota| quota.limit_bytes.is_some());
        let (tags, mut offers_retention) = (found.repository.tags, self.sees_limits());
        let mut retention = None;
        if offers_retention && self.parameters.has("retention") {
            retention = Some(self.next_removals(&repository).await?);
        } else if offers_retention && tags <= PREVIEWED_TAGS_MAX {
            retention = in_time(self.next_removals(&repository)).await;
            offers_retention = retention.is_none();
            retention =
                retention.filter(|it| !it.file_rules.is_empty() || !it.project_rules.is_empty());
        }
        let mut untagged = None;
        if tags == 0 {
            let first = PageRequest { by_digest: true, ..PageRequest::first(PAGE_ENTRIES) };
            let cx = self.finder.search.reading(&repository);
            let mut listed = self.call.registry.list_images(&cx, &repository, &first).await?;
            listed.entries.retain(|image| self.may_pull(&repository, &image.digest.into()));
            untagged = Some(listed);
        }
        let shown = RepositoryPage {
            found: &found,
            wanted: &wanted,
            history,
            main_verdict,
            readme,
            policies: TagPolicies { protected, retention },
            offers_retention,
            quotas,
            untagged,
        };
        Ok(page(StatusCode::OK, zot_pages::repository(&frame, &shown)))
    }

    /// Leads to the comparison of two selected tags, the older one first. One alone is compared
    /// with the release before.
    async fn compare_selected(&self, name: &str) -> Result<Response, HttpRefusal> {
        let tags: Vec<String> = self.parameters.all("tag").map(str::to_owned).collect();
        let is_typed = self.parameters.get("compare") == "typed";
        let named = name.to_owned();
        let found = self
            .with_index(move |index| {
                let image = |tag: &String| index.image(&named, tag, 0);
                tags.iter().take(2).map(image).collect::<Option<Vec<_>>>()
            })
            .await;
        let mut images = match found {
            Ok(Some(images)) => images,
            Ok(None) => return Ok(self.absent("tag")),
            Err(response) => return Ok(response),
        };
        if !is_typed {
            images.sort_by_key(|found| found.image.pushed_unix_ms);
        }
        let tags = match images.as_slice() {
            [one] => one.before.clone().map(|before| (before, one.image.tag.clone())),
            [one, other] => Some((one.image.tag.clone(), other.image.tag.clone())),
            _ => None,
        };
        let Some((before, after)) = tags else { return Ok(self.absent("tag")) };
        Ok(redirected(&zot_pages::link_of_comparison(name, &before, &after)))
    }

    /// The earlier values of tags with a text in their names: deleted tags first.
    async fn history(
        &self,
        repository: &RepositoryName,
        text: &str,
    ) -> Result<TagHistory, HttpRefusal> {
        let past = self.finder.search.past_tags(repository, None).await?;
        let text = text.trim().to_lowercase();
        let wanted: BTreeSet<&str> = self.parameters.all("deleted").collect();
        // The last change of a tag says whether it is deleted.
        let (mut seen, mut history) = (BTreeSet::<Tag>::new(), TagHistory::default());
        for past in past {
            let is_last = seen.insert(past.tag.clone());
            let is_deleted = is_last && past.was_deleted;
            if is_deleted && wanted.contains(past.tag.as_str()) {
                history.just_deleted.push(past.clone());
            }
            if past.tag.as_str().to_lowercase().contains(&text) {
                if is_deleted { &mut history.deleted } else { &mut history.replaced }.push(past);
            }
        }
        self.gone_only(repository, &mut history).await;
        let most = if self.parameters.has("history") { usize::MAX } else { PAST_TAGS };
        let all = history.deleted.len() + history.replaced.len();
        history.deleted.truncate(most);
        history.replaced.truncate(most - history.deleted.len());
        history.left_out = all - history.deleted.len() - history.replaced.len();
        history.restorable = self.restorable(repository, &history).await;
        Ok(history)
    }

    /// Keeps only those tags among the deleted ones that no client has pushed again since.
    async fn gone_only(&self, repository: &RepositoryName, history: &mut TagHistory) {
        if history.deleted.is_empty() && history.just_deleted.is_empty() {
            return;
        }
        let name = repository.to_string();
        let all = self.with_index(move |index| index.pushes(&name)).await.unwrap_or_default();
        let is_gone = |past: &PastTag| {
            let pushed = all.get(&past.tag).copied().unwrap_or_default();
            pushed <= past.replaced_unix_ms.cast_signed()
        };
        history.just_deleted.retain(is_gone);
        let back = history.deleted.extract_if(.., |past| !is_gone(past)).collect::<Vec<_>>();
        history.replaced.extend(back);
        history.replaced.sort_by_key(|past| std::cmp::Reverse(past.replaced_unix_ms));
    }

    /// The tags of a history that the reader may restore. That creates a deleted tag, and moves
    /// any other, which must not be immutable.
    #[boxed]
    pub(super) async fn restorable(
        &self,
        repository: &RepositoryName,
        history: &TagHistory,
    ) -> BTreeSet<Tag> {
        let tags = |past: &[PastTag]| past.iter().map(|it| it.tag.clone()).collect::<BTreeSet<_>>();
        let may = |action, tag: &Tag| {
            self.call.permit.may(action, repository, Some(&ManifestReference::Tag(tag.clone())))
        };
        let mut deleted = &tags(&history.deleted) | &tags(&history.just_deleted);
        let mut moved = &tags(&history.replaced) - &deleted;
        deleted.retain(|tag| may(RepositoryAction::Create, tag));
        moved.retain(|tag| may(RepositoryAction::Update, tag));
        if !moved.is_empty() {
            let asked: Vec<Tag> = moved.iter().take(DESCRIBED_TAGS_MAX).cloned().collect();
            let cx = self.finder.search.reading(repository);
            let statuses = in_time(self.call.registry.describe_tags(&cx, repository, &asked)).await;
            for status in statuses.iter().flatten().filter(|it| it.protection.prevents_move) {
                moved.remove(&status.tag);
            }
        }
        &deleted | &moved
    }
}

/// Takes tags out of a list that were deleted a moment ago. The index of another gateway than the
/// one that deleted them learns of it a little later.
fn hide_deleted(found: &mut RepositoryTags, deleted: &[PastTag]) {
    let is_deleted = |tag: &String| deleted.iter().any(|past| past.tag.as_str() == tag.as_str());
    for image in &mut found.images.entries {
        let hidden = image.tags.iter().filter(|tag| is_deleted(tag)).count();
        found.repository.tags = found.repository.tags.saturating_sub(hidden);
        image.tags.retain(|tag| !is_deleted(tag));
        image.deletable.retain(|tag| !is_deleted(tag));
        image.tag = image.tags.first().cloned().unwrap_or_default();
    }
    let all = found.images.entries.len();
    found.images.entries.retain(|image| !image.tags.is_empty());
    found.images.total -= all - found.images.entries.len();
    if found.repository.main.as_ref().is_some_and(is_deleted) {
        let first = found.images.entries.first().map(|image| (image.tag.clone(), image.digest));
        (found.repository.main, found.main_digest) = first.unzip();
    }
}
