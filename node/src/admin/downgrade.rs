//! Makes stores readable for the previous release again.

use std::collections::{BTreeMap, btree_map::Entry};

use zot_config::Config;
use zot_macros::boxed;

use crate::{OpenStoreError, stores};

/// Gives every store in a database the oldest format that its content allows. Returns the format of
/// each by its place; nothing for one without metadata.
#[boxed]
pub async fn downgrade(config: &Config) -> Result<BTreeMap<String, Option<u32>>, OpenStoreError> {
    let mut formats = BTreeMap::new();
    for (_, store) in config.storage.stores() {
        if store.database().is_some()
            && let Entry::Vacant(entry) = formats.entry(store.location())
        {
            entry.insert(stores::downgrade(config, store).await?);
        }
    }
    Ok(formats)
}
