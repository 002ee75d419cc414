//! An open connection to one server or to all servers of a cluster.

use futures::FutureExt;
use redis::{
    Cmd, Pipeline, RedisFuture, Value,
    aio::{ConnectionLike, MultiplexedConnection},
    cluster_async::ClusterConnection,
};

use crate::error::in_cluster;

/// An open connection to Redis. Clones share it.
#[derive(Clone)]
pub(crate) enum OpenRedisConnection {
    /// To one server.
    Server(MultiplexedConnection),
    /// To the servers of a cluster.
    Cluster(ClusterConnection),
}

impl ConnectionLike for OpenRedisConnection {
    fn req_packed_command<'a>(&'a mut self, cmd: &'a Cmd) -> RedisFuture<'a, Value> {
        // The library returns a server's error as a value.
        match self {
            Self::Server(link) => {
                async { link.req_packed_command(cmd).await?.extract_error().map_err(in_cluster) }
                    .boxed()
            }
            Self::Cluster(link) => {
                async { link.req_packed_command(cmd).await?.extract_error() }.boxed()
            }
        }
    }

    fn req_packed_commands<'a>(
        &'a mut self,
        pipeline: &'a Pipeline,
        offset: usize,
        count: usize,
    ) -> RedisFuture<'a, Vec<Value>> {
        match self {
            Self::Server(link) => link.req_packed_commands(pipeline, offset, count),
            Self::Cluster(link) => link.req_packed_commands(pipeline, offset, count),
        }
    }

    fn get_db(&self) -> i64 {
        match self {
            Self::Server(link) => link.get_db(),
            Self::Cluster(link) => link.get_db(),
        }
    }
}
