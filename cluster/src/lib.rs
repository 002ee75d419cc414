//! Types that all processes of a cluster share: members and their numbered views, repository
//! ownership, the signed claims and proofs with which processes authenticate each other, and
//! activity reports for administrators. No I/O.

mod activity;
mod claim;
mod cluster_id;
mod member;
mod placement;
mod status;
mod stores;
mod view;

pub use activity::{
    AppliedPolicy, AuditedChange, BackgroundActivity, CHANGES_MAX, CacheTraffic, HELD_BACK_MAX,
    HeldBackTag, JobRun, LARGEST_MAX, LimitedSpace, RemovalForecast, ReplicationActivity,
    RepositoryRemovals, UpstreamActivity,
};
pub use claim::{
    CLAIM_LIFE, CallerKnows, Claim, ClaimKey, ClaimKeys, ClaimOpener, ClaimSealer, ClusterCall,
    GrantedActions, GrantedRights, UntrustedCaller,
};
pub use cluster_id::ClusterId;
pub use member::{Member, MemberState, NodeId};
pub use placement::{HashKey, RepositoryPlacement};
pub use status::{ClusterState, JobStatus};
pub use stores::{StoreHeartbeat, StoreHeartbeats, UsedStore, UsedStores};
pub use view::{ClusterView, ContentLossPolicy, MemberStorage};
