//! Adopts Distribution's storage on a disk: the time until the registry serves, and its memory.

use std::{
    fs,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use serde_json::json;
use zot_services::{port, process::Process};
use zot_tests::{Image, content, distribution_tree::TreeBuilder};

use crate::{
    comparison::Bench,
    report::{Figure, ReportRow},
    session::Session,
};

/// The images of each repository, in the cases with many.
const IMAGES_PER_REPOSITORY: u64 = 100;

const POLL_EVERY: Duration = Duration::from_millis(50);

/// Measures each size of store with many repositories, and with one.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    for side in bench.sides.clone().iter().filter(|side| side.is_us) {
        for images in bench.plan.stores.clone() {
            for repositories in [images.div_ceil(IMAGES_PER_REPOSITORY), 1] {
                let case = format!("{images} images in {repositories} repositories");
                if case.contains(&bench.filter) {
                    let directory = tempfile::tempdir_in(&bench.scratch)?;
                    let figures = measure(&side.program, directory.path(), images, repositories)
                        .with_context(|| format!("adopt {case}"))?;
                    let details = json!({ "case": case, "server": side.name });
                    let row = ReportRow::new(case, &side.name, figures, details);
                    bench.report.document.adoptions.push(row.document());
                    bench.report.add(&row)?;
                }
            }
        }
    }
    Ok(())
}

fn measure(
    program: &Path,
    directory: &Path,
    images: u64,
    repositories: u64,
) -> anyhow::Result<Vec<Figure>> {
    let (root, config, port) =
        (directory.join("data"), directory.join("config.json"), port::free());
    let (tree, base) = (TreeBuilder::new(&root), content::bytes(0, 20_000));
    // Each image has a config and a layer of its own, and a layer that all share.
    for number in 0..images {
        let image =
            Image::with_layers(number, vec![base.clone(), content::bytes(number + 1, 1000)]);
        tree.image(&format!("team/app-{}", number % repositories), &format!("v{number}"), &image);
    }
    rustix::fs::sync();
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
        Ok((begun.elapsed().as_secs_f64(), process.memory_peak_bytes() as f64))
    };
    let session = || Session::new(([127, 0, 0, 1], port).into(), None);
    let (served, memory) = wait_until(&|| session().get("/v2/team/app-0/manifests/v0").is_ok())?;
    let state = root.join("_zot/distribution/state.json");
    let is_projected =
        || fs::read_to_string(&state).is_ok_and(|it| it.contains(r#""projected": 1"#));
    let (projected, later_memory) = wait_until(&is_projected)?;
    let begun = Instant::now();
    let output = Command::new(program).arg("migrate").arg(&config).arg("--json").output()?;
    let compared = begun.elapsed().as_secs_f64();
    let report: serde_json::Value =
        serde_json::from_slice(&output.stdout).context("read the report")?;
    ensure!(report[0]["equalTags"] == images, "not all tags are equal: {report}");
    Ok(vec![
        Figure::time("serves after", "seconds", served),
        Figure::rate("images", "images_per_second", images as f64 / served),
        Figure::bytes("peak memory", "peak_bytes", memory),
        Figure::time("layouts after", "seconds_with_layouts", projected),
        Figure::bytes("with layouts", "peak_bytes_with_layouts", later_memory),
        Figure::time("second pass", "seconds_of_second_pass", compared),
    ])
}
