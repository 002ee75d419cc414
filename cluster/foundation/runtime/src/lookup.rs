//! Resolves host names.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs as _},
    sync::{Arc, LazyLock},
};

use tokio::sync::Semaphore;

use crate::tasks::spawn_blocking;
use crate::tasks::{BackgroundTasks, DeduplicatedTasks};

/// The maximum number of lookups at a time. While no name server responds, each keeps a thread for
/// ten seconds or more, even if nobody waits for it any more. The stores need these threads too.
const LOOKUPS_MAX: usize = 16;

static LOOKUPS: LazyLock<HostLookups> = LazyLock::new(HostLookups::new);
/// Members of the cluster do not wait for their turn behind hosts elsewhere, which another name
/// server may have to find.
static LOOKUPS_OF_MEMBERS: LazyLock<HostLookups> = LazyLock::new(HostLookups::new);

/// Returns the addresses of a `host:port`.
///
/// # Errors
/// The host has no address, or no name server responds.
pub async fn addresses(host: &str) -> io::Result<Vec<SocketAddr>> {
    LOOKUPS.find(host).await
}

/// Returns the addresses of a member of the cluster.
///
/// # Errors
/// The host has no address, or no name server responds.
pub async fn addresses_of_member(host: &str) -> io::Result<Vec<SocketAddr>> {
    LOOKUPS_OF_MEMBERS.find(host).await
}

/// Lookups that share a limit. Each host has one lookup at a time, so that a host whose name server
/// does not respond holds up no other.
struct HostLookups {
    turns: Arc<Semaphore>,
    /// The lookups in progress, by `host:port`.
    hosts: DeduplicatedTasks<String, Result<Vec<SocketAddr>, Arc<io::Error>>>,
}

impl HostLookups {
    fn new() -> Self {
        let hosts = DeduplicatedTasks::new("find-host", BackgroundTasks::new());
        Self { turns: Arc::new(Semaphore::new(LOOKUPS_MAX)), hosts }
    }

    async fn find(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse::<SocketAddr>() {
            return Ok(vec![address]);
        }
        let (turns, name) = (Arc::clone(&self.turns), host.to_owned());
        let lookup = async move {
            let turn = turns.acquire_owned().await.map_err(io::Error::other)?;
            let find = move || {
                let _turn = turn;
                name.to_socket_addrs().map(Iterator::collect)
            };
            spawn_blocking(find).await?
        };
        let found = self.hosts.result(host.to_owned(), async { lookup.await.map_err(Arc::new) });
        let found = found.await.ok_or(io::ErrorKind::Interrupted)?;
        found.map_err(|error: Arc<io::Error>| io::Error::new(error.kind(), error))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn names_wait_for_their_turn_and_addresses_need_none() {
        let all = LOOKUPS.turns.acquire_many(LOOKUPS_MAX as u32).await.unwrap();
        let address: SocketAddr = "127.0.0.1:5".parse().unwrap();
        assert_eq!(addresses("127.0.0.1:5").await.unwrap(), [address]);
        let mut named = Box::pin(addresses("localhost:5"));
        assert!(named.as_mut().now_or_never().is_none());
        assert!(addresses_of_member("localhost:5").await.is_ok());
        drop(all);
        assert!(named.await.unwrap().iter().all(|address| address.port() == 5));
    }

    #[tokio::test]
    async fn a_host_whose_name_server_does_not_answer_holds_up_no_other() {
        let (lookups, answer) = (HostLookups::new(), Arc::new(Semaphore::new(0)));
        let (host, answered) = ("dead.invalid:5".to_owned(), Arc::clone(&answer));
        lookups.hosts.begin(host.clone(), async move {
            answered.acquire().await.unwrap().forget();
            Err(Arc::new(io::Error::other("no answer")))
        });
        let mut waiting: Vec<_> =
            (0..=LOOKUPS_MAX).map(|_| Box::pin(lookups.find(&host))).collect();
        assert!(waiting.iter_mut().all(|found| found.as_mut().now_or_never().is_none()));
        assert!(lookups.find("localhost:5").await.is_ok());
        answer.add_permits(1);
        for found in waiting {
            assert_eq!(found.await.unwrap_err().to_string(), "no answer");
        }
    }
}
