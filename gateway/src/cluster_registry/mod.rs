//! A cluster as one registry. Every call goes to the member that owns the repository, or to the
//! next one where that is safe.
//!
//! - **The owner** follows from the newest view that a node has named (`owner_directory`,
//!   `follow`). A call carries the number of that view. A node that knows a newer one says so, and
//!   the call is repeated by the newer view.
//! - **If the owner does not respond**, the next member is tried, where all members reach the same
//!   stores and the call can be retried. A body that was partly sent cannot be retried: the client
//!   is asked to continue. With local storage no other member has the repository.
//! - **The bytes of large blobs** come from the members that cache their segments (`segments`).
//! - **The node of this process**, if it has one, is a member like the others, but is called
//!   without a connection (`member_registry`).
//! - **Unresponsive members are tried last** (`members`, `lost`) until they respond to a background
//!   probe. A slow member is pinged. If it does not respond, a read goes to another member at once.
//! - **A member that cannot reach a store** is also tried after the others, until a read shows that
//!   it has recovered.
//! - **Unknown is never "not found".** If a member does not respond, the call is
//!   [`zot_contract::RegistryError::Unavailable`], and no list is shorter than it should be.

mod blobs;
mod census;
mod changes;
mod failover;
mod failover_body;
mod failover_download;
mod follow;
mod leases;
mod lists;
mod lost;
mod member_registry;
mod members;
mod memory;
mod merge;
mod operations;
mod overview;
mod owner_directory;
mod quotas;
mod read_window;
mod routing;
mod seeds;
mod segments;
mod uploads;
mod use_sources;

use std::{borrow::Cow, fmt, sync::Arc};

use zot_cluster::{ClusterView, HashKey, MemberState};
use zot_contract::RegistryError;
use zot_rpc::NodeDialer;
use zot_runtime::tasks::BackgroundTasks;

use self::{
    members::ClusterMembers, owner_directory::OwnerDirectory, segments::SegmentedDownloads,
};

pub use self::{
    member_registry::OwnNode,
    memory::{RedisMemory, ViewMemory},
};

/// How to find and call a cluster.
#[derive(Debug, Clone)]
pub struct ClusterOptions {
    /// Configured nodes, as `host:port`. At least one must respond until the first view is known.
    pub seeds: Vec<String>,
    /// The key by which repositories are placed.
    pub hash_key: HashKey,
    /// Makes connections to nodes.
    pub dialer: NodeDialer,
    /// The node of this process, if it has one.
    pub own: Option<OwnNode>,
    /// Whether every member knows the uploads of all others, because they share a Redis or a
    /// database that keeps them. If this is wrongly `false`, the member that has one is searched.
    pub shares_uploads: bool,
    /// Remembers the members for gateways that start later.
    pub memory: Option<Arc<dyn ViewMemory>>,
    /// Writes the setting that names these nodes, for a warning.
    pub correction: fn(&[String]) -> String,
}

/// A registry that sends its calls to the cluster. Cloning is cheap; clones share everything.
#[derive(Clone)]
pub struct ClusterRegistry {
    directory: Arc<OwnerDirectory>,
    members: Arc<ClusterMembers>,
    segments: Arc<SegmentedDownloads>,
    shares_uploads: bool,
}

impl ClusterRegistry {
    /// Starts to follow the cluster's views in the background. Until the first one is known, every
    /// call is [`zot_contract::RegistryError::Unavailable`].
    pub fn start(options: ClusterOptions, tasks: &BackgroundTasks) -> Self {
        let directory = Arc::new(OwnerDirectory::new(options.hash_key));
        let (members, losses) = ClusterMembers::new(options.dialer.clone(), options.own);
        let (probing, stop) =
            (lost::probe_lost_members(Arc::clone(&directory), losses), tasks.stop());
        tasks.spawn("look-for-lost-members", async move {
            stop.run_until_cancelled(probing).await;
        });
        let (watched, dialer, memory) =
            (Arc::clone(&directory), options.dialer.clone(), options.memory.clone());
        let (watching, stop) = (
            seeds::watch(watched, dialer, options.seeds.clone(), options.correction, memory),
            tasks.stop(),
        );
        tasks.spawn("watch-configured-nodes", async move {
            stop.run_until_cancelled(watching).await;
        });
        let (following, stop) = (
            follow::follow(Arc::clone(&directory), options.dialer, options.seeds, options.memory),
            tasks.stop(),
        );
        tasks.spawn("follow-views", async move {
            stop.run_until_cancelled(following).await;
        });
        Self {
            directory,
            members: Arc::new(members),
            segments: Arc::new(SegmentedDownloads::new()),
            shares_uploads: options.shares_uploads,
        }
    }

    /// Returns whether requests can be served: a node names its views, and a member may respond.
    pub fn is_ready(&self) -> bool {
        let may_answer = |view: ClusterView| {
            view.members.iter().any(|member| member.state != MemberState::Joining)
        };
        self.directory.is_followed() && self.view().is_some_and(may_answer)
    }

    /// Returns what requests wait for, if they cannot be served.
    pub fn lacks(&self) -> Option<Cow<'static, str>> {
        let starting = || {
            self.directory.starting().map(|(address, starting)| {
                format!("{address} is starting: {}", starting.doing).into()
            })
        };
        (!self.is_ready()).then(|| starting().unwrap_or("no storage node responds".into()))
    }

    /// Returns what makes connections to nodes.
    pub(crate) fn dialer(&self) -> &NodeDialer {
        self.members.dialer()
    }

    /// Returns the newest view.
    pub fn view(&self) -> Option<ClusterView> {
        self.directory.placement().ok().map(|placement| placement.view().clone())
    }
}

/// Returns the error for a cluster that cannot serve a call at the moment.
fn unavailable(why: &'static str) -> RegistryError {
    RegistryError::Unavailable {
        what: "storage node",
        retry_after: RETRY_AFTER,
        source: why.into(),
    }
}

/// When a client may try again. By then there is a newer view, or the owner is back.
const RETRY_AFTER: std::time::Duration = std::time::Duration::from_secs(1);

impl fmt::Debug for ClusterRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterRegistry")
            .field("view", &self.view().map(|view| view.number))
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
