//! Judges a cluster by the responses of its nodes.
//!
//! A member without a report is a problem, unless it is the only one and is known to restart: it
//! has announced its stop to the others, or says that it is starting.

use zot_cluster::{ClusterState, ClusterView, Member, MemberState};

use super::checks::HealthCheck;
use crate::records::{HealthDiagnosis, HealthFinding, ProcessReport};

/// For how long after the start of a node an election is no problem.
const ELECTED_WITHIN_MS: u64 = 15_000;

/// What came back from the address of a node.
#[derive(Debug, Clone)]
pub struct NodeResponse {
    /// The `host:port`.
    pub address: String,
    /// The state of its cluster, if it named one.
    pub state: Option<ClusterState>,
    /// Its own report, and then those of the gateways.
    pub reports: Result<Vec<ProcessReport>, MissingReport>,
}

/// Why a node sent no report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MissingReport {
    /// Its release has none.
    OlderRelease,
    /// It is at this step of its start.
    Starting(String),
    /// The request failed for this reason.
    Failed(String),
}

impl NodeResponse {
    fn is_of(&self, member: &Member) -> bool {
        self.address == member.address || self.state.as_ref().is_some_and(|it| it.node == member.id)
    }

    fn own_report(&self) -> Option<&ProcessReport> {
        self.reports.as_ref().ok()?.first()
    }

    fn is_older(&self) -> bool {
        self.reports == Err(MissingReport::OlderRelease)
    }

    /// Whether a node runs there, and has started.
    fn is_running(&self) -> bool {
        self.reports.is_ok() || self.is_older()
    }

    fn describe_failure(&self, name: &str) -> String {
        match &self.reports {
            Err(MissingReport::Starting(doing)) => format!("`{name}` is starting: {doing}"),
            Err(MissingReport::Failed(reason)) => {
                format!("`{name}` could not be examined: {reason}")
            }
            Err(MissingReport::OlderRelease) | Ok(_) => {
                format!("`{name}` belongs to no cluster yet")
            }
        }
    }
}

impl HealthDiagnosis {
    /// Judges a cluster. `gateway` is the report of the gateway that asked the nodes, if one did.
    pub fn of_cluster(responses: &[NodeResponse], gateway: Option<ProcessReport>) -> Self {
        let view = newest_view(responses);
        let findings = match view {
            Some(view) => judge_members(responses, view),
            None => {
                let failed = responses.iter().map(|response| {
                    let address = &response.address;
                    HealthCheck::NODE.problem(address, &response.describe_failure(address))
                });
                let cause = "no node names the members of the cluster";
                failed.chain([HealthCheck::QUORUM.problem("", cause)]).collect()
            }
        };
        Self::new(distinct_processes(responses, view, gateway), findings)
    }
}

/// Returns the newest view of the cluster to which most nodes belong.
fn newest_view(responses: &[NodeResponse]) -> Option<&ClusterView> {
    let states: Vec<&ClusterState> = responses.iter().filter_map(|it| it.state.as_ref()).collect();
    let newest = states.iter().copied().max_by_key(|state| {
        let companions = states.iter().filter(|other| other.view.cluster == state.view.cluster);
        (companions.count(), state.knowledge())
    });
    newest.map(|state| &state.view)
}

/// Returns the newest report of each process. A node may have several addresses, and be a gateway too.
fn distinct_processes(
    responses: &[NodeResponse],
    view: Option<&ClusterView>,
    gateway: Option<ProcessReport>,
) -> Vec<ProcessReport> {
    let mut reports = Vec::new();
    let mut gateways = Vec::from_iter(gateway);
    for response in responses {
        let Ok([node, noted @ ..]) = response.reports.as_deref() else { continue };
        let name = view.and_then(|view| {
            let member = view.members.iter().find(|member| response.is_of(member))?;
            Some(view.name_of(member.id))
        });
        let name = name.unwrap_or_else(|| response.address.clone());
        reports.push(ProcessReport { name, ..node.clone() });
        gateways.extend_from_slice(noted);
    }
    gateways.sort_by_key(|gateway| gateway.age_ms);
    let mut distinct: Vec<ProcessReport> = Vec::new();
    for report in reports.into_iter().chain(gateways) {
        let run = (&report.host, report.pid, report.started_unix_ms);
        let is_known = distinct
            .iter()
            .any(|it| it.name == report.name || (&it.host, it.pid, it.started_unix_ms) == run);
        if !is_known {
            distinct.push(report);
        }
    }
    distinct
}

fn judge_members(responses: &[NodeResponse], view: &ClusterView) -> Vec<HealthFinding> {
    let reports: Vec<&ProcessReport> =
        responses.iter().filter_map(NodeResponse::own_report).collect();
    // Nodes of an older release do not announce their stop.
    let is_upgrading = responses.iter().any(NodeResponse::is_older);
    let mut findings = Vec::new();
    let mut absent = Vec::new();
    for member in &view.members {
        let name = view.name_of(member.id);
        let own = responses.iter().filter(|response| response.is_of(member));
        let has_stopped = reports.iter().any(|report| report.stopped_nodes.contains(&member.id));
        match own.max_by_key(|response| response.is_running()) {
            Some(response) if response.is_older() => {
                let cause = format!("`{name}` runs an earlier release, which cannot be examined");
                findings.push(HealthCheck::VERSION.warning(&name, &cause));
            }
            Some(response) if response.is_running() && member.state == MemberState::Down => {
                let cause = format!("`{name}` responds, but the cluster has it as down");
                findings.push(HealthCheck::NODE.warning(&name, &cause));
            }
            Some(response) if response.is_running() => {}
            Some(response) if matches!(response.reports, Err(MissingReport::Starting(_))) => {
                absent.push((true, response.describe_failure(&name), name));
            }
            _ if has_stopped => absent.push((true, format!("`{name}` was shut down"), name)),
            Some(response) => absent.push((is_upgrading, response.describe_failure(&name), name)),
            None => absent.push((false, format!("`{name}` was not examined"), name)),
        }
    }
    for (is_restarting, cause, name) in &absent {
        findings.push(HealthCheck::NODE.finding(!is_restarting || absent.len() > 1, name, cause));
    }
    let is_settling = absent.iter().any(|(is_restarting, ..)| *is_restarting)
        || reports.iter().any(|it| it.unix_ms < it.started_unix_ms + ELECTED_WITHIN_MS);
    let running = view.members.len() - absent.len();
    findings.extend(judge_quorum(responses, view, running, is_settling));
    findings.extend(responses.iter().filter_map(|response| judge_outsider(response, view)));
    findings
}

fn judge_quorum(
    responses: &[NodeResponse],
    view: &ClusterView,
    running: usize,
    is_settling: bool,
) -> Option<HealthFinding> {
    let mut states = responses.iter().filter_map(|response| response.state.as_ref());
    if states.any(|state| state.leader.is_some() && !state.view.is_of_another_cluster(view)) {
        return None;
    }
    let all = view.members.len();
    let cause = format!("the cluster has no leader, and {running} of its {all} nodes respond");
    Some(HealthCheck::QUORUM.finding(running * 2 <= all || !is_settling, "", &cause))
}

/// Judges a running node that is no member. A configuration may still name nodes that are gone.
fn judge_outsider(response: &NodeResponse, view: &ClusterView) -> Option<HealthFinding> {
    let address = &response.address;
    if response.state.as_ref().is_some_and(|state| state.view.is_of_another_cluster(view)) {
        let cause = format!("`{address}` belongs to another cluster");
        return Some(HealthCheck::NODE.problem(address, &cause));
    }
    let is_member = view.members.iter().any(|member| response.is_of(member));
    let cause = format!("`{address}` runs, but is no member of the cluster");
    (response.is_running() && !is_member).then(|| HealthCheck::NODE.warning(address, &cause))
}
