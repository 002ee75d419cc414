//! Which member owns a repository: consistent hashing with virtual nodes over the members of a
//! view.

use std::{
    collections::BTreeMap,
    fmt,
    hash::{Hash, Hasher},
};

use consistent_hash::{Node, RingHash, StaticHashRing};
use siphasher::sip::SipHasher24;
use zot_oci::{Digest, RepositoryName};

use crate::{ClusterView, Member, MemberStorage, NodeId};

/// Points of each member on the ring. More points spread repositories more evenly and cost more
/// memory. With 1,000, shares differ by a few percent.
const POINTS: usize = 1000;

/// The key that repositories are hashed with (`cluster.hashKey`), the same on all processes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HashKey([u8; 16]);

impl HashKey {
    /// Returns a key of 16 bytes.
    pub fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for HashKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HashKey(…)")
    }
}

/// Which member of a view owns each repository.
pub struct RepositoryPlacement {
    view: ClusterView,
    key: HashKey,
    ring: StaticHashRing<'static, RingNode, (), KeyedHash>,
}

/// SipHash-2-4. It gives the same hashes on every machine and in every release.
struct KeyedHash(HashKey);

impl KeyedHash {
    fn hasher(&self) -> SipHasher24 {
        SipHasher24::new_with_key(&self.0.0)
    }
}

impl RingHash for KeyedHash {
    fn hash_item<T: Hash>(&self, item: &T) -> u64 {
        let mut hasher = self.hasher();
        item.hash(&mut hasher);
        hasher.finish()
    }

    fn hash_vnode<K: Hash>(&self, node: &K, point: usize) -> u64 {
        let mut hasher = self.hasher();
        node.hash(&mut hasher);
        hasher.write(&(point as u64).to_le_bytes());
        hasher.finish()
    }
}

/// A member as bytes on the ring. The standard library does not promise which bytes of a number it
/// hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RingNode(NodeId);

impl Hash for RingNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0.0.to_le_bytes());
    }
}

/// A repository as bytes on the ring.
struct RingItem<'a>(&'a str);

impl Hash for RingItem<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(self.0.as_bytes());
    }
}

impl RepositoryPlacement {
    /// Places repositories on the members of `view`.
    pub fn new(view: ClusterView, key: HashKey) -> Self {
        let nodes = view.owners().map(|member| Node::new(RingNode(member.id)).quantity(POINTS));
        let ring = StaticHashRing::new(KeyedHash(key), nodes.collect::<Vec<_>>().into_iter());
        Self { view, key, ring }
    }

    /// Returns the view that the placement belongs to.
    pub fn view(&self) -> &ClusterView {
        &self.view
    }

    /// Returns the owner of a repository, or `None` if no member can own one.
    pub fn owner(&self, repository: &RepositoryName) -> Option<&Member> {
        self.candidates(repository).next()
    }

    /// Returns the owner of a repository, followed by the members that would own it next.
    pub fn candidates(&self, repository: &RepositoryName) -> impl Iterator<Item = &Member> {
        self.ring
            .calc_candidates(&RingItem(repository.as_str()))
            .filter_map(|node| self.view.member(node.key.0))
    }
}

impl RepositoryPlacement {
    /// Returns the member that has a user's record, followed by those that can stand in. With
    /// shared storage the name decides, so that all requests of a user meet at one member. With
    /// local storage one member has the records of all users.
    pub fn candidates_of_user(&self, user: &str) -> Vec<&Member> {
        match self.view.storage {
            MemberStorage::Shared => self
                .ring
                .calc_candidates(&RingItem(user))
                .filter_map(|node| self.view.member(node.key.0))
                .collect(),
            MemberStorage::Local => self.view.keeper_of_users().into_iter().collect(),
        }
    }

    /// Returns the member that caches a segment of a blob, followed by those that hold its
    /// replicas. Two members are in the same order in every view.
    pub fn holders_of_segment(&self, digest: &Digest, segment: u64) -> Vec<&Member> {
        self.ring
            .calc_candidates(&RingItem(&format!("{digest}/{segment}")))
            .filter_map(|node| self.view.member(node.key.0))
            .collect()
    }

    /// Returns the share of all repositories that each owner has, in 1/1000: its part of the ring.
    pub fn shares(&self) -> BTreeMap<NodeId, u64> {
        let (hash, mut points) = (KeyedHash(self.key), Vec::new());
        for Node { key, .. } in self.ring.nodes() {
            points.extend((0..POINTS).map(|point| (hash.hash_vnode(key, point), key.0)));
        }
        points.sort_unstable();
        // A point has the arc that ends at it.
        let mut before = points.last().map_or(0, |(at, _)| *at);
        let mut arcs = BTreeMap::<NodeId, u128>::new();
        for (at, node) in points {
            *arcs.entry(node).or_default() += u128::from(at.wrapping_sub(before));
            before = at;
        }
        arcs.into_iter().map(|(node, length)| (node, ((length * 1000) >> 64) as u64)).collect()
    }
}

impl fmt::Debug for RepositoryPlacement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RepositoryPlacement").field("view", &self.view).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberState;

    const REPOSITORIES: usize = 20_000;

    fn view(states: &[(u64, MemberState)]) -> ClusterView {
        let member = |&(id, state): &(u64, MemberState)| Member {
            id: NodeId(id),
            name: format!("n{id}"),
            address: format!("n{id}:9090"),
            state,
        };
        ClusterView {
            cluster: None,
            number: 1,
            storage: MemberStorage::Shared,
            members: states.iter().map(member).collect(),
        }
    }

    fn up(nodes: u64) -> ClusterView {
        view(&(1..=nodes).map(|id| (id, MemberState::Up)).collect::<Vec<_>>())
    }

    fn placement(view: ClusterView) -> RepositoryPlacement {
        RepositoryPlacement::new(view, HashKey::new(*b"loremipsumdolors"))
    }

    fn owners(placement: &RepositoryPlacement) -> Vec<NodeId> {
        (0..REPOSITORIES)
            .map(|index| placement.owner(&format!("team/app-{index}").parse().unwrap()).unwrap().id)
            .collect()
    }

    #[test]
    fn shares_differ_by_less_than_a_tenth() {
        for nodes in [2, 3, 5, 16] {
            let shares = placement(up(nodes)).shares();
            assert_eq!(shares.len() as u64, nodes);
            assert!(
                shares.values().all(|share| share.abs_diff(1000 / nodes) < 100 / nodes),
                "{nodes} nodes: {shares:?}"
            );
        }
    }

    #[test]
    fn shares_are_those_of_real_names() {
        assert!(placement(up(0)).shares().is_empty());
        assert_eq!(placement(up(1)).shares()[&NodeId(1)], 1000);
        let placement = placement(up(3));
        let owners = owners(&placement);
        for (node, share) in placement.shares() {
            let owned = owners.iter().filter(|owner| **owner == node).count();
            let measured = (owned * 1000 / REPOSITORIES) as u64;
            assert!(share.abs_diff(measured) <= 10, "{node:?}: {share}, not {measured}");
        }
    }

    #[test]
    fn a_node_that_comes_or_goes_moves_only_its_own_share() {
        let (three, four) = (owners(&placement(up(3))), owners(&placement(up(4))));
        let moved: Vec<NodeId> = three
            .iter()
            .zip(&four)
            .filter(|(before, after)| before != after)
            .map(|(_, after)| *after)
            .collect();
        assert!(
            moved.iter().all(|after| *after == NodeId(4)),
            "nothing moves between those who stay"
        );
        assert!(moved.len() < REPOSITORIES * 30 / 100, "{} of {REPOSITORIES} moved", moved.len());
    }

    #[test]
    fn the_next_candidate_is_the_owner_once_the_owner_is_gone() {
        let all = placement(up(3));
        let without_first =
            placement(view(&[(1, MemberState::Down), (2, MemberState::Up), (3, MemberState::Up)]));
        for index in 0..100 {
            let name: RepositoryName = format!("app-{index}").parse().unwrap();
            let candidates: Vec<NodeId> = all.candidates(&name).map(|member| member.id).collect();
            assert_eq!(candidates.len(), 3);
            let heir = candidates.into_iter().find(|id| *id != NodeId(1)).unwrap();
            assert_eq!(without_first.owner(&name).unwrap().id, heir);
        }
    }

    #[test]
    fn only_members_that_are_up_own_repositories_of_shared_storage() {
        let states =
            [(1, MemberState::Joining), (2, MemberState::Draining), (3, MemberState::Down)];
        let name: RepositoryName = "app".parse().unwrap();
        assert_eq!(placement(view(&states)).owner(&name), None);
        let local = ClusterView { storage: MemberStorage::Local, ..view(&states) };
        assert!(
            placement(local).owner(&name).is_some_and(|owner| owner.state != MemberState::Joining)
        );
    }

    #[test]
    fn owners_are_the_same_on_every_machine_and_in_every_release() {
        let found: Vec<u64> = ["alpine", "library/alpine", "infra/app", "zot-test"]
            .map(|name| placement(up(3)).owner(&name.parse().unwrap()).unwrap().id.0)
            .into();
        assert_eq!(found, [1, 2, 2, 3]);
    }

    #[test]
    fn users_are_spread_where_storage_is_shared_and_in_one_place_where_it_is_not() {
        let owners = |placement: &RepositoryPlacement| -> Vec<NodeId> {
            (0..100)
                .map(|number| placement.candidates_of_user(&format!("user-{number}"))[0].id)
                .collect()
        };
        let shared = placement(up(3));
        assert!((1..=3).all(|id| owners(&shared).contains(&NodeId(id))));
        assert_eq!(shared.candidates_of_user("alice").len(), 3);
        let states = [(1, MemberState::Down), (2, MemberState::Up), (3, MemberState::Draining)];
        let local = placement(ClusterView { storage: MemberStorage::Local, ..view(&states) });
        assert!(owners(&local).iter().all(|id| *id == NodeId(1)));
        assert_eq!(local.candidates_of_user("alice").len(), 1);
    }
}
