//! `http.weights`: the shares of tenants under overload.

use std::collections::BTreeMap;

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;

/// The highest weight. It bounds how many turns an ordinary tenant waits.
const WEIGHT_MAX: u32 = 100;

section! {
    /// The turns that tenants get under overload, for each turn of an ordinary tenant.
    pub struct TenantWeights {
        /// The weights of all robot accounts of a project together, by project name.
        "projects" => projects: BTreeMap<String, u32> = BTreeMap::new();
        /// The weights of users and single robot accounts, by login name.
        "users" => users: BTreeMap<String, u32> = BTreeMap::new();
    }
}

impl TenantWeights {
    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        for (key, weights) in [("projects", &self.projects), ("users", &self.users)] {
            for (name, _) in weights.iter().filter(|(_, it)| !(1..=WEIGHT_MAX).contains(*it)) {
                report
                    .problem(&path.key(key).entry(name), format!("must be from 1 to {WEIGHT_MAX}"));
            }
        }
    }
}
