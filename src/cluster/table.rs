//! The status of a cluster as tables for people.

use std::{collections::BTreeMap, time::SystemTime};

use zot_cluster::{ClusterState, MemberStorage, NodeId};
use zot_process::table::align;

use super::{MemberDetails, RefusingNode, SecretAge};
use crate::readable::ago;

/// Draws a status as tables: the members, their unavailable stores, then the jobs.
pub(super) fn draw(
    status: &ClusterState,
    details: &BTreeMap<NodeId, MemberDetails>,
    now: SystemTime,
) -> String {
    let view = &status.view;
    let leader = status.leader.map_or_else(|| "none".to_owned(), |id| view.name_of(id));
    let storage = match view.storage {
        MemberStorage::Shared => "shared",
        MemberStorage::Local => "local",
    };
    let mut text = format!(
        "view {}, leader {leader} (term {}), {storage} storage\n\n",
        view.number, status.term
    );
    // Only while the cluster changes its secret.
    let has_secrets = details.values().any(|details| details.secret.is_some());
    let mut rows = vec![
        [
            "NODE",
            "ID",
            "ADDRESS",
            "STATE",
            "SHARE",
            "VERSION",
            if has_secrets { "SECRET" } else { "" },
        ]
        .map(str::to_owned),
    ];
    rows.extend(view.members.iter().map(|member| {
        let MemberDetails { share, version, secret, .. } =
            details.get(&member.id).cloned().unwrap_or_default();
        let share = share.map(|share| format!("{}.{} %", share / 10, share % 10));
        let secret = match secret {
            Some(SecretAge::New) => "new",
            Some(SecretAge::Old) => "old",
            None if has_secrets => "-",
            None => "",
        };
        let unknown = || "-".to_owned();
        let (share, version) = (share.unwrap_or_else(unknown), version.unwrap_or_else(unknown));
        [
            member.name.clone(),
            member.id.to_string(),
            member.address.clone(),
            member.state.to_string(),
            share,
            version,
            secret.to_owned(),
        ]
    }));
    align(&mut text, &rows);
    let mut rows = vec![["NODE", "UNAVAILABLE STORE"].map(str::to_owned)];
    for (id, details) in details {
        rows.extend(
            details.store_failures.iter().map(|failure| [view.name_of(*id), failure.clone()]),
        );
    }
    if rows.len() > 1 {
        text.push('\n');
        align(&mut text, &rows);
    }
    if !status.jobs.is_empty() {
        let mut rows = vec![["JOB", "HELD BY", "EPOCH", "LAST RUN", "RESULT"].map(str::to_owned)];
        rows.extend(status.jobs.iter().map(|job| {
            let holder = job.holder.map_or_else(|| "-".to_owned(), |id| view.name_of(id));
            let last_run =
                job.last_run_unix_ms.map_or_else(|| "never".to_owned(), |at| ago(at, now));
            [
                job.name.clone(),
                holder,
                job.epoch.to_string(),
                last_run,
                job.last_result.clone().unwrap_or_default(),
            ]
        }));
        text.push('\n');
        align(&mut text, &rows);
    }
    text
}

/// Names the nodes that refuse this command, and says what follows.
pub(super) fn complain(refusals: &[RefusingNode]) -> String {
    let complaint = |RefusingNode { reason, is_outside, .. }: &RefusingNode| {
        let consequence = if *is_outside { "" } else { ": they refuse each other's requests" };
        format!("\n{reason}{consequence}\n")
    };
    refusals.iter().map(complaint).collect()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::cluster::example;

    #[test]
    fn members_and_jobs_are_printed_in_columns() {
        let (status, now) = (example::status(), UNIX_EPOCH + Duration::from_secs(1_125));
        let details = example::details();
        let drawn = draw(&status, &details, now);
        let expected = "\
view 7, leader node1 (term 4), shared storage

NODE   ID                ADDRESS     STATE  SHARE   VERSION  SECRET
node1  0000000000000001  node1:9090  up     25.1 %  1.2.3    new
node2  000000000000002a  node2:9090  down   -       -        -

JOB           HELD BY  EPOCH  LAST RUN   RESULT
reap-uploads  node1    3      2 min ago  2 uploads
";
        assert_eq!(drawn, expected);
        let settled = details
            .into_iter()
            .map(|(id, details)| (id, MemberDetails { secret: None, ..details }))
            .collect();
        assert!(!draw(&status, &settled, now).contains("SECRET"));
        let reason = "node2 has a different `cluster.claimKey` than c.json".to_owned();
        let refusal = RefusingNode { address: "node2:9090".to_owned(), reason, is_outside: false };
        let complaint = "\nnode2 has a different `cluster.claimKey` than c.json: they refuse each other's requests\n";
        assert_eq!((complain(&[refusal]), complain(&[])), (complaint.to_owned(), String::new()));
    }
}
