//! The servers under load. Each has one or several processes and a fresh directory, and always ends
//! with its owner.

use std::{
    collections::BTreeMap,
    fs,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    slice, thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use clap::ValueEnum;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tempfile::TempDir;
use zot_services::{Process, port, process::Signal};
use zot_tests::cluster::{Endpoints, credentials, merge};

use crate::{
    scenarios::guests::LoginServices,
    session::Session,
    usage::{self, ResourceUsage},
};

const START_MAX: Duration = Duration::from_secs(20);

/// How often a server has made each call to its database.
pub(crate) type DatabaseCalls = BTreeMap<String, u64>;

/// The configuration format of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dialect {
    /// zot's file.
    Zot,
    /// zot's file, for a cluster whose only member is both storage node and gateway.
    Member,
    /// zot's file, for a storage node and a gateway beside the program. This measures the cost of
    /// two processes.
    Split,
    /// The same with gRPC alone between the two. This measures lanes, which `split` uses.
    SplitGrpc,
    /// The file of distribution, Debian's `docker-registry`.
    Distribution,
}

/// One of the two programs compared. Its configuration has the defaults, only errors in the log, no
/// access log, and durable writes.
#[derive(Clone, Debug)]
pub(crate) struct Side {
    /// Whether it is the program under test.
    pub(crate) is_us: bool,
    /// The program's file name, which the report uses.
    pub(crate) name: String,
    pub(crate) program: PathBuf,
    dialect: Dialect,
    /// More settings, for programs with zot's file.
    settings: Value,
    /// The port of the registry that its servers cache, if they do.
    origin: Option<u16>,
    /// Whether its servers accept all kinds of logins.
    pub(crate) has_logins: bool,
    /// The services with content and metadata, if its settings name any.
    services: Option<Endpoints>,
    /// The number of nodes and gateways, if its servers are clusters.
    members: Option<[usize; 2]>,
}

impl Side {
    pub(crate) fn new(is_us: bool, program: PathBuf, dialect: Dialect) -> Self {
        let mut name = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if dialect == Dialect::SplitGrpc {
            name += " by gRPC";
        }
        let is_split = matches!(dialect, Dialect::Split | Dialect::SplitGrpc);
        let members = is_split.then_some([1, 1]);
        let (settings, origin, services) = (json!({}), None, None);
        let has_logins = false;
        Self { is_us, name, program, dialect, settings, origin, has_logins, services, members }
    }

    /// Adds settings to zot's file.
    pub(crate) fn with(mut self, settings: Value) -> Self {
        merge(&mut self.settings, settings);
        self
    }

    /// Returns the same program with servers that cache the registry on a port of this machine. If
    /// they can, they also copy a repository by schedule.
    pub(crate) fn before(self, origin: u16, copied: Option<&str>) -> Self {
        let url = format!("http://127.0.0.1:{origin}");
        let mut registry = json!({ "urls": [url], "onDemand": true });
        if let Some(repository) = copied {
            merge(
                &mut registry,
                json!({ "pollInterval": "1h", "content": [{ "prefix": repository }] }),
            );
        }
        let side = self.with(json!({ "extensions": { "sync": { "registries": [registry] } } }));
        Self { origin: Some(origin), ..side }
    }

    /// Returns the same registry as clusters of several nodes and gateways.
    pub(crate) fn clustered(self, nodes: usize, gateways: usize) -> Self {
        let name = format!("{nodes} + {gateways} members");
        Self { name, members: Some([nodes, gateways]), ..self }
    }

    /// Returns the same program with the services that its settings name in place of others. Each
    /// server has a place of its own there.
    pub(crate) fn in_services(self, name: &str, services: Endpoints) -> Self {
        Self { name: name.to_owned(), services: Some(services), ..self }
    }

    /// Returns whether its servers have separate nodes and gateways.
    pub(crate) fn is_clustered(&self) -> bool {
        self.members.is_some()
    }

    /// Returns whether it has zot's commands, which work while a server runs.
    pub(crate) fn is_zot(&self) -> bool {
        self.dialect != Dialect::Distribution
    }

    /// Starts the program with an empty directory below `scratch` and waits until it answers.
    pub(crate) fn start(&self, scratch: &Path) -> anyhow::Result<Server> {
        let directory = tempfile::Builder::new().prefix("server-").tempdir_in(scratch)?;
        let logins = self.has_logins.then(LoginServices::start).transpose()?;
        let mut side = match &logins {
            Some(logins) => self.clone().with(logins.settings(directory.path())?),
            None => self.clone(),
        };
        if let Some(services) = &self.services {
            services.lend(slice::from_mut(&mut side.settings));
        }
        let (processes, addresses) = side.processes(directory.path());
        let mut server = Server {
            side,
            processes: Vec::new(),
            configs: Vec::new(),
            addresses,
            directory,
            logins,
            lanes: Vec::new(),
        };
        for (program, config) in processes {
            server.spawn(&program, &config)?;
        }
        server.wait_until_ready().with_context(|| format!("start {}", self.name))?;
        if self.dialect == Dialect::SplitGrpc {
            server.take_lanes().context("take the lanes of the node")?;
        }
        Ok(server)
    }

    /// Returns the programs to start with their configurations, those with storage first, and the
    /// addresses for clients.
    fn processes(&self, directory: &Path) -> (Vec<(PathBuf, String)>, Vec<SocketAddr>) {
        let [nodes, gateways] = self.members.unwrap_or([1, 1]);
        let ports = |count| (0..count).map(|_| port::free()).collect::<Vec<_>>();
        let (http, planes) = (ports(gateways), ports(nodes));
        let data = directory.join("data");
        let planes: Vec<_> = planes.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let cluster = json!({ "cluster": { "nodes": planes, "hashKey": "loremipsumdolors" } });
        let config = |own: [Value; 2]| {
            let mut config = json!({
                "distSpecVersion": "1.1.1",
                "storage": { "rootDirectory": data, "commit": true },
                "http": { "address": "127.0.0.1" },
                "log": { "level": "error" },
            });
            merge(&mut config, self.settings.clone());
            own.into_iter().for_each(|own| merge(&mut config, own));
            config.to_string()
        };
        let at = |port: &u16| json!({ "http": { "port": port.to_string() } });
        let node = |(number, plane): (usize, &String)| {
            let mut own = json!({ "cluster": { "listen": plane }, "storage": { "rootDirectory": data.join(number.to_string()) } });
            if self.services.is_some() {
                let listen = format!("127.0.0.1:{}", port::free());
                own["extensions"] = json!({ "metrics": { "prometheus": { "listen": listen } } });
            }
            (self.program.with_file_name("zot-node"), config([cluster.clone(), own]))
        };
        let gateway = |port: &u16| {
            (self.program.with_file_name("zot-gateway"), config([cluster.clone(), at(port)]))
        };
        let alone = |config| vec![(self.program.clone(), config)];
        let member = json!({ "cluster": { "listen": planes[0] } });
        let processes = match (self.dialect, self.members) {
            (Dialect::Distribution, _) => alone(self.distribution(&data, http[0])),
            (_, Some(_)) => {
                planes.iter().enumerate().map(node).chain(http.iter().map(gateway)).collect()
            }
            (Dialect::Member, _) => {
                let mut cluster = cluster.clone();
                merge(&mut cluster, member);
                alone(config([cluster, at(&http[0])]))
            }
            _ => alone(config([json!({}), at(&http[0])])),
        };
        let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        (processes, http.into_iter().map(address).collect())
    }

    /// Returns distribution's file. The descriptor cache is on, as in Debian's own.
    fn distribution(&self, data: &Path, port: u16) -> String {
        let mut config = json!({
            "version": "0.1",
            "log": { "level": "error", "accesslog": { "disabled": true } },
            "storage": {
                "cache": { "blobdescriptor": "inmemory" },
                "filesystem": { "rootdirectory": data },
                "delete": { "enabled": true },
            },
            "http": { "addr": format!("127.0.0.1:{port}") },
        });
        if let Some(bucket) = self.settings.pointer("/storage/storageDriver") {
            let cache = config["storage"]["cache"].take();
            config["storage"] =
                json!({ "s3": bucket, "cache": cache, "redirect": { "disable": true } });
        }
        if let Some(origin) = self.origin {
            config["proxy"] = json!({ "remoteurl": format!("http://127.0.0.1:{origin}") });
        }
        config.to_string()
    }
}

/// Lets this process open as many connections as it may.
pub(crate) fn raise_open_file_limit() -> anyhow::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?)
}

/// A running server. Dropping it kills its processes and removes its directory.
pub(crate) struct Server {
    side: Side,
    processes: Vec<Process>,
    configs: Vec<PathBuf>,
    /// The addresses for clients, one for each gateway of a cluster.
    pub(crate) addresses: Vec<SocketAddr>,
    directory: TempDir,
    logins: Option<LoginServices>,
    /// Lanes of the node that its gateway cannot have.
    lanes: Vec<TcpStream>,
}

impl Server {
    fn spawn(&mut self, program: &Path, config: &str) -> anyhow::Result<()> {
        if program.components().count() > 1 && !program.is_file() {
            bail!("{} is no program: build it, or name another one", program.display());
        }
        let directory = self.directory.path();
        // JSON is YAML too, which distribution reads.
        let file = directory.join(format!("config-{}.json", self.processes.len()));
        fs::write(&file, config).with_context(|| format!("write {}", file.display()))?;
        let mut command = Command::new(program);
        command.arg("serve").arg(&file).stdin(Stdio::null());
        if self.side.services.is_some() {
            command.envs(credentials()).env("AWS_EC2_METADATA_DISABLED", "true");
            // Distribution 2 does not start with it.
            command.env_remove("AWS_CA_BUNDLE");
        }
        self.processes.push(Process::spawn(command, &directory.join("log")));
        self.configs.push(file);
        Ok(())
    }

    fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let (path, begun) = (if self.side.is_zot() { "/readyz" } else { "/v2/" }, Instant::now());
        while TcpStream::connect(self.addresses[0]).is_err() || self.session().get(path).is_err() {
            let has_ended = self.processes.iter_mut().any(|process| !process.is_running());
            if has_ended || begun.elapsed() > START_MAX {
                let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
                let last: Vec<_> = log.lines().rev().take(5).collect();
                bail!(
                    "it does not answer; the end of its log, last line first: {}",
                    last.join("\n")
                );
            }
            thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Takes all lanes of the node, so that its gateway uses gRPC. The node frees them after a
    /// minute, which is longer than the cases of one round take.
    fn take_lanes(&mut self) -> anyhow::Result<()> {
        raise_open_file_limit()?;
        let config: Value = serde_json::from_slice(&fs::read(&self.configs[0])?)?;
        let plane = config["cluster"]["listen"].as_str().context("the address of the node")?;
        loop {
            let mut lane = TcpStream::connect(plane)?;
            // The beginning of a lane, and a request without content.
            lane.write_all(b"zotlane2\x01\0\0\0\0")?;
            if lane.read_exact(&mut [0; 8]).is_err() {
                return Ok(());
            }
            self.lanes.push(lane);
        }
    }

    /// Returns a new client of this server.
    pub(crate) fn session(&self) -> Session {
        Session::new(self.addresses[0], self.logins.as_ref().map(LoginServices::token))
    }

    /// Returns the id of the process with the storage.
    pub(crate) fn process(&self) -> u32 {
        self.processes[0].pid()
    }

    /// Returns the resources of its processes.
    pub(crate) fn usage(&self) -> anyhow::Result<ResourceUsage> {
        ResourceUsage::of(self.processes.iter().map(Process::pid))
    }

    /// Returns the peak memory of each of its processes in bytes, those with storage first.
    pub(crate) fn peaks(&self) -> anyhow::Result<Vec<u64>> {
        let peak = |process: &Process| Ok(ResourceUsage::of([process.pid()].into_iter())?.peak);
        self.processes.iter().map(peak).collect()
    }

    /// Returns how often it has made each call to its database, if it has one.
    pub(crate) fn database_calls(&self) -> anyhow::Result<Option<DatabaseCalls>> {
        let Some(Value::String(name)) = self.side.settings.pointer("/storage/cacheDriver/name")
        else {
            return Ok(None);
        };
        let (store, text) = (format!("store=\"{name}\""), self.storage_metrics()?.concat());
        let lines = text.lines().filter(|line| line.starts_with("zot_store_call_seconds_count"));
        let calls = lines.filter(|line| line.contains(&store)).filter_map(|line| {
            let name = line.split("call=\"").nth(1)?.split('"').next()?;
            Some((name.to_owned(), line.rsplit_once(' ')?.1.parse::<u64>().ok()?))
        });
        let mut sums = DatabaseCalls::new();
        calls.for_each(|(name, count)| *sums.entry(name).or_default() += count);
        Ok(Some(sums))
    }

    /// Returns the metrics of each process with storage. It must have services.
    pub(crate) fn storage_metrics(&self) -> anyhow::Result<Vec<String>> {
        let read = |mut session: Session| -> anyhow::Result<String> {
            Ok(String::from_utf8(session.read("/metrics")?)?)
        };
        let Some([nodes, _]) = self.side.members else { return Ok(vec![read(self.session())?]) };
        let of_node = |file: &PathBuf| -> anyhow::Result<String> {
            let config: Value = serde_json::from_slice(&fs::read(file)?)?;
            let listen = config["extensions"]["metrics"]["prometheus"]["listen"].as_str();
            read(Session::new(listen.context("the address of the metrics")?.parse()?, None))
        };
        self.configs[..nodes].iter().map(of_node).collect()
    }

    /// Sends a signal to a process. Those with storage come first.
    pub(crate) fn signal(&self, process: usize, signal: Signal) {
        self.processes[process].signal(signal);
    }

    /// Starts to measure a new peak of memory.
    pub(crate) fn forget_peak(&self) -> anyhow::Result<()> {
        self.processes.iter().try_for_each(|process| usage::forget_peak(process.pid()))
    }

    /// Runs a command of the program with the server's configuration. Returns how long it takes.
    pub(crate) fn run(&self, arguments: &[&str]) -> anyhow::Result<Duration> {
        self.run_with(arguments, &[])
    }

    /// Does the same with more arguments after the configuration.
    pub(crate) fn run_with(&self, arguments: &[&str], more: &[&str]) -> anyhow::Result<Duration> {
        let (mut command, begun) = (Command::new(&self.side.program), Instant::now());
        command.args(arguments).arg(&self.configs[0]).args(more);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        match command.status()? {
            status if status.success() => Ok(begun.elapsed()),
            status => bail!("`{}` ended with {status}", arguments.join(" ")),
        }
    }

    /// Ends the processes and keeps their data. Nothing needs an orderly end here.
    pub(crate) fn stop(&mut self) {
        self.processes.clear();
    }
}
