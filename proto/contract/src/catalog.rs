//! Result pages, for the role [`Catalog`](crate::Catalog) and other lists.

use std::sync::Arc;

use zot_oci::Descriptor;

/// The most entries on a result page, even if the request asks for more.
pub const PAGE_ENTRIES_MAX: usize = 10_000;

/// The largest page of referrers as JSON, in bytes. Only a result page with a single large entry
/// may exceed it. An index with such a page stays within the 4 MiB that clients read of a manifest.
pub const REFERRERS_BYTES_MAX: usize = (4 << 20) - 1024;

/// The part of a list that a request asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PageRequest<T = Arc<str>> {
    /// The result page starts after this entry, which need not exist.
    pub after: Option<T>,
    /// The most entries on the result page; at most [`PAGE_ENTRIES_MAX`].
    pub entries_max: usize,
    /// Whether [`Images::list_images`](crate::Images::list_images) lists manifests instead of tags.
    /// Other lists ignore it.
    pub by_digest: bool,
}

impl<T> PageRequest<T> {
    /// Requests the first `entries_max` entries.
    pub fn first(entries_max: usize) -> Self {
        Self { after: None, entries_max, by_digest: false }
    }
}

impl PageRequest {
    /// Requests the `entries_max` entries after `entry`.
    pub fn after(entry: &str, entries_max: usize) -> Self {
        Self { after: Some(entry.into()), ..Self::first(entries_max) }
    }
}

/// A part of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListPage<T> {
    /// The entries, in order.
    pub entries: Vec<T>,
    /// Whether more follow the last entry.
    pub more: bool,
}

/// A result page of referrers that is being filled.
#[derive(Debug)]
pub struct ReferrersPage {
    page: ListPage<Descriptor>,
    entries_max: usize,
    bytes: usize,
}

impl ReferrersPage {
    /// Creates a result page with room for `entries_max` entries.
    pub fn new(entries_max: usize) -> Self {
        Self {
            page: ListPage { entries: Vec::new(), more: false },
            entries_max: entries_max.min(PAGE_ENTRIES_MAX),
            bytes: 0,
        }
    }

    /// Adds the next entry if there is room for it. Returns false if there is none: the result page
    /// is complete then, and more entries follow.
    pub fn take(&mut self, entry: Descriptor) -> bool {
        // The comma before the entry counts too.
        let bytes = self.bytes + entry.json_bytes() + 1;
        let alone = self.page.entries.is_empty();
        let room =
            self.page.entries.len() < self.entries_max && (alone || bytes <= REFERRERS_BYTES_MAX);
        if room {
            self.bytes = bytes;
            self.page.entries.push(entry);
        }
        self.page.more |= !room;
        room
    }

    /// Returns the finished page.
    pub fn done(self) -> ListPage<Descriptor> {
        self.page
    }
}
