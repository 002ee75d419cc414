//! The types of the calls about read leases, which let a process serve a repository from memory.

use std::time::Duration;

use bytes::Bytes;
use zot_oci::{Digest, ManifestReference};

use crate::CallSubject;

/// The most tags and manifests whose pulls one [`LeaseRenewal`] reports.
pub const CACHED_PULLS_MAX: usize = 1024;

/// A gateway's request about its lease on a repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseRenewal {
    /// A random number that the gateway chooses for each lease.
    pub id: u64,
    /// The action on the lease.
    pub step: LeaseStep,
    /// The pulls that the gateway has served from memory since its last request.
    pub pulls: Vec<CachedPulls>,
}

/// An action on a gateway's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseStep {
    /// Begins it. The node responds at once.
    Acquire,
    /// Extends it. The node responds when it can, or when the lease is revoked.
    Renew,
    /// Ends it. The gateway has stopped using it.
    Release,
}

/// Pulls of one tag or manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CachedPulls {
    /// The tag or digest that the clients requested.
    pub reference: ManifestReference,
    /// The manifest that they got.
    pub digest: Digest,
    /// The number of pulls.
    pub count: u64,
    /// The user of the last one.
    pub last_by: CallSubject,
}

/// The promise that no tag, manifest or blob of a repository is replaced or deleted for a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseGrant {
    /// That time by the node's clock, from when the request arrived.
    pub valid_for: Duration,
    /// The longest time for which one response may be reused. Afterwards, the node has to see that
    /// the content is still in use.
    pub reuse_for: Duration,
}

/// A writer's request that a node gives up its lease on a repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseRevocation {
    /// The run of the process that holds the lease.
    pub holder: u64,
    /// The keys of the rows that are about to change. Only nodes can read them.
    pub rows: Vec<Bytes>,
}
