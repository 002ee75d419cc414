//! A registry of either shape, as its clients see it.

use std::{fs, net::SocketAddr, path::PathBuf, thread};

use serde_json::{Value, json};
use zot_services::wait;

use super::{
    Settings, Shape, setting_of,
    standing::{self, Standing, Storage},
};
use crate::{
    client::Client,
    cluster::{Cluster, Services},
    front::{Front, Names},
    sandbox::{Output, Sandbox, set},
};

/// A running registry. Dropping it fails the test if an unexpected error was logged.
pub struct Registry {
    holder: Holder,
    front: Option<Front>,
    names: Names,
}

enum Holder {
    AllInOne(Box<Sandbox>),
    Own(Box<Cluster>),
    Standing(&'static Standing),
}

impl Registry {
    pub(super) async fn all_in_one(
        Settings { changes, sub_paths, tolerated, .. }: Settings,
    ) -> Self {
        let builder = tolerated.iter().fold(Sandbox::builder(), |all, it| all.tolerate_errors(it));
        let mut builder =
            changes.into_iter().fold(builder, |builder, (path, value)| builder.set(&path, value));
        for (number, path) in sub_paths.iter().enumerate() {
            let directory = builder.directory().join(format!("store-{number}"));
            builder = builder.set(&format!("{}/rootDirectory", setting_of(path)), json!(directory));
        }
        Self {
            holder: Holder::AllInOne(Box::new(builder.start().await)),
            front: None,
            names: Names::as_they_are(),
        }
    }

    pub(super) async fn own_cluster(settings: Settings) -> Self {
        let Settings { changes, is_shared, sub_paths, tolerated } = settings;
        let mut builder =
            tolerated.iter().fold(Cluster::builder(), |all, it| all.tolerate_errors(it));
        if is_shared {
            let servers = Services::shared_with_postgresql().await;
            builder =
                sub_paths.iter().fold(builder.shared_with_redis(&servers), |builder, path| {
                    builder.set(&setting_of(path), servers.store())
                });
        }
        let builder =
            changes.into_iter().fold(builder, |builder, (path, value)| builder.set(&path, value));
        let cluster = builder.start().await;
        let front = cluster.front().await;
        Self {
            holder: Holder::Own(Box::new(cluster)),
            front: Some(front),
            names: Names::as_they_are(),
        }
    }

    pub(super) async fn in_standing_cluster(storage: Storage) -> Self {
        let standing = standing::get(storage).await;
        let names = standing.names();
        let front = Front::start(standing.cluster().gateway_addresses(), names.clone()).await;
        Self { holder: Holder::Standing(standing), front: Some(front), names }
    }

    /// Returns its shape.
    pub fn shape(&self) -> Shape {
        if matches!(self.holder, Holder::AllInOne(_)) { Shape::AllInOne } else { Shape::Cluster }
    }

    /// Returns its address for clients.
    pub fn address(&self) -> SocketAddr {
        match (&self.front, &self.holder) {
            (Some(front), _) => front.address(),
            (None, Holder::AllInOne(sandbox)) => sandbox.address(),
            (None, _) => unreachable!("a cluster has a front"),
        }
    }

    /// Returns its URL, like `http://127.0.0.1:12345`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address())
    }

    /// Returns a client for it, with its own connections. The client of a cluster is patient: when
    /// the machine stands still, one process may consider another dead and answer that it is
    /// unavailable. With an all-in-one process, such an answer is a failure.
    pub fn client(&self) -> Client {
        let client = Client::new(&self.url());
        if self.shape() == Shape::Cluster { client.patient() } else { client }
    }

    /// Returns the address of one of its processes, for tests that send bytes which are not valid
    /// HTTP.
    pub fn process_address(&self) -> SocketAddr {
        match &self.holder {
            Holder::AllInOne(sandbox) => sandbox.address(),
            Holder::Own(cluster) => cluster.gateways()[0].address(),
            Holder::Standing(standing) => standing.cluster().gateways()[0].address(),
        }
    }

    /// Returns a client for each process that serves clients, without the front.
    pub fn gateways(&self) -> Vec<Client> {
        let each =
            |cluster: &Cluster| cluster.gateways().iter().map(|gateway| gateway.client()).collect();
        match &self.holder {
            Holder::AllInOne(sandbox) => vec![sandbox.client()],
            Holder::Own(cluster) => each(cluster),
            Holder::Standing(standing) => each(standing.cluster()),
        }
    }

    /// Returns all log lines of all its processes.
    pub fn logs(&self) -> String {
        match &self.holder {
            Holder::AllInOne(sandbox) => sandbox.logs().to_string(),
            Holder::Own(cluster) => cluster.logs(),
            Holder::Standing(standing) => standing.cluster().logs(),
        }
    }

    /// Returns the names of the test's repositories at [`Self::process_address`].
    pub fn names(&self) -> &Names {
        &self.names
    }

    /// Returns the configuration file of one of its processes.
    pub fn config_file(&self) -> PathBuf {
        match &self.holder {
            Holder::AllInOne(sandbox) => sandbox.config_file(),
            Holder::Own(cluster) => cluster.gateways()[0].config_file(),
            Holder::Standing(standing) => standing.cluster().gateways()[0].config_file(),
        }
    }

    /// Changes settings in the files of all its processes, and waits until the gateways have applied
    /// them, and the nodes each of the `parts`, such as `upstreams`.
    pub async fn reconfigure(&self, changes: &[(&str, Value)], parts: &[&str]) {
        let (gateways, nodes, files) = match &self.holder {
            Holder::AllInOne(sandbox) => (1, 1, vec![sandbox.config_file()]),
            Holder::Own(cluster) => {
                let members = cluster.gateways().iter().chain(cluster.nodes());
                let files = members.map(|member| member.config_file()).collect();
                (cluster.gateways().len(), cluster.nodes().len(), files)
            }
            Holder::Standing(_) => unreachable!("other tests use this cluster too"),
        };
        let applied = |part: &str| self.logs().matches(&format!("applied the new {part}")).count();
        let processes =
            parts.iter().map(|part| (*part, nodes)).chain([("authentication", gateways)]);
        let expected: Vec<_> =
            processes.map(|(part, count)| (part, applied(part) + count)).collect();
        for file in files {
            let text = fs::read(&file).expect("the configuration");
            let mut config: Value = serde_json::from_slice(&text).expect("JSON");
            changes.iter().for_each(|(path, value)| set(&mut config, path, value.clone()));
            let new = file.with_extension("new");
            fs::write(&new, config.to_string()).expect("a new file");
            fs::rename(new, file).expect("the file is replaced");
        }
        for (part, count) in expected {
            wait::until(&format!("all have the new {part}"), async || applied(part) >= count).await;
        }
    }

    /// Kills all its processes, changes settings, starts them again and waits until they are ready.
    pub async fn restart(&mut self, changes: &[(&str, Value)]) {
        self.kill_and_set(changes);
        match &mut self.holder {
            Holder::AllInOne(sandbox) => sandbox.restart().await,
            Holder::Own(cluster) => {
                cluster.start().await;
                cluster.all_nodes_up().await;
            }
            Holder::Standing(_) => unreachable!("other tests use this cluster too"),
        }
    }

    /// Kills all its processes, changes settings, and expects that a process with storage refuses to
    /// start. Accepts logged errors that contain `reason`.
    pub async fn expect_refused_restart(&mut self, changes: &[(&str, Value)], reason: &str) {
        self.kill_and_set(changes);
        match &mut self.holder {
            Holder::AllInOne(sandbox) => {
                sandbox.tolerate_errors(reason);
                sandbox.spawn();
                assert!(sandbox.ready_or_ended().await.is_some_and(|status| !status.success()));
            }
            Holder::Own(cluster) => {
                cluster.tolerate_errors(reason);
                let count = cluster.nodes().len();
                (0..count).for_each(|number| cluster.node(number).spawn());
                let has_ended = async || (0..count).any(|number| cluster.node(number).has_ended());
                wait::until("a node ends", has_ended).await;
                cluster.kill9();
            }
            Holder::Standing(_) => unreachable!("other tests use this cluster too"),
        }
    }

    fn kill_and_set(&mut self, changes: &[(&str, Value)]) {
        match &mut self.holder {
            Holder::AllInOne(sandbox) => {
                sandbox.kill9();
                changes.iter().for_each(|(path, value)| sandbox.set(path, value.clone()));
            }
            Holder::Own(cluster) => {
                cluster.kill9();
                changes.iter().for_each(|(path, value)| cluster.set(path, value.clone()));
            }
            Holder::Standing(_) => unreachable!("other tests use this cluster too"),
        }
    }

    /// Runs a command of `zot` with the configuration file of one of its processes and these
    /// arguments, and waits for its end.
    pub fn run(&self, subcommand: &str, arguments: &[&str]) -> Output {
        match &self.holder {
            Holder::AllInOne(sandbox) => sandbox.run_with(subcommand, arguments),
            Holder::Own(cluster) => cluster.gateways()[0].run(subcommand, arguments),
            Holder::Standing(standing) => {
                standing.cluster().gateways()[0].run(subcommand, arguments)
            }
        }
    }

    /// Returns the highest peak memory of any of its processes, in bytes (`VmHWM`).
    pub fn memory_peak_bytes(&self) -> u64 {
        match &self.holder {
            Holder::AllInOne(sandbox) => sandbox.memory_peak_bytes(),
            Holder::Own(cluster) => cluster.memory_peak_bytes(),
            Holder::Standing(standing) => standing.cluster().memory_peak_bytes(),
        }
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        // Other registries check their logs when they are dropped.
        let Holder::Standing(standing) = &self.holder else { return };
        if thread::panicking() {
            return standing.print_tails();
        }
        let errors = standing.new_errors();
        assert!(
            errors.is_empty(),
            "the cluster logged errors during this test, or one at the same time:\n{}",
            errors.join("\n")
        );
    }
}
