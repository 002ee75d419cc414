//! The results of `zot doctor`. Times are milliseconds since the Unix epoch.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zot_cluster::NodeId;

use crate::schema::JsonSchema;

records! {
    /// The health of a registry.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub struct HealthDiagnosis {
        /// The problems, then the warnings.
        pub findings: Vec<HealthFinding>,
        /// The processes that could be examined.
        pub processes: Vec<ProcessReport>,
        /// The configuration without its secrets. Only a bundle has it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub configuration: Option<Value>,
    }

    /// Something that an operator should look at.
    #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
    pub struct HealthFinding {
        /// The check that made it, such as `certificate`. These names do not change.
        pub check: String,
        /// How bad it is.
        pub severity: FindingSeverity,
        /// The node, store, setting or other thing that it is about; empty for the whole registry.
        pub subject: String,
        /// The processes that report it; none if it comes from comparing them.
        pub processes: Vec<String>,
        /// What is wrong.
        pub cause: String,
        /// What follows from it.
        pub consequence: String,
        /// What to do.
        pub next_step: String,
    }

    /// A gateway or a node, as it describes itself.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub struct ProcessReport {
        /// Its name in findings.
        pub name: String,
        /// `gateway`, `node` or `all-in-one`.
        pub role: String,
        /// The name of its host.
        pub host: String,
        /// Its process ID.
        pub pid: u64,
        /// When it started.
        pub started_unix_ms: u64,
        /// Its version and commit.
        pub version: String,
        /// The time on its clock.
        pub unix_ms: u64,
        /// How far its clock is at least ahead of the one that examined it.
        pub clock_ahead_ms: i64,
        /// The age of this report. Nodes pass on the last one of each gateway.
        pub age_ms: u64,
        /// A digest of each section that it applies, and that all processes should have alike.
        pub sections: BTreeMap<String, String>,
        /// When the certificates that it uses expire, by their settings.
        pub certificates: BTreeMap<String, u64>,
        /// Its stores.
        pub stores: Vec<StoreReport>,
        /// When the last backup of its stores was completed, if one is known.
        pub last_backup_unix_ms: Option<u64>,
        /// The nodes that have announced their stop lately, and have not started since.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub stopped_nodes: Vec<NodeId>,
        /// What it can judge by itself. A diagnosis moves these to its own findings.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub findings: Vec<HealthFinding>,
    }

    /// A store, as a process uses it.
    #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
    pub struct StoreReport {
        /// Its directory, or its bucket and prefix.
        pub place: String,
        /// The `host:port` of the bucket's service, unless it follows from the region.
        pub bucket_service: Option<String>,
        /// The database server that the process is connected to.
        pub database_server: Option<String>,
        /// With a database: `sole-writer`, `unconfirmed` or `conflict`.
        pub guard: Option<String>,
    }
}

/// How bad a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FindingSeverity {
    /// The registry is not healthy, or that is unknown.
    Problem,
    /// The registry works, but something needs attention or is still changing.
    Warning,
}

impl FindingSeverity {
    /// Its name in JSON, text and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Problem => "problem",
            Self::Warning => "warning",
        }
    }
}

impl JsonSchema for FindingSeverity {
    fn schema() -> Value {
        json!({ "enum": ["problem", "warning"] })
    }
}

impl HealthFinding {
    /// Whether it is a problem, and not only a warning.
    pub fn is_problem(&self) -> bool {
        self.severity == FindingSeverity::Problem
    }
}

impl ProcessReport {
    /// Adds findings of one kind. Of thousands, such as one for each project, it only counts most.
    pub fn add_findings(&mut self, mut findings: Vec<HealthFinding>) {
        const LISTED_MAX: usize = 20;
        findings.sort_by_key(|finding| finding.severity);
        let others = findings.len().saturating_sub(LISTED_MAX);
        findings.truncate(LISTED_MAX + 1);
        if let Some(last) = findings.get_mut(LISTED_MAX).filter(|_| others > 1) {
            last.cause += &format!(" (and {} more like it)", others - 1);
        }
        self.findings.extend(findings);
    }

    /// Compares its clock with that of a process which requested and received it at these times.
    pub fn compare_clock(&mut self, requested_unix_ms: u64, received_unix_ms: u64) {
        let nearest = self.unix_ms.min(received_unix_ms).max(requested_unix_ms);
        self.clock_ahead_ms = self.unix_ms.wrapping_sub(nearest).cast_signed();
    }
}
