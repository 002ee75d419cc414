//! The ways in which another process can be in the way of this one.

use super::process_address::ProcessAddress;

/// Another live process uses a part of this store in a way that would lose images.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WriterConflict {
    /// Its heartbeat changes in this bucket, and not in this database.
    #[error(
        "another registry writes to this bucket with a different database: {0}. Stop one of the two. A copy of a registry needs its own bucket \
         and its own database; the nodes of a cluster need the same `cacheDriver`"
    )]
    OtherDatabase(ProcessAddress),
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
