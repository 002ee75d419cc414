//! A cache whose limit is in bytes.

use std::hash::Hash;

use lru::LruCache;

/// Values by key. When they take too much memory, the least recently used goes first. The cache has
/// no lock of its own.
#[derive(Debug)]
pub struct SizedCache<K: Hash + Eq, V> {
    values: LruCache<K, (V, usize)>,
    bytes: usize,
    bytes_max: usize,
}

impl<K: Hash + Eq, V> SizedCache<K, V> {
    /// Creates a cache for `bytes_max` bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self { values: LruCache::unbounded(), bytes: 0, bytes_max }
    }

    /// Returns the value under a key.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.values.get_mut(key).map(|(value, _)| value)
    }

    /// Returns all keys and values, the most recently used first.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.values.iter().map(|(key, (value, _))| (key, value))
    }

    /// Stores a value, unless it is larger than the cache. `heap_bytes` is the memory that it and its
    /// key point to.
    pub fn insert(&mut self, key: K, value: V, heap_bytes: usize) {
        self.remove(&key);
        // An entry also has four pointers, and a header of the allocator.
        let bytes = heap_bytes + size_of::<(K, V)>() + 64;
        if bytes > self.bytes_max {
            return;
        }
        self.bytes += bytes;
        self.values.put(key, (value, bytes));
        while self.bytes > self.bytes_max
            && let Some((_, (_, evicted))) = self.values.pop_lru()
        {
            self.bytes -= evicted;
        }
    }

    /// Removes the value under a key.
    pub fn remove(&mut self, key: &K) {
        if let Some((_, bytes)) = self.values.pop(key) {
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_values_make_room() {
        let mut cache = SizedCache::new(3500);
        for key in [1, 2, 3, 3] {
            cache.insert(key, (), 1000);
        }
        assert!(cache.get_mut(&1).is_some());
        cache.insert(4, (), 1000);
        cache.insert(5, (), 4000);
        let kept: Vec<i32> = (1..=5).filter(|key| cache.get_mut(key).is_some()).collect();
        assert_eq!(kept, [1, 3, 4]);
    }
}
