//! Tests of the registry's promises when processes, power, disks or clients fail.
//!
//! A reference model records what was acknowledged. Each test loads the real binary, causes a
//! fault, and compares the registry with the model.
#![cfg(test)]

mod cache_disk_full;
mod cluster;
mod damage;
mod database_disk_full;
mod database_outage;
mod disk;
mod disk_fails;
mod disk_full;
mod disk_refuses;
mod garbage;
mod kill;
mod layouts;
mod load;
mod losses;
mod model;
mod node_disk_full;
mod power_cut;
mod rounds;
mod slow_clients;
mod termination;

/// The log lines of a node whose disk rejects its log. Raft logs its own error, and the node ends.
const NODE_ENDS: [&str; 5] = [
    "No space left",
    "takes no part in its cluster",
    "openraft",
    "could not serve",
    "could not shut down cleanly",
];
