//! Read leases in clusters with PostgreSQL: how fast a hot tag is served, what it costs the database,
//! and how much longer a push takes that has to revoke leases.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use serde_json::json;
use zot_services::{Postgres, S3, process::Signal};
use zot_tests::cluster::{BUCKET, Endpoints};

use crate::{
    comparison::{Bench, Case, CaseGroup},
    content::{BenchImage, BlobFamily, manifest},
    load,
    plan::KIB,
    report::{Figure, ReportRow},
    server::{Server, Side},
    session::Session,
};

const REPOSITORY: &str = "bench/hot";
/// The nodes and gateways of the cluster for calls and pushes.
const NODES: usize = 3;
const GATEWAYS: usize = 2;
/// How long a repository is read until its owner and all gateways hold leases.
const HEATED_FOR: Duration = Duration::from_millis(1500);
/// How long a cluster takes until all its members are up, or a frozen one is used again.
const SETTLED_AFTER: Duration = Duration::from_secs(5);
/// The pushes that are timed in each round while no process is frozen.
const PUSHES: u32 = 5;

/// The process that is frozen during a push.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FrozenProcess {
    Nobody,
    /// The gateway that the push does not use.
    Gateway,
    Owner,
}

/// Runs the program under test on a local disk, and as clusters.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    if let Err(reason) = S3::available().and_then(|()| Postgres::available()) {
        return bench.report.skip(&format!("{reason}; tests/install/run installs it"));
    }
    let Some(us) = bench.sides.iter().find(|side| side.is_us).cloned() else { return Ok(()) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (s3, postgres) = runtime.block_on(async { tokio::join!(S3::start(), Postgres::start()) });
    s3.create_bucket(BUCKET);
    let services = Endpoints {
        s3: s3.endpoint(),
        dynamodb: String::new(),
        redis: String::new(),
        postgresql: Some(postgres.url("postgres")),
    };
    let cluster = |nodes: usize, gateways: usize| -> Side {
        let side =
            us.clone().with(json!({ "storage": services.store() })).clustered(nodes, gateways);
        side.in_services(&format!("{nodes} + {gateways} members"), services.clone())
    };
    let image = BenchImage::new(BlobFamily::new(KIB).several(5).to_vec(), "hot");
    let cases = bench.plan.manifest_clients.iter().map(|clients| pull(*clients)).collect();
    let pushed = image.clone();
    let prepare = Box::new(move |session: &mut Session| {
        session.put_image(REPOSITORY, "latest", &pushed)?;
        heat(&mut [session], REPOSITORY)
    });
    bench
        .compare(&[us.clone(), cluster(1, 1), cluster(4, 1)], vec![CaseGroup { prepare, cases }])?;

    if !bench.filter.is_empty() {
        return Ok(());
    }
    let side = cluster(NODES, GATEWAYS);
    let server = side.start(&bench.scratch)?;
    thread::sleep(SETTLED_AFTER);
    count_calls(bench, &side, &server, &image)?;
    for (name, frozen, pushes) in [
        ("move a tag", FrozenProcess::Nobody, PUSHES),
        ("move a tag, frozen gateway", FrozenProcess::Gateway, 1),
        ("move a tag, frozen owner", FrozenProcess::Owner, 1),
    ] {
        let mut times = [Vec::new(), Vec::new()];
        for number in 0..pushes * bench.plan.rounds {
            for (is_hot, times) in [false, true].into_iter().zip(&mut times) {
                let repository = format!("bench/{}-{number}-{is_hot}", frozen as u8);
                times.push(time_push(&server, &repository, &image, is_hot, frozen)?);
            }
        }
        let [cold, hot] = times.map(median);
        let figures =
            vec![Figure::time("cold", "cold_ms", cold), Figure::time("hot", "hot_ms", hot)];
        show(bench, name, &side, figures)?;
    }
    Ok(())
}

fn pull(clients: usize) -> Case {
    let target = format!("/v2/{REPOSITORY}/manifests/latest");
    Case::new("GET a hot tag", clients, move |session, _| session.get(&target))
}

/// Reads a repository until it is hot.
fn heat(sessions: &mut [&mut Session], repository: &str) -> anyhow::Result<()> {
    let (begun, target) = (Instant::now(), format!("/v2/{repository}/manifests/latest"));
    while begun.elapsed() < HEATED_FOR {
        sessions.iter_mut().try_for_each(|session| session.get(&target).map(drop))?;
        thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

/// Counts all calls to the database while no client pulls a hot image, and few, and ten times as many.
fn count_calls(
    bench: &mut Bench,
    side: &Side,
    server: &Server,
    image: &BenchImage,
) -> anyhow::Result<()> {
    let calls = || -> anyhow::Result<f64> {
        Ok(server.database_calls()?.unwrap_or_default().values().sum::<u64>() as f64)
    };
    let window = bench.plan.window * 5;
    for clients in [0, 4, 40] {
        let blobs = image.digests().map(|digest| format!("/v2/{REPOSITORY}/blobs/{digest}"));
        let targets: Vec<_> =
            [format!("/v2/{REPOSITORY}/manifests/latest")].into_iter().chain(blobs).collect();
        let case = Case::new("pull a hot image", clients, move |session, _| {
            targets.iter().map(|target| session.get(target)).sum()
        });
        if clients > 0 {
            server.session().put_image(REPOSITORY, "latest", image)?;
            load::window(&case, server, HEATED_FOR, 0)?;
        }
        let before = calls()?;
        let pulls = if clients > 0 {
            load::window(&case, server, window, 0)?.rate()
        } else {
            thread::sleep(window);
            0.0
        };
        let calls = (calls()? - before) / window.as_secs_f64();
        let figures = vec![
            Figure::rate("pulls", "pulls_per_second", pulls),
            Figure::rate("db calls", "database_calls_per_second", calls),
        ];
        show(bench, &case.name, side, figures)?;
    }
    Ok(())
}

/// Fills a new repository, and returns how long it takes to move its tag.
fn time_push(
    server: &Server,
    repository: &str,
    image: &BenchImage,
    is_hot: bool,
    frozen: FrozenProcess,
) -> anyhow::Result<Duration> {
    let (mut session, mut other) = (server.session(), Session::new(server.addresses[1], None));
    let before = metadata_reads(server)?;
    session.put_image(repository, "latest", image)?;
    let reads = metadata_reads(server)?.into_iter().zip(before).map(|(now, before)| now - before);
    let (owner, _) = reads.enumerate().max_by_key(|(_, reads)| *reads).context("a node")?;
    if is_hot {
        heat(&mut [&mut session, &mut other], repository)?;
    } else {
        thread::sleep(HEATED_FOR);
    }
    let process = match frozen {
        FrozenProcess::Nobody => None,
        FrozenProcess::Gateway => Some(NODES + 1),
        FrozenProcess::Owner => Some(owner),
    };
    let next = manifest(&image.layers, &image.config, "next");
    if let Some(process) = process {
        server.signal(process, Signal::STOP);
    }
    let begun = Instant::now();
    let pushed = session.put_manifest(repository, "latest", &next).map(|()| begun.elapsed());
    if let Some(process) = process {
        server.signal(process, Signal::CONT);
        thread::sleep(SETTLED_AFTER);
    }
    pushed
}

/// Returns how many rows each node has read for clients.
fn metadata_reads(server: &Server) -> anyhow::Result<Vec<u64>> {
    let sum = |metrics: &String| {
        let lines = metrics.lines();
        let lines =
            lines.filter(|line| line.starts_with("zot_cache_reads_total{cache=\"metadata\""));
        lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum::<u64>()
    };
    Ok(server.storage_metrics()?.iter().map(sum).collect())
}

fn median(mut times: Vec<Duration>) -> f64 {
    times.sort_unstable();
    times.get(times.len() / 2).map_or(f64::NAN, Duration::as_secs_f64)
}

fn show(bench: &mut Bench, what: &str, side: &Side, figures: Vec<Figure>) -> anyhow::Result<()> {
    let row = ReportRow::new(what, &side.name, figures, json!({ "what": what }));
    bench.report.document.leases.push(row.document());
    Ok(bench.report.add(&row)?)
}
