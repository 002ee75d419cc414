//! A gateway's part of `zot doctor`: it diagnoses the registry for the API, the web UI and a metric,
//! and sends its own report to the nodes, where the other gateways and the command find it.

use std::{sync::Arc, time::Duration};

use tokio::time::{sleep, timeout};
use zot_admin::{
    AdminExecutor, AdminOperation, HealthDiagnosis, HealthFinding, ProcessReport, collect_items,
};
use zot_config::cluster::ClusterConfig;
use zot_macros::boxed;
use zot_metrics::Gauges;
use zot_process::{ServerProcess, ServerProgram, process_report};
use zot_redis::RedisConnection;
use zot_rpc::notify_members;
use zot_runtime::{fairness::RequestFlow, tasks::DeduplicatedTasks};

use super::survey::{SURVEYED_WITHIN, survey_nodes};
use crate::cluster_registry::ClusterRegistry;

/// The pause between two reports to the nodes, and between two checks whether they are known.
const REPORT_EVERY: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The pause between two diagnoses for the metric.
const DIAGNOSE_EVERY: Duration = Duration::from_secs(60);

static FINDINGS: Gauges<2> = Gauges::new(
    "zot_doctor_findings",
    "Findings of the last diagnosis of the whole registry, as `zot doctor` lists them.",
    ["check", "severity"],
);

/// Diagnoses the registry of a gateway.
pub(crate) struct GatewayDoctor {
    /// The port at which this gateway serves clients.
    port: u16,
    nodes: Arc<dyn AdminExecutor>,
    cluster: Option<ClusterRegistry>,
    /// The nodes that the configuration names.
    seeds: Vec<String>,
    /// `cluster.redis`, which this gateway may fail to reach although the nodes do.
    redis: Option<RedisConnection>,
    /// Callers share a diagnosis, so that their number needs no limit.
    running: DeduplicatedTasks<(), HealthDiagnosis>,
}

impl GatewayDoctor {
    /// Starts its background tasks. Without a `cluster`, `nodes` is the node of this process.
    pub(crate) fn start(
        process: &ServerProcess,
        port: u16,
        nodes: Arc<dyn AdminExecutor>,
        cluster: Option<ClusterRegistry>,
    ) -> Arc<Self> {
        let ServerProcess { config, tasks, .. } = process;
        let seeds = config.cluster.as_ref().map(ClusterConfig::node_addresses).unwrap_or_default();
        let running = DeduplicatedTasks::new("diagnose", tasks.clone());
        let redis = config.cluster.as_ref().and_then(|cluster| cluster.redis.as_ref());
        // Invalid settings have ended the start before.
        let redis = redis.and_then(|settings| RedisConnection::open(settings).ok());
        let doctor = Arc::new(Self { port, nodes, cluster, seeds, redis, running });
        // The node of an all-in-one process reports for both.
        if process_report().role == ServerProgram::Gateway.name() {
            let reporting = Arc::clone(&doctor).keep_reporting();
            let stop = tasks.stop();
            tasks.spawn("report-health", async move {
                stop.run_until_cancelled(reporting).await;
            });
        }
        if config.extensions.metrics.as_ref().is_some_and(|metrics| metrics.enable) {
            let diagnosing = Arc::clone(&doctor).keep_diagnosing();
            let stop = tasks.stop();
            tasks.spawn("measure-health", async move {
                stop.run_until_cancelled(diagnosing).await;
            });
        }
        doctor
    }

    /// Examines all processes, and updates the metric.
    #[boxed]
    pub(super) async fn diagnose(self: Arc<Self>) -> HealthDiagnosis {
        let doctor = Arc::clone(&self);
        let running = self.running.begin((), async move {
            let diagnosis = RequestFlow::EXEMPT.scope(doctor.examine()).await;
            FINDINGS.clear();
            for finding in &diagnosis.findings {
                FINDINGS.add([finding.check.as_str(), finding.severity.name()], 1.0);
            }
            diagnosis
        });
        running
            .result()
            .await
            .unwrap_or_else(|| HealthDiagnosis::unchecked("the gateway is stopping"))
    }

    async fn examine(&self) -> HealthDiagnosis {
        if let Some(cluster) = &self.cluster {
            let mut addresses = self.seeds.clone();
            for member in cluster.view().map(|view| view.members).unwrap_or_default() {
                addresses.push(member.address);
            }
            let (responses, own) =
                tokio::join!(survey_nodes(cluster.dialer(), addresses), self.own_report());
            return HealthDiagnosis::of_cluster(&responses, Some(own));
        }
        let messages = self.nodes.execute(AdminOperation::ReportHealth.into());
        match timeout(SURVEYED_WITHIN, collect_items(messages)).await {
            Ok(Ok(reports)) => HealthDiagnosis::new(reports, Vec::new()),
            Ok(Err(reason)) => HealthDiagnosis::unchecked(&reason),
            Err(_) => HealthDiagnosis::unchecked("the storage does not respond"),
        }
    }

    async fn own_report(&self) -> ProcessReport {
        let redis = match &self.redis {
            Some(redis) => HealthFinding::of_redis(redis.ping()).await,
            None => None,
        };
        let mut report = process_report();
        report.findings.extend(redis);
        ProcessReport { name: format!("gateway {}:{}", report.host, self.port), ..report }
    }

    async fn keep_reporting(self: Arc<Self>) {
        let Some(cluster) = &self.cluster else { return };
        loop {
            let Some(view) = cluster.view() else {
                sleep(POLL_INTERVAL).await;
                continue;
            };
            let note = AdminOperation::NoteGateway(Box::new(self.own_report().await));
            notify_members(cluster.dialer(), &view, note, SURVEYED_WITHIN).await;
            sleep(REPORT_EVERY).await;
        }
    }

    async fn keep_diagnosing(self: Arc<Self>) {
        loop {
            sleep(DIAGNOSE_EVERY).await;
            Arc::clone(&self).diagnose().await;
        }
    }
}
