//! The eviction policy of the blob cache. It only tracks names and sizes, and touches no files.
//!
//! - A new segment is *on trial*. When it is requested again, it is *settled*.
//! - To make room, the segment on trial that was used least recently is evicted. Settled segments
//!   are evicted only if none is on trial.

use std::collections::BTreeMap;

use super::segment::SegmentKey;

/// Files fill whole blocks of this many bytes.
const BLOCK_BYTES: u64 = 4096;
/// The most segments in the cache, whatever their size: each takes memory.
const ENTRIES_MAX: usize = 1 << 20;
/// One segment may fill at most the cache divided by this.
const PARTS: u64 = 2;
/// The most room for settled segments, in percent. Beyond it, the one used least recently is on trial
/// again.
const SETTLED_PERCENT: u64 = 80;

/// The segments in the cache.
#[derive(Debug)]
pub(super) struct EvictionPolicy {
    /// The configured size.
    bytes_max: u64,
    /// The size that the disk has room for, at most the configured one.
    room: u64,
    /// The bytes of segments in the cache or being fetched.
    bytes: u64,
    /// The bytes of segments being fetched.
    coming_bytes: u64,
    settled_bytes: u64,
    entries: BTreeMap<SegmentKey, EvictionEntry>,
    trial: BTreeMap<u64, SegmentKey>,
    settled: BTreeMap<u64, SegmentKey>,
    uses: u64,
}

#[derive(Debug, Clone, Copy)]
struct EvictionEntry {
    size: u64,
    /// The number of its last use. Uses are counted.
    used: u64,
    settled: bool,
}

impl EvictionPolicy {
    pub(super) fn new(bytes_max: u64) -> Self {
        let (entries, trial, settled) = Default::default();
        Self {
            bytes_max,
            room: bytes_max,
            bytes: 0,
            coming_bytes: 0,
            settled_bytes: 0,
            entries,
            trial,
            settled,
            uses: 0,
        }
    }

    /// Adapts the size to `room` on the disk. Adds to `evicted` the segments that have to go, and
    /// returns whether everything fits: segments that are being fetched stay.
    pub(super) fn fit(&mut self, room: u64, evicted: &mut Vec<SegmentKey>) -> bool {
        self.room = room.min(self.bytes_max);
        while self.bytes > self.room && self.evict(evicted) {}
        self.bytes <= self.room
    }

    /// The bytes of segments in the cache or being fetched.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns whether a segment is in the cache with this size, and notes its use. It settles,
    /// unless it is of a blob with more bytes than the cache: that would push out all others.
    pub(super) fn touch(&mut self, name: &SegmentKey, size: u64, blob_bytes: u64) -> bool {
        let Some(entry) = self.entries.get(name).copied().filter(|entry| entry.size == size) else {
            return false;
        };
        self.take(name, entry);
        self.enqueue(*name, entry.size, blob_bytes <= self.room);
        while self.settled_bytes > self.room / 100 * SETTLED_PERCENT {
            let Some((_, oldest)) = self.settled.first_key_value() else { break };
            let (oldest, entry) = (*oldest, self.entries[oldest]);
            self.take(&oldest, entry);
            self.enqueue(oldest, entry.size, false);
        }
        true
    }

    /// Returns the segments of a blob that are in the cache.
    pub(super) fn segments_of(&self, blob: SegmentKey) -> Vec<SegmentKey> {
        self.entries.range(blob.of_same_blob()).map(|(name, _)| *name).collect()
    }

    /// Reserves room for a segment, and adds to `evicted` the segments that have to go for it. Does
    /// nothing and returns `false` if the segment is too large, or if other fetches have reserved too
    /// much.
    pub(super) fn reserve(&mut self, size: u64, evicted: &mut Vec<SegmentKey>) -> bool {
        if charge(size) > self.room / PARTS || self.coming_bytes + charge(size) > self.room {
            return false;
        }
        while (self.bytes + charge(size) > self.room || self.entries.len() >= ENTRIES_MAX)
            && self.evict(evicted)
        {}
        self.bytes += charge(size);
        self.coming_bytes += charge(size);
        true
    }

    /// Removes the segment that is worth least, and adds it to `evicted`. Returns whether there was
    /// one.
    fn evict(&mut self, evicted: &mut Vec<SegmentKey>) -> bool {
        let Some((_, oldest)) =
            self.trial.first_key_value().or_else(|| self.settled.first_key_value())
        else {
            return false;
        };
        let oldest = *oldest;
        self.remove(&oldest);
        evicted.push(oldest);
        true
    }

    /// Releases the room of a fetch that failed.
    pub(super) fn release(&mut self, size: u64) {
        self.bytes -= charge(size);
        self.coming_bytes -= charge(size);
    }

    /// Adds a segment in the room that was reserved for it.
    pub(super) fn keep(&mut self, name: SegmentKey, size: u64) {
        // If the blob is there already, it has room of its own.
        self.remove(&name);
        self.coming_bytes -= charge(size);
        self.enqueue(name, size, false);
    }

    /// Removes a segment. Returns whether it was in the cache.
    pub(super) fn remove(&mut self, name: &SegmentKey) -> bool {
        let Some(entry) = self.entries.get(name).copied() else { return false };
        self.take(name, entry);
        self.bytes -= charge(entry.size);
        true
    }

    fn take(&mut self, name: &SegmentKey, entry: EvictionEntry) {
        self.entries.remove(name);
        if entry.settled {
            self.settled.remove(&entry.used);
            self.settled_bytes -= charge(entry.size);
        } else {
            self.trial.remove(&entry.used);
        }
    }

    fn enqueue(&mut self, name: SegmentKey, size: u64, settled: bool) {
        self.uses += 1;
        self.entries.insert(name, EvictionEntry { size, used: self.uses, settled });
        if settled {
            self.settled.insert(self.uses, name);
            self.settled_bytes += charge(size);
        } else {
            self.trial.insert(self.uses, name);
        }
    }
}

/// The room that a segment takes on disk.
fn charge(size: u64) -> u64 {
    size.div_ceil(BLOCK_BYTES).saturating_mul(BLOCK_BYTES)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use proptest::prelude::*;

    use super::*;

    fn name(number: u32) -> SegmentKey {
        SegmentKey::of_blob("store", &number.to_string())
    }

    /// Asks for a blob as the cache does; whether it was held.
    fn request_blob(shelf: &mut EvictionPolicy, number: u32, size: u64) -> bool {
        if shelf.touch(&name(number), size, size) {
            return true;
        }
        if shelf.reserve(size, &mut Vec::new()) {
            shelf.keep(name(number), size);
        }
        false
    }

    #[test]
    fn reading_everything_once_does_not_push_out_what_is_read_all_day() {
        let mut shelf = EvictionPolicy::new(100 * BLOCK_BYTES);
        let hot = 0..50;
        for number in hot.clone().chain(hot.clone()) {
            request_blob(&mut shelf, number, BLOCK_BYTES);
        }
        for number in 1000..50_000 {
            request_blob(&mut shelf, number, BLOCK_BYTES);
        }
        assert!(hot.into_iter().all(|number| request_blob(&mut shelf, number, BLOCK_BYTES)));
    }

    #[test]
    fn a_full_cache_admits_a_segment_at_its_first_request() {
        let mut shelf = EvictionPolicy::new(10 * BLOCK_BYTES);
        for number in (0..10).chain(0..10) {
            request_blob(&mut shelf, number, BLOCK_BYTES);
        }
        assert!(!request_blob(&mut shelf, 99, BLOCK_BYTES));
        assert!(request_blob(&mut shelf, 99, BLOCK_BYTES));
    }

    #[test]
    fn what_fills_most_of_the_cache_is_not_let_in() {
        let mut shelf = EvictionPolicy::new(10 * BLOCK_BYTES);
        for _ in 0..3 {
            assert!(!request_blob(&mut shelf, 1, 6 * BLOCK_BYTES));
        }
        assert_eq!(shelf.bytes(), 0);
    }

    #[test]
    fn a_disk_with_less_room_keeps_what_is_read_all_day() {
        let mut shelf = EvictionPolicy::new(100 * BLOCK_BYTES);
        for number in (0..10).chain(0..10).chain(20..80) {
            request_blob(&mut shelf, number, BLOCK_BYTES);
        }
        let mut evicted = Vec::new();
        assert!(shelf.fit(20 * BLOCK_BYTES, &mut evicted));
        assert_eq!((evicted.len(), shelf.bytes()), (50, 20 * BLOCK_BYTES));
        assert!((0..10).all(|number| request_blob(&mut shelf, number, BLOCK_BYTES)));
        assert!(shelf.reserve(BLOCK_BYTES, &mut evicted));
        assert_eq!(shelf.bytes(), 20 * BLOCK_BYTES);
        assert!(!shelf.fit(0, &mut evicted), "the fetch under way takes more room than there is");
        shelf.release(BLOCK_BYTES);
        assert!(shelf.fit(u64::MAX, &mut evicted));
        assert!(shelf.reserve(50 * BLOCK_BYTES, &mut evicted));
    }

    #[test]
    fn a_blob_that_is_larger_than_the_cache_evicts_nothing_that_is_settled() {
        let mut shelf = EvictionPolicy::new(100 * BLOCK_BYTES);
        for number in (0..50).chain(0..50) {
            request_blob(&mut shelf, number, BLOCK_BYTES);
        }
        for number in 1000..1200 {
            assert!(shelf.reserve(BLOCK_BYTES, &mut Vec::new()));
            shelf.keep(name(number), BLOCK_BYTES);
            assert!(shelf.touch(&name(number), BLOCK_BYTES, 200 * BLOCK_BYTES));
        }
        assert!((0..50).all(|number| request_blob(&mut shelf, number, BLOCK_BYTES)));
    }

    proptest! {
        #[test]
        fn the_account_is_exact_and_bounded(asked in prop::collection::vec((0_u32..40, 0_u64..8, 0_u8..10), 0..300)) {
            let mut shelf = EvictionPolicy::new(20 * BLOCK_BYTES);
            let mut coming = Vec::new(); let mut evicted = Vec::new(); let mut held = HashSet::new();
            for (number, blocks, act) in asked {
                let size = blocks * BLOCK_BYTES;
                match act {
                    0 => { held.remove(&name(number)); shelf.remove(&name(number)); }
                    1 => if let Some((_, size)) = coming.pop() { shelf.release(size) },
                    2 | 3 => if let Some((name, size)) = coming.pop() { shelf.keep(name, size); held.insert(name); },
                    4 | 5 => { shelf.touch(&name(number), size, size); }
                    6 => {
                        let fits = shelf.fit(size * 5, &mut evicted);
                        held.retain(|name| !evicted.contains(name));
                        evicted.clear();
                        prop_assert!(fits || held.is_empty(), "a blob takes room that others need");
                    }
                    _ => {
                        let room = shelf.reserve(size, &mut evicted); let before = held.len();
                        held.retain(|name| !evicted.contains(name));
                        prop_assert!(room || before == held.len(), "what gets no room pushes nothing out");
                        evicted.clear();
                        if room { coming.push((name(number), size)) }
                    }
                }
                let sum = |settled: bool| shelf.entries.values().filter(|entry| entry.settled || !settled).map(|entry| charge(entry.size)).sum::<u64>();
                let coming_bytes: u64 = coming.iter().map(|(_, size)| charge(*size)).sum();
                prop_assert_eq!((shelf.bytes, shelf.coming_bytes, shelf.settled_bytes), (sum(false) + coming_bytes, coming_bytes, sum(true)));
                prop_assert_eq!(shelf.entries.keys().copied().collect::<HashSet<_>>(), held.clone());
                prop_assert_eq!(shelf.entries.len(), shelf.trial.len() + shelf.settled.len());
                prop_assert!(shelf.bytes <= shelf.bytes_max);
            }
        }
    }
}
