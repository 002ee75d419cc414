//! Writes acknowledged pushes again that the database lost before an image layout had them.

use std::collections::BTreeMap;

use zot_oci::{Descriptor, RepositoryName};
use zot_ports::layouts::{LayoutChange, LayoutContent};

use super::{
    LayoutImporter, TakenOver,
    merge::{LayoutMergePlan, RecordedContent, tag},
    newer::{IndexAge, RemovalTraces, lacking},
};
use crate::{
    Result,
    tables::{RepositoryTable, rows::RepositoryRow},
};

/// The image of an acknowledged push.
#[derive(Debug, Clone)]
pub(crate) struct JournaledImage {
    /// Its entries in an `index.json`: one for each tag, or one without a tag.
    pub(crate) entries: Vec<Descriptor>,
    /// The manifest and its blobs.
    pub(crate) contents: Vec<LayoutContent>,
    /// A time shortly before the push was committed.
    pub(crate) pushed_unix_ms: u64,
}

impl LayoutImporter {
    /// Adds images to the layout and to the rows, the oldest first, unless clients have deleted or
    /// replaced them since. Also returns how many of their parts are missing in the store.
    pub(crate) async fn replay(
        &self,
        name: &RepositoryName,
        images: &[JournaledImage],
    ) -> Result<(TakenOver, usize)> {
        let entries: Vec<Descriptor> =
            images.iter().flat_map(|image| image.entries.clone()).collect();
        let held = RecordedContent::read(self.content.metadata.as_ref(), name).await?;
        let traces =
            RemovalTraces::read(self.content.metadata.as_ref(), name, &entries, &held).await?;
        // For the other tags, the push time decides. Their history may have one of these pushes only
        // because it was rescued to an index that is older than the rows.
        let traces = traces.of_deleted_tags(&held);
        let (mut plan, mut past) = (LayoutMergePlan::default(), BTreeMap::new());
        let mut manifests = BTreeMap::new();
        for image in images {
            let age = IndexAge { as_of_unix_ms: image.pushed_unix_ms, is_known: false };
            let lacked = lacking(&image.entries, &held, &traces, age);
            if !lacked.manifests.is_empty() {
                let contents = image.contents.iter().cloned().map(LayoutChange::Add).collect();
                self.layouts.apply(name, contents).await?;
            }
            manifests.extend(lacked.manifests.into_iter().map(|entry| (entry.digest, entry)));
            past.extend(lacked.past.into_iter().map(|value| (value.tag.clone(), value)));
            // A later push prevails, also if the rows have it already.
            for pushed in image.entries.iter().filter_map(tag) {
                plan.tags.remove(&pushed);
            }
            plan.tags.extend(lacked.tags);
        }
        if manifests.is_empty() && plan.tags.is_empty() {
            return Ok((TakenOver::default(), 0));
        }
        let retagged = plan.tags.values().filter(|digest| !manifests.contains_key(digest));
        let newer = manifests.len() + retagged.count();
        (plan.unshown, plan.manifests) = manifests.into_iter().unzip();
        plan.past = past.into_values().collect();
        let created_unix_ms = images.first().map_or(0, |image| image.pushed_unix_ms);
        let home =
            RepositoryTable::key(name).create(&RepositoryRow { created_unix_ms, index: None });
        // A conflict means that the repository exists.
        self.content.metadata.apply([home]).await?;
        let applied = self.apply(name, plan, &held, 0, Some(self.content.blobs.as_ref())).await?;
        let newer = if applied.changed_rows() { newer } else { 0 };
        Ok((TakenOver { any: true, newer }, applied.damaged))
    }
}
