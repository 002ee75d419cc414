//! Compares the servers. They take turns, round after round, each time with a fresh directory and
//! an idle disk.

use std::{
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use crate::{
    fsync::FsyncCount,
    load::{self, LoadLimits, Measured},
    plan::{MIB, Plan},
    report::{self, Figure, Report, ReportRow, ratio},
    server::{DatabaseCalls, Server, Side},
    session::Session,
};

/// The number of the first measured operation. Warm-up operations count from zero, so names never
/// collide.
const MEASURED_FROM: u64 = 1_000_000_000;
/// The number of the first operation whose calls to the database are counted, and how many
/// operations are.
const CALLS_COUNTED_FROM: u64 = 2_000_000_000;
const CALLS_COUNTED: u64 = 21;
/// A server without calls for this time has done its work in the background, and how long that may
/// take.
const QUIET: Duration = Duration::from_millis(300);
const BACKGROUND_MAX: Duration = Duration::from_secs(30);
/// A counted load that takes longer has failed.
const COUNTED_MAX: Duration = Duration::from_secs(900);
/// The parts of a counted load whose costs are compared.
const PARTS: u64 = 10;

/// One operation of a client. It gets its number and returns how many bytes it moved.
type Act = Box<dyn Fn(&mut Session, u64) -> anyhow::Result<u64> + Send + Sync>;
/// Pushes the content that the cases need.
type Prepare = Box<dyn Fn(&mut Session) -> anyhow::Result<()>>;

/// Cases that run one after another on the same server.
pub(crate) struct CaseGroup {
    pub(crate) prepare: Prepare,
    pub(crate) cases: Vec<Case>,
}

/// One row of the report: an operation, and the number of clients that repeat it.
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) clients: usize,
    pub(crate) act: Act,
    /// The total number of operations; if absent, the case runs for the length of the window.
    operations: Option<u64>,
    /// Whether the rate is in bytes.
    in_bytes: bool,
    /// Whether the case writes, so that fsyncs are counted.
    writes: bool,
    /// Whether the cost is shown for each tenth of the operations.
    in_parts: bool,
    /// Whether later cases of the group read the content of this one, so that it must run.
    is_needed: bool,
}

impl Case {
    /// Creates a case that runs for the length of the window.
    pub(crate) fn new(
        name: impl Into<String>,
        clients: usize,
        act: impl Fn(&mut Session, u64) -> anyhow::Result<u64> + Send + Sync + 'static,
    ) -> Self {
        let name = format!("{} c={clients}", name.into());
        let (operations, act) = (None, Box::new(act));
        let [in_bytes, writes, in_parts, is_needed] = [false; 4];
        Self { name, clients, act, operations, in_bytes, writes, in_parts, is_needed }
    }

    /// Sets the number of operations.
    pub(crate) fn times(self, operations: u64) -> Self {
        Self { operations: Some(operations), ..self }
    }

    /// Runs the case whenever another one of its group does, which reads its content.
    pub(crate) fn needed(self) -> Self {
        Self { is_needed: true, ..self }
    }

    /// Shows the rate in bytes if an operation moves at least a MiB.
    pub(crate) fn moving(self, bytes: u64) -> Self {
        Self { in_bytes: bytes >= MIB, ..self }
    }

    /// Counts its fsyncs.
    pub(crate) fn writing(self) -> Self {
        Self { writes: true, ..self }
    }

    /// Shows the cost of each tenth.
    pub(crate) fn in_parts(self) -> Self {
        Self { in_parts: true, ..self }.needed()
    }
}

/// A run of the load generator.
pub(crate) struct Bench {
    pub(crate) plan: Plan,
    pub(crate) sides: Vec<Side>,
    pub(crate) scratch: PathBuf,
    /// Only cases whose name contains this text run.
    pub(crate) filter: String,
    pub(crate) counts_fsyncs: bool,
    pub(crate) report: Report,
    /// How much one core can receive, in bytes per second, if that was measured.
    pub(crate) core: Option<f64>,
}

/// The measurements of one server in a case.
#[derive(Clone, Debug, Default)]
pub(crate) struct CaseResult {
    /// One measurement for each part.
    pub(crate) parts: Vec<Measured>,
    /// The rate of each round.
    pub(crate) rates: Vec<f64>,
    pub(crate) fsyncs: Option<f64>,
    pub(crate) database_calls: Option<DatabaseCalls>,
    pub(crate) failure: Option<String>,
}

impl Bench {
    /// Runs all cases of groups on the servers.
    pub(crate) fn compare(&mut self, sides: &[Side], groups: Vec<CaseGroup>) -> anyhow::Result<()> {
        for mut group in groups {
            let is_chosen = |case: &Case| case.name.contains(&self.filter);
            if !group.cases.iter().any(is_chosen) {
                continue;
            }
            group.cases.retain(|case| case.is_needed || is_chosen(case));
            let mut results = vec![vec![CaseResult::default(); sides.len()]; group.cases.len()];
            let rounds = (0..self.plan.rounds).map(|_| false);
            let counting = self.counts_fsyncs && group.cases.iter().any(|case| case.writes);
            for is_counted in rounds.chain(counting.then_some(true)) {
                for (number, side) in sides.iter().enumerate() {
                    let server = self.ready(&group, side);
                    for (case, results) in group.cases.iter().zip(&mut results) {
                        let result = &mut results[number];
                        let done = match &server {
                            Err(error) => Err(anyhow::anyhow!("{error:#}")),
                            Ok(server) if is_counted => self.count_fsyncs(case, server, result),
                            Ok(server) => self.measure(case, server, result),
                        };
                        if let Err(error) = done {
                            result.failure.get_or_insert_with(|| format!("{error:#}"));
                        }
                    }
                }
            }
            for (case, results) in group.cases.iter().zip(results) {
                self.show(case, sides, results)?;
            }
        }
        Ok(())
    }

    /// Starts a fresh server with the content that the group needs, on a disk that has nothing left
    /// to write.
    fn ready(&self, group: &CaseGroup, side: &Side) -> anyhow::Result<Server> {
        let server = side.start(&self.scratch)?;
        (group.prepare)(&mut server.session())?;
        rustix::fs::sync();
        Ok(server)
    }

    fn measure(&self, case: &Case, server: &Server, result: &mut CaseResult) -> anyhow::Result<()> {
        let parts = if case.in_parts { PARTS } else { 1 };
        result.parts.resize_with(parts as usize, Measured::default);
        let bytes = self.plan.window_bytes_max;
        let warmup = LoadLimits { window: self.plan.warmup, operations: u64::MAX, bytes, first: 0 };
        if case.operations.is_none() {
            load::apply(case, server, warmup)?;
        }
        let mut round = Measured::default();
        for (part, sum) in (0..parts).zip(&mut result.parts) {
            let limits = case.operations.map_or(
                LoadLimits { window: self.plan.window, first: MEASURED_FROM, ..warmup },
                |operations| {
                    let [first, end] = [part, part + 1].map(|part| operations * part / parts);
                    let operations = end - first;
                    LoadLimits { window: COUNTED_MAX, operations, bytes: u64::MAX, first }
                },
            );
            let measured = load::apply(case, server, limits)?;
            round.merge(measured.clone());
            sum.merge(measured);
        }
        result.rates.push(round.rate());
        result.database_calls = database_calls(case, server)?;
        Ok(())
    }

    fn count_fsyncs(
        &self,
        case: &Case,
        server: &Server,
        result: &mut CaseResult,
    ) -> anyhow::Result<()> {
        if !case.writes {
            return Ok(());
        }
        let operations = self.plan.fsync_operations.min(case.operations.unwrap_or(u64::MAX));
        let bytes = self.plan.fsync_bytes_max;
        let limits = LoadLimits { window: COUNTED_MAX, operations, bytes, first: 0 };
        let count = FsyncCount::start(server.process(), &self.scratch)?;
        let measured = load::apply(case, server, limits)?;
        if let Some(failure) = measured.first_failure {
            bail!("while counting fsyncs: {failure}");
        }
        result.fsyncs = Some(count.finish()? as f64 / measured.latencies.len() as f64);
        Ok(())
    }

    /// Adds a case to the report: a row for each server, the first with the ratios.
    pub(crate) fn show(
        &mut self,
        case: &Case,
        sides: &[Side],
        results: Vec<CaseResult>,
    ) -> anyhow::Result<()> {
        let results = sides.iter().zip(results);
        let mut rows: Vec<_> = results.map(|(side, result)| self.row(case, side, result)).collect();
        let has_peer = sides.iter().any(|side| !side.is_us);
        let [rate, cpu] = match &rows[..] {
            [us, peer, ..] if has_peer => ratios(us, peer),
            _ => [f64::NAN; 2],
        };
        self.report.document.rows.push(json!({
            "scenario": self.report.scenario,
            "case": case.name,
            "clients": case.clients,
            "servers": rows.iter().map(ReportRow::document).collect::<Vec<_>>(),
            "us_over_peer": { "rate": rate, "cpu": cpu },
        }));
        if let [us, _, others @ ..] = &mut rows[..]
            && has_peer
        {
            us.figures.extend([
                Figure::ratio("rate ratio", "", rate),
                Figure::ratio("cpu ratio", "", cpu),
            ]);
            for other in others {
                let [rate, cpu] = ratios(us, other);
                other.notes.push(format!(
                    "against this server: rate ratio {rate:.2}x, cpu ratio {cpu:.2}x"
                ));
            }
        }
        rows.iter().try_for_each(|row| self.report.add(row)).context("print the report")
    }

    fn row(&self, case: &Case, side: &Side, result: CaseResult) -> ReportRow {
        let CaseResult { parts, rates, fsyncs, database_calls, failure } = result;
        let mut total = Measured::default();
        parts.iter().cloned().for_each(|part| total.merge(part));
        let mut figures = figures(&total, case.in_bytes);
        let fsyncs = fsyncs.unwrap_or(f64::NAN);
        figures.push(Figure::count("fsyncs", "fsyncs_per_operation", fsyncs));
        figures.extend(database_calls.iter().map(|calls| {
            let count = calls.values().sum::<u64>() as f64;
            Figure::count("db calls", "database_calls_per_operation", count)
        }));
        let rate = total.bytes as f64 / total.seconds();
        if let Some(core) = self.core.filter(|_| case.in_bytes && case.writes) {
            figures.push(Figure::share("of a core", "share_of_core", rate / core));
        }
        let (failure, has_parts) = (failure.or(total.first_failure.clone()), parts.len() > 1);
        let parts: Vec<_> = parts.iter().filter(|_| has_parts).map(costs).collect();
        let deciles = parts.iter().map(|part| report::document(Value::Null, part));
        let details = json!({
            "server": side.name,
            "operations": total.latencies.len(),
            "bytes": total.bytes,
            "seconds": total.elapsed.as_secs_f64(),
            "operations_per_second": total.rate(),
            "mib_per_second": rate / MIB as f64,
            "operations_per_second_of_rounds": rates,
            "max_ms": total.quantile(1.0).as_secs_f64() * 1e3,
            "deciles": deciles.collect::<Vec<_>>(),
            "failures": total.failures,
            "failure": failure,
        });
        let (case, server, mut notes) = (case.name.clone(), side.name.clone(), growth(&parts));
        notes.extend(database_calls.map(|calls| format!("calls to the database: {calls:?}")));
        ReportRow { case, server, figures, notes, failure, details }
    }
}

/// Returns how many times better the first server is than another, in rate and in CPU time.
fn ratios(us: &ReportRow, peer: &ReportRow) -> [f64; 2] {
    [ratio(us.figure("rate"), peer.figure("rate")), ratio(peer.figure("cpu"), us.figure("cpu"))]
}

/// Returns the calls to the database that an operation needs, if the server has one. Work in the
/// background makes some too, such as writing image layouts. So this waits for its end, and the
/// operation with the fewest calls counts.
fn database_calls(case: &Case, server: &Server) -> anyhow::Result<Option<DatabaseCalls>> {
    if server.database_calls()?.is_none() {
        return Ok(None);
    }
    let begun = Instant::now();
    while begun.elapsed() < BACKGROUND_MAX {
        let before = server.database_calls()?;
        thread::sleep(QUIET);
        if server.database_calls()? == before {
            break;
        }
    }
    let (mut session, mut counts) = (server.session(), Vec::new());
    for number in CALLS_COUNTED_FROM..CALLS_COUNTED_FROM + CALLS_COUNTED {
        let Some(before) = server.database_calls()? else { return Ok(None) };
        (case.act)(&mut session, number)?;
        let mut calls = server.database_calls()?.unwrap_or_default();
        before.iter().for_each(|(name, before)| *calls.entry(name.clone()).or_default() -= before);
        calls.retain(|_, count| *count > 0);
        counts.push(calls);
    }
    Ok(counts.into_iter().min_by_key(|calls| calls.values().sum::<u64>()))
}

/// Returns the figures of a load; those for one operation where nothing else is said.
fn figures(measured: &Measured, in_bytes: bool) -> Vec<Figure> {
    let (operations, seconds) = (measured.operations(), measured.seconds());
    let cores = |time: Duration| time.as_secs_f64() / seconds;
    let mut figures = vec![if in_bytes {
        Figure::byte_rate("rate", "mib_per_second", measured.bytes as f64 / seconds)
    } else {
        Figure::rate("rate", "operations_per_second", measured.rate())
    }];
    figures.extend(costs(measured));
    let client = measured.client_cpu.as_secs_f64() / operations;
    figures.extend([
        Figure::count("cores", "server_cores", cores(measured.server_cpu)),
        Figure::time("client", "client_cpu_ms_per_operation", client),
        Figure::count("others", "other_cores", cores(measured.other_cpu)),
        Figure::bytes("peak", "rss_peak_bytes", measured.peak as f64),
        Figure::bytes("growth", "rss_growth_bytes", measured.growth as f64),
        Figure::bytes(
            "written",
            "written_bytes_per_operation",
            measured.written as f64 / operations,
        ),
        Figure::bytes("bytes", "bytes_per_operation", measured.bytes as f64 / operations),
    ]);
    figures
}

/// Returns the figures that may grow from the first part of a load to the last.
fn costs(measured: &Measured) -> [Figure; 3] {
    let cpu = measured.server_cpu.as_secs_f64() / measured.operations();
    [
        Figure::time("p50", "p50_ms", measured.quantile(0.5).as_secs_f64()),
        Figure::time("p99", "p99_ms", measured.quantile(0.99).as_secs_f64()),
        Figure::time("cpu", "server_cpu_ms_per_operation", cpu),
    ]
}

/// Describes how the costs grow from the first part to the last.
fn growth(parts: &[[Figure; 3]]) -> Vec<String> {
    let [Some(first), Some(last)] = [parts.first(), parts.last()] else { return Vec::new() };
    let line = |column: usize| {
        let shown: Vec<_> = parts.iter().map(|part| part[column].shown()).collect();
        let growth = ratio(Some(last[column].value), Some(first[column].value));
        format!("tenths {} {}  last/first {growth:.2}", first[column].name, shown.join(" "))
    };
    (0..first.len()).map(line).collect()
}
