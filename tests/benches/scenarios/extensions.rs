//! The cost of metrics and traces for pulls, and the speed of searches and pages in a large
//! registry.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::bail;
use serde_json::json;

use crate::{
    comparison::{Bench, Case},
    content::{self, BenchImage, BlobFamily},
    load::{self, Measured},
    origin,
    plan::KIB,
    report::{Figure, ReportRow},
    server::{Server, Side},
    session::Upload,
};

/// Servers with and without an extension get this many times the load of other scenarios, because the
/// differences are small.
const TURNS: u32 = 5;
/// The images of each repository.
const TAGS: u64 = 10;
/// The people who look at pages, and how long each looks at one.
const PEOPLE: usize = 16;
const THINK_TIME: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(1800);

/// The repository with thousands of tags.
const LARGE: &str = "builds/app";

/// Requests for pages and searches. `#` stands for the number of a repository.
const REQUESTS: [(&str, &str); 16] = [
    ("first page", "/home"),
    ("page of results", "/explore?search=#&sort=updated"),
    ("page of a repository", "/image/library%2F#"),
    ("page of an image", "/image/library%2F#/tag/v3"),
    ("page of a repository with many tags", "/image/builds%2Fapp"),
    ("its tags with a text", "/image/builds%2Fapp?search=17"),
    ("page of one of its images", "/image/builds%2Fapp/tag/build-1"),
    ("search for a label of ten images", "/explore?search=repository%3D#"),
    ("search for a label of many images", "/explore?search=team%3Dlogistics"),
    ("search for a commit", "/explore?search=c0ffee0000#"),
    ("Operations", "/operations"),
    (
        "search for a name",
        "{GlobalSearch(query:\"#\",requestedPage:{limit:10}){Page{TotalCount}Repos{Name LastUpdated}}}",
    ),
    (
        "search for a tag",
        "{GlobalSearch(query:\":v3\",requestedPage:{limit:10}){Page{TotalCount}Images{RepoName}}}",
    ),
    (
        "newest of all images",
        "{ImageList(repo:\"\",requestedPage:{limit:10,sortBy:UPDATE_TIME}){Page{TotalCount}Results{RepoName}}}",
    ),
    (
        "derived images",
        "{DerivedImageList(image:\"library/#:v3\",requestedPage:{limit:10}){Page{TotalCount}Results{RepoName}}}",
    ),
    ("metrics", "/metrics"),
];

/// Answers as Trivy does: each image has a hundred vulnerabilities.
const SCANNER: &str = r#"#!/bin/sh
while [ $# -gt 0 ]; do
  case "$1" in --cache-dir) cache=$2 ;; --input) input=$2 ;; esac
  shift
done
if [ -z "$input" ]; then
  mkdir -p "$cache/db" && echo '{"Version": 2, "UpdatedAt": "2026-01-02T03:04:05Z"}' > "$cache/db/metadata.json"
else
  cat "$0.json"
fi
"#;

/// Measures the program under test.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    let Some(side) = bench.sides.iter().find(|side| side.is_us).cloned() else { return Ok(()) };
    pulls(bench, &side)?;
    let extensions = json!({ "extensions": { "search": {}, "ui": {}, "metrics": {} } });
    library(bench, &side.clone().with(extensions))?;
    vulnerabilities(bench, &side)
}

/// Reports a measurement. `share` compares its rate with that of another one.
pub(crate) fn show(
    bench: &mut Bench,
    side: &Side,
    what: &str,
    measured: &Measured,
    share: f64,
) -> anyhow::Result<()> {
    let quantile = |share| measured.quantile(share).as_secs_f64();
    let figures = vec![
        Figure::rate("rate", "per_second", measured.rate()),
        Figure::time("p50", "p50_ms", quantile(0.5)),
        Figure::time("p99", "p99_ms", quantile(0.99)),
        Figure::share("share", "share", share),
    ];
    let row = ReportRow::new(what, &side.name, figures, json!({ "what": what }));
    bench.report.document.speeds.push(row.document());
    Ok(bench.report.add(&row)?)
}

/// Pulls a manifest from servers with and without metrics and traces, in turn.
fn pulls(bench: &mut Bench, side: &Side) -> anyhow::Result<()> {
    let endpoint = format!("http://127.0.0.1:{}", origin::collect_traces()?);
    let traces = json!({ "endpoint": endpoint, "protocol": "http", "sampling": 0.01 });
    let kinds = [
        ("pulls", json!({})),
        ("pulls with metrics", json!({ "metrics": {} })),
        ("pulls with 1 % of traces", json!({ "traces": traces })),
    ];
    let image = BenchImage::new(vec![BlobFamily::new(KIB).unique()], "watched");
    let mut servers = Vec::new();
    for (what, extensions) in kinds {
        let server =
            side.clone().with(json!({ "extensions": extensions })).start(&bench.scratch)?;
        server.session().put_image("watched", "v1", &image)?;
        servers.push((what, server));
    }
    pulls_in_turns(bench, side, &servers, "watched")
}

/// Pulls the tag `v1` of a repository from each server in turn, and compares their rates with that
/// of the first one.
pub(super) fn pulls_in_turns(
    bench: &mut Bench,
    side: &Side,
    servers: &[(&str, Server)],
    repository: &str,
) -> anyhow::Result<()> {
    let cases = servers.iter().map(|(what, server)| (*what, server, pull(repository, "v1")));
    cases_in_turns(bench, side, &cases.collect::<Vec<_>>())
}

/// Runs each case against its server in turn, and compares their rates with that of the first one.
pub(super) fn cases_in_turns(
    bench: &mut Bench,
    side: &Side,
    cases: &[(&str, &Server, Case)],
) -> anyhow::Result<()> {
    let mut all: Vec<Measured> = cases.iter().map(|_| Measured::default()).collect();
    for turn in 0..=bench.plan.rounds * TURNS {
        for ((_, server, case), measured) in cases.iter().zip(&mut all) {
            let window = load::window(case, server, bench.plan.window, 0)?;
            // The first turn warms up.
            if turn > 0 {
                measured.merge(window);
            }
        }
    }
    let plain = all[0].rate();
    cases.iter().zip(&all).enumerate().try_for_each(|(number, ((what, ..), measured))| {
        let share = if number == 0 { f64::NAN } else { measured.rate() / plain };
        show(bench, side, what, measured, share)
    })
}

/// Measures searches and pages in a registry with many images, and pulls while people look around.
fn library(bench: &mut Bench, side: &Side) -> anyhow::Result<()> {
    let (server, repositories) = (side.start(&bench.scratch)?, bench.plan.repositories);
    fill(&server, repositories)?;
    fill_large(&server, bench.plan.tags)?;
    found(&server, ":v0", repositories)?;
    found(&server, ":build-", bench.plan.tags)?;
    be_idle(&server)?;
    let (memory, images) = (server.usage()?.resident >> 20, repositories * TAGS + bench.plan.tags);
    let what = format!("{memory} MiB of memory with {images} images; figures below");
    show(bench, side, &what, &Measured::default(), f64::NAN)?;
    let window = bench.plan.window;
    for (what, request) in REQUESTS {
        let case = Case::new(what, 1, move |session, number| {
            session.get(&target(&request.replace('#', &(number * 7 % repositories).to_string())))
        });
        let measured = load::window(&case, &server, window, 0)?;
        show(bench, side, what, &measured, f64::NAN)?;
    }
    let case = pull("library/1", "v1");
    load::window(&case, &server, window, 0)?;
    let quiet = load::window(&case, &server, window, 0)?;
    show(bench, side, "pulls while nobody looks", &quiet, f64::NAN)?;
    let (is_over, mut busy) = (AtomicBool::new(false), Measured::default());
    let look = |person: usize| {
        thread::sleep(THINK_TIME.mul_f64(person as f64 / PEOPLE as f64));
        let mut session = server.session();
        for page in 0.. {
            if is_over.load(Ordering::Relaxed) {
                return;
            }
            // A failure shows in the measurement of the page.
            session.get(&REQUESTS[page % 4].1.replace('#', &(page % 100).to_string())).ok();
            thread::sleep(THINK_TIME);
        }
    };
    thread::scope(|scope| {
        let look = &look;
        (0..PEOPLE).for_each(|person| drop(scope.spawn(move || look(person))));
        let measured = (0..TURNS).try_for_each(|_| {
            busy.merge(load::window(&case, &server, window, 0)?);
            anyhow::Ok(())
        });
        is_over.store(true, Ordering::Relaxed);
        measured
    })?;
    let what = format!("pulls while {PEOPLE} people look at pages");
    show(bench, side, &what, &busy, busy.rate() / quiet.rate())?;
    let mut session = server.session();
    session.put_bytes("new", b"{}")?;
    session.put_manifest("new", "brand-new", &content::manifest(&[], b"{}", "new"))?;
    let elapsed = found(&server, "new:brand", 1)?;
    let found = Measured { latencies: vec![elapsed], elapsed, ..Measured::default() };
    show(bench, side, "a new image is found after", &found, f64::NAN)
}

/// Returns pulls of one manifest.
fn pull(repository: &str, tag: &str) -> Case {
    let target = format!("/v2/{repository}/manifests/{tag}");
    Case::new("pull", 4, move |session, _| session.get(&target))
}

/// Returns the path of a page, or of a query.
fn target(request: &str) -> String {
    if request.starts_with('/') {
        return request.to_owned();
    }
    let encoded: String = request.bytes().map(|byte| format!("%{byte:02X}")).collect();
    format!("/v2/_zot/ext/search?query={encoded}")
}

/// Pushes repositories with images of their own, which all share one layer.
fn fill(server: &Server, repositories: u64) -> anyhow::Result<()> {
    let layer = BlobFamily::new(KIB).unique();
    let case = Case::new("fill the registry", 8, move |session, number| {
        let repository = format!("library/{number}");
        session.put_blob(&repository, &layer, Upload::Monolithic)?;
        for tag in 0..TAGS {
            let (label, created) = (
                format!("{number} {tag}"),
                format!("2025-{:02}-{:02}T00:00:00Z", number % 12 + 1, tag + 1),
            );
            let team = if number % 10 == 0 { "logistics" } else { "payments" };
            let labels = json!({ "team": team, "repository": number.to_string(), "org.opencontainers.image.revision": format!("c0ffee0000{number:030}") });
            let config = json!({ "os": "linux", "architecture": "amd64", "created": created, "author": label, "config": { "Labels": labels } });
            let config = config.to_string().into_bytes();
            session.put_bytes(&repository, &config)?;
            let manifest = content::manifest(std::slice::from_ref(&layer), &config, &label);
            session.put_manifest(&repository, &format!("v{tag}"), &manifest)?;
        }
        Ok(0)
    });
    load::all(&case, server, repositories)
}

/// Pushes many images into one repository, with tags for builds and some for releases.
fn fill_large(server: &Server, tags: u64) -> anyhow::Result<()> {
    let layer = BlobFamily::new(KIB).unique();
    server.session().put_blob(LARGE, &layer, Upload::Monolithic)?;
    let case = Case::new("fill a repository", 8, move |session, number| {
        let config = json!({ "os": "linux", "architecture": "amd64", "author": number });
        let config = config.to_string().into_bytes();
        session.put_bytes(LARGE, &config)?;
        let manifest =
            content::manifest(std::slice::from_ref(&layer), &config, &number.to_string());
        session.put_manifest(LARGE, &format!("build-{number}"), &manifest)?;
        if number % 100 == 0 {
            session.put_manifest(LARGE, &format!("v1.{}", number / 100), &manifest)?;
        }
        Ok(0)
    });
    load::all(&case, server, tags)
}

/// Measures searches for a vulnerability. All repositories have the same images, so that not all
/// of them need a scan, but a search looks at each.
fn vulnerabilities(bench: &mut Bench, side: &Side) -> anyhow::Result<()> {
    let program = install_scanner(&bench.scratch)?;
    let search = json!({ "cve": { "program": program } });
    let side = side.clone().with(json!({ "extensions": { "search": search, "ui": {} } }));
    let (server, repositories) = (side.start(&bench.scratch)?, bench.plan.repositories);
    let layer = BlobFamily::new(KIB).unique();
    let images: Vec<BenchImage> =
        (0..TAGS).map(|tag| BenchImage::new(vec![layer.clone()], &tag.to_string())).collect();
    let case = Case::new("fill the registry", 8, move |session, number| {
        for (tag, image) in images.iter().enumerate() {
            session.put_image(&format!("library/{number}"), &format!("v{tag}"), image)?;
        }
        Ok(0)
    });
    load::all(&case, &server, repositories)?;
    wait_for_scans(&server, repositories * TAGS)?;
    be_idle(&server)?;
    for (what, target) in [
        ("search for a CVE of all images", "/explore?search=CVE-2026-1050"),
        ("search for a CVE of no image", "/explore?search=CVE-2026-9"),
    ] {
        let case = Case::new(what, 1, move |session, _| session.get(target));
        let measured = load::window(&case, &server, bench.plan.window, 0)?;
        show(bench, &side, what, &measured, f64::NAN)?;
    }
    Ok(())
}

/// Writes a scanner into a directory, and returns its path.
pub(super) fn install_scanner(directory: &Path) -> anyhow::Result<PathBuf> {
    let program = directory.join("trivy");
    fs::write(&program, SCANNER)?;
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755))?;
    let found = |number: u32| json!({ "VulnerabilityID": format!("CVE-2026-{number}"), "PkgName": "openssl", "InstalledVersion": "3.0.1", "Severity": "HIGH" });
    let report =
        json!({ "Results": [{ "Vulnerabilities": (1000..1100).map(found).collect::<Vec<_>>() }] });
    fs::write(program.with_extension("json"), report.to_string())?;
    Ok(program)
}

/// Waits until so many images are scanned.
pub(super) fn wait_for_scans(server: &Server, images: u64) -> anyhow::Result<()> {
    counted(server, "ImageListForCVE(id:\"CVE-2026-1050\"", images).map(drop)
}

/// Waits until the server has done its work in the background, such as writing image layouts.
pub(super) fn be_idle(server: &Server) -> anyhow::Result<()> {
    let begun = Instant::now();
    loop {
        let before = server.usage()?.cpu;
        thread::sleep(Duration::from_secs(1));
        let spent = server.usage()?.cpu.saturating_sub(before);
        if spent < Duration::from_millis(50) || begun.elapsed() > PATIENCE {
            return Ok(());
        }
    }
}

/// Waits until a search finds so many images. Returns how long that takes.
fn found(server: &Server, text: &str, images: u64) -> anyhow::Result<Duration> {
    counted(server, &format!("GlobalSearch(query:\"{text}\""), images)
}

/// Waits until a query has so many results. Returns how long that takes.
fn counted(server: &Server, query: &str, images: u64) -> anyhow::Result<Duration> {
    let (begun, mut session) = (Instant::now(), server.session());
    let query = target(&format!("{{{query},requestedPage:{{limit:1}}){{Page{{TotalCount}}}}}}"));
    let expected = format!("\"TotalCount\":{images}}}");
    while begun.elapsed() < PATIENCE {
        if String::from_utf8_lossy(&session.read(&query)?).contains(&expected) {
            return Ok(begun.elapsed());
        }
        thread::sleep(Duration::from_millis(5));
    }
    bail!("{images} images were not found")
}
