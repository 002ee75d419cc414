//! Clients that send one request after the other.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use tokio::task::JoinSet;
use zot_tests::{Client, Reply, wait};

/// The concurrent requests of a flood.
pub(super) const BACKLOG: usize = 40;

/// A client behind the trusted proxy.
#[derive(Clone)]
pub(super) struct TenantClient {
    pub(super) client: Client,
    pub(super) address: u8,
    pub(super) login: Option<(String, String)>,
}

impl TenantClient {
    /// All users have the same address.
    pub(super) fn user(client: &Client, name: &str, password: &str) -> Self {
        Self { login: Some((name.to_owned(), password.to_owned())), ..Self::anonymous(client, 1) }
    }

    pub(super) fn anonymous(client: &Client, address: u8) -> Self {
        Self { client: client.clone(), address, login: None }
    }

    pub(super) async fn get(&self, path: &str) -> Reply {
        let call =
            self.client.get(path).header("x-forwarded-for", &format!("192.0.2.{}", self.address));
        match &self.login {
            Some((name, password)) => call.basic(name, password).await,
            None => call.await,
        }
    }

    /// Requests a new blob digest, which no cache and no other request has. Returns whether the
    /// database was read: a machine that stands still causes 503.
    pub(super) async fn crawl(&self) -> bool {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let number = NUMBER.fetch_add(1, Relaxed);
        let reply = self.get(&format!("/v2/team/app{number}/blobs/sha256:{number:064}")).await;
        assert!(reply.status == 404 || reply.status == 503, "{}", reply.text());
        reply.status == 404
    }
}

/// Keeps [`BACKLOG`] requests in progress until it is dropped.
pub(super) struct RequestFlood {
    served: Arc<AtomicUsize>,
    _clients: JoinSet<()>,
}

impl RequestFlood {
    pub(super) async fn start(clients: &[TenantClient]) -> Self {
        let (served, mut tasks) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
        for client in clients.iter().cycle().take(BACKLOG) {
            let (client, served) = (client.clone(), Arc::clone(&served));
            tasks.spawn(async move {
                loop {
                    served.fetch_add(client.crawl().await.into(), Relaxed);
                }
            });
        }
        let flood = Self { served, _clients: tasks };
        flood.until_served(BACKLOG).await;
        flood
    }

    async fn until_served(&self, more: usize) {
        let expected = self.served.load(Relaxed) + more;
        wait::until("the flood is served", async || self.served.load(Relaxed) >= expected).await;
    }

    /// Returns the result of `work`, and how many requests of the flood were served meanwhile.
    async fn served_during<T>(&self, work: impl Future<Output = T>) -> (T, usize) {
        let before = self.served.load(Relaxed);
        (work.await, self.served.load(Relaxed) - before)
    }

    /// Waits until two requests in a row take less time than the backlog, for which each of them
    /// would wait in the order of arrival.
    pub(super) async fn is_overtaken_by(&self, what: &str, request: impl AsyncFn() -> bool) {
        wait::until(&format!("{what} overtakes the flood"), async || {
            let (is_served, others) =
                self.served_during(async { request().await && request().await }).await;
            is_served && others < BACKLOG
        })
        .await;
    }

    /// Waits until this flood is served about `factor` times as often as the other one. Requests end in
    /// waves, so each comparison lasts for a whole backlog of the slower flood.
    pub(super) async fn gets_share(&self, factor: usize, other: &Self) {
        wait::until(&format!("the shares are {factor} to 1"), async || {
            let (((), own), others) = other
                .served_during(self.served_during(self.until_served(factor.max(2) * BACKLOG)))
                .await;
            println!("shares of {own} to {others}");
            own.abs_diff(factor * others) < own / 3
        })
        .await;
    }
}
