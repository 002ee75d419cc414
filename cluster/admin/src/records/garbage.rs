//! The results of garbage collection, retention and scrub.

use serde::{Deserialize, Serialize};

records! {
    /// The scheduled garbage collection of a node since its start. Times are milliseconds since the
    /// Unix epoch.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct CollectionStatus {
        /// The node; nothing outside a cluster.
        pub node: Option<String>,
        /// Whether a run is in progress.
        pub is_running: bool,
        /// When the last run ended.
        pub ended_unix_ms: Option<u64>,
        /// What it did, unless it failed.
        pub result: Option<String>,
        /// Why it failed.
        pub failure: Option<String>,
        /// When the next run begins.
        pub next_unix_ms: Option<u64>,
    }

    /// The garbage that was collected in a repository.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct CollectedRepository {
        /// The repository.
        pub repository: String,
        /// Removed manifests.
        pub manifests: usize,
        /// Removed blobs.
        pub blobs: usize,
        /// Freed bytes.
        pub bytes: u64,
    }

    /// Content that garbage collection removes from a repository.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct PlannedContent {
        /// The repository.
        pub repository: String,
        /// The content.
        pub digest: String,
        /// `manifest` or `blob`.
        pub kind: String,
        /// Why it goes, for people.
        pub reason: String,
        /// The time from which it may be removed, in milliseconds since the Unix epoch.
        pub due_unix_ms: u64,
        /// The bytes that become free. A blob that several repositories have counts where it goes last,
        /// and not at all if one of them keeps it.
        pub bytes: u64,
    }

    /// The decision about a tag, or about a manifest without tags.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct DecidedTag {
        /// The repository.
        pub repository: String,
        /// The tag; nothing for a manifest without tags.
        pub tag: Option<String>,
        /// The manifest.
        pub digest: String,
        /// Whether it stays.
        pub keeps: bool,
        /// The rule that decided, in zot's words.
        pub reason: String,
        /// When it was pushed, in milliseconds since the Unix epoch.
        pub pushed_unix_ms: u64,
        /// When it was pulled last; nothing if no pull was counted.
        pub pulled_unix_ms: Option<u64>,
        /// The bytes that become free if it goes. A layer of several tags that go counts for the last
        /// of them.
        pub bytes: u64,
        /// The time until which it stays all the same, in milliseconds since the Unix epoch, because
        /// the rules may have a mistake. The end of the year 9999 if they have a known fault.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub held_until_unix_ms: Option<u64>,
    }

    /// A repository from which the next run of retention removes what it was held for.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct ConfirmedRetention {
        /// The repository.
        pub repository: String,
        /// The tags that go.
        pub tags: usize,
        /// All tags.
        pub all_tags: usize,
        /// The untagged images that go.
        pub untagged: usize,
    }

    /// An image after a check, with zot's names.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub struct CheckedImage {
        /// The repository.
        pub image_name: String,
        /// The tag, or the manifest's digest if it has none.
        pub tag: String,
        /// `ok`, `affected`, or `unreadable` if it is unknown whether the image is damaged.
        pub status: String,
        /// The blob or manifest that is damaged or could not be read, as the digest's value without its
        /// algorithm; empty if there is none.
        pub affected_blob: String,
        /// The damage, or the reason why the content could not be read; empty if there is none.
        pub error: String,
    }
}
