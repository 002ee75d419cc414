//! Writes the pushes in the journal to the image layouts without the rows, which are gone: a rebuild
//! then finds them.
//!
//! A rescue only adds to an index, and leaves its time as it is. If the rows come back, they explain
//! every entry as they would have before. The pushes stay in the journal for a replay.

use std::time::Duration;

use tokio::time::timeout;
use zot_oci::RepositoryName;
use zot_ports::layouts::{LayoutChange, LayoutStore};
use zot_runtime::telemetry::chain;

use super::{JournaledPush, JournaledPushState, PushJournal};
use crate::{
    Error, Result,
    format::complete_version,
    image_layouts::{
        index::{FoundIndex, LayoutIndex, REFERENCE_NAME},
        projection::Projector,
    },
};

/// How long the database may take to show that it has its rows.
const CHECKED_WITHIN: Duration = Duration::from_secs(1);

/// Pushes of one repository with their numbers, the oldest first.
type NumberedPushes = Vec<(u64, JournaledPush)>;

impl PushJournal {
    /// Returns the acknowledged pushes that may be nowhere else.
    fn unrescued(&self) -> Vec<(RepositoryName, NumberedPushes)> {
        let journal = self.0.lock();
        let all = journal.pushes.iter().filter_map(|(name, pushes)| {
            let due = pushes.iter().filter(|(_, push)| {
                push.needs_rescue && push.state != JournaledPushState::Committing
            });
            let due: NumberedPushes = due.map(|(number, push)| (*number, push.clone())).collect();
            (!due.is_empty()).then(|| (name.clone(), due))
        });
        all.collect()
    }

    fn note_rescued(&self, name: &RepositoryName, rescued: &[(u64, JournaledPush)]) {
        let mut journal = self.0.lock();
        let Some(pushes) = journal.pushes.get_mut(name) else { return };
        for (number, _) in rescued {
            if let Some(push) = pushes.get_mut(number) {
                push.needs_rescue = false;
            }
        }
    }
}

impl Projector {
    /// Rescues the pushes in the journal if the rows are gone. A database that does not respond usually
    /// comes back with them, so that is a reason only for a process that `is_stopping`.
    pub(crate) async fn rescue_pushes(&self, is_stopping: bool) {
        let Some(layouts) = self.rescue_layouts.get() else { return };
        let unrescued = self.journal.unrescued();
        if unrescued.is_empty() {
            return;
        }
        let checking = complete_version(self.content.metadata.as_ref());
        let event = match timeout(CHECKED_WITHIN, checking).await {
            Ok(Ok(Some(_))) => return,
            Err(_) | Ok(Err(Error::Unavailable { .. })) if !is_stopping => return,
            Err(_) | Ok(Err(Error::Unavailable { .. })) => {
                "the database does not respond, and this process stops"
            }
            Ok(Ok(None) | Err(_)) => {
                "the database lost acknowledged pushes, or refuses to read them"
            }
        };
        for (name, pushes) in unrescued {
            let images = references(&pushes);
            match add_to_layout(layouts.as_ref(), &name, &pushes).await {
                Ok(()) => {
                    self.journal.note_rescued(&name, &pushes);
                    tracing::warn!(repository = %name, images, "{event}: wrote the last pushes from memory to the image layout");
                }
                Err(error) => {
                    tracing::warn!(repository = %name, images, error = %chain(&error), "{event}: could not write the last pushes to the image layout. If they are missing later, push them again");
                }
            }
        }
    }
}

async fn add_to_layout(
    layouts: &dyn LayoutStore,
    name: &RepositoryName,
    pushes: &[(u64, JournaledPush)],
) -> Result<()> {
    let mut contents = Vec::new();
    for (_, push) in pushes {
        contents.extend(push.image.contents.iter().cloned().map(LayoutChange::Add));
    }
    layouts.apply(name, contents).await?;
    // Last, so that another process has little time to write an index that this one replaces.
    let found = layouts.index(name).await?;
    let found = found.map(|bytes| FoundIndex::decode(&bytes, name)).transpose()?;
    let as_of_unix_ms = found.as_ref().map_or(0, FoundIndex::as_of_unix_ms);
    let mut entries = Vec::new();
    for (_, push) in pushes {
        // Such an index lacks the push only if a client has deleted or replaced it.
        let is_covered = as_of_unix_ms > push.index_unix_ms.max(push.image.pushed_unix_ms);
        if !is_covered {
            entries.extend_from_slice(&push.image.entries);
        }
    }
    if entries.is_empty() {
        return Ok(());
    }
    let index = LayoutIndex::with_pushes(found, entries).encode()?;
    layouts.write_index(name, index).await
}

/// Returns the tags of some pushes, and the digests of those without one.
fn references(pushes: &[(u64, JournaledPush)]) -> String {
    let entries = pushes.iter().flat_map(|(_, push)| &push.image.entries);
    let names = entries.map(|entry| {
        entry.annotations.get(REFERENCE_NAME).cloned().unwrap_or_else(|| entry.digest.to_string())
    });
    names.collect::<Vec<_>>().join(", ")
}
