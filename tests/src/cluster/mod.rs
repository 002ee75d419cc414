//! A cluster for one test: gateways and storage nodes as real processes, with their configurations,
//! directories and logs. Everything is removed when the test ends.

mod administration;
mod all_in_one;
mod builder;
mod member;
mod services;

use std::{collections::BTreeMap, net::SocketAddr, path::Path, thread};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    front::{Front, Names},
    wait,
};

pub use self::{
    administration::{Run, Status},
    all_in_one::{prepare_members, start_members},
    builder::{Builder, merge},
    member::Member,
    services::{BUCKET, Endpoints, Services, credentials},
};

/// A running cluster. Dropping it kills its processes, and fails the test if an unexpected error
/// was logged.
pub struct Cluster {
    directory: TempDir,
    plan: builder::Plan,
    gateways: Vec<Member>,
    nodes: Vec<Member>,
    tolerated: Vec<String>,
}

impl Cluster {
    /// Prepares a cluster.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Starts a round-robin front for all current gateways.
    pub async fn front(&self) -> Front {
        Front::start(self.gateway_addresses(), Names::as_they_are()).await
    }

    /// Returns the addresses of the gateways.
    pub fn gateway_addresses(&self) -> Vec<SocketAddr> {
        self.gateways.iter().map(Member::address).collect()
    }

    /// Returns the gateway with this number, from 0.
    pub fn gateway(&mut self, number: usize) -> &mut Member {
        &mut self.gateways[number]
    }

    /// Returns the node with this number, from 0.
    pub fn node(&mut self, number: usize) -> &mut Member {
        &mut self.nodes[number]
    }

    /// Returns all gateways.
    pub fn gateways(&self) -> &[Member] {
        &self.gateways
    }

    /// Returns all nodes.
    pub fn nodes(&self) -> &[Member] {
        &self.nodes
    }

    /// Returns a directory for the test's own files.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Accepts logged errors that contain `text`.
    pub fn tolerate_errors(&mut self, text: &str) {
        self.tolerated.push(text.to_owned());
    }

    /// Changes the setting at a path like `/storage/dedupe` for every process. It takes effect at
    /// the next start.
    pub fn set(&mut self, path: &str, value: impl Into<Value>) {
        let value = value.into();
        self.plan.set(path, &value);
        self.members_mut().for_each(|member| member.set(path, value.clone()));
    }

    /// Starts another node, which asks to join. Returns its number. It may not have joined yet.
    pub fn add_node(&mut self) -> usize {
        let number = self.prepare_node();
        self.nodes[number].spawn();
        number
    }

    /// Adds a node without starting it. Returns its number.
    pub fn prepare_node(&mut self) -> usize {
        let node = self.plan.node(self.directory.path(), self.nodes.len(), None);
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Kills a node for good. The cluster no longer waits for it.
    pub fn forget_node(&mut self, number: usize) {
        self.nodes.remove(number);
    }

    /// Starts every process that is not running, and waits until all gateways are ready.
    pub async fn start(&mut self) {
        for member in self.members_mut() {
            if !member.is_running() {
                member.spawn();
            }
        }
        self.ready().await;
    }

    /// Waits until all running gateways are ready. Fails the test with the logs if a process ends
    /// or the wait takes too long.
    pub async fn ready(&mut self) {
        let addresses: Vec<_> = self
            .gateways
            .iter_mut()
            .filter_map(|gateway| gateway.is_running().then(|| gateway.client()))
            .collect();
        for client in addresses {
            let ready = wait::within(wait::PATIENCE, async || {
                let ended = self
                    .members_mut()
                    .find_map(|member| member.has_ended().then(|| member.name().to_owned()));
                assert!(ended.is_none(), "{ended:?} ended; the logs:\n{}", self.tails());
                client.get("/readyz").try_send().await.is_ok_and(|reply| reply.status == 200)
            });
            assert!(
                ready.await,
                "{} does not become ready; the logs:\n{}",
                client.base(),
                self.tails()
            );
        }
    }

    /// Kills every process with SIGKILL.
    pub fn kill9(&mut self) {
        self.members_mut().for_each(Member::kill9);
    }

    /// Returns the highest peak memory of any of its processes, in bytes (`VmHWM`).
    pub fn memory_peak_bytes(&self) -> u64 {
        self.members().filter_map(Member::memory_peak_bytes).max().unwrap_or_default()
    }

    /// Returns the last lines of every log.
    pub fn tails(&self) -> String {
        self.members()
            .map(|member| format!("--- {}\n{}\n", member.name(), member.logs().tail()))
            .collect()
    }

    /// Returns all log lines of all processes.
    pub fn logs(&self) -> String {
        self.members().map(|member| member.logs().to_string()).collect()
    }

    /// Returns the errors logged since `seen`, except accepted ones. Moves `seen` to the end of the
    /// logs.
    pub(crate) fn errors_since(&self, seen: &mut BTreeMap<String, usize>) -> Vec<String> {
        let mut errors = Vec::new();
        for member in self.members() {
            let logs = member.logs();
            let at = seen.entry(member.name().to_owned()).or_default();
            let new = logs.after(*at);
            *at = logs.text().len();
            errors.extend(
                new.errors_without(&self.tolerated)
                    .iter()
                    .map(|line| format!("{}: {line}", member.name())),
            );
        }
        errors
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.gateways.iter().chain(&self.nodes)
    }

    fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        self.gateways.iter_mut().chain(&mut self.nodes)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill9();
        if thread::panicking() {
            return print(&self.tails());
        }
        let unexpected = self.errors_since(&mut BTreeMap::new());
        assert!(unexpected.is_empty(), "the cluster logged errors:\n{}", unexpected.join("\n"));
    }
}

#[expect(clippy::print_stderr, reason = "shown by the test harness when the test fails")]
fn print(tails: &str) {
    eprintln!("the logs of the cluster ended:\n{tails}");
}
