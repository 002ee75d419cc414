//! The content of a report.

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use serde_json::{Value, json};
use zot_oci::Digest;

use crate::report::given;

/// The names of workloads, by reference and by the digest that runs.
#[derive(Debug, Default)]
pub(super) struct UsedImages(BTreeMap<(String, Option<Digest>), BTreeSet<String>>);

impl UsedImages {
    /// Adds a use. The workload's name may be empty.
    pub(super) fn add(&mut self, reference: &str, digest: Option<Digest>, workload: &str) {
        // An entry with a digest also protects the reference, so the workload's template needs none.
        if digest.is_some()
            && let Entry::Occupied(mut template) = self.0.entry((reference.to_owned(), None))
            && template.get_mut().remove(workload)
            && template.get().is_empty()
        {
            template.remove();
        }
        let workloads = self.0.entry((reference.to_owned(), digest)).or_default();
        workloads.extend((!workload.is_empty()).then(|| workload.to_owned()));
    }

    /// The entries of the request's `images`.
    pub(super) fn to_json(&self) -> Vec<Value> {
        let images = self.0.iter().map(|((reference, digest), workloads)| {
            given([
                ("reference", json!(reference)),
                ("digest", json!(digest)),
                ("workloads", json!(workloads)),
            ])
        });
        images.collect()
    }
}
