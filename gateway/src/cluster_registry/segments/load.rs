//! Chooses the node for a segment, by the reads that this gateway has in flight.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, Hash, RandomState},
    sync::Arc,
};

use parking_lot::Mutex;
use zot_cluster::NodeId;
use zot_oci::Digest;

/// How many holders each further reader of a segment makes eligible. A gateway sees only its own
/// share of the readers, and the other gateways choose the same way.
const HOLDERS_PER_READER: usize = 8;
/// From this many readers on, each gateway prefers other holders. Before, all prefer the earliest,
/// which needs the fewest copies.
const SCATTERED_FROM: usize = 3;

/// A segment: the digest of its blob, and its number.
type SegmentId = (Digest, u64);

/// The reads of segments that are in flight. It has no entry for anything else.
#[derive(Debug, Default)]
pub(super) struct SegmentLoad(Mutex<ReadCounts>);

#[derive(Debug, Default)]
struct ReadCounts {
    by_node: HashMap<NodeId, usize>,
    by_segment: HashMap<SegmentId, usize>,
    by_replica: HashMap<(SegmentId, NodeId), usize>,
    /// Orders equally busy holders, differently in each gateway.
    scatter: RandomState,
}

/// A read that counts until it is dropped.
#[derive(Debug)]
pub(super) struct CountedRead {
    load: Arc<SegmentLoad>,
    segment: SegmentId,
    node: NodeId,
}

impl SegmentLoad {
    /// Chooses the first of `holders`, or the least busy one if the segment is hot. Returns its
    /// position, or nothing if there are no holders.
    pub(super) fn choose(
        self: &Arc<Self>,
        segment: SegmentId,
        holders: &[NodeId],
    ) -> Option<(usize, CountedRead)> {
        let mut counts = self.0.lock();
        let readers_of = |number: u64| counts.by_segment.get(&(segment.0, number)).copied();
        // The readers of the previous segment are about to want this one.
        let coming = segment.1.checked_sub(1).and_then(readers_of).unwrap_or(0);
        let readers = (readers_of(segment.1).unwrap_or(0) + 1).max(coming);
        let eligible =
            holders.iter().copied().take((HOLDERS_PER_READER * (readers - 1)).max(1)).enumerate();
        // The reads of one segment send at the same time, so they are spread first. A node's total
        // also has reads that are opened ahead and send nothing yet.
        let (position, node) = eligible.min_by_key(|(_, node)| {
            let replica = (segment, *node);
            let order = (readers >= SCATTERED_FROM).then(|| counts.scatter.hash_one(replica));
            (counts.by_replica.get(&replica).copied(), counts.by_node.get(node).copied(), order)
        })?;
        *counts.by_segment.entry(segment).or_default() += 1;
        *counts.by_replica.entry((segment, node)).or_default() += 1;
        *counts.by_node.entry(node).or_default() += 1;
        Some((position, CountedRead { load: Arc::clone(self), segment, node }))
    }
}

impl Drop for CountedRead {
    fn drop(&mut self) {
        let mut counts = self.load.0.lock();
        decrement(&mut counts.by_node, self.node);
        decrement(&mut counts.by_segment, self.segment);
        decrement(&mut counts.by_replica, (self.segment, self.node));
    }
}

fn decrement<K: Hash + Eq>(counts: &mut HashMap<K, usize>, key: K) {
    if let Some(count @ 2..) = counts.remove(&key) {
        counts.insert(key, count - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_is_replicated_only_while_it_has_several_readers() {
        let (load, holders) = (Arc::new(SegmentLoad::default()), [1, 2, 3].map(NodeId));
        let read = |number| load.choose((Digest::sha256(b""), number), &holders).unwrap();
        let hot: Vec<_> = (0..7).map(|_| read(0)).collect();
        let positions: Vec<_> = hot.iter().map(|(position, _)| *position).collect();
        assert_eq!(positions[..3], [0, 1, 2]);
        assert_eq!(read(5).0, 0, "a segment with one reader stays on its busy node");
        drop(hot);
        let counts = load.0.lock();
        assert!(counts.by_node.is_empty() && counts.by_segment.is_empty());
        assert!(counts.by_replica.is_empty());
    }

    #[test]
    fn the_readers_of_a_segment_use_all_nodes_whatever_is_opened_ahead() {
        let (load, holders) = (Arc::new(SegmentLoad::default()), [1, 2, 3, 4].map(NodeId));
        let read = |number| load.choose((Digest::sha256(b""), number), &holders).unwrap();
        let downloads: Vec<_> = (0..4).map(|_| [read(0), read(1)]).collect();
        for number in 0..2 {
            let mut positions: Vec<_> = downloads.iter().map(|reads| reads[number].0).collect();
            positions.sort_unstable();
            assert_eq!(positions, [0, 1, 2, 3]);
        }
    }

    #[test]
    fn gateways_with_few_readers_each_do_not_choose_the_same_nodes() {
        let holders = [1, 2, 3, 4, 5, 6, 7, 8].map(NodeId);
        let mut is_used = [false; 8];
        for _ in 0..256 {
            let load = Arc::new(SegmentLoad::default());
            let read = |number| load.choose((Digest::sha256(b""), number), &holders).unwrap();
            for (position, _) in &[read(0), read(0), read(0), read(1)] {
                is_used[*position] = true;
            }
        }
        assert_eq!(is_used, [true; 8]);
    }
}
