//! The ways in which another process can be in the way of this one.

use std::fmt;

use super::process_address::ProcessAddress;

/// Another live process uses a part of this store in a way that would lose images.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriterConflict {
    /// Its heartbeat changes in this bucket, and not in this database.
    #[error(
        "another registry writes to this bucket with a different database: {0}. Stop the one with the wrong database. After a move or a \
         switchover, check its `cacheDriver` and restart it, or shut the old server down. A copy of a registry needs its own bucket and its own \
         database. If this bucket is a replica of the other registry's, stop neither: exclude `_zot/writers/` from the replication"
    )]
    OtherDatabase(Box<DatabaseRival>),
    /// Its heartbeat changes in this database, and not in this bucket.
    #[error(
        "another registry uses this database with a different bucket: {0}. Stop one of the two. A copy of a registry needs its own bucket and \
         its own database; the nodes of a cluster need the same `storageDriver`"
    )]
    OtherBucket(ProcessAddress),
    /// It was a second writer that had the store first, and it has stopped. Its supervisor may be
    /// trying to restart it.
    #[error(
        "this registry ran beside an earlier one that had a different database or bucket: {0}, which has stopped. If that one is the original, \
         stop this copy. Otherwise, restart this process"
    )]
    Displaced(ProcessAddress),
    /// It has the store for itself.
    #[error("`zot rebuild` or `zot pair` is working on this store: {0}. Wait until it has ended")]
    Exclusive(ProcessAddress),
    /// It had the store for itself, and has left incomplete rows.
    #[error(
        "`zot rebuild` has ended before the metadata was complete: {0}. Stop this process, and run the command again"
    )]
    Unfinished(ProcessAddress),
    /// It runs, and this process needs the store for itself.
    #[error(
        "a registry is running on this store: {0}. Stop every `zot` and `zot-node` that uses its bucket or its database, and run this command \
         again. A copy of a registry needs its own bucket and its own database"
    )]
    Running(ProcessAddress),
}

/// A process with another database, and the servers of both sides as far as they are known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseRival {
    /// The other process.
    pub address: ProcessAddress,
    /// The database server that it is connected to.
    pub server: Option<String>,
    /// The database server that this process is connected to.
    pub own_server: Option<String>,
}

impl fmt::Display for DatabaseRival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.address)?;
        if let Some(server) = &self.server {
            write!(f, ", which is connected to {server}")?;
        }
        if let Some(server) = &self.own_server {
            write!(f, ". This process is connected to {server}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_names_both_servers_and_the_replication_of_a_bucket() {
        let advice = |server: Option<&str>| {
            let rival = DatabaseRival {
                address: ProcessAddress::default(),
                server: server.map(str::to_owned),
                own_server: Some("green".to_owned()),
            };
            WriterConflict::OtherDatabase(Box::new(rival)).to_string()
        };
        let text = advice(Some("blue"));
        assert!(text.contains("connected to blue. This process is connected to green. "), "{text}");
        assert!(text.contains("exclude `_zot/writers/`"), "{text}");
        // An older release names no server.
        assert!(advice(None).contains("on host ``. This process is connected to green. "));
    }
}
