//! The map in which a snapshot keeps its entries.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
    sync::Arc,
};

use foldhash::fast::RandomState;
use smol_str::SmolStr;

/// Entries by name. Every pull looks some of them up, and a search among thousands of sorted names
/// misses the CPU's cache at each comparison, so they have a hash table too.
#[derive(Debug)]
pub(crate) struct NameMap<T> {
    sorted: BTreeMap<Arc<str>, Arc<T>>,
    hashed: HashMap<SmolStr, Arc<T>, RandomState>,
}

impl<T> NameMap<T> {
    pub(crate) fn get(&self, name: &str) -> Option<&Arc<T>> {
        self.hashed.get(name)
    }

    /// All entries, by name.
    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &Arc<T>> {
        self.sorted.values()
    }

    /// The entries whose names begin with `prefix`, by name.
    pub(crate) fn with_prefix(&self, prefix: String) -> impl Iterator<Item = &Arc<T>> {
        let after = self.sorted.range::<str, _>((Bound::Included(&*prefix), Bound::Unbounded));
        after.take_while(move |(name, _)| name.starts_with(&prefix)).map(|(_, entry)| entry)
    }

    pub(crate) fn insert(&mut self, name: Arc<str>, entry: T) {
        let entry = Arc::new(entry);
        self.sorted.insert(Arc::clone(&name), Arc::clone(&entry));
        self.hashed.insert(name.into(), entry);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.sorted.remove(name);
        self.hashed.remove(name);
    }
}

impl<T> Default for NameMap<T> {
    fn default() -> Self {
        Self { sorted: BTreeMap::new(), hashed: HashMap::default() }
    }
}

impl<T> Clone for NameMap<T> {
    fn clone(&self) -> Self {
        Self { sorted: self.sorted.clone(), hashed: self.hashed.clone() }
    }
}

impl<T> FromIterator<(Arc<str>, T)> for NameMap<T> {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, T)>>(entries: I) -> Self {
        let mut map = Self::default();
        for (name, entry) in entries {
            map.insert(name, entry);
        }
        map
    }
}
