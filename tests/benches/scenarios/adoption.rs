//! Adopts Distribution's storage on a disk: the time until the registry serves, and its memory.

use std::{
    fs,
    ops::Range,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use serde_json::json;
use zot_services::{port, process::Process};
use zot_tests::{Image, content, digest_of, distribution_tree::TreeBuilder};

use crate::{
    comparison::Bench,
    report::{Figure, ReportRow},
    session::Session,
    usage::{ResourceUsage, empty_page_cache},
};

/// The images of each repository, in the cases with many.
const IMAGES_PER_REPOSITORY: u64 = 100;

const POLL_EVERY: Duration = Duration::from_millis(50);

/// Measures each size of store with many repositories, and with one.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    for side in bench.sides.clone().iter().filter(|side| side.is_us) {
        for per_repository in [IMAGES_PER_REPOSITORY, u64::MAX] {
            // An adoption leaves the tree as it is, so one tree grows through all sizes.
            let (directory, mut written) = (tempfile::tempdir_in(&bench.scratch)?, 0);
            let root = directory.path().join("data");
            for images in bench.plan.stores.clone() {
                let case = match images.div_ceil(per_repository) {
                    1 => format!("{images} images in one repository"),
                    many => format!("{images} images in {many} repositories"),
                };
                if !case.contains(&bench.filter) {
                    continue;
                }
                write_images(&TreeBuilder::new(&root), written..images, per_repository);
                written = images;
                // Otherwise a small tree would be read from memory, and a large one from the disk.
                if let Err(error) = empty_page_cache() {
                    bench
                        .report
                        .skip(&format!("the cold start, so sizes do not compare: {error:#}"))?;
                }
                let figures = measure(&side.program, directory.path(), &root, images)
                    .with_context(|| format!("adopt {case}"))?;
                let details = json!({ "case": case, "server": side.name });
                let row = ReportRow::new(case, &side.name, figures, details);
                bench.report.document.adoptions.push(row.document());
                bench.report.add(&row)?;
                remove_entries(&root, Some("docker"))?;
            }
            if written > 0 {
                remove_entries(&root.join("docker/registry/v2"), None)?;
            }
        }
    }
    Ok(())
}

/// Writes images on all cores. Each has a config and a layer of its own, and a layer that all share.
/// It takes 15 inodes and 60 KiB, without the history of its tag, which an adoption does not read.
fn write_images(tree: &TreeBuilder, numbers: Range<u64>, per_repository: u64) {
    let base = content::bytes(0, 20_000);
    let write = |number: u64| {
        let name = format!("team/app-{}", number / per_repository);
        if number.is_multiple_of(per_repository) {
            tree.blob(&name, &digest_of(&base), &base);
        }
        let layer = content::bytes(number + 1, 1000);
        tree.blob(&name, &digest_of(&layer), &layer);
        let image = Image::with_layers(number, vec![base.clone(), layer]);
        tree.blob(&name, &digest_of(&image.config), &image.config);
        tree.manifest(&name, &image.digest(), &image.manifest.bytes);
        tree.tag(&name, &format!("v{number}"), &image.digest());
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for core in 0..cores {
            let (numbers, write) = (numbers.clone(), &write);
            scope.spawn(move || numbers.skip(core).step_by(cores).for_each(write));
        }
    });
}

/// Removes the entries of a directory, each in a thread of its own.
fn remove_entries(directory: &Path, except: Option<&str>) -> anyhow::Result<()> {
    let mut removals = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if except.is_none_or(|name| !path.ends_with(name)) {
            removals.push(thread::spawn(move || {
                let removed =
                    if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
                removed.with_context(|| format!("remove {}", path.display()))
            }));
        }
    }
    removals
        .into_iter()
        .try_for_each(|removal| removal.join().ok().context("a removal panicked")?)
}

fn measure(
    program: &Path,
    directory: &Path,
    root: &Path,
    images: u64,
) -> anyhow::Result<Vec<Figure>> {
    let (config, port) = (directory.join("config.json"), port::free());
    let http = json!({ "address": "127.0.0.1", "port": port.to_string() });
    let settings =
        json!({ "storage": { "rootDirectory": root }, "http": http, "log": { "level": "error" } });
    fs::write(&config, settings.to_string())?;
    let mut serve = Command::new(program);
    serve.arg("serve").arg(&config);
    let (begun, log) = (Instant::now(), directory.join("output.log"));
    let mut process = Process::spawn(serve, &log);
    let mut wait_until = |condition: &dyn Fn() -> bool| {
        while !condition() {
            ensure!(process.is_running(), "the registry has ended: {}", fs::read_to_string(&log)?);
            thread::sleep(POLL_EVERY);
        }
        Ok((begun.elapsed().as_secs_f64(), ResourceUsage::of([process.pid()].into_iter())?))
    };
    let session = || Session::new(([127, 0, 0, 1], port).into(), None);
    let (served, usage) = wait_until(&|| session().get("/v2/team/app-0/manifests/v0").is_ok())?;
    let state = root.join("_zot/distribution/state.json");
    let is_projected =
        || fs::read_to_string(&state).is_ok_and(|it| it.contains(r#""projected": 1"#));
    let (projected, later_usage) = wait_until(&is_projected)?;
    let begun = Instant::now();
    let output = Command::new(program).arg("migrate").arg(&config).arg("--json").output()?;
    let compared = begun.elapsed().as_secs_f64();
    let report: serde_json::Value =
        serde_json::from_slice(&output.stdout).context("read the report")?;
    ensure!(report[0]["equalTags"] == images, "not all tags are equal: {report}");
    Ok(vec![
        Figure::time("serves after", "seconds", served),
        Figure::rate("images", "images_per_second", images as f64 / served),
        Figure::time("cpu", "cpu_seconds", usage.cpu.as_secs_f64()),
        Figure::bytes("read from disk", "read_bytes", usage.read as f64),
        Figure::bytes("peak memory", "peak_bytes", usage.peak as f64),
        Figure::time("layouts after", "seconds_with_layouts", projected),
        Figure::bytes("with layouts", "peak_bytes_with_layouts", later_usage.peak as f64),
        Figure::time("second pass", "seconds_of_second_pass", compared),
    ])
}
