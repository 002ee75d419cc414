//! Members, views and the cluster status, on the wire.

use zot_cluster::{
    ClusterId, ClusterState, ClusterView, ContentLossPolicy, JobStatus, Member, MemberState,
    MemberStorage, NodeId,
};
use zot_proto::{
    convert::MalformedMessage,
    v1::{self, StorageKind},
};

pub(crate) fn view_message(view: &ClusterView) -> v1::View {
    let storage = match view.storage {
        MemberStorage::Shared => StorageKind::Shared,
        MemberStorage::Local => StorageKind::Local,
    };
    v1::View {
        number: view.number,
        storage: storage.into(),
        members: view.members.iter().map(member_message).collect(),
        cluster: view.cluster.as_ref().map(ToString::to_string),
    }
}

pub(crate) fn parse_view(wire: v1::View) -> Result<ClusterView, MalformedMessage> {
    let storage = match wire.storage() {
        StorageKind::Shared => MemberStorage::Shared,
        StorageKind::Local => MemberStorage::Local,
        StorageKind::Unspecified => {
            return Err(MalformedMessage::Missing { field: "kind of storage" });
        }
    };
    let members = wire.members.into_iter().map(parse_member).collect::<Result<_, _>>()?;
    Ok(ClusterView {
        cluster: wire.cluster.map(ClusterId::new),
        number: wire.number,
        storage,
        members,
    })
}

fn member_message(member: &Member) -> v1::Member {
    let state = match member.state {
        MemberState::Joining => v1::MemberState::Joining,
        MemberState::Up => v1::MemberState::Up,
        MemberState::Draining => v1::MemberState::Draining,
        MemberState::Down => v1::MemberState::Down,
    };
    v1::Member {
        id: member.id.0,
        name: member.name.clone(),
        address: member.address.clone(),
        state: state.into(),
    }
}

fn parse_member(wire: v1::Member) -> Result<Member, MalformedMessage> {
    let state = match wire.state() {
        v1::MemberState::Joining => MemberState::Joining,
        v1::MemberState::Up => MemberState::Up,
        v1::MemberState::Draining => MemberState::Draining,
        v1::MemberState::Down => MemberState::Down,
        v1::MemberState::Unspecified => {
            return Err(MalformedMessage::Missing { field: "state of a member" });
        }
    };
    Ok(Member { id: NodeId(wire.id), name: wire.name, address: wire.address, state })
}

pub(crate) fn state_message(status: ClusterState) -> v1::ClusterStatus {
    v1::ClusterStatus {
        node: status.node.0,
        leader: status.leader.map(|leader| leader.0),
        term: status.term,
        view: Some(view_message(&status.view)),
        jobs: status.jobs.into_iter().map(job_message).collect(),
        version: status.version,
        store_failures: Vec::new(),
    }
}

pub(crate) fn parse_state(wire: v1::ClusterStatus) -> Result<ClusterState, MalformedMessage> {
    Ok(ClusterState {
        node: NodeId(wire.node),
        leader: wire.leader.map(NodeId),
        term: wire.term,
        view: parse_view(wire.view.ok_or(MalformedMessage::Missing { field: "view" })?)?,
        jobs: wire.jobs.into_iter().map(parse_job).collect(),
        version: wire.version,
    })
}

fn job_message(job: JobStatus) -> v1::JobStatus {
    v1::JobStatus {
        name: job.name,
        holder: job.holder.map(|holder| holder.0),
        epoch: job.epoch,
        last_run_unix_milliseconds: job.last_run_unix_ms,
        last_result: job.last_result,
    }
}

fn parse_job(wire: v1::JobStatus) -> JobStatus {
    JobStatus {
        name: wire.name,
        holder: wire.holder.map(NodeId),
        epoch: wire.epoch,
        last_run_unix_ms: wire.last_run_unix_milliseconds,
        last_result: wire.last_result,
    }
}

/// Returns whether the member may be removed although content is lost with it.
pub(crate) fn loss_policy(request: &v1::RemoveRequest) -> ContentLossPolicy {
    if request.loss_accepted { ContentLossPolicy::Accepted } else { ContentLossPolicy::Refused }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::Index};
    use prost::Message as _;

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
            assert_eq!(parse_view(view_message(&view)).unwrap(), view);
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
            assert_eq!(parse_state(state_message(status.clone())).unwrap(), status);
        }
    }

    #[test]
    fn what_a_view_does_not_say_is_not_made_up() {
        let wire = view_message(&view(MemberStorage::Shared));
        let mut stateless = wire.clone();
        stateless.members[0].state = 99;
        for wrong in
            [v1::View { storage: 0, ..wire.clone() }, v1::View { storage: 99, ..wire }, stateless]
        {
            assert!(parse_view(wrong).is_err());
        }
    }

    fn status() -> v1::ClusterStatus {
        let member = v1::Member {
            id: 2,
            name: "n".to_owned(),
            address: "n:9090".to_owned(),
            state: v1::MemberState::Draining.into(),
        };
        let view = v1::View {
            number: 3,
            storage: v1::StorageKind::Local.into(),
            members: vec![member],
            cluster: Some("67e55044-10b1-426f-9247-bb680e5fe0c8".to_owned()),
        };
        let job = v1::JobStatus {
            name: "reap".to_owned(),
            holder: Some(2),
            epoch: 4,
            last_run_unix_milliseconds: Some(5),
            last_result: Some("done".to_owned()),
        };
        v1::ClusterStatus {
            store_failures: Vec::new(),
            node: 1,
            leader: Some(2),
            term: 6,
            view: Some(view),
            jobs: vec![job],
            version: None,
        }
    }

    proptest! {
        /// Each edit replaces up to two bytes. A status contains a view, so both are tested.
        #[test]
        fn a_damaged_status_is_rejected_or_survives_a_round_trip(
            edits in vec((any::<Index>(), 0..3_usize, vec(any::<u8>(), 0..3)), 0..4),
        ) {
            let mut bytes = status().encode_to_vec();
            for (place, removed, inserted) in &edits {
                let place = place.index(bytes.len() + 1);
                bytes.splice(place..bytes.len().min(place + removed), inserted.iter().copied());
            }
            let Ok(Ok(state)) = v1::ClusterStatus::decode(&*bytes).map(parse_state) else {
                prop_assert!(!edits.is_empty(), "the intact message is rejected");
                return Ok(());
            };
            let written = state_message(state.clone());
            prop_assert!(!edits.is_empty() || written == status());
            prop_assert_eq!(parse_state(written).unwrap(), state);
        }
    }
}
