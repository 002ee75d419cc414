//! The row that lists the processes with a lease on a repository.

use prost::Message;

/// The leases on a repository. The row is absent if there are none.
#[derive(Clone, PartialEq, Message)]
pub struct LeaseRow {
    #[prost(message, repeated, tag = "1")]
    pub holders: Vec<LeaseHolder>,
    /// Whether a writer waits for the leases to end. A closed row is only deleted or replaced.
    #[prost(bool, tag = "2")]
    pub is_closed: bool,
}

/// A process with a lease.
#[derive(Clone, PartialEq, Message)]
pub struct LeaseHolder {
    /// Identifies one run of the process.
    #[prost(fixed64, tag = "1")]
    pub process: u64,
    /// Identifies one acquisition.
    #[prost(fixed64, tag = "2")]
    pub token: u64,
    /// Its address in the cluster; empty if it has none.
    #[prost(string, tag = "3")]
    pub address: String,
}

impl LeaseRow {
    /// Whether the lease with this token may be renewed.
    pub fn renews(&self, token: u64) -> bool {
        !self.is_closed && self.holders.iter().any(|holder| holder.token == token)
    }
}
