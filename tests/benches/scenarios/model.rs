//! A model in one blob, as GGUF files are, through a gateway and three nodes. It is pushed as a
//! stream, and pulled in parallel ranges as Ollama does.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::Instant,
};

use anyhow::{Context as _, anyhow, ensure};
use serde_json::json;

use super::size;
use crate::{
    comparison::Bench,
    content::{BenchImage, Blob, BlobFamily},
    http::{Body, Connection},
    report::{Figure, ReportRow},
    server::{Server, Side},
    session::Upload,
};

const REPOSITORY: &str = "models/large";
/// The number of concurrent ranges, and the largest range in bytes.
const STREAMS: u64 = 16;
const RANGE_BYTES_MAX: u64 = 1_000_000_000;
/// The columns for the peak memory of the processes, in the order in which they start.
const PROCESSES: [(&str, &str); 4] = [
    ("node 1", "peak_bytes.node1"),
    ("node 2", "peak_bytes.node2"),
    ("node 3", "peak_bytes.node3"),
    ("gateway", "peak_bytes.gateway"),
];

/// Measures a tenth of the size first, which shows whether memory grows with it. Each size has a
/// new cluster, so the disk holds one model at a time.
pub(super) fn run(bench: &mut Bench) -> anyhow::Result<()> {
    for side in bench.sides.clone().into_iter().filter(|side| side.is_us) {
        let side = side.clustered(PROCESSES.len() - 1, 1);
        for bytes in [bench.plan.model_bytes / 10, bench.plan.model_bytes] {
            let rows = measure(bench, &side, bytes);
            for row in rows.with_context(|| format!("move a model of {}", size(bytes)))? {
                bench.report.document.speeds.push(row.document());
                bench.report.add(&row)?;
            }
        }
    }
    Ok(())
}

fn measure(bench: &Bench, side: &Side, bytes: u64) -> anyhow::Result<[ReportRow; 2]> {
    let server = side.start(&bench.scratch)?;
    let weights = BlobFamily::new(bytes).unique();
    let model = BenchImage::new(vec![weights.clone()], "model");
    let timed = |action: &str, transfer: &dyn Fn() -> anyhow::Result<()>| {
        server.forget_peak()?;
        let begun = Instant::now();
        transfer()?;
        let rate = bytes as f64 / begun.elapsed().as_secs_f64();
        let mut figures = vec![Figure::byte_rate("rate", "mib_per_second", rate)];
        let peaks = PROCESSES.into_iter().zip(server.peaks()?);
        figures.extend(peaks.map(|((name, key), peak)| Figure::bytes(name, key, peak as f64)));
        let details =
            json!({"scenario": "model", "case": action, "server": side.name, "bytes": bytes});
        anyhow::Ok(ReportRow::new(
            format!("{action} {}", size(bytes)),
            &side.name,
            figures,
            details,
        ))
    };
    let push = timed("push", &|| {
        let mut session = server.session();
        session.put_bytes(REPOSITORY, &model.config)?;
        session.put_blob(REPOSITORY, &weights, Upload::Monolithic)?;
        session.put_manifest(REPOSITORY, "v1", &model.manifest)
    })?;
    Ok([push, timed("pull", &|| pull(&server, &weights))?])
}

fn pull(server: &Server, blob: &Blob) -> anyhow::Result<()> {
    let (address, size, next) = (server.addresses[0], blob.size(), AtomicU64::new(0));
    let step = size.div_ceil(STREAMS).min(RANGE_BYTES_MAX);
    let target = format!("/v2/{REPOSITORY}/blobs/{}", blob.digest);
    let stream = || -> anyhow::Result<()> {
        let mut connection = Connection::new(address);
        loop {
            let first = next.fetch_add(step, Ordering::Relaxed);
            if first >= size {
                return Ok(());
            }
            let length = step.min(size - first);
            let range = format!("Range: bytes={first}-{}\r\n", first + length - 1);
            let response = connection.exchange(("GET", &target), &range, Body::None, false)?;
            let (status, received) = (response.status, response.bytes);
            ensure!(
                (status, received) == (206, length),
                "{range}: status {status}, {received} bytes"
            );
        }
    };
    thread::scope(|scope| {
        let streams: Vec<_> = (0..STREAMS).map(|_| scope.spawn(stream)).collect();
        streams.into_iter().try_for_each(|it| it.join().map_err(|_| anyhow!("a pull panicked"))?)
    })
}
