//! The images that wait for a scan.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use zot_oci::{Digest, RepositoryName};
use zot_timing::milliseconds;

/// How long an image counts as new after its push.
const NEW_FOR: Duration = Duration::from_secs(60);

/// The place of an image in the queue: the newest push first.
type QueuePlace = (Reverse<u64>, RepositoryName, Digest);

/// An image that waits for a scan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WaitingImage {
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    /// Empty if it has none.
    pub(super) tag: String,
    pub(super) pushed_unix_ms: u64,
    /// Whether one of its tags names a release.
    pub(super) is_release: bool,
}

impl WaitingImage {
    /// Its tag, or else its digest.
    pub(super) fn reference(&self) -> String {
        if self.tag.is_empty() { self.digest.to_string() } else { self.tag.clone() }
    }

    /// Its name as clients pull it.
    pub(super) fn name(&self) -> String {
        let separator = if self.tag.is_empty() { '@' } else { ':' };
        format!("{}{separator}{}", self.repository, self.reference())
    }
}

/// Images in the order in which people want to know about them: what was pushed a moment ago, then
/// releases, then the builds of branches.
#[derive(Debug, Default)]
pub(super) struct WaitingImages {
    releases: BTreeMap<QueuePlace, String>,
    others: BTreeMap<QueuePlace, String>,
    /// Whether the last one was new. Constant pushes must not keep releases waiting.
    was_new: bool,
}

impl WaitingImages {
    /// Adds an image.
    pub(super) fn add(&mut self, image: WaitingImage) {
        let WaitingImage { repository, digest, tag, pushed_unix_ms, is_release } = image;
        let list = if is_release { &mut self.releases } else { &mut self.others };
        list.insert((Reverse(pushed_unix_ms), repository, digest), tag);
    }

    /// The number of images.
    pub(super) fn count(&self) -> usize {
        self.releases.len() + self.others.len()
    }

    /// Whether the next image was pushed a moment ago.
    pub(super) fn is_new_next(&self, now_unix_ms: u64) -> bool {
        let newest = [&self.releases, &self.others]
            .into_iter()
            .filter_map(|list| list.first_key_value().map(|((Reverse(pushed), ..), _)| *pushed));
        let new_for = milliseconds(NEW_FOR);
        !self.was_new && newest.max().is_some_and(|pushed| now_unix_ms < pushed + new_for)
    }

    /// Removes the next image.
    pub(super) fn take(&mut self, now_unix_ms: u64) -> Option<WaitingImage> {
        self.was_new = self.is_new_next(now_unix_ms);
        let pushed = |list: &BTreeMap<QueuePlace, String>| {
            list.first_key_value().map(|((Reverse(pushed), ..), _)| *pushed)
        };
        let is_release = !self.releases.is_empty()
            && (!self.was_new || pushed(&self.releases) >= pushed(&self.others));
        let list = if is_release { &mut self.releases } else { &mut self.others };
        let ((Reverse(pushed_unix_ms), repository, digest), tag) = list.pop_first()?;
        Some(WaitingImage { repository, digest, tag, pushed_unix_ms, is_release })
    }

    /// Removes the images of a repository, and returns them.
    pub(super) fn forget(&mut self, name: &RepositoryName) -> Vec<(Digest, u64)> {
        let mut forgotten = Vec::new();
        for list in [&mut self.releases, &mut self.others] {
            list.retain(|(Reverse(pushed), repository, digest), _| {
                let stays = repository != name;
                forgotten.extend((!stays).then_some((*digest, *pushed)));
                stays
            });
        }
        forgotten
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_images_come_first_then_releases_then_builds() {
        let mut waiting = WaitingImages::default();
        let mut add = |tag: &str, pushed_unix_ms: u64, is_release: bool| {
            waiting.add(WaitingImage {
                repository: "app".parse().unwrap(),
                digest: Digest::sha256(tag.as_bytes()),
                tag: tag.to_owned(),
                pushed_unix_ms,
                is_release,
            });
        };
        for number in 0..5 {
            add(&format!("main-{number}"), 1000 + number, false);
        }
        add("v1", 10, true);
        add("v2", 20, true);
        let now = 1_000_000;
        add("pr-1", now - 2, false);
        add("pr-2", now - 1, false);
        let order: Vec<String> =
            std::iter::from_fn(|| waiting.take(now).map(|image| image.tag)).collect();
        let expected =
            ["pr-2", "v2", "pr-1", "v1", "main-4", "main-3", "main-2", "main-1", "main-0"];
        assert_eq!(order, expected, "constant pushes take turns with releases");
    }
}
