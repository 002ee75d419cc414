//! How far the adoption of Distribution's storage is. A driver must not delete its files before they
//! are released.

use serde::{Deserialize, Serialize};

use super::{DistributionTree, NOTES};
use crate::{Error, Result};

const STATE: &str = "state.json";

/// The progress of an adoption.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AdoptionState {
    /// The number of the last pass that began.
    pub begun: u32,
    /// The number of the last pass that ended.
    pub ended: u32,
    /// The lineage of its rows.
    pub lineage: u64,
    /// The number of the last pass whose images are all in the image layouts.
    pub projected: u32,
    /// Whether a registry has served the images.
    pub is_served: bool,
    /// Whether garbage collection may remove the untagged images.
    pub are_untagged_released: bool,
    /// Whether the files may be removed.
    pub storage: TreeOwnership,
}

/// Whether the operator has given up the way back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TreeOwnership {
    /// Nothing of the tree may be removed.
    #[default]
    Kept,
    /// The tree is being removed, so it says nothing about images.
    Releasing,
    /// Only the bytes that rows refer to are left.
    Released,
}

impl AdoptionState {
    /// Reads the state; nothing if no adoption has begun.
    pub async fn read(tree: &dyn DistributionTree) -> Result<Option<Self>> {
        let Some(bytes) = tree.note(STATE).await? else { return Ok(None) };
        let state = serde_json::from_slice(&bytes);
        state.map(Some).map_err(|error| Error::damaged(format!("{NOTES}/{STATE}"), error))
    }

    /// Whether this registry may delete bytes of the tree.
    pub fn is_released(&self) -> bool {
        self.storage != TreeOwnership::Kept
    }

    /// Replaces the stored state.
    pub async fn write(&self, tree: &dyn DistributionTree) -> Result<()> {
        let bytes = serde_json::to_vec_pretty(self).map_err(Error::metadata("encode"))?;
        tree.set_notes(vec![(STATE.to_owned(), bytes.into())]).await
    }
}
