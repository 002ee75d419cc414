//! The report: a table for readers, and every figure as JSON for programs.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
    thread,
    time::Instant,
};

use anyhow::Context as _;
use serde::Serialize;
use serde_json::Value;

use crate::plan::{MIB, Plan};

/// The meanings of the columns.
const LEGEND: &str = "\
cpu, client: CPU time per operation of the server and of the load generator; others: cores the rest of the machine used;
growth: peak over the memory held before; fsyncs, written to disk, bytes moved: per operation; ratios above 1 are in our favour";

/// A number of the report, in seconds, bytes or operations.
#[derive(Clone, Debug)]
pub(crate) struct Figure {
    /// The heading of its column.
    pub(crate) name: &'static str,
    /// Its name in JSON, which tells its unit there, as `p50_ms` does. `schedule.seconds` is a
    /// member of `schedule`.
    key: &'static str,
    pub(crate) value: f64,
    unit: FigureUnit,
}

#[derive(Clone, Copy, Debug)]
enum FigureUnit {
    Time,
    Bytes,
    ByteRate,
    Rate,
    Count,
    Ratio,
    Share,
}

/// Defines a constructor for each unit.
macro_rules! figures {
    ($($constructor:ident $unit:ident),*) => {
        impl Figure {
            $(pub(crate) fn $constructor(name: &'static str, key: &'static str, value: f64) -> Self {
                Self { name, key, value, unit: FigureUnit::$unit }
            })*
        }
    };
}

figures! {
    time Time, bytes Bytes, byte_rate ByteRate, rate Rate, count Count, ratio Ratio, share Share
}

impl Figure {
    /// Returns the value for readers, or `-` if there is none.
    pub(crate) fn shown(&self) -> String {
        let value = self.value;
        match self.unit {
            _ if !value.is_finite() => "-".to_owned(),
            FigureUnit::Time if value >= 1.0 => format!("{value:.2}s"),
            FigureUnit::Time if value >= 1e-3 => format!("{:.2}ms", value * 1e3),
            FigureUnit::Time => format!("{:.0}us", value * 1e6),
            FigureUnit::Bytes if value >= 1e6 => format!("{:.1}MiB", value / f64::from(1 << 20)),
            FigureUnit::Bytes => format!("{:.1}KiB", value / 1024.0),
            FigureUnit::ByteRate => format!("{:.0} MiB/s", value / f64::from(1 << 20)),
            FigureUnit::Rate => format!("{value:.0} /s"),
            FigureUnit::Count => format!("{value:.2}"),
            FigureUnit::Ratio => format!("{value:.2}x"),
            FigureUnit::Share => format!("{:.1} %", value * 100.0),
        }
    }

    /// Returns the value for programs, or null if there is none.
    fn exact(&self) -> Value {
        let value = match self.key {
            key if key.contains("_ms") => self.value * 1e3,
            key if key.starts_with("mib_") => self.value / MIB as f64,
            _ => self.value,
        };
        // Programs may refuse a count with a decimal point.
        if value.fract() == 0.0 { (value as u64).into() } else { value.into() }
    }
}

/// Adds figures to a JSON object.
pub(crate) fn document(mut object: Value, figures: &[Figure]) -> Value {
    for figure in figures {
        let member = figure.key.split('.').fold(&mut object, |outer, key| &mut outer[key]);
        *member = figure.exact();
    }
    object
}

/// Returns the ratio of two figures, or no number if one of them is missing.
pub(crate) fn ratio(over: Option<f64>, under: Option<f64>) -> f64 {
    over.zip(under).filter(|(over, under)| over * under > 0.0).map_or(f64::NAN, |(a, b)| a / b)
}

/// The figures of one server in a case.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportRow {
    pub(crate) case: String,
    pub(crate) server: String,
    pub(crate) figures: Vec<Figure>,
    pub(crate) notes: Vec<String>,
    /// Why figures are missing, if any are.
    pub(crate) failure: Option<String>,
    /// A JSON object with what the table does not show.
    pub(crate) details: Value,
}

impl ReportRow {
    pub(crate) fn new(
        case: impl Into<String>,
        server: &str,
        figures: Vec<Figure>,
        details: Value,
    ) -> Self {
        let (case, server) = (case.into(), server.to_owned());
        Self { case, server, figures, details, ..Self::default() }
    }

    /// Returns the row as a JSON object.
    pub(crate) fn document(&self) -> Value {
        document(self.details.clone(), &self.figures)
    }

    /// Returns the value of a figure, if the row has it.
    pub(crate) fn figure(&self, name: &str) -> Option<f64> {
        self.figures.iter().find(|figure| figure.name == name).map(|figure| figure.value)
    }
}

/// The machine and its state at the start of the run, which the figures depend on.
#[derive(Debug, Serialize)]
struct Machine {
    cores: usize,
    processor: String,
    kernel: String,
    file_system: String,
    /// The load average of the last minute. Above a few tenths, other programs were running.
    load_before: f64,
}

/// The report for programs, which `--json` writes. Programs of users read it: new members may come,
/// but none may go.
#[derive(Debug, Serialize)]
pub(crate) struct ReportDocument {
    plan: &'static str,
    rounds: u32,
    window_seconds: f64,
    machine: Machine,
    pub(crate) reference: Vec<Value>,
    pub(crate) collections: Vec<Value>,
    pub(crate) adoptions: Vec<Value>,
    pub(crate) exports: Vec<Value>,
    pub(crate) fleets: Vec<Value>,
    pub(crate) speeds: Vec<Value>,
    pub(crate) leases: Vec<Value>,
    pub(crate) overloads: Vec<Value>,
    pub(crate) rows: Vec<Value>,
}

/// The results of a run. Each row is printed as soon as it is known.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) document: ReportDocument,
    pub(crate) scenario: &'static str,
    heading: Vec<&'static str>,
    pub(crate) failures: usize,
}

impl Report {
    /// Begins the report of a run with its data in a directory.
    pub(crate) fn new(name: &'static str, plan: &Plan, data: &Path) -> anyhow::Result<Self> {
        let read = |path: &str| fs::read_to_string(path).with_context(|| format!("read {path}"));
        let (processors, load) = (read("/proc/cpuinfo")?, read("/proc/loadavg")?);
        let model = processors.lines().find_map(|line| line.strip_prefix("model name"));
        let machine = Machine {
            cores: thread::available_parallelism().map_or(1, usize::from),
            processor: model.unwrap_or(": unknown").trim_start_matches(['\t', ' ', ':']).to_owned(),
            kernel: read("/proc/sys/kernel/osrelease")?.trim().to_owned(),
            file_system: file_system(data)?,
            load_before: load.split(' ').next().and_then(|load| load.parse().ok()).unwrap_or(0.0),
        };
        let Machine { cores, processor, kernel, file_system, load_before } = &machine;
        let (rounds, window) = (plan.rounds, plan.window);
        writeln!(
            io::stdout(),
            "{name} run: {rounds} rounds in turn, {window:?} a case; {cores} cores ({processor}), \
             {file_system}, Linux {kernel}, load {load_before} before\n{LEGEND}"
        )?;
        let [reference, collections, exports, fleets, speeds, rows] = [const { Vec::new() }; 6];
        let document = ReportDocument {
            plan: name,
            rounds,
            window_seconds: window.as_secs_f64(),
            machine,
            reference,
            collections,
            adoptions: Vec::new(),
            exports,
            fleets,
            speeds,
            leases: Vec::new(),
            overloads: Vec::new(),
            rows,
        };
        Ok(Self { document, scenario: "", heading: Vec::new(), failures: 0 })
    }

    /// Begins a scenario.
    pub(crate) fn begin(&mut self, scenario: &'static str) {
        (self.scenario, self.heading) = (scenario, Vec::new());
    }

    /// Tells why something is not measured.
    pub(crate) fn skip(&self, reason: &str) -> anyhow::Result<()> {
        Ok(writeln!(io::stdout(), "skip: {} ({reason})", self.scenario)?)
    }

    /// Reports a step of a long preparation.
    pub(crate) fn progress(&self, step: &str, begun: Instant) -> io::Result<()> {
        writeln!(io::stderr(), "{}: {step} after {:.1?}", self.scenario, begun.elapsed())
    }

    /// Prints a row, below a heading if its figures are others than those before.
    pub(crate) fn add(&mut self, row: &ReportRow) -> io::Result<()> {
        let mut out = io::stdout().lock();
        let names: Vec<_> = row.figures.iter().map(|figure| figure.name).collect();
        if !self.heading.starts_with(&names) {
            write!(out, "\n{:38} {:15}", self.scenario, "")?;
            names.iter().try_for_each(|name| write!(out, " {name:>10}"))?;
            writeln!(out)?;
            self.heading = names;
        }
        write!(out, "{:38} {:15}", row.case, row.server)?;
        row.figures.iter().try_for_each(|figure| write!(out, " {:>10}", figure.shown()))?;
        writeln!(out)?;
        row.notes.iter().try_for_each(|note| writeln!(out, "  {note}"))?;
        if let Some(failure) = &row.failure {
            self.failures += 1;
            writeln!(out, "  FAILED: {failure}")?;
        }
        Ok(())
    }

    /// Writes every figure to a file.
    pub(crate) fn write(&self, path: &Path) -> anyhow::Result<()> {
        let document = serde_json::to_vec_pretty(&self.document)?;
        fs::write(path, document).with_context(|| format!("write {}", path.display()))
    }
}

/// Returns the type of a directory's file system, or its number if it is a rare one.
fn file_system(directory: &Path) -> anyhow::Result<String> {
    let names =
        [(0xef53, "ext4"), (0x5846_5342, "xfs"), (0x9123_683e, "btrfs"), (0x794c_7630, "overlay")];
    let number = rustix::fs::statfs(directory).context("read the file system")?.f_type;
    let known = names.into_iter().find(|(known, _)| *known == number);
    Ok(known.map_or_else(|| format!("{number:#x}"), |(_, name)| name.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;
    use crate::{
        comparison::{Bench, Case, CaseResult},
        load::Measured,
        scenarios::{extensions, fleet, garbage, reference},
        server::{Dialect, Side},
    };

    #[test]
    fn numbers_are_formatted_in_a_suitable_unit() {
        let times = [0.000_012, 0.0015, 1.5, f64::NAN];
        let times = times.map(|value| Figure::time("", "", value).shown());
        assert_eq!(times, ["12us", "1.50ms", "1.50s", "-"]);
        let sizes = [2048.0, 5_242_880.0].map(|value| Figure::bytes("", "", value).shown());
        assert_eq!(sizes, ["2.0KiB", "5.0MiB"]);
        assert_eq!(ratio(Some(8.0), Some(2.0)), 4.0);
        assert!(ratio(Some(8.0), Some(0.0)).is_nan());
    }

    /// Two operations of 2 MiB within 2 s.
    fn measured() -> Measured {
        let [quarter, half, second] = [250, 500, 1000].map(Duration::from_millis);
        Measured {
            latencies: vec![quarter, half],
            bytes: 4 * MIB,
            failures: 1,
            first_failure: Some("refused".to_owned()),
            elapsed: second * 2,
            server_cpu: second,
            client_cpu: half,
            other_cpu: second,
            written: 4096,
            peak: 300,
            growth: 100,
        }
    }

    /// The document that commit 88302612 writes about the same measurements.
    fn released() -> Value {
        let part =
            json!({ "p50_ms": 250.0, "p99_ms": 500.0, "server_cpu_ms_per_operation": 500.0 });
        let server = json!({
            "server": "zot", "operations": 4, "bytes": 8 * MIB, "bytes_per_operation": 2.0 * MIB as f64, "seconds": 4.0,
            "operations_per_second": 1.0, "mib_per_second": 2.0, "operations_per_second_of_rounds": [1.0, 1.5],
            "p50_ms": 250.0, "p99_ms": 500.0, "max_ms": 500.0,
            "server_cpu_ms_per_operation": 500.0, "client_cpu_ms_per_operation": 250.0, "server_cores": 0.5, "other_cores": 0.5,
            "rss_peak_bytes": 300, "rss_growth_bytes": 100, "fsyncs_per_operation": 1.5, "written_bytes_per_operation": 2048.0,
            "deciles": [part, part], "failures": 2, "failure": "refused",
        });
        let meanwhile =
            json!({ "memory_growth_bytes": 4096, "p99_before_ms": 250.0, "p99_ms": 500.0 });
        let collection = |meanwhile| json!({ "server": "zot", "images": 300, "deleted": 30, "seconds": 1.5, "meanwhile": meanwhile });
        let schedule = json!({ "images": 20, "seconds": 1.0, "unchanged_seconds": 0.5, "unchanged_requests": 1.5 });
        let fleet = json!({
            "server": "zot", "machines": 8, "image_bytes": 1024, "alone_seconds": 1.0, "new_seconds": 2.0, "known_seconds": 0.5,
            "first_byte_ms": 250.0, "sent": 1.0, "memory_peak_bytes": 4096, "schedule": schedule,
        });
        json!({
            "plan": "quick", "rounds": 1, "window_seconds": 0.1,
            "reference": [{ "what": "push", "mib_per_second": 2.0, "mib_per_cpu_second": 4.0 }],
            "collections": [collection(Value::Null), collection(meanwhile)],
            "fleets": [fleet],
            "speeds": [{ "what": "pulls", "per_second": 1.0, "p50_ms": 250.0, "p99_ms": 500.0, "share": null }],
            "rows": [{
                "scenario": "mixed", "case": "push c=4", "clients": 4, "servers": [server, server],
                "us_over_peer": { "rate": 1.0, "cpu": 1.0 },
            }],
        })
    }

    /// Checks that a value has all members of a released one. It may have more.
    fn assert_has(value: &Value, released: &Value, at: &str) {
        match released {
            Value::Object(members) => members
                .iter()
                .for_each(|(key, member)| assert_has(&value[key], member, &format!("{at}.{key}"))),
            Value::Array(items) => {
                assert_eq!(value.as_array().map(Vec::len), Some(items.len()), "{at}");
                items
                    .iter()
                    .zip(0..)
                    .for_each(|(item, number)| assert_has(&value[number], item, at));
            }
            // A program that expects an integer refuses `1.0`.
            _ if released.is_u64() => assert_eq!(value, released, "{at}"),
            _ if released.is_number() => assert_eq!(value.as_f64(), released.as_f64(), "{at}"),
            _ => assert_eq!(value, released, "{at}"),
        }
    }

    #[test]
    fn programs_find_the_members_that_released_versions_write() -> anyhow::Result<()> {
        let plan = Plan::quick();
        let [quarter, half, second] = [250, 500, 1000].map(Duration::from_millis);
        let side = Side::new(true, "zot".into(), Dialect::Zot);
        let mut bench = Bench {
            report: Report::new("quick", &plan, Path::new("."))?,
            plan,
            sides: vec![side.clone(), Side::new(false, "zot".into(), Dialect::Zot)],
            scratch: "".into(),
            filter: String::new(),
            counts_fsyncs: false,
            core: None,
        };
        reference::show(&mut bench, "push".to_owned(), 2 * MIB, second, half)?;
        extensions::show(&mut bench, &side, "pulls", &measured(), f64::NAN)?;
        for meanwhile in [None, Some([4096.0, 0.25, 0.5])] {
            let row = garbage::row(&side, [300, 30], second + half, meanwhile);
            bench.report.document.collections.push(row.document());
        }
        let times = [second, second * 2, half, quarter];
        let mut row = fleet::row(&side, 8, 1024, times, [1.0, 4096.0]);
        row.figures.extend(fleet::schedule(20, [second, half], 1.5));
        bench.report.document.fleets.push(row.document());
        let result = CaseResult {
            parts: vec![measured(), measured()],
            rates: vec![1.0, 1.5],
            fsyncs: Some(1.5),
            database_calls: None,
            failure: None,
        };
        bench.report.begin("mixed");
        let case = Case::new("push", 4, |_, _| Ok(0));
        bench.show(&case, &bench.sides.clone(), vec![result; 2])?;

        let document = serde_json::to_value(&bench.report.document)?;
        assert_has(&document, &released(), "");
        let machine = &document["machine"];
        assert!(machine["cores"].is_u64() && machine["load_before"].is_f64(), "{machine}");
        for member in ["processor", "kernel", "file_system"] {
            assert!(machine[member].is_string(), "{member}: {machine}");
        }
        Ok(())
    }
}
