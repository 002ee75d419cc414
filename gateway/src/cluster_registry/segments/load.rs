//! Chooses the node for a segment, by the reads that this gateway has in flight.

use std::{collections::HashMap, hash::Hash, sync::Arc};

use parking_lot::Mutex;
use zot_cluster::NodeId;
use zot_oci::Digest;

/// How many holders each further reader of a segment makes eligible. A gateway sees only its own
/// share of the readers, and the other gateways choose the same way.
const HOLDERS_PER_READER: usize = 8;

/// A segment: the digest of its blob, and its number.
type SegmentId = (Digest, u64);

/// The reads of segments that are in flight. It has no entry for anything else.
#[derive(Debug, Default)]
pub(super) struct SegmentLoad(Mutex<ReadCounts>);

#[derive(Debug, Default)]
struct ReadCounts {
    by_node: HashMap<NodeId, usize>,
    by_segment: HashMap<SegmentId, usize>,
}

/// A read that counts until it is dropped.
#[derive(Debug)]
pub(super) struct CountedRead {
    load: Arc<SegmentLoad>,
    segment: SegmentId,
    node: NodeId,
}

impl SegmentLoad {
    /// Chooses the first of `holders`, or the least busy one if the segment has other readers.
    /// Returns its position, or nothing if there are no holders.
    pub(super) fn choose(
        self: &Arc<Self>,
        segment: SegmentId,
        holders: &[NodeId],
    ) -> Option<(usize, CountedRead)> {
        let mut counts = self.0.lock();
        let readers = counts.by_segment.get(&segment).map_or(1, |others| others + 1);
        let eligible =
            holders.iter().copied().take((HOLDERS_PER_READER * (readers - 1)).max(1)).enumerate();
        let (position, node) =
            eligible.min_by_key(|(_, node)| counts.by_node.get(node).copied())?;
        counts.by_segment.insert(segment, readers);
        *counts.by_node.entry(node).or_default() += 1;
        Some((position, CountedRead { load: Arc::clone(self), segment, node }))
    }
}

impl Drop for CountedRead {
    fn drop(&mut self) {
        let mut counts = self.load.0.lock();
        decrement(&mut counts.by_node, self.node);
        decrement(&mut counts.by_segment, self.segment);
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
        assert_eq!(positions, [0, 1, 2, 0, 1, 2, 0]);
        assert_eq!(read(1).0, 0, "a segment with one reader stays on its busy node");
        drop(hot);
        let counts = load.0.lock();
        assert!(counts.by_node.is_empty() && counts.by_segment.is_empty());
    }
}
