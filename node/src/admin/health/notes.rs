//! What other processes have told this node about themselves. Nobody else knows the gateways, or that
//! a silent member has stopped on purpose.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_admin::ProcessReport;
use zot_cluster::NodeId;
use zot_timing::milliseconds;

/// When a silent gateway is forgotten. That takes the report of another, so the last ones stay.
const GATEWAY_KEPT_FOR: Duration = Duration::from_secs(120);
/// How long a restart may take.
const STOP_KEPT_FOR: Duration = Duration::from_secs(300);
/// For how long after its start a member still counts as stopped, because a diagnosis that has just
/// failed to reach it may still be running.
const START_DELAY: Duration = Duration::from_secs(4);
/// The most gateways, and the most stopped members.
const NOTES_MAX: usize = 1000;

/// The notes of a node.
#[derive(Debug, Default)]
pub(in crate::admin) struct PeerNotes {
    /// The last report of each, with the time of its arrival.
    gateways: Mutex<BTreeMap<String, (Instant, ProcessReport)>>,
    /// The time until which each counts as stopped.
    stops: Mutex<BTreeMap<NodeId, Instant>>,
}

impl PeerNotes {
    pub(in crate::admin) fn note_gateway(&self, report: ProcessReport) {
        let mut gateways = self.gateways.lock();
        gateways.retain(|name, (at, _)| *name != report.name && at.elapsed() < GATEWAY_KEPT_FOR);
        if gateways.len() < NOTES_MAX {
            gateways.insert(report.name.clone(), (Instant::now(), report));
        }
    }

    pub(in crate::admin) fn note_restart(&self, node: NodeId, is_stopping: bool) {
        let now = Instant::now();
        let mut stops = self.stops.lock();
        stops.retain(|_, until| *until > now);
        if stops.contains_key(&node) || is_stopping && stops.len() < NOTES_MAX {
            stops.insert(node, now + if is_stopping { STOP_KEPT_FOR } else { START_DELAY });
        }
    }

    /// Returns the last report of each gateway, with the time that its clock shows by now.
    pub(super) fn gateways(&self) -> Vec<ProcessReport> {
        let gateways = self.gateways.lock();
        let aged = gateways.values().map(|(at, report)| {
            let age_ms = milliseconds(at.elapsed());
            let unix_ms = report.unix_ms.saturating_add(age_ms);
            ProcessReport { age_ms, unix_ms, ..report.clone() }
        });
        aged.collect()
    }

    pub(super) fn stopped_nodes(&self) -> Vec<NodeId> {
        let now = Instant::now();
        let stops = self.stops.lock();
        stops.iter().filter(|(_, until)| **until > now).map(|(node, _)| *node).collect()
    }
}
