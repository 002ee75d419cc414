//! Findings from reports, and from their absence.

use zot_cluster::{
    ClusterState, ClusterView, JobRun, LimitedSpace, Member, MemberState, MemberStorage, NodeId,
};

use super::{HealthCheck, MissingReport, NodeResponse};
use crate::records::{HealthDiagnosis, HealthFinding, ProcessReport};

const DAY_MS: u64 = 86_400_000;
const NOW: u64 = 1000 * DAY_MS;

fn report(pid: u64) -> ProcessReport {
    ProcessReport {
        name: format!("gateway-{pid}"),
        pid,
        version: "1".to_owned(),
        unix_ms: NOW,
        sections: [("storage.retention".to_owned(), "aa".to_owned())].into(),
        ..ProcessReport::default()
    }
}

/// The responses of three healthy nodes.
fn cluster() -> Vec<NodeResponse> {
    let member = |id: u64| Member {
        id: NodeId(id),
        name: format!("n{id}"),
        address: format!("n{id}:1"),
        state: MemberState::Up,
    };
    let members = (0..3).map(member).collect();
    let view = ClusterView { cluster: None, number: 1, storage: MemberStorage::Shared, members };
    let respond = |id: u64| NodeResponse {
        address: format!("n{id}:1"),
        state: Some(ClusterState {
            node: NodeId(id),
            leader: Some(NodeId(0)),
            term: 1,
            view: view.clone(),
            jobs: Vec::new(),
            version: None,
        }),
        reports: Ok(vec![report(id)]),
    };
    (0..3).map(respond).collect()
}

fn own_report(response: &mut NodeResponse) -> &mut ProcessReport {
    &mut response.reports.as_mut().unwrap()[0]
}

fn silence(response: &mut NodeResponse) {
    response.state = None;
    response.reports = Err(MissingReport::Failed("no response".to_owned()));
}

fn summary(responses: &[NodeResponse]) -> Vec<String> {
    let findings = HealthDiagnosis::of_cluster(responses, None).findings;
    let line = |it: &HealthFinding| format!("{} {} {}", it.severity.name(), it.check, it.subject);
    findings.iter().map(|finding| line(finding).trim_end().to_owned()).collect()
}

#[test]
fn a_healthy_cluster_has_each_process_once_and_no_finding() {
    let mut responses = cluster();
    responses.push(NodeResponse { address: "any-node:1".to_owned(), ..responses[0].clone() });
    for response in &mut responses {
        let gateways = [7, 8].map(|pid| ProcessReport { age_ms: 900, ..report(pid) });
        response.reports.as_mut().unwrap().extend(gateways);
    }
    let mut replaced = NodeResponse { address: "gone:1".to_owned(), ..responses[0].clone() };
    silence(&mut replaced);
    responses.push(replaced);

    let diagnosis = HealthDiagnosis::of_cluster(&responses, Some(report(8)));
    assert!(diagnosis.findings.is_empty(), "{diagnosis:?}");
    let listed: Vec<_> = diagnosis.processes.iter().map(|it| (&*it.name, it.age_ms)).collect();
    assert_eq!(listed, [("gateway-7", 900), ("gateway-8", 0), ("n0", 0), ("n1", 0), ("n2", 0)]);
}

#[test]
fn a_missing_node_is_a_problem_unless_it_alone_restarts() {
    let mut responses = cluster();
    silence(&mut responses[2]);
    assert_eq!(summary(&responses), ["problem node n2"]);
    own_report(&mut responses[0]).stopped_nodes = vec![NodeId(2)];
    assert_eq!(summary(&responses), ["warning node n2"]);

    for response in &mut responses[..2] {
        response.state.as_mut().unwrap().leader = None;
    }
    assert_eq!(summary(&responses), ["warning node n2", "warning quorum"]);
    responses[1].state = None;
    responses[1].reports = Err(MissingReport::Starting("opening the storage".to_owned()));
    assert_eq!(summary(&responses), ["problem node n1", "problem node n2", "problem quorum"]);

    responses.iter_mut().for_each(silence);
    assert_eq!(summary(&responses[..1]), ["problem node n0:1", "problem quorum"]);
}

#[test]
fn nodes_that_respond_and_elect_no_leader_are_a_problem() {
    let mut responses = cluster();
    for response in &mut responses {
        response.state.as_mut().unwrap().leader = None;
    }
    assert_eq!(summary(&responses), ["problem quorum"]);
}

#[test]
fn different_sections_are_a_problem_and_an_upgrade_is_not() {
    let mut responses = cluster();
    own_report(&mut responses[2]).sections.insert("storage.retention".to_owned(), "bb".to_owned());
    assert_eq!(summary(&responses), ["problem different-config storage.retention"]);
    let cause = &HealthDiagnosis::of_cluster(&responses, None).findings[0].cause;
    assert!(cause.ends_with("aa on n0, n1; bb on n2"), "{cause}");

    own_report(&mut responses[2]).version = "2".to_owned();
    responses[1].reports = Err(MissingReport::OlderRelease);
    let expected =
        ["warning version n1", "warning different-config storage.retention", "warning version"];
    assert_eq!(summary(&responses), expected);
}

#[test]
fn the_wrong_clock_is_named_even_from_a_host_with_a_wrong_clock() {
    let mut responses = cluster();
    own_report(&mut responses[1]).unix_ms -= 60_000;
    for response in &mut responses {
        own_report(response).compare_clock(NOW + DAY_MS, NOW + DAY_MS + 100);
    }
    assert_eq!(summary(&responses), ["warning clock n1"]);
}

#[test]
fn equal_findings_are_merged_and_those_of_a_silent_gateway_are_dropped() {
    let failing = |pid| {
        let findings = vec![HealthCheck::STORE.problem("a", "it is\n  gone")];
        ProcessReport { findings, ..report(pid) }
    };
    let silent = ProcessReport { age_ms: 60_000, ..failing(3) };
    let findings = HealthDiagnosis::new(vec![failing(1), silent, failing(2)], Vec::new()).findings;
    assert_eq!(findings[0].processes, ["gateway-1", "gateway-2"]);
    assert_eq!((&*findings[0].cause, &*findings[1].check), ("it is gone", "gateway"));
    assert_eq!(findings.len(), 2);
}

#[test]
fn a_silent_gateway_is_a_problem_if_it_was_the_last() {
    let mut responses = cluster();
    for response in &mut responses {
        own_report(response).role = "node".to_owned();
    }
    assert_eq!(summary(&responses), ["warning gateway"]);
    let gateway = |pid, age_ms| ProcessReport { role: "gateway".to_owned(), age_ms, ..report(pid) };
    responses[0].reports.as_mut().unwrap().push(gateway(7, DAY_MS));
    assert_eq!(summary(&responses), ["problem gateway gateway-7"]);
    responses[1].reports.as_mut().unwrap().push(gateway(8, 900));
    responses[2].reports.as_mut().unwrap().push(gateway(9, 60_000));
    assert_eq!(summary(&responses), ["warning gateway gateway-9"]);
}

#[test]
fn a_long_list_keeps_its_problems() {
    let mut findings = vec![HealthCheck::DISK.warning("", "warned"); 30];
    findings.push(HealthCheck::DISK.problem("", "full"));
    let mut report = report(1);
    report.add_findings(findings);
    assert!(report.findings[0].is_problem());
    assert_eq!(report.findings.last().unwrap().cause, "warned (and 10 more like it)");
}

#[test]
fn measurements_become_warnings_and_then_problems() {
    let is_problem = |finding: Option<HealthFinding>| finding.map(|it| it.is_problem());
    let certificate = |life_ms: u64, left_ms: u64| {
        is_problem(HealthFinding::of_certificate(
            "a",
            &(NOW + left_ms - life_ms..NOW + left_ms),
            NOW,
        ))
    };
    let judged = [30, 10, 0].map(|days| certificate(90 * DAY_MS, days * DAY_MS));
    assert_eq!(judged, [None, Some(false), Some(true)]);
    assert_eq!(certificate(DAY_MS, DAY_MS / 3), None);

    let space = |is_quota, used| {
        let space = LimitedSpace { name: "a".to_owned(), is_quota, used: Some(used), limit: 100 };
        is_problem(HealthFinding::of_space(&space))
    };
    assert_eq!([89, 90, 95].map(|used| space(false, used)), [None, Some(false), Some(true)]);
    assert_eq!(space(true, 100), Some(false));

    let job = |failing_since_unix_ms| {
        let run = JobRun { has_failed: true, failing_since_unix_ms, ..JobRun::default() };
        is_problem(HealthFinding::of_job(&run, NOW))
    };
    assert_eq!([NOW, NOW - DAY_MS].map(job), [Some(false), Some(true)]);

    let backups = [None, Some(NOW - DAY_MS), Some(NOW - 9 * DAY_MS)];
    let judged = backups.map(|last| is_problem(HealthFinding::of_backup(last, NOW)));
    assert_eq!(judged, [Some(false), None, Some(false)]);
}
