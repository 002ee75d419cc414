//! Finds processes at the configured addresses. That is quicker than to wait for a heartbeat, and
//! also finds those of releases that write none.

use std::time::Duration;

use futures::future::join_all;
use tokio::{net::TcpStream, time::timeout};
use zot_config::Config;

/// How long a connection attempt may take.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Another process serves from the same stores.
#[derive(Debug, thiserror::Error)]
#[error(
    "a registry runs at {address}: stop every `zot` and `zot-node` that uses this storage, and run this command again"
)]
pub(super) struct StorageInUse {
    address: String,
}

/// Refuses to go on while a process of this configuration may run: one that listens at an address
/// of the cluster's nodes, or at `http.address`.
pub(super) async fn refuse_while_served(config: &Config) -> Result<(), StorageInUse> {
    let addresses = match &config.cluster {
        None => vec![config.http.local_address()],
        Some(cluster) => {
            cluster.node_addresses().into_iter().chain(cluster.advertise.clone()).collect()
        }
    };
    let answered = join_all(addresses.into_iter().map(probe_address)).await;
    match answered.into_iter().flatten().next() {
        Some(address) => Err(StorageInUse { address }),
        None => Ok(()),
    }
}

/// Returns the address if a process listens there.
async fn probe_address(address: String) -> Option<String> {
    let connected = timeout(ANSWER_MAX, TcpStream::connect(&address)).await;
    connected.is_ok_and(|connected| connected.is_ok()).then_some(address)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use zot_services::{port, wait};

    use super::*;

    fn config(section: &str) -> Config {
        let text = format!(r#"{{"storage": {{"rootDirectory": "/d"}}, {section}}}"#);
        Config::parse("c.json".as_ref(), &text).unwrap().config
    }

    /// A listener with its port, which no other test gets once it is closed.
    async fn listening() -> (TcpListener, u16) {
        let port = port::free();
        (TcpListener::bind(("127.0.0.1", port)).await.unwrap(), port)
    }

    /// A child that another test is starting keeps a dropped listener open for a moment.
    async fn until_not_served(config: &Config) {
        wait::until("no process is in the way", async || refuse_while_served(config).await.is_ok())
            .await;
    }

    #[tokio::test]
    async fn the_process_of_this_host_is_in_the_way_until_it_ends() {
        let (listener, port) = listening().await;
        let config = config(&format!(r#""http": {{"address": "0.0.0.0", "port": "{port}"}}"#));
        let served = refuse_while_served(&config).await.unwrap_err();
        assert_eq!(served.address, format!("127.0.0.1:{port}"));
        drop(listener);
        until_not_served(&config).await;
    }

    #[tokio::test]
    async fn any_node_of_a_cluster_is_in_the_way_and_no_gateway() {
        let (node, port) = listening().await;
        let (_gateway, http) = listening().await;
        let own = format!(r#""advertise": "127.0.0.1:{port}", "nodes": ["127.0.0.1:1"]"#);
        for cluster in [format!(r#""nodes": ["127.0.0.1:1", "127.0.0.1:{port}"]"#), own] {
            let config = config(&format!(
                r#""http": {{"address": "127.0.0.1", "port": "{http}"}}, "cluster": {{"hashKey": "sixteen-letters!", {cluster}}}"#
            ));
            assert_eq!(
                refuse_while_served(&config).await.unwrap_err().address,
                format!("127.0.0.1:{port}"),
                "{cluster}"
            );
        }
        drop(node);
        let config = config(&format!(
            r#""http": {{"address": "127.0.0.1", "port": "{http}"}}, "cluster": {{"hashKey": "sixteen-letters!", "nodes": ["127.0.0.1:{port}"]}}"#
        ));
        until_not_served(&config).await;
    }
}
