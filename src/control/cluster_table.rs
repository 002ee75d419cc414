//! The status of a cluster as tables for people.

use std::time::SystemTime;

use zot_admin::{ClusterStatus, MemberStatus, RefusingNode, SecretAge};
use zot_cluster::{ClusterView, MemberState, MemberStorage};
use zot_process::table::align;

use crate::readable::ago;

/// Draws a status as tables: the members, their unavailable stores, then the jobs.
pub(super) fn draw(status: &ClusterStatus, now: SystemTime) -> String {
    let view = ClusterView::from(&status.view);
    let members = &status.view.members;
    let leader = status.leader.map_or_else(|| "none".to_owned(), |id| view.name_of(id));
    let storage = match view.storage {
        MemberStorage::Shared => "shared",
        MemberStorage::Local => "local",
    };
    let mut text = format!(
        "view {}, leader {leader} (term {}), {storage} storage\n\n",
        view.number, status.term
    );
    draw_members(&mut text, members);
    let mut rows = vec![["NODE", "UNAVAILABLE STORE"].map(str::to_owned)];
    for MemberStatus { id, store_failures, .. } in members {
        rows.extend(store_failures.iter().map(|failure| [view.name_of(*id), failure.clone()]));
    }
    if rows.len() > 1 {
        text.push('\n');
        align(&mut text, &rows);
    }
    if !status.jobs.is_empty() {
        let mut rows = vec![["JOB", "HELD BY", "EPOCH", "LAST RUN", "RESULT"].map(str::to_owned)];
        rows.extend(status.jobs.iter().map(|job| {
            [
                job.name.clone(),
                job.holder.map_or_else(|| "-".to_owned(), |id| view.name_of(id)),
                job.epoch.to_string(),
                job.last_run_unix_ms.map_or_else(|| "never".to_owned(), |at| ago(at, now)),
                job.last_result.clone().unwrap_or_default(),
            ]
        }));
        text.push('\n');
        align(&mut text, &rows);
    }
    text.extend(status.refusals.iter().map(complaint));
    text + &old_view_warning(status, &view).unwrap_or_default()
}

fn draw_members(text: &mut String, members: &[MemberStatus]) {
    // Only while the cluster changes its secret.
    let has_secrets = members.iter().any(|member| member.secret.is_some());
    let secret = if has_secrets { "SECRET" } else { "" };
    let mut rows =
        vec![["NODE", "ID", "ADDRESS", "STATE", "SHARE", "VERSION", secret].map(str::to_owned)];
    rows.extend(members.iter().map(|member| {
        let share = member.share_percent;
        let secret = match member.secret {
            Some(SecretAge::New) => "new",
            Some(SecretAge::Old) => "old",
            None if has_secrets => "-",
            None => "",
        };
        [
            member.name.clone(),
            member.identity.clone(),
            member.address.clone(),
            member.state.to_string(),
            if share > 0.0 { format!("{share:.1} %") } else { "-".to_owned() },
            member.version.clone().unwrap_or_else(|| "-".to_owned()),
            secret.to_owned(),
        ]
    }));
    align(text, &rows);
}

/// Names a node that refuses this command, and says what follows.
fn complaint(RefusingNode { reason, is_outside, .. }: &RefusingNode) -> String {
    let consequence = if *is_outside { "" } else { ": they refuse each other's requests" };
    format!("\n{reason}{consequence}\n")
}

/// Without a leader, nobody updates the states of the members.
fn old_view_warning(status: &ClusterStatus, view: &ClusterView) -> Option<String> {
    let responds = |id| status.view.members.iter().any(|member| member.id == id && member.responds);
    let is_contradicted = |it: &MemberStatus| it.responds && it.state == MemberState::Down;
    let is_led = status.leader.is_some_and(responds);
    if is_led || status.leader.is_some() && !status.view.members.iter().any(is_contradicted) {
        return None;
    }
    let responding = status.view.members.iter().filter(|member| member.responds);
    let names: Vec<String> = responding.map(|member| view.name_of(member.id)).collect();
    Some(format!(
        "\nThis view may be out of date, because no leader has confirmed it. Responding: {}.\n",
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use serde_json::json;

    use super::*;

    /// A cluster of two nodes, the second of which is down.
    fn status() -> ClusterStatus {
        let first = json!({
            "id": 1, "identity": "0000000000000001", "name": "node1", "address": "node1:9090",
            "state": "up", "responds": true, "share_percent": 25.1, "version": "1.2.3",
            "secret": "new",
        });
        let second = json!({
            "id": 42, "identity": "000000000000002a", "name": "node2", "address": "node2:9090",
            "state": "down", "responds": false, "share_percent": 0.0,
        });
        let job = json!({
            "name": "reap-uploads", "holder": 1, "epoch": 3, "last_run_unix_ms": 1_000_000,
            "last_result": "2 uploads",
        });
        serde_json::from_value(json!({
            "node": 1, "node_identity": "0000000000000001", "leader": 1, "term": 4,
            "view": {"number": 7, "storage": "shared", "members": [first, second]},
            "jobs": [job], "refusals": [],
        }))
        .unwrap()
    }

    #[test]
    fn members_and_jobs_are_printed_in_columns() {
        let now = UNIX_EPOCH + Duration::from_secs(1_125);
        let mut status = status();
        let expected = "\
view 7, leader node1 (term 4), shared storage

NODE   ID                ADDRESS     STATE  SHARE   VERSION  SECRET
node1  0000000000000001  node1:9090  up     25.1 %  1.2.3    new
node2  000000000000002a  node2:9090  down   -       -        -

JOB           HELD BY  EPOCH  LAST RUN   RESULT
reap-uploads  node1    3      2 min ago  2 uploads
";
        assert_eq!(draw(&status, now), expected);
        status.view.members[0].secret = None;
        assert!(!draw(&status, now).contains("SECRET"));
        let reason = "node2 has a different `cluster.claimKey` than c.json".to_owned();
        let address = "node2:9090".to_owned();
        status.refusals.push(RefusingNode { address, reason, is_outside: false });
        let complaint = "\nnode2 has a different `cluster.claimKey` than c.json: they refuse each other's requests\n";
        assert!(draw(&status, now).ends_with(complaint));
    }

    #[test]
    fn a_view_without_a_leader_is_called_old() {
        let drawn = draw(&ClusterStatus { leader: None, ..status() }, UNIX_EPOCH);
        assert!(drawn.ends_with("no leader has confirmed it. Responding: node1.\n"), "{drawn}");
    }
}
