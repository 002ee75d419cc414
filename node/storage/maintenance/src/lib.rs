//! Maintenance of a store: removes what nothing needs any more, and finds damaged content.
//!
//! | type | does |
//! |---|---|
//! | [`Retention`] | removes tags and untagged manifests that the policy of a repository does not keep |
//! | [`CacheEviction`] | removes images that were copied from upstreams, if they take too much space |
//! | [`GarbageCollector`] | removes content that no tag needs any more |
//! | [`Sweeper`] | finds content that garbage collection has missed, and removes old operations |
//! | [`BytesReaper`] | removes bytes that no row refers to |
//! | [`CollectionHold`] | keeps the others from removing content while a backup copies it |
//! | [`Scrubber`] | finds and repairs damaged content |
//!
//! Ports list and delete; they decide nothing. Cleanup runs in the background, in several processes
//! at once, and any of them may pause at any point and continue much later. So two rules hold for
//! everything here:
//!
//! - *A missing row is no reason to remove bytes*: a push stores bytes first and commits their rows
//!   later. Bytes are condemned first, see `reaper/condemned.rs`.
//! - *Each decision is a conditional commit*. A process that another one has overtaken loses the
//!   commit and removes nothing.

mod collect;
mod eviction;
mod garbage;
mod hold;
mod reaper;
mod retention;
mod rules;
mod scrub;
mod sweep;
mod tag_removal;
mod usage;

pub use collect::{GarbageCollectionPlan, GarbageCollector, PlannedRemoval, RemovalReason};
pub use eviction::{CacheEviction, TrimmedCopies};
pub use garbage::{GarbageCollectionResult, UntaggedRules};
pub use hold::CollectionHold;
pub use reaper::{BytesReaper, UnreferencedBytes};
pub use retention::{Retention, RetentionHold, RetentionResult, rules_id};
pub use rules::{KnownTimes, RetentionDecision, RetentionRules, RulesInForce, TagDecision};
pub use scrub::{
    ContentDamage, ContentPresence, ImageHealth, ScrubResult, ScrubbedImage, Scrubber,
};
pub use sweep::{SweepResult, Sweeper};
pub use usage::{ImageUsage, ProposedRemoval, UsedManifests};
