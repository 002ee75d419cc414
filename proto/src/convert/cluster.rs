//! Members, views and the cluster status, on the wire.

use zot_cluster::{
    ClusterId, ClusterState, ClusterView, JobStatus, Member, MemberState, MemberStorage, NodeId,
};

use super::{MalformedMessage, required};
use crate::v1::{self, StorageKind};

impl From<&ClusterView> for v1::View {
    fn from(view: &ClusterView) -> Self {
        let storage = match view.storage {
            MemberStorage::Shared => StorageKind::Shared,
            MemberStorage::Local => StorageKind::Local,
        };
        Self {
            number: view.number,
            storage: storage.into(),
            members: view.members.iter().map(v1::Member::from).collect(),
            cluster: view.cluster.as_ref().map(ToString::to_string),
        }
    }
}

impl TryFrom<v1::View> for ClusterView {
    type Error = MalformedMessage;

    fn try_from(wire: v1::View) -> Result<Self, MalformedMessage> {
        let storage = match wire.storage() {
            StorageKind::Shared => MemberStorage::Shared,
            StorageKind::Local => MemberStorage::Local,
            StorageKind::Unspecified => {
                return Err(MalformedMessage::Missing { field: "kind of storage" });
            }
        };
        let members = wire.members.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        Ok(Self {
            cluster: wire.cluster.map(ClusterId::new),
            number: wire.number,
            storage,
            members,
        })
    }
}

impl From<&Member> for v1::Member {
    fn from(member: &Member) -> Self {
        let state = match member.state {
            MemberState::Joining => v1::MemberState::Joining,
            MemberState::Up => v1::MemberState::Up,
            MemberState::Draining => v1::MemberState::Draining,
            MemberState::Down => v1::MemberState::Down,
        };
        Self {
            id: member.id.0,
            name: member.name.clone(),
            address: member.address.clone(),
            state: state.into(),
        }
    }
}

impl TryFrom<v1::Member> for Member {
    type Error = MalformedMessage;

    fn try_from(wire: v1::Member) -> Result<Self, MalformedMessage> {
        let state = match wire.state() {
            v1::MemberState::Joining => MemberState::Joining,
            v1::MemberState::Up => MemberState::Up,
            v1::MemberState::Draining => MemberState::Draining,
            v1::MemberState::Down => MemberState::Down,
            v1::MemberState::Unspecified => {
                return Err(MalformedMessage::Missing { field: "state of a member" });
            }
        };
        Ok(Self { id: NodeId(wire.id), name: wire.name, address: wire.address, state })
    }
}

impl From<ClusterState> for v1::ClusterStatus {
    fn from(status: ClusterState) -> Self {
        Self {
            node: status.node.0,
            leader: status.leader.map(|leader| leader.0),
            term: status.term,
            view: Some((&status.view).into()),
            jobs: status.jobs.into_iter().map(Into::into).collect(),
            version: status.version,
            store_failures: Vec::new(),
        }
    }
}

impl TryFrom<v1::ClusterStatus> for ClusterState {
    type Error = MalformedMessage;

    fn try_from(wire: v1::ClusterStatus) -> Result<Self, MalformedMessage> {
        Ok(Self {
            node: NodeId(wire.node),
            leader: wire.leader.map(NodeId),
            term: wire.term,
            view: required("view", wire.view)?,
            jobs: wire.jobs.into_iter().map(Into::into).collect(),
            version: wire.version,
        })
    }
}

impl From<JobStatus> for v1::JobStatus {
    fn from(job: JobStatus) -> Self {
        Self {
            name: job.name,
            holder: job.holder.map(|holder| holder.0),
            epoch: job.epoch,
            last_run_unix_milliseconds: job.last_run_unix_ms,
            last_result: job.last_result,
        }
    }
}

impl From<v1::JobStatus> for JobStatus {
    fn from(wire: v1::JobStatus) -> Self {
        Self {
            name: wire.name,
            holder: wire.holder.map(NodeId),
            epoch: wire.epoch,
            last_run_unix_ms: wire.last_run_unix_milliseconds,
            last_result: wire.last_result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(storage: MemberStorage) -> ClusterView {
        let states =
            [MemberState::Joining, MemberState::Up, MemberState::Draining, MemberState::Down];
        let member = |(id, state)| Member {
            id: NodeId(id),
            name: format!("n{id}"),
            address: format!("n{id}:1"),
            state,
        };
        ClusterView {
            cluster: Some(ClusterId::new("c")),
            number: u64::MAX,
            storage,
            members: (0..).zip(states).map(member).collect(),
        }
    }

    #[test]
    fn views_and_what_is_said_of_the_cluster_come_back_as_they_went_in() {
        for storage in [MemberStorage::Shared, MemberStorage::Local] {
            let view = view(storage);
            assert_eq!(ClusterView::try_from(v1::View::from(&view)).unwrap(), view);
            let (name, last_result) = ("reap-uploads".to_owned(), Some("3 uploads".to_owned()));
            let job = JobStatus {
                name,
                holder: Some(NodeId(2)),
                epoch: 7,
                last_run_unix_ms: Some(1),
                last_result,
            };
            let status = ClusterState {
                node: NodeId(1),
                leader: Some(NodeId(3)),
                term: 4,
                view,
                jobs: vec![job],
                version: Some("1.2.3".to_owned()),
            };
            assert_eq!(
                ClusterState::try_from(v1::ClusterStatus::from(status.clone())).unwrap(),
                status
            );
        }
    }

    #[test]
    fn what_a_view_does_not_say_is_not_made_up() {
        let wire = v1::View::from(&view(MemberStorage::Shared));
        let mut stateless = wire.clone();
        stateless.members[0].state = 99;
        for wrong in
            [v1::View { storage: 0, ..wire.clone() }, v1::View { storage: 99, ..wire }, stateless]
        {
            assert!(ClusterView::try_from(wrong).is_err());
        }
    }
}
