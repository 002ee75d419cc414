//! Reads a whole list, one result page after the other.

use std::sync::Arc;

use futures::{
    TryStreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use zot_oci::{Descriptor, Digest, RepositoryName, Tag};

use crate::{
    ListPage, PAGE_ENTRIES_MAX, PageRequest, RegistryError, Result, TaggedImage, UserName,
};

/// An entry of a list that comes in result pages.
pub trait PageEntry: Send {
    /// The type by which a [`PageRequest`] names an entry.
    type Cursor: Send;

    /// Returns the position of the entry in its list. `by_digest` is that of the request.
    fn cursor(&self, by_digest: bool) -> Self::Cursor;
}

macro_rules! listed_by_name {
    ($($entry:ty),*) => {$(
        impl PageEntry for $entry {
            type Cursor = Arc<str>;

            fn cursor(&self, _: bool) -> Arc<str> {
                self.as_str().into()
            }
        }
    )*};
}

listed_by_name!(RepositoryName, Tag, UserName);

impl PageEntry for TaggedImage {
    type Cursor = Arc<str>;

    fn cursor(&self, by_digest: bool) -> Arc<str> {
        if by_digest { self.digest.to_string().into() } else { self.tag.as_str().into() }
    }
}

impl PageEntry for Descriptor {
    type Cursor = Digest;

    fn cursor(&self, _: bool) -> Digest {
        self.digest
    }
}

/// Returns the entries of each result page, from the page that `first` requests to the last. A page
/// is fetched when the stream is polled for it, and an error ends the stream.
pub fn list_pages<'a, T, F>(
    first: PageRequest<T::Cursor>,
    mut fetch: impl FnMut(PageRequest<T::Cursor>) -> F + Send + 'a,
) -> BoxStream<'a, Result<Vec<T>>>
where
    T: PageEntry + 'a,
    F: Future<Output = Result<ListPage<T>>> + Send + 'a,
{
    let (entries_max, by_digest) = (first.entries_max, first.by_digest);
    Box::pin(stream::try_unfold(Some(first), move |request| {
        let fetching = request.map(&mut fetch);
        async move {
            let Some(fetching) = fetching else { return Ok(None) };
            let ListPage { entries, more } = fetching.await?;
            let after = entries.last().filter(|_| more).map(|last| last.cursor(by_digest));
            if more && after.is_none() {
                return Err(RegistryError::internal("a list continues after an empty result page"));
            }
            let next = more.then_some(PageRequest { after, entries_max, by_digest });
            Ok(Some((entries, next)))
        }
    }))
}

/// Returns all entries of a list.
pub fn list_all<'a, T, F>(
    fetch: impl FnMut(PageRequest<T::Cursor>) -> F + Send + 'a,
) -> BoxFuture<'a, Result<Vec<T>>>
where
    T: PageEntry + 'a,
    F: Future<Output = Result<ListPage<T>>> + Send + 'a,
{
    Box::pin(list_pages(PageRequest::first(PAGE_ENTRIES_MAX), fetch).try_concat())
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt as _, executor::block_on, future::ready};

    use super::*;

    /// Returns a result page of five tags, with at most two of them.
    fn page(request: &PageRequest) -> ListPage<Tag> {
        let is_left = |tag: &&str| request.after.as_deref().is_none_or(|after| *tag > after);
        let mut left = ["a", "b", "c", "d", "e"].into_iter().filter(is_left);
        let entries = left.by_ref().take(2).map(|tag| tag.parse().unwrap()).collect();
        ListPage { entries, more: left.next().is_some() }
    }

    #[test]
    fn short_pages_do_not_end_a_list() {
        let all = block_on(list_all(|request| ready(Ok(page(&request))))).unwrap();
        assert_eq!(all.iter().map(Tag::as_str).collect::<String>(), "abcde");
    }

    #[test]
    fn only_the_pages_that_are_read_are_fetched() {
        let mut fetched = 0;
        let pages = list_pages(PageRequest::after("a", 2), |request| {
            fetched += 1;
            ready(Ok(page(&request)))
        });
        let first: Vec<Tag> = block_on(pages.take(1).try_concat()).unwrap();
        assert_eq!((first.iter().map(Tag::as_str).collect::<String>(), fetched), ("bc".into(), 1));
    }

    #[test]
    fn an_incomplete_list_is_an_error() {
        let stuck = |_| ready(Ok(ListPage::<Tag> { entries: Vec::new(), more: true }));
        assert!(block_on(list_all(stuck)).is_err());
        let failing = |request: PageRequest| match request.after {
            None => ready(Ok(page(&request))),
            Some(_) => ready(Err(RegistryError::internal("away"))),
        };
        assert!(block_on(list_all(failing)).is_err());
    }
}
