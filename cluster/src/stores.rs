//! The shared stores that a node uses. All members of a cluster must use the same ones.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The shared stores of a node, by their sections in its configuration, such as `storage`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UsedStores(pub BTreeMap<String, UsedStore>);

/// A shared store, as a configuration names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsedStore {
    /// The identifier that its bucket and its metadata share.
    pub id: String,
    /// Its places: values by settings within the section, such as `storageDriver.bucket`.
    pub places: BTreeMap<String, String>,
}

/// The last heartbeat that a node wrote to a store. A node with the same store finds it there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreHeartbeat {
    /// Identifies the run of the node's process.
    pub process: String,
    /// The number of the heartbeat.
    pub sequence: u64,
}

/// The last heartbeats of a node, by the places of its stores.
pub type StoreHeartbeats = BTreeMap<String, StoreHeartbeat>;

impl UsedStores {
    /// Says which setting leads to another store than `theirs`, if one does. `others` are the nodes
    /// that use those. Sections that only one side has are not compared: the release before names
    /// none, and a section can be added to one node after the other.
    pub fn difference(&self, theirs: &Self, others: &str) -> Option<String> {
        let other = self
            .0
            .iter()
            .filter_map(|(section, ours)| Some((section, ours, theirs.0.get(section)?)));
        let (section, ours, theirs) =
            other.into_iter().find(|(_, ours, theirs)| ours.id != theirs.id)?;
        Some(ours.difference(theirs, section, others))
    }
}

impl UsedStore {
    /// Says which setting of a section leads to this store instead of that of `others`.
    pub fn difference(&self, theirs: &Self, section: &str, others: &str) -> String {
        let differs = |(setting, value): &(&String, &String)| {
            theirs.places.get(*setting).is_some_and(|there| there != *value)
        };
        // The other settings of two drivers have nothing in common.
        let (drivers, rest): (Vec<_>, Vec<_>) =
            self.places.iter().filter(differs).partition(|(setting, _)| setting.ends_with(".name"));
        match drivers.into_iter().chain(rest).next() {
            Some((setting, here)) => {
                let there = &theirs.places[setting];
                format!("`{section}.{setting}` is `{here}` on this node and `{there}` on {others}")
            }
            None => format!(
                "`{section}` points to a different store on this node than on {others}, although all names are the same: check the addresses of its services"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(id: &str, bucket: &str) -> UsedStores {
        let places = [
            ("storageDriver.bucket".to_owned(), bucket.to_owned()),
            ("cacheDriver.name".to_owned(), "redis".to_owned()),
        ]
        .into();
        UsedStores([("storage".to_owned(), UsedStore { id: id.to_owned(), places })].into())
    }

    #[test]
    fn the_setting_that_leads_to_another_store_is_named() {
        let ours = used("1", "a");
        assert_eq!(ours.difference(&UsedStores::default(), "n2"), None);
        assert_eq!(ours.difference(&used("1", "moved"), "n2"), None);
        let told = ours.difference(&used("2", "b"), "n2").unwrap();
        assert_eq!(told, "`storage.storageDriver.bucket` is `a` on this node and `b` on n2");
        assert!(ours.difference(&used("2", "a"), "n2").unwrap().contains("check the addresses"));
    }
}
