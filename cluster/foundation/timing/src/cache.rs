//! A cache with a limited number of values, each of which expires.

use std::{borrow::Borrow, hash::Hash, num::NonZeroUsize, time::Duration};

use lru::LruCache;
use tokio::time::Instant;

/// Values by key. When there are too many, the least recently used goes first. The cache has no
/// lock of its own, and takes memory only as it fills.
#[derive(Debug)]
pub struct ExpiringCache<K: Hash + Eq, V>(LruCache<K, CachedValue<V>>);

#[derive(Debug)]
struct CachedValue<V> {
    value: V,
    since: Instant,
    life: Duration,
}

impl<K: Hash + Eq, V> ExpiringCache<K, V> {
    /// Creates a cache for `entries_max` values, and at least one.
    #[must_use]
    pub fn new(entries_max: usize) -> Self {
        Self(LruCache::sparse(NonZeroUsize::new(entries_max).unwrap_or(NonZeroUsize::MIN)))
    }

    /// Returns the value under a key, unless it has expired. Using it does not prolong its life.
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_with_age(key).map(|(value, _)| value)
    }

    /// Returns the same as [`Self::get`], with the time since the value was stored.
    pub fn get_with_age<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<(&V, Duration)>
    where
        K: Borrow<Q>,
    {
        let cached = self.0.get(key)?;
        let age = cached.since.elapsed();
        (age < cached.life).then_some((&cached.value, age))
    }

    /// Stores a value for `life`.
    pub fn insert(&mut self, key: K, value: V, life: Duration) {
        self.remove_expired();
        self.0.put(key, CachedValue { value, since: Instant::now(), life });
    }

    /// Stores a value unless its key has one, or another value would have to go. Returns whether it
    /// was stored. This limits log lines about keys that clients choose.
    pub fn insert_if_room(&mut self, key: K, value: V, life: Duration) -> bool {
        self.remove_expired();
        let has_room = match self.0.peek(&key) {
            Some(cached) => cached.has_expired(),
            None => self.0.len() < self.0.cap().get(),
        };
        if has_room {
            self.insert(key, value, life);
        }
        has_room
    }

    /// Removes all values.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Removes expired values, as far as they are the least recently used.
    fn remove_expired(&mut self) {
        while self.0.peek_lru().is_some_and(|(_, cached)| cached.has_expired()) {
            self.0.pop_lru();
        }
    }
}

impl<V> CachedValue<V> {
    fn has_expired(&self) -> bool {
        self.since.elapsed() >= self.life
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LIFE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn each_value_is_kept_for_its_time() {
        let mut cache = ExpiringCache::new(10);
        cache.insert(1, "one", LIFE);
        advance(Duration::from_secs(59)).await;
        assert_eq!(cache.get_with_age(&1), Some((&"one", Duration::from_secs(59))));
        advance(Duration::from_secs(1)).await;
        assert_eq!(cache.get(&1), None);
        cache.insert(2, "two", Duration::MAX);
        assert_eq!(
            (cache.0.len(), cache.get(&2)),
            (1, Some(&"two")),
            "expired values take no room"
        );
    }

    #[test]
    fn the_least_recently_used_goes_when_there_is_no_room() {
        let mut cache = ExpiringCache::new(3);
        for number in 0..5 {
            cache.insert(number, number, LIFE);
            cache.get(&0);
        }
        let kept: Vec<_> = (0..5).filter_map(|number| cache.get(&number).copied()).collect();
        assert_eq!(kept, [0, 3, 4]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_value_that_is_stored_again_outlives_its_first_end() {
        let mut cache = ExpiringCache::new(10);
        cache.insert(1, "old", LIFE);
        advance(Duration::from_secs(30)).await;
        cache.insert(1, "new", LIFE);
        advance(Duration::from_secs(40)).await;
        cache.insert(2, "other", LIFE);
        assert_eq!(cache.get(&1), Some(&"new"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_cache_has_room_again_when_values_expire() {
        let mut cache = ExpiringCache::new(2);
        let mut offer = |keys: [u8; 4]| keys.map(|key| cache.insert_if_room(key, (), LIFE));
        assert_eq!(offer([1, 1, 2, 3]), [true, false, true, false]);
        advance(LIFE).await;
        assert_eq!(offer([3, 1, 1, 2]), [true, true, false, false]);
    }
}
