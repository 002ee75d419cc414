//! `tests/bench scale`: how much faster a rollout gets with more nodes and gateways.
//!
//! One machine cannot show that by raw throughput. So each process gets a network namespace with
//! the same small bandwidth, which is then the limit, as the network interface is in a real cluster.

mod cluster;
mod curve;
mod network;

use std::{
    env, fs,
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::Command,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow, ensure};
use clap::{Parser, ValueEnum};
use zot_services::{Postgres, S3, guardian};
use zot_tests::cluster::{BUCKET, Endpoints};

use self::{cluster::ScaledCluster, curve::RolloutResult, network::NetworkHost};
use crate::{
    content::{BenchImage, BlobFamily},
    plan::MIB,
    session::Session,
};

/// How often a machine repeats a request.
const RETRIES_MAX: u32 = 5;

/// The requests that machines had to repeat.
static RETRIES: AtomicU64 = AtomicU64::new(0);
/// The reads of blobs that have reached the bucket.
static BUCKET_READS: AtomicU64 = AtomicU64::new(0);

/// Measures rollouts with cold caches on clusters of several sizes, with S3 and PostgreSQL. Needs root.
#[derive(Debug, Parser)]
#[command(name = "tests/bench scale", args_override_self = true)]
struct ScaleOptions {
    /// Rollouts to run; all if none is named
    rollouts: Vec<RolloutKind>,
    /// Sizes of the clusters; each has as many gateways as nodes
    #[arg(long, value_delimiter = ',', default_value = "1,2,4,8", value_parser = clap::value_parser!(u8).range(1..=16))]
    nodes: Vec<u8>,
    /// Machines that pull at the same moment
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..))]
    machines: u16,
    /// MiB per second that each node and gateway can send
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// MiB of an image; the huge layer has twice as many
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u64).range(7..))]
    size: u64,
    /// Images of the rollout `many`
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..))]
    images: u32,
    /// Layers that a machine downloads at a time; the default is that of containerd and Docker
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    downloads: u8,
    /// KiB that a connection can have in flight
    #[arg(long, default_value_t = 48, value_parser = clap::value_parser!(u32).range(16..))]
    window: u32,
    /// The program under test, with `zot-node` and `zot-gateway` beside it
    #[arg(long, default_value = "target/dist/zot")]
    us: PathBuf,
    /// Directory for the servers' data during the run, and for `scale.md` and `scale.svg`
    #[arg(long, default_value = "target/bench")]
    data: PathBuf,
    /// Set once this process has a network namespace of its own.
    #[arg(long, hide = true)]
    isolated: bool,
}

/// The images that the machines pull.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum RolloutKind {
    /// All machines pull one image with 12 layers
    Hot,
    /// All machines pull one image with one layer
    Huge,
    /// The machines pull several images with 12 layers each, from as many repositories
    Many,
}

impl RolloutKind {
    /// Returns its name, and its images with their repositories.
    fn images(self, options: &ScaleOptions) -> (&'static str, Vec<(String, BenchImage)>) {
        let bytes = options.size * MIB;
        let (name, images, layers, layer_bytes) = match self {
            Self::Hot => ("one hot image", 1, 12, bytes / 12),
            Self::Huge => ("one huge layer", 1, 1, bytes * 2),
            Self::Many => ("many images", options.images, 12, bytes / 12),
        };
        let family = BlobFamily::new(layer_bytes);
        let image = |number: u32| {
            let repository = format!("{}/{number}", name.replace(' ', "-"));
            let image = BenchImage::new(family.several(layers).to_vec(), &repository);
            (repository, image)
        };
        (name, (0..images).map(image).collect())
    }
}

/// Runs the subcommand, which is the first argument.
pub(crate) fn main() -> anyhow::Result<()> {
    let options = ScaleOptions::parse_from(env::args_os().skip(1));
    ensure!(rustix::process::geteuid().is_root(), "network namespaces need root: use sudo");
    if !options.isolated {
        let mut unshare = Command::new("unshare");
        unshare
            .arg("--net")
            .arg(env::current_exe()?)
            .args(env::args_os().skip(1))
            .arg("--isolated");
        return Err(unshare.exec()).context("run unshare");
    }
    let processes: usize = options.nodes.iter().map(|nodes| 2 * usize::from(*nodes)).sum();
    ensure!(processes < 250, "--nodes asks for too many processes");
    S3::available()
        .and_then(|()| Postgres::available())
        .map_err(|why| anyhow!("{why}: run tests/install/run"))?;
    fs::create_dir_all(&options.data)?;
    let scratch =
        tempfile::Builder::new().prefix("scale-").tempdir_in(options.data.canonicalize()?)?;
    guardian::remove(scratch.path());
    network::create_bridge()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (s3, postgres) = runtime.block_on(async { tokio::join!(S3::start(), Postgres::start()) });
    let (services, mut hosts, mut results) = (endpoints(&s3, &postgres)?, 2..255, Vec::new());
    let kinds =
        if options.rollouts.is_empty() { RolloutKind::value_variants() } else { &options.rollouts };
    writeln!(io::stdout(), "{}", curve::HEADING)?;
    for nodes in &options.nodes {
        let size = usize::from(*nodes);
        let cluster =
            ScaledCluster::start(&options.us, size, &services, scratch.path(), &mut hosts)?;
        let rollouts: Vec<_> = kinds.iter().map(|kind| kind.images(&options)).collect();
        for (repository, image) in rollouts.iter().flat_map(|(_, images)| images) {
            cluster.session(0).put_image(repository, "v1", image).with_context(|| cluster.log())?;
        }
        cluster
            .nodes
            .iter()
            .chain(&cluster.gateways)
            .try_for_each(|host| host.limit(options.rate * MIB, options.window << 10))?;
        for (name, images) in &rollouts {
            let result = measure(&cluster, name, images, &options);
            let result =
                result.with_context(|| format!("{name}; the log ends with:\n{}", cluster.log()))?;
            writeln!(io::stdout(), "{}", result.row(&results))?;
            results.push(result);
        }
    }
    fs::write(options.data.join("scale.md"), curve::table(&results))?;
    fs::write(options.data.join("scale.svg"), curve::picture(&results))?;
    Ok(writeln!(io::stdout(), "\nwrote scale.md and scale.svg in {}", options.data.display())?)
}

/// Makes the services reachable from all namespaces.
fn endpoints(s3: &S3, postgres: &Postgres) -> anyhow::Result<Endpoints> {
    s3.create_bucket(BUCKET);
    let s3_port = s3.endpoint().rsplit(':').next().and_then(|port| port.parse().ok());
    network::forward(s3_port.context("the port of S3")?, count_blob_read)?;
    network::forward(postgres.port(), |_| {})?;
    let on_bridge = |url: String| url.replace("127.0.0.1", &network::BRIDGE.to_string());
    Ok(Endpoints {
        s3: on_bridge(s3.endpoint()),
        dynamodb: String::new(),
        redis: String::new(),
        postgresql: Some(on_bridge(postgres.url("postgres")) + "?sslmode=disable"),
    })
}

/// Counts a request to the bucket if it reads a blob, and not a heartbeat or an image layout.
fn count_blob_read(request: &[u8]) {
    let target = request.strip_prefix(b"GET ").map(String::from_utf8_lossy);
    if target.is_some_and(|target| target.contains("/_uploaded/")) {
        BUCKET_READS.fetch_add(1, Ordering::Relaxed);
    }
}

/// Lets all machines pull at once, and measures until the last one has its image.
fn measure(
    cluster: &ScaledCluster,
    name: &'static str,
    images: &[(String, BenchImage)],
    options: &ScaleOptions,
) -> anyhow::Result<RolloutResult> {
    let sent =
        || cluster.nodes.iter().map(NetworkHost::sent_bytes).collect::<anyhow::Result<Vec<_>>>();
    let machines = usize::from(options.machines);
    BUCKET_READS.store(0, Ordering::Relaxed);
    let (calls, sent_before, ticks) = (cluster.database_calls()?, sent()?, processor_ticks()?);
    let begun = Instant::now();
    concurrently(machines, |machine| {
        let (repository, image) = &images[machine * images.len() / machines];
        pull(cluster, machine, repository, image, options.downloads.into())
    })?;
    let (seconds, [all, idle]) = (begun.elapsed().as_secs_f64(), processor_ticks()?);
    let sent: Vec<u64> =
        sent()?.iter().zip(sent_before).map(|(now, before)| now - before).collect();
    Ok(RolloutResult {
        name,
        nodes: cluster.nodes.len(),
        seconds,
        busiest: sent.iter().copied().max().unwrap_or(0) as f64 / sent.iter().sum::<u64>() as f64,
        bucket_reads: BUCKET_READS.load(Ordering::Relaxed),
        database_calls: cluster.database_calls()? - calls,
        retries: RETRIES.swap(0, Ordering::Relaxed),
        cpu: 1.0 - (idle - ticks[1]) / (all - ticks[0]),
    })
}

/// Pulls an image with so many connections.
fn pull(
    cluster: &ScaledCluster,
    machine: usize,
    repository: &str,
    image: &BenchImage,
    downloads: usize,
) -> anyhow::Result<()> {
    let manifest = get(&mut cluster.session(machine), &format!("/v2/{repository}/manifests/v1"))?;
    let (digests, next) = (image.digests().collect::<Vec<_>>(), AtomicUsize::new(0));
    let bytes = concurrently(downloads, |_| {
        let (mut session, mut bytes) = (cluster.session(machine), 0_u64);
        while let Some(digest) = digests.get(next.fetch_add(1, Ordering::Relaxed)) {
            bytes += get(&mut session, &format!("/v2/{repository}/blobs/{digest}"))?;
        }
        Ok(bytes)
    })?;
    let bytes = manifest + bytes.iter().sum::<u64>();
    ensure!(bytes == image.size(), "a machine got {bytes} bytes of {}", image.size());
    Ok(())
}

/// Reads a resource, and retries after a failure like real clients. Returns its length.
fn get(session: &mut Session, target: &str) -> anyhow::Result<u64> {
    for _ in 0..RETRIES_MAX {
        match session.get(target) {
            Ok(bytes) => return Ok(bytes),
            Err(error) => writeln!(io::stderr(), "retrying {target}: {error:#}")?,
        }
        RETRIES.fetch_add(1, Ordering::Relaxed);
        thread::sleep(Duration::from_secs(1));
    }
    session.get(target)
}

/// Runs `work` on so many threads, each with its number.
fn concurrently<T: Send>(
    threads: usize,
    work: impl Fn(usize) -> anyhow::Result<T> + Sync,
) -> anyhow::Result<Vec<T>> {
    let work = &work;
    thread::scope(|scope| {
        let running: Vec<_> =
            (0..threads).map(|number| scope.spawn(move || work(number))).collect();
        let joined = running.into_iter().map(|thread| thread.join());
        joined.map(|result| result.unwrap_or_else(|_| Err(anyhow!("a client panicked")))).collect()
    })
}

/// Returns all processor time of this machine so far, and the idle part of it (proc_stat(5)).
fn processor_ticks() -> anyhow::Result<[f64; 2]> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks: Vec<f64> = stat.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
    Ok([ticks.iter().sum(), ticks.iter().skip(3).take(2).sum()])
}
