//! Overload: a crawler asks for absent tags at up to ten times the registry's capacity, while a quiet
//! tenant pulls images that nobody has cached. The tenants are anonymous, and differ by address.
//!
//! A slow store limits the capacity, so that the CPU does not. For clusters of this registry that is
//! PostgreSQL. The peers keep their metadata in the bucket, so for them it is S3.

use std::{
    io::Write as _,
    net::{Ipv4Addr, TcpStream},
    ops::Range,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow, ensure};
use serde_json::json;
use zot_services::{Fault, Postgres, Proxy, S3};
use zot_tests::{
    cluster::{BUCKET, Endpoints},
    digest_of,
};

use crate::{
    comparison::Bench,
    content::{BenchImage, BlobFamily},
    load::Measured,
    plan::KIB,
    report::{Figure, ReportRow},
    server::{Server, Side, raise_open_file_limit},
    session::Session,
};

/// The crawler's load, as multiples of the capacity.
const LOADS: [f64; 6] = [0.0, 0.5, 1.0, 2.0, 5.0, 10.0];
/// The store takes this long for a call.
const STORE_LATENCY: Duration = Duration::from_millis(40);
/// The store works on this many calls at a time.
const STORE_CALLS_MAX: usize = 32;
/// Each connection of the crawler sends a request this often, unless it still waits for a response.
const CRAWLER_INTERVAL: Duration = Duration::from_millis(250);
const CRAWLED_REPOSITORIES: usize = 32;
/// The quiet tenant starts a pull this often, whether or not earlier ones have ended.
const PULL_INTERVAL: Duration = Duration::from_millis(100);
/// Enough that none becomes hot.
const QUIET_REPOSITORIES: usize = 100;
const QUIET_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// A `HEAD` and a `GET` of the manifest, a layer and the config.
const PULL_REQUESTS: f64 = 4.0;
/// How long a server takes to write the image layouts of the pushes.
const SETTLED_AFTER: Duration = Duration::from_secs(12);
/// The requests that the crawler leaves behind when it disconnects.
const ABANDONED_REQUESTS: usize = 2000;
const RECOVERY_MAX: Duration = Duration::from_secs(120);

/// Measures the curve of each server.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    if let Err(reason) = S3::available().and_then(|()| Postgres::available()) {
        return bench.report.skip(&format!("{reason}; tests/install/run installs it"));
    }
    raise_open_file_limit()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let (s3, postgres) = runtime.block_on(async { tokio::join!(S3::start(), Postgres::start()) });
    s3.create_bucket(BUCKET);
    for side in bench.sides.clone() {
        let is_cluster = side.is_us || side.is_clustered();
        let mut bucket = s3.endpoint();
        let direct = format!("127.0.0.1:{}", postgres.port());
        let mut database = direct.clone();
        let slow = if is_cluster { &mut database } else { &mut bucket };
        let store = runtime.block_on(Proxy::before(slow));
        let database = postgres.url("postgres").replace(&direct, &database) + "?sslmode=disable";
        let services = Endpoints {
            s3: bucket,
            dynamodb: String::new(),
            redis: String::new(),
            postgresql: Some(database),
        };
        let name = if side.is_us { "this registry".to_owned() } else { side.name.clone() };
        let side = if is_cluster {
            side.with(json!({ "storage": services.store() })).clustered(2, 1)
        } else {
            let storage = json!({ "storageDriver": services.storage_driver(), "dedupe": false });
            side.with(json!({ "storage": storage }))
        };
        measure_curve(bench, &side.in_services(&name, services), &store)?;
    }
    Ok(())
}

fn measure_curve(bench: &mut Bench, side: &Side, store: &Proxy) -> anyhow::Result<()> {
    let server = side.start(&bench.scratch)?;
    let image = BenchImage::new(vec![BlobFamily::new(20 * KIB).unique()], "overload");
    let mut session = server.session();
    for (tenant, repositories) in [("quiet", QUIET_REPOSITORIES), ("noisy", CRAWLED_REPOSITORIES)] {
        for number in 0..repositories {
            session.put_image(&format!("{tenant}/{number}"), "v1", &image)?;
        }
    }
    thread::sleep(SETTLED_AFTER);
    store.set(Fault::SlowServer { latency: STORE_LATENCY, requests_max: STORE_CALLS_MAX });
    let window = |length: u32| {
        let start = Instant::now() + bench.plan.window;
        start..start + bench.plan.window * length
    };
    let view = membership_view(side, &server)?;
    let idle_latency = crawl(&server, 1, Duration::ZERO, &window(1)).quantile(0.5);
    let capacity = crawl(&server, 2 * STORE_CALLS_MAX, Duration::ZERO, &window(1)).rate();
    for load in LOADS {
        let connections = (load * capacity * CRAWLER_INTERVAL.as_secs_f64()).round() as usize;
        let window = window(5);
        server.forget_peak()?;
        let (pulls, crawled) = thread::scope(|scope| {
            let crawler = scope.spawn(|| crawl(&server, connections, CRAWLER_INTERVAL, &window));
            (pull_steadily(&server, &image, &window), crawler.join())
        });
        let crawled = crawled.map_err(|_| anyhow!("the crawler panicked"))?;
        let figures = vec![
            Figure::count("connections", "connections", connections as f64),
            Figure::time("quiet p50", "quiet.p50_ms", pulls.quantile(0.5).as_secs_f64()),
            Figure::time("quiet p99", "quiet.p99_ms", pulls.quantile(0.99).as_secs_f64()),
            Figure::count("failed", "quiet.failures", pulls.failures as f64),
            Figure::rate("requests", "per_second", crawled.rate() + PULL_REQUESTS * pulls.rate()),
            Figure::count("refused", "crawler.failures", crawled.failures as f64),
            Figure::bytes("memory", "peak_bytes", server.usage()?.peak as f64),
        ];
        let details = json!({ "load": load, "capacity": capacity });
        let row = ReportRow::new(format!("{load} x {capacity:.0}/s"), &side.name, figures, details);
        bench.report.document.overloads.push(row.document());
        bench.report.add(&row)?;
    }
    let recovery = recover(&server, idle_latency)?;
    let failovers = membership_view(side, &server)? - view;
    let figures = vec![
        Figure::time("normal after", "recovery_ms", recovery.as_secs_f64()),
        Figure::count("failovers", "failovers", failovers as f64),
    ];
    let row = ReportRow::new("the crawler leaves", &side.name, figures, json!({}));
    bench.report.document.overloads.push(row.document());
    Ok(bench.report.add(&row)?)
}

/// Returns a number that grows with every failover.
fn membership_view(side: &Side, server: &Server) -> anyhow::Result<u64> {
    if !side.is_clustered() {
        return Ok(0);
    }
    let metrics = server.storage_metrics()?.concat();
    let views = metrics.lines().filter_map(|it| it.strip_prefix("zot_cluster_view ")?.parse().ok());
    views.max().context("no node has the metric `zot_cluster_view`")
}

/// Abandons a backlog. Returns the time until a request of the same tenant takes at most twice as
/// long as on an idle server.
fn recover(server: &Server, idle_latency: Duration) -> anyhow::Result<Duration> {
    let mut abandoned = Vec::new();
    for _ in 0..ABANDONED_REQUESTS {
        let mut connection = TcpStream::connect(server.addresses[0])?;
        write!(connection, "GET {} HTTP/1.1\r\nHost: r\r\n\r\n", absent_tag())?;
        abandoned.push(connection);
    }
    thread::sleep(CRAWLER_INTERVAL);
    drop(abandoned);
    let left = Instant::now();
    loop {
        let begun = Instant::now();
        let is_served = server.session().get_absent(&absent_tag()).is_ok();
        if is_served && begun.elapsed() <= 2 * idle_latency {
            return Ok(begun - left);
        }
        ensure!(left.elapsed() < RECOVERY_MAX, "the server is still slow after {RECOVERY_MAX:?}");
    }
}

fn absent_tag() -> String {
    let tag = rand::random::<u32>() as usize;
    format!("/v2/noisy/{}/manifests/t{tag}", tag % CRAWLED_REPOSITORIES)
}

/// Asks for absent tags from now on, and counts the responses that arrive within the window.
fn crawl(
    server: &Server,
    connections: usize,
    interval: Duration,
    window: &Range<Instant>,
) -> Measured {
    let begun = Instant::now();
    concurrently(server, connections, window, |connection, mut session, measured| {
        let mut due = begun + interval.mul_f64(connection as f64 / connections as f64);
        while due < window.end {
            sleep_until(due);
            match session.get_absent(&absent_tag()) {
                Ok(()) if window.contains(&Instant::now()) => {
                    measured.latencies.push(due.elapsed());
                }
                Ok(()) => {}
                Err(error) => measured.fail(&error),
            }
            due = Instant::now().max(due + interval);
        }
    })
}

/// Starts pulls during the window, each on a new connection.
fn pull_steadily(server: &Server, image: &BenchImage, window: &Range<Instant>) -> Measured {
    let pulls = (window.end - window.start).div_duration_f64(PULL_INTERVAL) as usize;
    concurrently(server, pulls, window, |number, session, measured| {
        let due = window.start + PULL_INTERVAL * number as u32;
        sleep_until(due);
        let repository = format!("quiet/{}", number % QUIET_REPOSITORIES);
        match pull(session.bound_to(QUIET_ADDRESS), &repository, image) {
            Ok(()) => measured.latencies.push(due.elapsed()),
            Err(error) => measured.fail(&error),
        }
    })
}

/// Sends the requests of containerd, without retries.
fn pull(mut session: Session, repository: &str, image: &BenchImage) -> anyhow::Result<()> {
    session.head(&format!("/v2/{repository}/manifests/v1"))?;
    let mut bytes =
        session.get(&format!("/v2/{repository}/manifests/{}", digest_of(&image.manifest)))?;
    for digest in image.digests() {
        bytes += session.get(&format!("/v2/{repository}/blobs/{digest}"))?;
    }
    ensure!(bytes == image.size(), "a pull got {bytes} bytes of {}", image.size());
    Ok(())
}

/// Runs each client on a thread, and adds up their measurements.
fn concurrently(
    server: &Server,
    clients: usize,
    window: &Range<Instant>,
    client: impl Fn(usize, Session, &mut Measured) + Sync,
) -> Measured {
    let mut parts = vec![Measured::default(); clients];
    let client = &client;
    thread::scope(|scope| {
        for (number, part) in parts.iter_mut().enumerate() {
            let session = server.session();
            scope.spawn(move || client(number, session, part));
        }
    });
    let mut total = Measured { elapsed: window.end - window.start, ..Measured::default() };
    parts.into_iter().for_each(|part| total.merge(part));
    total
}

fn sleep_until(due: Instant) {
    thread::sleep(due.saturating_duration_since(Instant::now()));
}
