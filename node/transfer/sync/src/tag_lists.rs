//! Merges the tags here with those of upstream registries, so that version ranges and update
//! checkers see versions that no client has pulled yet.

use std::{collections::BTreeSet, num::NonZeroUsize, sync::Arc, time::Duration};

use futures::future::join_all;
use lru::LruCache;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout, timeout_at};
use zot_contract::{CallContext, ListPage, PAGE_ENTRIES_MAX, PageRequest, RegistryError, Result};
use zot_oci::{RepositoryName, Tag};
use zot_runtime::tasks::{BackgroundTasks, DeduplicatedTasks, SharedTask};

use crate::{
    failure::UpstreamFailure,
    images::UpstreamImages,
    upstream::{Sources, UpstreamRepository},
};

/// How many lists are remembered, and how many tags in all of them. The last list always is.
const LISTS_MAX: NonZeroUsize = NonZeroUsize::new(4096).unwrap();
const TAGS_MAX: usize = 500_000;
/// How long a client waits for a list. The request goes on, and the next client gets its result.
const TIMEOUT: Duration = Duration::from_secs(10);
/// If there are tags here, an upstream counts as away once its list takes this many times as long as
/// the last one, and at least this time.
const SLOWER_MAX: u32 = 4;
const TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// How long a list waits for the images that are being stored, if no upstream lists their tags.
const STORED_WITHIN: Duration = Duration::from_secs(3);

/// A repository here, its upstream, and its name there.
type ListKey = (RepositoryName, String, RepositoryName);
/// The tags of an upstream repository, sorted, each once.
type SortedTags = Arc<[Tag]>;
type Listed = std::result::Result<SortedTags, UpstreamFailure>;

/// The last tag lists of upstream repositories.
#[derive(Clone)]
pub(crate) struct UpstreamTagLists {
    cached: Arc<Mutex<CachedTagLists>>,
    /// The requests for lists, each with the time of its start.
    listings: DeduplicatedTasks<ListKey, Listed, Instant>,
    /// Starts the cooldowns of listed tags.
    discoveries: DeduplicatedTasks<ListKey, ()>,
}

struct CachedTagLists {
    lists: LruCache<ListKey, FetchedTagList>,
    tags: usize,
}

/// A list, when it arrived, and how long that took.
#[derive(Clone)]
struct FetchedTagList {
    tags: SortedTags,
    at: Instant,
    took: Duration,
}

impl CachedTagLists {
    /// Remembers a list, and returns the one before it.
    fn replace(&mut self, key: ListKey, list: FetchedTagList) -> Option<SortedTags> {
        let before = self.lists.peek(&key).map(|before| Arc::clone(&before.tags));
        self.tags += list.tags.len();
        let dropped = self.lists.push(key, list);
        self.tags -= dropped.map_or(0, |(_, list)| list.tags.len());
        while self.tags > TAGS_MAX && self.lists.len() > 1 {
            self.tags -= self.lists.pop_lru().map_or(0, |(_, list)| list.tags.len());
        }
        before
    }
}

impl UpstreamTagLists {
    pub(crate) fn new(tasks: &BackgroundTasks) -> Self {
        let cached = CachedTagLists { lists: LruCache::sparse(LISTS_MAX), tags: 0 };
        Self {
            cached: Arc::new(Mutex::new(cached)),
            listings: DeduplicatedTasks::new("list-upstream-tags", tasks.clone()),
            discoveries: DeduplicatedTasks::new("start-cooldowns", tasks.clone()),
        }
    }

    /// Forgets all lists.
    pub(crate) fn clear(&self) {
        let mut cached = self.cached.lock();
        cached.lists.clear();
        cached.tags = 0;
    }

    /// Merges the requested page of the stored tags with the tags of `sources` that clients can pull.
    /// An upstream that fails is left out, unless nothing else knows the repository.
    pub(crate) async fn merge(
        &self,
        cx: &CallContext,
        images: &Arc<UpstreamImages>,
        repository: &RepositoryName,
        sources: &Sources,
        page: &PageRequest,
    ) -> Result<ListPage<Tag>> {
        // Before the stored tags, so that an image is among either.
        let copies = images.running_copies(repository);
        let (mut here, mut unknown) = stored_tags(cx, images, repository, page).await?;
        let has_copies = unknown.is_none();
        let lists =
            sources.iter().map(|source| self.list(images, repository, source, page, has_copies));
        let lists = join_all(lists).await;
        if !copies.is_empty()
            && sources.iter().any(|source| source.upstream.tag_list_ttl.is_some())
            && lists.iter().all(|listed| matches!(listed, Err(UpstreamFailure::Absent)))
        {
            // A client has the last layer a moment before its tag is stored.
            timeout(STORED_WITHIN, join_all(copies.iter().map(SharedTask::result))).await.ok();
            (here, unknown) = stored_tags(cx, images, repository, page).await?;
        }
        let mut there = Vec::new();
        let mut failed = UpstreamFailure::Absent;
        for (source, listed) in sources.iter().zip(lists) {
            match listed {
                Ok(tags) => {
                    let admission = images.tag_admission(source, repository).await?;
                    there.extend(page_of(&tags, page, |tag| admission.admits(tag)));
                    unknown = None;
                }
                Err(UpstreamFailure::Absent) => {}
                Err(failure) => failed = failure,
            }
        }
        match unknown {
            Some(error) => Err(failed.into_error(|| error)),
            None => Ok(merged(here, there, page)),
        }
    }

    /// Returns the tags of an upstream repository.
    async fn list(
        &self,
        images: &Arc<UpstreamImages>,
        repository: &RepositoryName,
        source: &UpstreamRepository,
        page: &PageRequest,
        has_copies: bool,
    ) -> Listed {
        let upstream = &source.upstream;
        let Some(ttl) = upstream.tag_list_ttl else { return Err(UpstreamFailure::Absent) };
        let key = (repository.clone(), upstream.client.name.clone(), source.name().clone());
        let last = self.cached.lock().lists.get(&key).cloned();
        if let Some(last) = last.as_ref().filter(|last| last.at.elapsed() < ttl) {
            return Ok(Arc::clone(&last.tags));
        }
        let listing = self.listings.join(key.clone(), || {
            (Instant::now(), self.clone().fetch(Arc::clone(images), key, source.clone()))
        });
        let expected = match &last {
            _ if upstream.client.was_unreachable() => TIMEOUT_MIN,
            Some(last) => (last.took * SLOWER_MAX).max(TIMEOUT_MIN),
            None => TIMEOUT,
        };
        // It counts from the start of the request, so that later clients do not wait again.
        let away_at = listing.followed + expected;
        let latest = Instant::now() + TIMEOUT;
        let is_away_then = has_copies && away_at <= latest;
        let until = if is_away_then { away_at } else { latest };
        let (failure, is_slow) = match timeout_at(until, listing.result()).await {
            Ok(Some(Err(failure @ UpstreamFailure::Unavailable { .. }))) => (failure, false),
            Ok(Some(listed)) => return listed,
            Ok(None) => (UpstreamFailure::unavailable("this process is shutting down"), false),
            Err(_) => {
                (UpstreamFailure::unavailable("its tag list did not arrive in time"), !is_away_then)
            }
        };
        // During an outage, clients have to choose among the cached images. But a long list is no
        // outage, and a client that has the first page must not get a shorter rest.
        let is_wanted = is_slow || page.after.is_some();
        last.filter(|_| is_wanted).map(|last| last.tags).ok_or(failure)
    }

    /// Fetches a list and remembers it.
    async fn fetch(
        self,
        images: Arc<UpstreamImages>,
        key: ListKey,
        source: UpstreamRepository,
    ) -> Listed {
        let begun = Instant::now();
        let Ok(Ok(turn)) = timeout(TIMEOUT, source.upstream.listings.acquire()).await else {
            return Err(UpstreamFailure::unavailable(
                "too many of its tag lists are being fetched",
            ));
        };
        let mut tags = source.remote.tags().await?;
        drop(turn);
        tags.sort_unstable();
        tags.dedup();
        let tags = SortedTags::from(tags);
        let list =
            FetchedTagList { tags: Arc::clone(&tags), at: Instant::now(), took: begun.elapsed() };
        let before = self.cached.lock().replace(key.clone(), list);
        let repository = key.0.clone();
        let listed = Arc::clone(&tags);
        if source.cooldown(&repository).is_some() {
            self.discoveries.begin(key, async move {
                images.start_cooldowns(&source, &repository, &listed, before.as_deref()).await;
            });
        }
        Ok(tags)
    }
}

/// Returns a result page of the stored tags. For an unknown repository, it is empty, and comes with
/// that error.
async fn stored_tags(
    cx: &CallContext,
    images: &UpstreamImages,
    repository: &RepositoryName,
    page: &PageRequest,
) -> Result<(ListPage<Tag>, Option<RegistryError>)> {
    match images.registry.list_tags(cx, repository, page).await {
        Ok(here) => Ok((here, None)),
        Err(error @ RegistryError::NameUnknown { .. }) => {
            Ok((ListPage { entries: Vec::new(), more: false }, Some(error)))
        }
        Err(error) => Err(error),
    }
}

/// Returns the wanted tags for a result page, and the first one after it.
fn page_of(sorted: &[Tag], page: &PageRequest, is_wanted: impl Fn(&Tag) -> bool) -> Vec<Tag> {
    let first = sorted
        .partition_point(|tag| page.after.as_deref().is_some_and(|after| tag.as_str() <= after));
    let wanted = sorted[first..].iter().filter(|tag| is_wanted(tag));
    wanted.take(page.entries_max.min(PAGE_ENTRIES_MAX) + 1).cloned().collect()
}

/// Merges a result page of the tags here with what [`page_of`] returned for each upstream.
fn merged(here: ListPage<Tag>, there: Vec<Tag>, page: &PageRequest) -> ListPage<Tag> {
    // If `here` has further pages, upstream tags after its last one belong to those.
    let last = here.entries.last().filter(|_| here.more).cloned();
    let there = there.into_iter().filter(|tag| last.as_ref().is_none_or(|last| tag <= last));
    let all: BTreeSet<Tag> = there.chain(here.entries).collect();
    let entries_max = page.entries_max.min(PAGE_ENTRIES_MAX);
    let more = here.more || all.len() > entries_max;
    ListPage { entries: all.into_iter().take(entries_max).collect(), more }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sorted(numbers: &[u8]) -> Vec<Tag> {
        let tags: BTreeSet<Tag> =
            numbers.iter().map(|it| it.to_string().parse().unwrap()).collect();
        tags.into_iter().collect()
    }

    proptest! {
        #[test]
        fn page_by_page_every_tag_comes_once(here: Vec<u8>, one: Vec<u8>, other: Vec<u8>, entries_max in 1..9usize) {
            let lists = [&here, &one, &other].map(|numbers| sorted(numbers));
            let (mut seen, mut page) = (Vec::new(), PageRequest::first(entries_max));
            loop {
                let [mut entries, for_upstream, of_other] = lists.each_ref().map(|tags| page_of(tags, &page, |_| true));
                let more = entries.len() > entries_max;
                entries.truncate(entries_max);
                let merged = merged(ListPage { entries, more }, [for_upstream, of_other].concat(), &page);
                prop_assert!(merged.entries.len() <= entries_max);
                seen.extend(merged.entries);
                if !merged.more {
                    break;
                }
                page = PageRequest::after(seen.last().unwrap().as_str(), entries_max);
            }
            prop_assert_eq!(seen, sorted(&[here, one, other].concat()));
        }
    }
}
