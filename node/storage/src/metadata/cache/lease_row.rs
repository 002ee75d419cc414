//! The row that lists the processes with a lease on a repository.

use prost::Message;
use zot_oci::RepositoryName;

use crate::metadata::RowKey;

/// The prefix of lease rows. They are of the same kind as those of background jobs, so that an older
/// release can still rebuild the store.
pub const LEASE_ROWS: &str = "lease/";

/// The leases on a repository. The row is absent if there are none.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LeaseRow {
    #[prost(message, repeated, tag = "1")]
    pub(super) holders: Vec<LeaseHolder>,
    /// Whether a writer waits for the leases to end. A closed row is only deleted or replaced.
    #[prost(bool, tag = "2")]
    pub(super) is_closed: bool,
}

/// A process with a lease.
#[derive(Clone, PartialEq, Message)]
pub(super) struct LeaseHolder {
    /// Identifies one run of the process.
    #[prost(fixed64, tag = "1")]
    pub(super) process: u64,
    /// Identifies one acquisition.
    #[prost(fixed64, tag = "2")]
    pub(super) token: u64,
    /// Its address in the cluster; empty if it has none.
    #[prost(string, tag = "3")]
    pub(super) address: String,
}

impl LeaseRow {
    /// Whether the lease with this token may be renewed.
    pub(super) fn renews(&self, token: u64) -> bool {
        !self.is_closed && self.holders.iter().any(|holder| holder.token == token)
    }
}

pub(super) fn lease_key(repository: &RepositoryName) -> RowKey {
    RowKey::Progress(format!("{LEASE_ROWS}{repository}"))
}
