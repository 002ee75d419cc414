//! The row of a source.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zot_ports::{Error, Result, metadata::RawValue};

/// Stored as JSON, also in backups.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct UseSourceRow {
    pub(crate) reporter: String,
    pub(crate) login_groups: Option<String>,
    #[serde(default)]
    pub(crate) rules_digest: u64,
    #[serde(default)]
    pub(crate) configured_rules: u32,
    /// The patterns of each rule as JSON, the exceptions last.
    pub(crate) scope: String,
    /// The epoch in which the listing of its last complete report began.
    pub(crate) listed_epoch: u64,
    /// The epoch for its next report, if that has no ticket.
    pub(crate) next_epoch: u64,
    /// The epoch of each valid ticket.
    pub(crate) tickets: BTreeMap<u64, u64>,
    /// The only attempt that may write its rows.
    pub(crate) attempt: u64,
    pub(crate) created_unix_ms: u64,
    pub(crate) reported_unix_ms: Option<u64>,
    /// A removed source has no scope, and is hidden until the grace period of its images ends.
    pub(crate) removed_unix_ms: Option<u64>,
    /// Since when its account has no grant. It goes after the grace period, unless one comes back.
    pub(crate) revoked_unix_ms: Option<u64>,
    /// Whether it may have images outside its scope whose grace period has not begun.
    #[serde(default)]
    pub(crate) has_stray_images: bool,
    pub(crate) images: u64,
    pub(crate) workloads: u64,
    pub(crate) restored: u64,
    pub(crate) missing: u64,
    pub(crate) missing_images: Vec<String>,
}

impl UseSourceRow {
    /// Since when it is removed or revoked. Its name is free then.
    pub(crate) fn retired_unix_ms(&self) -> Option<u64> {
        self.removed_unix_ms.or(self.revoked_unix_ms)
    }

    /// Changes the scope, which stops the report in progress. Earlier reports say nothing of the
    /// repositories that are new to it.
    pub(crate) fn set_scope(&mut self, scope: &str) {
        scope.clone_into(&mut self.scope);
        (self.listed_epoch, self.attempt, self.has_stray_images) = (0, crate::random_id(), true);
    }

    pub(crate) fn decode(value: &RawValue) -> Result<Self> {
        serde_json::from_slice(&value.0).map_err(|error| Error::damaged("row of a source", error))
    }

    pub(crate) fn encode(&self) -> RawValue {
        RawValue(serde_json::json!(self).to_string().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_readable() {
        let stored = r#"{"reporter":"r","scope":"[[\"a/**\",\"a/b\"]]","listedEpoch":3,"nextEpoch":4,"tickets":{"7":5},"attempt":6,
            "createdUnixMs":7,"reportedUnixMs":8,"images":1,"workloads":2,"restored":0,"missing":1,"missingImages":["a/c:v1"]}"#;
        let row = UseSourceRow::decode(&RawValue(stored.into())).unwrap();
        assert_eq!((row.listed_epoch, row.tickets[&7], row.reported_unix_ms), (3, 5, Some(8)));
        assert_eq!(crate::scope::decode(&row.scope).unwrap()[0].except, ["a/b"]);
    }
}
