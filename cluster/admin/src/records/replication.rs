//! The status of replication.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zot_cluster::ReplicationActivity;

use crate::schema::JsonSchema;

records! {
    /// The replication with a site or a target, as one process sees it. Times are milliseconds since
    /// the Unix epoch.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub struct PeerStatus {
        /// Its name.
        pub name: String,
        /// `both`, `send` or `receive` for a site, and `target` for a target.
        pub direction: String,
        /// Why it cannot be reached or compared with.
        pub failure: Option<String>,
        /// The repositories that match its patterns, here or at a site that sends to this one; nothing
        /// if they were not listed.
        pub matching_repositories: Option<u64>,
        /// A likely mistake in the configuration.
        pub warning: Option<String>,
        /// The changes of tags and manifests that it has not taken yet.
        pub waiting: u64,
        /// When the first of them was made.
        pub waiting_since_unix_ms: Option<u64>,
        /// When all repositories were last compared.
        pub compared_unix_ms: Option<u64>,
        /// How far its clock is ahead of this machine's.
        pub clock_ahead_ms: Option<i64>,
        /// Its changes since the start that replaced changes which it had not seen.
        pub conflicts: u64,
        /// The last of them in words.
        pub last_conflict: Option<String>,
        /// The repositories, by name. Each has a line of its own in the response to a command.
        #[serde(skip)]
        pub repositories: Vec<RepositoryStatus>,
    }

    /// The replication of one repository with a site or a target.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase")]
    pub struct RepositoryStatus {
        /// Its name.
        pub name: String,
        /// Its changes that the peer has not taken yet.
        pub waiting: u64,
        /// When the first of them was made.
        pub waiting_since_unix_ms: Option<u64>,
        /// When the peer last had all of its changes.
        pub sent_unix_ms: Option<u64>,
        /// When changes of the other site were last taken.
        pub received_unix_ms: Option<u64>,
        /// Why changes fail.
        pub failure: Option<String>,
    }
}

/// A row of the status: a site or a target, or one of its repositories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum ReplicationLine {
    /// A site or a target, with the sums of its repositories.
    Site(PeerStatus),
    /// A repository.
    Repository {
        /// The name of the site or target.
        site: String,
        /// Its state.
        #[serde(flatten)]
        status: RepositoryStatus,
    },
}

impl JsonSchema for ReplicationLine {
    fn schema() -> Value {
        let mut site = PeerStatus::schema();
        site["properties"]["kind"] = json!({ "const": "site" });
        let mut repository = RepositoryStatus::schema();
        repository["properties"]["kind"] = json!({ "const": "repository" });
        repository["properties"]["site"] = String::schema();
        json!({ "anyOf": [site, repository] })
    }
}

impl PeerStatus {
    /// Returns why it cannot be reached, or else the failure of a repository.
    pub fn first_failure(&self) -> Option<String> {
        let of = |it: &RepositoryStatus| Some(format!("{}: {}", it.name, it.failure.as_ref()?));
        self.failure.clone().or_else(|| self.repositories.iter().find_map(of))
    }
}

impl From<PeerStatus> for ReplicationActivity {
    fn from(status: PeerStatus) -> Self {
        Self {
            failure: status.first_failure().unwrap_or_default(),
            name: status.name,
            direction: status.direction,
            waiting: status.waiting,
            waiting_since_unix_ms: status.waiting_since_unix_ms.unwrap_or_default(),
            compared_unix_ms: status.compared_unix_ms.unwrap_or_default(),
            conflicts: status.conflicts,
            last_conflict: status.last_conflict.unwrap_or_default(),
        }
    }
}
