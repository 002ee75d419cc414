//! The results of the pull-through cache and scheduled sync.

use serde::{Deserialize, Serialize};

records! {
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
}
