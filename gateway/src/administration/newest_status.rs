//! Finds the node with the newest state of a cluster, and sends it requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context as _, bail};
use tokio::{task::JoinSet, time::timeout};
use zot_admin::{RefusingNode, SecretAge};
use zot_cluster::{
    ClaimKey, ClaimKeys, ClusterId, ClusterState, HashKey, Member, MemberState, NodeId,
    RepositoryPlacement,
};
use zot_config::cluster::ClusterConfig;
use zot_rpc::{ClusterClient, NodeDialer, PlaneError};
use zot_runtime::{telemetry, tls::TlsSource};

use super::status::MemberDetails;
use crate::named_nodes::remembered_nodes;

/// How long the other nodes may take once one has responded that knows the leader.
const OTHERS_WITHIN: Duration = Duration::from_millis(500);

/// How long they may take otherwise. The node that responds first may be cut off from the others,
/// and these may be busy.
const LEADER_WITHIN: Duration = Duration::from_secs(5);

/// How long a node may take to probe its stores. It has a shorter limit for each.
const PROBED_WITHIN: Duration = Duration::from_secs(4);

/// The node with the newest state, and its response.
pub(super) struct NewestStatus {
    pub(super) client: ClusterClient,
    pub(super) status: ClusterState,
    /// The nodes that refuse this command.
    pub(super) refusals: Vec<RefusingNode>,
    /// The facts that nodes reported about themselves.
    reported: BTreeMap<NodeId, MemberDetails>,
    /// The nodes that responded.
    clients: Vec<(NodeId, ClusterClient)>,
    hash_key: HashKey,
}

/// Connects to nodes.
struct NodeDialers {
    /// With all secrets of the configuration.
    all: NodeDialer,
    /// With the newest one alone, if the configuration names an old one too. It finds out which
    /// nodes know the new one.
    newest: Option<NodeDialer>,
}

/// The nodes' responses to the request for their status.
#[derive(Default)]
struct StatusResponses {
    reported: Vec<(ClusterClient, ClusterState, Option<SecretAge>)>,
    failed: Vec<(String, PlaneError)>,
}

impl NewestStatus {
    /// Asks the node that the user named, or else all nodes, because a node that is cut off from
    /// the others has an old state. Takes the cluster to which most of them belong, and its node
    /// with the newest state.
    pub(super) async fn find(
        cluster: &ClusterConfig,
        node: Option<&str>,
        source: &str,
    ) -> anyhow::Result<Self> {
        let dialers = NodeDialers::new(cluster)?;
        let configured =
            node.map_or_else(|| cluster.node_addresses(), |node| vec![node.to_owned()]);
        let hash_key = HashKey::new(
            cluster.hash_key_bytes().context("`cluster.hashKey` must have 16 characters")?,
        );
        let mut responses = StatusResponses::default();
        responses.gather(&dialers, &configured).await?;
        if responses.reported.is_empty() && node.is_none() {
            responses.gather(&dialers, &remembered_nodes(cluster).await?).await?;
        }
        if node.is_none() {
            // Nodes that joined later are not in the file.
            let joined = responses.members_besides(&configured);
            responses.gather(&dialers, &joined).await?;
        }
        responses.choose(hash_key, source)
    }

    /// Returns the member with this name, ID or address, and the name that distinguishes it from the
    /// others.
    pub(super) fn member(&self, node: &str) -> anyhow::Result<(NodeId, String)> {
        let is_meant = |member: &&Member| {
            member.name == node || member.address == node || member.id.to_string() == node
        };
        let meant: Vec<NodeId> =
            self.status.view.members.iter().filter(is_meant).map(|member| member.id).collect();
        match meant[..] {
            [id] => Ok((id, self.status.view.name_of(id))),
            [] => {
                bail!(
                    "no node of the cluster has the name, ID or address `{node}`: `zot cluster status` lists them"
                )
            }
            _ => bail!(
                "several nodes have the name `{node}`: give the ID or address that `zot cluster status` shows"
            ),
        }
    }

    /// Fails unless the node that responded is up, and is in contact with the leader. Otherwise it
    /// only remembers that it was up, and a rolling update would stop the next node too early.
    pub(super) fn expect_up(&self) -> anyhow::Result<()> {
        match self.status.view.member(self.status.node) {
            Some(Member { name, .. }) if self.status.leader.is_none() => bail!(
                "{name} has no contact with a leader: it must reach a quorum of its cluster. Its log has the cause"
            ),
            Some(Member { state: MemberState::Up, .. }) => Ok(()),
            Some(Member { name, state, .. }) => bail!("{name} is {state}"),
            None => bail!("the node belongs to no cluster"),
        }
    }

    /// Makes each node that responded read from its stores, and notes the failures.
    pub(super) async fn probe_stores(&mut self) {
        let mut probing = JoinSet::new();
        for (id, client) in self.clients.clone() {
            probing.spawn(async move { (id, timeout(PROBED_WITHIN, client.probe_stores()).await) });
        }
        for (id, probed) in probing.join_all().await {
            self.reported.entry(id).or_default().store_failures = match probed {
                Ok(Ok(failures)) => failures,
                Ok(Err(error)) => {
                    vec![format!("could not be probed: {}", telemetry::chain(&error))]
                }
                Err(_) => vec!["could not be probed: the node does not respond".to_owned()],
            };
        }
    }

    /// The details of the members.
    pub(super) fn details(&self) -> BTreeMap<NodeId, MemberDetails> {
        let mut details = self.reported.clone();
        for (id, share) in
            RepositoryPlacement::new(self.status.view.clone(), self.hash_key).shares()
        {
            details.entry(id).or_default().share = share;
        }
        details
    }
}

impl StatusResponses {
    /// Asks the nodes at these addresses. Once one has responded, the others get only a little more
    /// time, or some seconds if it knows of no leader.
    async fn gather(&mut self, dialers: &NodeDialers, addresses: &[String]) -> anyhow::Result<()> {
        let mut asking = JoinSet::new();
        for address in addresses {
            let (client, address) = (ClusterClient::dial(&dialers.all, address)?, address.clone());
            let newest = dialers
                .newest
                .as_ref()
                .map(|newest| ClusterClient::dial(newest, &address))
                .transpose()?;
            asking.spawn(async move {
                let (status, secret) = tokio::join!(client.status(), known_secret(newest));
                (address, status.map(|status| (client, status, secret)))
            });
        }
        loop {
            let within = match self.reported.as_slice() {
                [] => Duration::MAX,
                reported if reported.iter().any(|(_, status, _)| status.leader.is_some()) => {
                    OTHERS_WITHIN
                }
                _ => LEADER_WITHIN,
            };
            let Ok(Some(response)) = timeout(within, asking.join_next()).await else {
                return Ok(());
            };
            match response? {
                (_, Ok(reported)) => self.reported.push(reported),
                (address, Err(error)) => self.failed.push((address, error)),
            }
        }
    }

    /// Returns the addresses of all members in the responses, except the `known` ones.
    fn members_besides(&self, known: &[String]) -> Vec<String> {
        let members = self
            .reported
            .iter()
            .flat_map(|(_, status, _)| &status.view.members)
            .map(|member| &member.address);
        let others: BTreeSet<&String> =
            members.filter(|address| !known.contains(address)).collect();
        others.into_iter().cloned().collect()
    }

    fn choose(self, hash_key: HashKey, source: &str) -> anyhow::Result<NewestStatus> {
        let Self { reported, failed } = self;
        let clusters: Vec<Option<ClusterId>> =
            reported.iter().map(|(_, status, _)| status.view.cluster.clone()).collect();
        let companions = |status: &ClusterState| {
            clusters.iter().filter(|cluster| **cluster == status.view.cluster).count()
        };
        let details = |(_, status, secret): &(_, ClusterState, _)| {
            (
                status.node,
                MemberDetails {
                    responds: true,
                    version: status.version.clone(),
                    secret: *secret,
                    ..MemberDetails::default()
                },
            )
        };
        let details = reported.iter().map(details).collect();
        let clients =
            reported.iter().map(|(client, status, _)| (status.node, client.clone())).collect();
        let newest = reported
            .into_iter()
            .max_by_key(|(_, status, _)| (companions(status), status.knowledge()));
        let Some((client, status, _)) = newest else {
            let reasons: Vec<String> =
                failed.iter().map(|(address, error)| explain(address, error, source)).collect();
            bail!("no node responded:\n  {}", reasons.join("\n  "));
        };
        let refusals = failed
            .into_iter()
            .filter_map(|(address, error)| refusal(&status, address, &error, source))
            .collect();
        Ok(NewestStatus { client, status, refusals, reported: details, clients, hash_key })
    }
}

/// Explains why a node gave no status.
fn explain(address: &str, error: &PlaneError, source: &str) -> String {
    match error {
        PlaneError::Disbelieved(why) => why.between(address, source),
        error => format!("{address}: {}", telemetry::chain(error)),
    }
}

/// Returns the refusal of a node that rejects this command, or that the cluster rejects. Returns
/// `None` for a node that does not respond: the status shows it as down.
fn refusal(
    status: &ClusterState,
    address: String,
    error: &PlaneError,
    source: &str,
) -> Option<RefusingNode> {
    let member = status.view.members.iter().find(|member| member.address == address);
    let name = member.map_or_else(|| address.clone(), |member| status.view.name_of(member.id));
    let (reason, is_outside) = match error {
        PlaneError::Disbelieved(why) => (why.between(&name, source), false),
        PlaneError::Refused { reason } => {
            (format!("{name} is outside the cluster: {reason}"), true)
        }
        _ => return None,
    };
    Some(RefusingNode { address, reason, is_outside })
}

impl NodeDialers {
    fn new(cluster: &ClusterConfig) -> anyhow::Result<Self> {
        let files = zot_process::plane_tls_files(cluster);
        let source = files.map(TlsSource::load).transpose()?;
        let plain =
            source.map_or_else(NodeDialer::plain, |source| NodeDialer::secured(source.into()));
        let keys: Vec<ClaimKey> = cluster
            .claim_secrets()?
            .iter()
            .map(|secret| ClaimKey::new(secret.reveal().as_bytes()))
            .collect();
        let newest = keys
            .first()
            .filter(|_| keys.len() > 1)
            .map(|newest| plain.clone().proving(newest.clone()));
        Ok(Self { all: plain.proving(ClaimKeys::new(keys)), newest })
    }
}

/// Finds out whether a node knows the newest secret, with a client that proves its calls with that
/// alone.
async fn known_secret(newest: Option<ClusterClient>) -> Option<SecretAge> {
    match newest?.status().await {
        Err(PlaneError::Disbelieved(_)) => Some(SecretAge::Old),
        Err(PlaneError::Unavailable(_)) => None,
        Ok(_) | Err(PlaneError::Refused { .. }) => Some(SecretAge::New),
    }
}
