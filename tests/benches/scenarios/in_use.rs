//! A fleet reports what it runs, and a retention policy keeps nothing else. With 100,000 images, 200
//! sources report 1,000,000 containers that use 5,000 of them.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use zot_tests::{closed_gc_window, digest_of};

use super::extensions::{be_idle, install_scanner, wait_for_scans};
use crate::{
    comparison::{Bench, Case},
    content::{self, Blob, BlobFamily},
    http::{Body, Connection},
    load,
    plan::KIB,
    report::{Figure, ReportRow},
    server::{Server, Side},
    session::Upload,
};

const API: &str = "/zot/api/v1/in-use";
/// The images of each repository, and those of them that are in use.
const TAGS: u64 = 100;
const USED_TAGS: u64 = 5;
/// Each source has 1,000 workloads of 5 containers, which use up to 500 images.
const CONTAINERS: u64 = 5000;
const WORKLOADS: u64 = 1000;
const SOURCE_IMAGES: u64 = 500;
/// One in so many repositories has the vulnerability.
const VULNERABLE_EVERY: u64 = 100;
const IMAGES_MAX: u64 = 100_000;
/// A tag and then its manifest each go after a collection, a report and another collection. One more
/// is for the delays. Polling cannot replace this number: a `HEAD` request postpones a removal.
const COLLECTIONS: usize = 5;
const CONFIG: &[u8] = br#"{"os":"linux","architecture":"amd64"}"#;

/// The images of the fleet. All manifests differ, but they share their layer.
#[derive(Clone)]
struct ReportingFleet {
    repositories: u64,
    layer: Blob,
}

/// Measures the program under test, with the largest store of the plan.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    let Some(side) = bench.sides.iter().find(|side| side.is_us).cloned() else { return Ok(()) };
    let repositories = bench.plan.stores.last().context("a size")?.min(&IMAGES_MAX).div_ceil(TAGS);
    let (sources, layer) = (repositories.div_ceil(5), BlobFamily::new(KIB).unique());
    let (fleet, scanner) =
        (ReportingFleet { repositories, layer }, install_scanner(&bench.scratch)?);
    let policy = json!({ "repositories": ["**"], "keepTags": "none", "deleteUntagged": true });
    let storage = json!({
        "gcDelay": "1s", "gcInterval": "24h", "gcTimeWindow": closed_gc_window(),
        "imagesInUse": { "gracePeriod": "0s" },
        "retention": { "delay": "1s", "holdFor": "0s", "policies": [policy] },
    });
    let side = side.with(json!({ "storage": storage, "extensions": { "search": { "cve": { "program": scanner } } } }));
    let (server, begun) = (side.start(&bench.scratch)?, Instant::now());
    fleet.fill(&server, &scanner)?;
    bench.report.progress("filled", begun)?;

    let (images, used) = (repositories * TAGS, repositories * USED_TAGS);
    let bodies: Vec<String> = (0..sources).map(|source| fleet.containers(source)).collect();
    let mut step = |what: &str, work: &dyn Fn() -> anyhow::Result<()>| {
        measure(bench, (&side, &server), what, work)
    };
    step(&format!("idle with {images} images"), &|| Ok(()))?;
    step(&format!("{sources} sources report {} containers", sources * CONTAINERS), &|| {
        report(&server, &bodies)
    })?;
    step("the same reports again", &|| report(&server, &bodies))?;
    let vulnerable = repositories.div_ceil(VULNERABLE_EVERY) * USED_TAGS;
    for (id, expected) in
        [("CVE-2026-1000", vulnerable), ("CVE-2026-9", 0), ("CVE-2026-1050", used)]
    {
        step(&format!("all workloads with a CVE of {expected} images"), &|| {
            query(&server, id, expected)
        })?;
    }
    step(&format!("retention removes {} images", images - used), &|| {
        for collection in 0..COLLECTIONS {
            if collection > 0 {
                report(&server, &bodies)?;
                thread::sleep(Duration::from_secs(2));
            }
            server.run(&["gc", "run"])?;
        }
        Ok(())
    })?;
    fleet.verify(&server)?;
    Ok(bench
        .report
        .progress(&format!("verified that exactly the {used} images in use remain"), begun)?)
}

fn measure(
    bench: &mut Bench,
    (side, server): (&Side, &Server),
    what: &str,
    work: &dyn Fn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    server.forget_peak()?;
    let (before, begun) = (server.usage()?, Instant::now());
    work().with_context(|| what.to_owned())?;
    let (elapsed, after) = (begun.elapsed(), server.usage()?);
    let figures = vec![
        Figure::time("time", "seconds", elapsed.as_secs_f64()),
        Figure::bytes("peak memory", "peak_bytes", after.peak as f64),
        Figure::bytes(
            "written",
            "written_bytes",
            after.written.saturating_sub(before.written) as f64,
        ),
    ];
    let row = ReportRow::new(what, &side.name, figures, json!({ "what": what }));
    bench.report.document.speeds.push(row.document());
    Ok(bench.report.add(&row)?)
}

impl ReportingFleet {
    fn manifest(&self, repository: u64, tag: u64) -> Vec<u8> {
        content::manifest(std::slice::from_ref(&self.layer), CONFIG, &format!("{repository} {tag}"))
    }

    /// Pushes all images. Only those in use are scanned, because each scan starts a process.
    fn fill(&self, server: &Server, scanner: &Path) -> anyhow::Result<()> {
        self.push(server, |repository, tag| tag < USED_TAGS && repository % VULNERABLE_EVERY == 0)?;
        wait_for_scans(server, self.repositories.div_ceil(VULNERABLE_EVERY) * USED_TAGS)?;
        let findings = scanner.with_extension("json");
        fs::write(&findings, fs::read_to_string(&findings)?.replace("2026-1000", "2026-2000"))?;
        self.push(server, |repository, tag| tag < USED_TAGS && repository % VULNERABLE_EVERY != 0)?;
        // The wait polls with a search of all images, which would slow the scans down.
        be_idle(server)?;
        wait_for_scans(server, self.repositories * USED_TAGS)?;
        fs::write(scanner, "#!/bin/sh\nwhile kill -0 $PPID; do sleep 1; done\n")?;
        self.push(server, |_, tag| tag >= USED_TAGS)?;
        be_idle(server)
    }

    fn push(&self, server: &Server, is_due: fn(u64, u64) -> bool) -> anyhow::Result<()> {
        let fleet = self.clone();
        let case = Case::new("fill the registry", 32, move |session, number| {
            let name = format!("fleet/{number}");
            for tag in (0..TAGS).filter(|tag| is_due(number, *tag)) {
                if tag == 0 {
                    session.put_blob(&name, &fleet.layer, Upload::Monolithic)?;
                    session.put_bytes(&name, CONFIG)?;
                }
                session.put_manifest(&name, &format!("v{tag}"), &fleet.manifest(number, tag))?;
            }
            Ok(0)
        });
        load::all(&case, server, self.repositories)
    }

    /// The `images` of a source, with an entry for each container. They are in as many repositories as
    /// possible.
    fn containers(&self, source: u64) -> String {
        let images = (0..SOURCE_IMAGES).map(|image| {
            let image = (source * SOURCE_IMAGES + image) % (self.repositories * USED_TAGS);
            let (repository, tag) = (image % self.repositories, image / self.repositories);
            (
                format!("registry.test/fleet/{repository}:v{tag}"),
                digest_of(&self.manifest(repository, tag)),
            )
        });
        let images: Vec<_> = images.collect();
        let entries =
            images.iter().cycle().zip(0..CONTAINERS).map(|((reference, digest), number)| {
                let workload =
                    format!("team-{}/Deployment/service-{}", number % 50, number % WORKLOADS);
                json!({ "reference": reference, "digest": digest, "workloads": [workload] })
            });
        entries.collect::<Value>().to_string()
    }

    /// Fails unless each image in use can be pulled, and no other one.
    fn verify(&self, server: &Server) -> anyhow::Result<()> {
        let (fleet, address) = (self.clone(), server.addresses[0]);
        let case = Case::new("verify", 4, move |session, number| {
            let (name, mut connection) = (format!("/v2/fleet/{number}"), Connection::new(address));
            for tag in 0..USED_TAGS {
                session.get(&format!("{name}/manifests/v{tag}"))?;
            }
            for tag in USED_TAGS..TAGS {
                let target =
                    format!("{name}/manifests/{}", digest_of(&fleet.manifest(number, tag)));
                let status = connection.exchange(("HEAD", &target), "", Body::None, false)?.status;
                ensure!(status == 404, "{target} is not in use, but has status {status}");
            }
            session.get(&format!("{name}/blobs/{}", fleet.layer.digest))
        });
        load::all(&case, server, self.repositories)
    }
}

/// Sends the report of each source, one after the other.
fn report(server: &Server, bodies: &[String]) -> anyhow::Result<()> {
    let mut connection = Connection::new(server.addresses[0]);
    let mut send = |request: (&str, &str), body: &str| -> anyhow::Result<Value> {
        let (headers, body) = ("Content-Type: application/json\r\n", Body::Bytes(body.as_bytes()));
        let response = connection.exchange(request, headers, body, true)?;
        ensure!(response.status == 200, "{request:?}: {}", String::from_utf8_lossy(&response.body));
        Ok(serde_json::from_slice(&response.body)?)
    };
    for (source, images) in bodies.iter().enumerate() {
        let path = format!("{API}/sources/cluster-{source}");
        let ticket = send(("POST", &format!("{path}/listings")), "")?["ticket"].take();
        let result = send(("PUT", &path), &format!(r#"{{"ticket":{ticket},"images":{images}}}"#))?;
        // A restored image would hide that retention had removed it.
        ensure!(result["accepted"] == CONTAINERS && result["restored"] == 0, "{path}: {result}");
    }
    Ok(())
}

/// Reads all result pages of the workloads with a vulnerability.
fn query(server: &Server, id: &str, expected: u64) -> anyhow::Result<()> {
    let (mut session, mut cursor, mut found) = (server.session(), String::new(), 0);
    loop {
        let target = format!("{API}/images?limit=1000&vulnerability={id}{cursor}");
        let page: Value = serde_json::from_slice(&session.read(&target)?)?;
        ensure!(page["unscanned"] == 0, "some images are not scanned");
        let images = page["images"].as_array().into_iter().flatten();
        found += images.filter(|image| image["workloads"][0].is_object()).count() as u64;
        let Some(next) = page["next"].as_str() else { break };
        cursor = format!("&cursor={next}");
    }
    ensure!(found == expected, "found {found} images");
    Ok(())
}
