//! The cluster of `deploy/compose.yaml` in normal use. docker-compose starts it, clients push and
//! pull through its load balancer, and some of its containers are killed meanwhile.

mod distribution;
mod engine;
mod others;
mod stand_in;

use std::{
    fs,
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use zot_tests::{needs, wait};

use self::{engine::Engine, others::Artifact};
use crate::{
    layout::{Layout, Packing},
    program::Program,
};

/// The time limit for what includes the start of a container, or several commands. It is the
/// `start_period` of the health checks.
const LONG_PATIENCE: Duration = Duration::from_secs(300);

/// Returns the directory `deploy/`.
fn deploy() -> PathBuf {
    zot_tests::repository().join("deploy")
}

/// A cluster that can be started and stopped, with `deploy/` copied to its own directory.
struct Cluster {
    engine: Engine,
    crane: Program,
    /// The certificate authority that crane trusts.
    authority: PathBuf,
    registry: &'static str,
    pushed: Vec<(String, Layout)>,
}

impl Cluster {
    /// Starts an engine with all images and no containers.
    async fn prepare() -> Self {
        let crane = Program::find("crane");
        let engine = Engine::start().await;
        stand_in::make_images(&engine, crane.home()).await;
        let copied =
            Command::new("cp").arg("-r").arg(deploy()).arg(crane.home().join("deploy")).status();
        assert!(copied.expect("cp runs").success());
        let authority = crane.home().join("deploy/certificates/ca.pem");
        Self { engine, crane, authority, registry: "localhost:8080", pushed: Vec::new() }
    }

    fn folder(&self) -> PathBuf {
        self.crane.home().join("deploy")
    }

    /// Runs a command of compose with some of the files.
    async fn compose(&self, compose: &Program, files: &[&str], line: &str) -> String {
        let files: Vec<String> =
            files.iter().map(|file| format!("-f {}/{file}", self.folder().display())).collect();
        compose.run(&format!("-p zot {} {line}", files.join(" "))).await
    }

    async fn crane(&self, line: &str) -> Result<String, String> {
        self.engine
            .inside(&format!(
                "env SSL_CERT_FILE={} {} {line}",
                self.authority.display(),
                self.crane.path().display()
            ))
            .await
    }

    /// Waits until the load balancer reaches a gateway. Compose does not wait for its last service.
    async fn until_serving(&self) {
        let line = format!("catalog {}", self.registry);
        let mut said = Ok(String::new());
        let serves = wait::within(wait::PATIENCE, async || {
            said = self.crane(&line).await;
            said.is_ok()
        });
        assert!(serves.await, "the load balancer does not serve: {said:?}");
    }

    /// Pushes a new image to `repository`.
    async fn try_push(&mut self, repository: &str) -> Result<(), String> {
        let seed = self.pushed.len() as u64;
        let mut layout = Layout::create(self.crane.home().join(format!("{seed}")));
        let image = layout.image(seed, "amd64", Packing::Gzip);
        layout.tag("v1", &image);
        let name = format!("{}/{repository}:v{seed}", self.registry);
        self.crane(&format!("push {} {name}", layout.path().display())).await?;
        self.pushed.push((name.replace(self.registry, ""), layout));
        Ok(())
    }

    async fn push(&mut self, repository: &str) {
        self.try_push(repository)
            .await
            .unwrap_or_else(|said| panic!("push to {repository}: {said}"));
    }

    /// Fails the test unless everything that was pushed can be pulled unchanged.
    async fn assert_everything_is_there(&self) {
        for (index, (name, layout)) in self.pushed.iter().enumerate() {
            let back = self.crane.home().join(format!("back-{index}"));
            fs::remove_dir_all(&back).ok();
            let pulled = self
                .crane(&format!("pull --format oci {}{name} {}", self.registry, back.display()))
                .await;
            pulled.unwrap_or_else(|said| panic!("pull {name}: {said}"));
            layout.assert_copied_to(&back);
        }
    }

    /// Whether nodes that were never killed can store the progress of uploads, so that others can
    /// continue them.
    async fn reaches_sessions(&self) -> bool {
        for service in ["node2", "node3"] {
            let said = self.engine.run(&format!("logs {}", self.container(service).await)).await;
            assert!(
                said.contains("serving the cluster"),
                "{service} says nothing of itself: {said}"
            );
            let times = |message| said.matches(message).count();
            if times("the upload session store is unreachable")
                != times("the upload session store is reachable again")
            {
                return false;
            }
        }
        true
    }

    /// On a busy machine, PostgreSQL may answer late now and then. A node notices with its next
    /// upload that it is back, so this pushes to new repositories until one belongs to that node.
    async fn until_sessions_are_reached(&mut self) {
        let begun = Instant::now();
        while !self.reaches_sessions().await {
            assert!(begun.elapsed() < LONG_PATIENCE, "the nodes do not reach PostgreSQL");
            let repository = format!("app/further-{}", self.pushed.len());
            self.push(&repository).await;
        }
    }

    /// Returns the engine's id for the container of `service`.
    async fn container(&self, service: &str) -> String {
        self.engine
            .run(&format!("ps -q --filter label=com.docker.compose.service={service}"))
            .await
            .trim()
            .to_owned()
    }

    async fn kill(&self, service: &str) {
        self.engine.run(&format!("kill {}", self.container(service).await)).await;
    }

    /// Starts what was stopped, now with TLS, and removes everything in the end.
    async fn change_to_tls(&mut self, compose: &Program) {
        let made = Command::new(self.folder().join("certificates.sh")).status();
        assert!(made.expect("a shell runs").success(), "openssl makes certificates");
        self.compose(compose, TLS, "up -d").await;
        self.registry = "localhost:8443";
        self.until_serving().await;
        self.push("app").await;
        self.assert_everything_is_there().await;
        self.compose(compose, TLS, "down -t 5").await;
        let left = self.engine.run("volume ls -q").await;
        assert!(
            left.lines().all(|volume| volume.starts_with("zot_")),
            "volumes without names are left behind:\n{left}"
        );
        self.compose(compose, TLS, "down --volumes").await;
    }

    /// Waits until the cluster's state, as `service` reports it, meets a condition.
    async fn status(&self, service: &str, expected: impl Fn(&str) -> bool) {
        let line = format!(
            "exec {} zot cluster status /etc/zot/config.json",
            self.container(service).await
        );
        let mut said = Ok(String::new());
        // The command fails if it cannot connect to any node within two seconds.
        let came = wait::within(LONG_PATIENCE, async || {
            said = self.engine.attempt(&line).await;
            said.as_ref().is_ok_and(|said| expected(said))
        });
        assert!(came.await, "the cluster says:\n{}", said.unwrap_or_else(|error| error));
    }
}

/// Returns a version of compose for `engine`.
fn compose(engine: &Engine, name: &str) -> Program {
    // The first version gives up on a busy engine after a minute.
    let compose = Program::find(name).environment("COMPOSE_HTTP_TIMEOUT", LONG_PATIENCE.as_secs());
    compose.environment("DOCKER_HOST", engine.host())
}

const PLAIN: &[&str] = &["compose.yaml"];
const TLS: &[&str] = &["compose.yaml", "compose.tls.yaml"];
const DYNAMODB: &[&str] = &["compose.yaml", "compose.dynamodb.yaml"];

#[tokio::test]
#[ignore = "needs docker-compose and docker-compose-v2"]
async fn both_versions_of_compose_take_the_files() {
    for name in ["docker-compose", "docker-compose-v2"] {
        let compose = Program::find(name);
        for files in [PLAIN, TLS, DYNAMODB] {
            let files: Vec<String> =
                files.iter().map(|file| format!("-f {}/{file}", deploy().display())).collect();
            let said = compose.run(&format!("{} config", files.join(" "))).await;
            assert!(said.contains("node3"), "{said}");
        }
    }
}

#[tokio::test]
#[ignore = "needs Docker, both versions of Compose, the programs of its images, clients and root"]
async fn a_cluster_outlives_a_gateway_and_a_node_and_grows_and_changes_to_tls() {
    let mut cluster = Cluster::prepare().await;
    let [first, second] =
        ["docker-compose", "docker-compose-v2"].map(|name| compose(&cluster.engine, name));
    let [skopeo, oras] = ["skopeo", "oras"].map(Program::find);
    needs::program("openssl");
    cluster.compose(&second, PLAIN, "up -d").await;
    let scanner = cluster
        .engine
        .run(&format!("exec {} trivy --version", cluster.container("node1").await))
        .await;
    assert!(scanner.starts_with("Version: "), "the image brings Trivy along: {scanner}");
    // With zot's arguments, and with the configuration in the image.
    cluster.engine.run("run --rm --network none localhost/zot verify /etc/zot/config.json").await;

    cluster.until_serving().await;
    let repositories: Vec<String> = (0..12).map(|number| format!("app/number-{number}")).collect();
    for repository in &repositories {
        cluster.push(repository).await;
    }
    others::copy_on(&cluster.engine, &skopeo, "app/number-0:v0").await;
    let artifact = Artifact::push(&cluster.engine, oras).await;
    artifact.assert_is_there(&cluster.engine).await;

    cluster.kill("gateway1").await;
    cluster.push("app/number-0").await;
    cluster.assert_everything_is_there().await;

    cluster.kill("node1").await;
    let mut longest = Duration::ZERO;
    for repository in &repositories {
        let begun = Instant::now();
        let pushed =
            wait::within(wait::PATIENCE, async || cluster.try_push(repository).await.is_ok());
        assert!(
            pushed.await,
            "{repository} is refused for {:?} after a node was killed",
            begun.elapsed()
        );
        longest = longest.max(begun.elapsed());
    }
    eprintln!("after a node was killed, the push that waited longest took {longest:?}");
    cluster.assert_everything_is_there().await;
    artifact.assert_is_there(&cluster.engine).await;

    cluster.compose(&second, PLAIN, "up -d").await;
    cluster.compose(&second, PLAIN, "up -d node4").await;
    let up = |said: &str| said.lines().filter(|line| line.contains(" up ")).count();
    cluster.status("node2", |said| up(said) == 4).await;
    for repository in &repositories {
        cluster.push(repository).await;
    }
    cluster.until_sessions_are_reached().await;
    cluster.assert_everything_is_there().await;

    cluster.compose(&second, PLAIN, "--profile more down -t 5").await;
    cluster.change_to_tls(&first).await;
    let left = cluster.engine.run("ps -aq").await
        + &cluster.engine.run("volume ls -q --filter name=zot").await;
    assert_eq!(left, "", "nothing is left");
}
