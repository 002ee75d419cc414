//! The content of a report.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use zot_oci::Digest;

use crate::report::given;

/// A workload. Outside of Kubernetes, any part may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WorkloadName {
    pub(super) namespace: String,
    pub(super) kind: String,
    pub(super) name: String,
}

/// The containers of each workload, by reference and by the digest that runs.
#[derive(Debug, Default)]
pub(super) struct UsedImages(BTreeMap<(String, Option<Digest>), BTreeMap<WorkloadName, u32>>);

impl UsedImages {
    pub(super) fn add(
        &mut self,
        reference: &str,
        digest: Option<Digest>,
        workload: &WorkloadName,
        containers: u32,
    ) {
        let workloads = self.0.entry((reference.to_owned(), digest)).or_default();
        let count = workloads.entry(workload.clone()).or_default();
        *count = count.saturating_add(containers);
    }

    /// The entries of the request's `images`.
    pub(super) fn to_json(&self) -> Vec<Value> {
        let images = self.0.iter().map(|((reference, digest), workloads)| {
            let workloads = workloads.iter().map(|(WorkloadName { namespace, kind, name }, count)| {
                json!({ "namespace": namespace, "kind": kind, "name": name, "containers": count })
            });
            given([
                ("reference", json!(reference)),
                ("digest", json!(digest)),
                ("workloads", workloads.collect()),
            ])
        });
        images.collect()
    }
}
