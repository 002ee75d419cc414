//! The members of a cluster at one point of its history.

use serde::{Deserialize, Serialize};

use crate::{ClusterId, Member, MemberState, NodeId};

/// Whether a member may be removed although content is lost with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ContentLossPolicy {
    /// Not if no other member has its content.
    #[default]
    Refused,
    /// In any case.
    Accepted,
}

/// The members of a cluster. Views are numbered in the order in which the cluster agreed on them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterView {
    /// The cluster. Releases before this one do not name it.
    #[serde(default)]
    pub cluster: Option<ClusterId>,
    /// Grows with every change.
    pub number: u64,
    /// The kind of storage in which the members keep images.
    pub storage: MemberStorage,
    /// The members, sorted by identity.
    pub members: Vec<Member>,
}

/// The kind of storage in which the members keep images.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberStorage {
    /// In stores that all of them reach: every member can serve every repository.
    Shared,
    /// Each on its own disk: a repository stays on the member that it was first pushed to, whatever
    /// that member's state.
    Local,
}

impl ClusterView {
    /// Returns whether two views certainly belong to different clusters. Their numbers cannot be
    /// compared then.
    pub fn is_of_another_cluster(&self, than: &Self) -> bool {
        self.cluster.is_some() && than.cluster.is_some() && self.cluster != than.cluster
    }

    /// Returns the member with an identity.
    pub fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Returns the name that distinguishes a member from the others: with its address if another
    /// one has the same name, as machines of one image have. A member that is gone has only its
    /// identity.
    pub fn name_of(&self, id: NodeId) -> String {
        let Some(member) = self.member(id) else { return id.to_string() };
        let is_shared =
            self.members.iter().any(|other| other.id != id && other.name == member.name);
        if is_shared {
            format!("{} ({})", member.name, member.address)
        } else {
            member.name.clone()
        }
    }

    /// Returns the members that can own repositories.
    pub fn owners(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| match self.storage {
            MemberStorage::Shared => member.state == MemberState::Up,
            MemberStorage::Local => member.state != MemberState::Joining,
        })
    }

    /// Returns the member that has the records of all users, with local storage. Its state does not
    /// matter: only its removal moves the records.
    pub fn keeper_of_users(&self) -> Option<&Member> {
        self.owners().min_by(|one, other| one.address.cmp(&other.address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_with_the_same_name_are_distinguished_by_address() {
        let member = |id, name: &str| Member {
            id: NodeId(id),
            name: name.to_owned(),
            address: format!("10.0.0.{id}:9090"),
            state: MemberState::Up,
        };
        let members = vec![member(1, "vm"), member(2, "vm"), member(3, "node3")];
        let view =
            ClusterView { cluster: None, number: 1, storage: MemberStorage::Shared, members };
        let names = [1, 2, 3, 4].map(|id| view.name_of(NodeId(id)));
        assert_eq!(
            names,
            ["vm (10.0.0.1:9090)", "vm (10.0.0.2:9090)", "node3", "0000000000000004"]
        );
    }
}
