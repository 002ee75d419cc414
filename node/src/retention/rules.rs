//! The rules that keep images. They are pure functions of when these were pushed and pulled.
//!
//! The metadata may not know that: pull statistics begin with the first release that counts pulls,
//! and a rebuild loses them. An unknown time is taken for the latest that it can be. So an image
//! that stays with complete statistics also stays without them.

use std::time::Duration;

use zot_config::storage::{KeepPeriod, KeepTags, KeepUntagged};
use zot_maintenance::{KnownTimes, RetentionDecision};
use zot_storage::ImageTimes;

/// Rules for images. One is enough to keep an image.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeepRules {
    /// Keeps this many of those pulled last; zero if there is no such rule.
    pub(super) pulled_count: usize,
    /// Keeps this many of those pushed last; zero if there is no such rule.
    pub(super) pushed_count: usize,
    /// Keeps what was pulled or pushed within this time.
    pub(super) pulled_within: Option<Duration>,
    /// Keeps what was pushed within this time.
    pub(super) pushed_within: Option<Duration>,
}

impl From<&KeepTags> for KeepRules {
    fn from(entry: &KeepTags) -> Self {
        Self {
            pulled_count: entry.most_recently_pulled_count as usize,
            pushed_count: entry.most_recently_pushed_count as usize,
            pulled_within: entry.pulled_within.map(KeepPeriod::duration),
            pushed_within: entry.pushed_within.map(KeepPeriod::duration),
        }
    }
}

impl From<&KeepUntagged> for KeepRules {
    fn from(section: &KeepUntagged) -> Self {
        Self {
            pulled_count: section.most_recently_pulled_count as usize,
            pushed_count: section.most_recently_pushed_count as usize,
            pulled_within: section.pulled_within.map(KeepPeriod::duration),
            pushed_within: section.pushed_within.map(KeepPeriod::duration),
        }
    }
}

impl KeepRules {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Writes the rules down. Each release has to write equal rules in the same way, because stores
    /// have their digest. A further rule may only add to the text if it is set.
    pub(super) fn text(&self) -> String {
        let Self { pulled_count, pushed_count, pulled_within, pushed_within } = self;
        let [pulled, pushed] = [pulled_within, pushed_within]
            .map(|within| within.map_or_else(String::new, |within| within.as_millis().to_string()));
        format!("{pulled_count} {pushed_count} {pulled} {pushed}")
    }

    /// Decides about images, in their order. Without rules, all stay.
    pub(super) fn judge(
        &self,
        images: &[&ImageTimes],
        known: &KnownTimes,
        unmet: &str,
    ) -> Vec<RetentionDecision> {
        if self.is_empty() {
            return vec![RetentionDecision::kept("retained by patterns policy"); images.len()];
        }
        let pulled = later(
            images
                .iter()
                .enumerate()
                .map(|(place, image)| last_pull(place, image, &known.for_image(image)))
                .collect(),
        );
        let pushed = later(
            images
                .iter()
                .enumerate()
                .map(|(place, image)| last_push(place, image, &known.for_image(image)))
                .collect(),
        );
        let judged = images.iter().zip(pulled.into_iter().zip(pushed));
        let rules = judged.map(|(image, (pulled, pushed))| {
            self.keeping(image, &known.for_image(image), pulled, pushed)
        });
        rules
            .map(|rule| {
                rule.map_or_else(
                    || RetentionDecision::removed(unmet),
                    |(rule, unknown)| {
                        let note = unknown.map(|time| format!(" ({time} time unknown)"));
                        let note = note.unwrap_or_default();
                        RetentionDecision::kept(format!("retained by {rule} policy{note}"))
                    },
                )
            })
            .collect()
    }

    /// Returns the first rule that keeps an image, with its value, and the time that it had to
    /// assume, if any. `pulled` and `pushed` are the numbers of images that were pulled and pushed later.
    fn keeping(
        &self,
        image: &ImageTimes,
        known: &KnownTimes,
        pulled: usize,
        pushed: usize,
    ) -> Option<(String, Option<&'static str>)> {
        let Self { pulled_count, pushed_count, pulled_within, pushed_within } = *self;
        let unknown_pull = (!last_pull(0, image, known).is_known).then_some("pull");
        let unknown_push = (!last_push(0, image, known).is_known).then_some("push");
        let last_push = image.pushed_unix_ms.max(known.tags_since_unix_ms);
        let last_use =
            image.pulled_unix_ms.unwrap_or_default().max(last_push).max(known.pulls_since_unix_ms);
        let is_within = |time: u64, within: Duration| {
            u128::from(known.now_unix_ms.saturating_sub(time)) < within.as_millis()
        };
        if pulled < pulled_count {
            return Some((format!("mostRecentlyPulledCount:{pulled_count}"), unknown_pull));
        }
        if pushed < pushed_count {
            return Some((format!("mostRecentlyPushedCount:{pushed_count}"), unknown_push));
        }
        if let Some(within) = pulled_within.filter(|within| is_within(last_use, *within)) {
            let recorded = image.pulled_unix_ms.unwrap_or_default().max(image.pushed_unix_ms);
            let unknown = unknown_pull.or(unknown_push).filter(|_| !is_within(recorded, within));
            return Some((format!("pulledWithin:{}", within.as_nanos()), unknown));
        }
        let within = pushed_within.filter(|within| is_within(last_push, *within));
        within.map(|within| {
            let unknown = unknown_push.filter(|_| !is_within(image.pushed_unix_ms, within));
            (format!("pushedWithin:{}", within.as_nanos()), unknown)
        })
    }
}

/// When an image was used last. Of those never pulled, the one that was pushed later counts as
/// later. The place in the list decides the rest, so that each run decides the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastUse {
    order: (u64, u64, usize),
    /// Whether that is known. If not, it is the latest time that it can be.
    is_known: bool,
}

fn last_pull(place: usize, image: &ImageTimes, known: &KnownTimes) -> LastUse {
    let since = known.pulls_since_unix_ms;
    match image.pulled_unix_ms {
        Some(pulled) if pulled >= since => LastUse { order: (pulled, 0, place), is_known: true },
        // It was never pulled.
        None if image.pushed_unix_ms >= since => {
            LastUse { order: (0, image.pushed_unix_ms, place), is_known: true }
        }
        _ => LastUse { order: (since, u64::MAX, usize::MAX), is_known: false },
    }
}

fn last_push(place: usize, image: &ImageTimes, known: &KnownTimes) -> LastUse {
    let (pushed, since) = (image.pushed_unix_ms, known.tags_since_unix_ms);
    if pushed >= since {
        LastUse { order: (pushed, 0, place), is_known: true }
    } else {
        LastUse { order: (since, u64::MAX, usize::MAX), is_known: false }
    }
}

/// Returns for each image the number of others that were certainly used later.
fn later(uses: Vec<LastUse>) -> Vec<usize> {
    let mut known: Vec<_> =
        uses.iter().filter(|last| last.is_known).map(|last| last.order).collect();
    known.sort_unstable();
    uses.iter()
        .map(|last| known.len() - known.partition_point(|other| *other <= last.order))
        .collect()
}
