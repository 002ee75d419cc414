//! Collects the reports of a cluster's nodes for `zot doctor`, within a time limit.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, timeout_at};
use zot_admin::{
    AdminCall, AdminOperation, MissingReport, NodeResponse, ProcessReport, collect_items,
};
use zot_macros::boxed;
use zot_rpc::{ClusterClient, NodeDialer, PlaneError, StartingNode};
use zot_runtime::telemetry::chain;
use zot_timing::now_unix_ms;

/// How long all nodes together may take. Each has a shorter limit for its stores.
pub(super) const SURVEYED_WITHIN: Duration = Duration::from_secs(3);

/// Asks the nodes at some addresses, and all members that they name.
#[boxed]
pub(crate) async fn survey_nodes(dialer: &NodeDialer, addresses: Vec<String>) -> Vec<NodeResponse> {
    let deadline = Instant::now() + SURVEYED_WITHIN;
    let mut found = addresses;
    let mut asked = BTreeSet::new();
    let mut asking = FuturesUnordered::new();
    let mut responses = Vec::new();
    loop {
        for address in std::mem::take(&mut found) {
            if asked.insert(address.clone()) {
                asking.push(survey_node(dialer, address, deadline));
            }
        }
        let Some(response) = asking.next().await else { break };
        if let Some(state) = &response.state {
            found.extend(state.view.members.iter().map(|member| member.address.clone()));
        }
        responses.push(response);
    }
    responses.sort_by(|one, other| one.address.cmp(&other.address));
    responses
}

async fn survey_node(dialer: &NodeDialer, address: String, deadline: Instant) -> NodeResponse {
    let client = match ClusterClient::dial(dialer, &address) {
        Ok(client) => client,
        Err(error) => {
            let reports = Err(MissingReport::Failed(chain(&error).to_string()));
            return NodeResponse { address, state: None, reports };
        }
    };
    let (state, reports) = tokio::join!(
        timeout_at(deadline, client.status()),
        timeout_at(deadline, fetch_reports(&client)),
    );
    let silent = || Err(MissingReport::Failed("it does not respond".to_owned()));
    let state = state.ok().and_then(Result::ok);
    NodeResponse { address, state, reports: reports.unwrap_or_else(|_| silent()) }
}

async fn fetch_reports(client: &ClusterClient) -> Result<Vec<ProcessReport>, MissingReport> {
    let requested_unix_ms = now_unix_ms();
    let call = AdminCall::from(AdminOperation::ReportHealth);
    let messages = client.run_operation(&call).await.map_err(missing)?;
    let mut reports: Vec<ProcessReport> =
        collect_items(messages).await.map_err(MissingReport::Failed)?;
    let received_unix_ms = now_unix_ms();
    for report in &mut reports {
        report.compare_clock(requested_unix_ms, received_unix_ms);
    }
    Ok(reports)
}

fn missing(error: PlaneError) -> MissingReport {
    match error {
        // A node refuses an operation only if it lacks the call.
        PlaneError::Refused { .. } => MissingReport::OlderRelease,
        PlaneError::Disbelieved(why) => {
            MissingReport::Failed(why.between("the node", "this process"))
        }
        PlaneError::Unavailable(source) => match source.downcast_ref::<StartingNode>() {
            Some(starting) => MissingReport::Starting(starting.doing.clone()),
            None => MissingReport::Failed(chain(&*source).to_string()),
        },
    }
}
