//! The load generator. It runs this registry and a peer in turn on one machine, and prints the
//! figures of both with their ratio. `tests/bench` starts it.

mod comparison;
mod content;
mod fsync;
mod http;
mod load;
mod origin;
mod plan;
mod receiver;
mod report;
mod scale;
mod scenarios;
mod server;
mod session;
mod usage;

use std::{
    fs,
    io::{self, Write as _},
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use anyhow::{Context as _, bail};
use clap::{Parser, ValueEnum};
use zot_services::{guardian, needs};

use crate::{
    comparison::Bench,
    fsync::FsyncCount,
    plan::Plan,
    report::Report,
    server::{Dialect, Side},
};

/// The number of a file system in memory, as `statfs` returns it.
const TMPFS_MAGIC: i64 = 0x0102_1994;

/// Runs this registry and a peer in turn under the same load and prints the ratio.
#[derive(Debug, Parser)]
// The wrapper passes the programs and the directory first, so that the user's options override
// them.
#[command(name = "tests/bench", version, args_override_self = true)]
struct Options {
    /// Scenarios to run; all if none is named
    scenarios: Vec<String>,
    /// Lists the scenarios and exits
    #[arg(long)]
    list: bool,
    /// Runs only the cases whose name contains this text
    #[arg(long, default_value = "")]
    case: String,
    /// A quick check of less than a minute, with inaccurate figures
    #[arg(long, conflicts_with = "full")]
    quick: bool,
    /// Longer windows, more rounds and the 5 GiB push
    #[arg(long)]
    full: bool,
    /// Number of rounds for each server; they take turns
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: Option<u32>,
    /// Seconds of load per case and round
    #[arg(long)]
    seconds: Option<f64>,
    /// Size of the model in the scenario `model`, in MiB
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(1..1 << 24))]
    model_mib: Option<u64>,
    /// Numbers of images in the stores of the scenarios `gc`, `in-use` and `adoption`
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = clap::value_parser!(u64).range(1..))]
    images: Vec<u64>,
    /// Runs one of the two servers only
    #[arg(long)]
    only: Option<ComparedSide>,
    /// The program under test
    #[arg(long, default_value = "target/dist/zot")]
    us: PathBuf,
    /// Configuration format of the program under test
    #[arg(long, value_enum, default_value_t = Dialect::Zot)]
    us_dialect: Dialect,
    /// The program to compare with
    #[arg(long, default_value = "docker-registry")]
    peer: PathBuf,
    /// Configuration format of the peer
    #[arg(long, value_enum, default_value_t = Dialect::Distribution)]
    peer_dialect: Dialect,
    /// A binary of the zot project, which runs as a third server
    #[arg(long, value_name = "PATH")]
    zot: Option<PathBuf>,
    /// Directory for the servers' data during a run; it must be on a disk, not in memory
    #[arg(long, default_value = "target/bench")]
    data: PathBuf,
    /// Also writes every figure to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// One of the two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ComparedSide {
    /// The program under test.
    Us,
    /// The program to compare with.
    Peer,
}

impl Options {
    /// Returns the sizes and durations that the options ask for, and their name.
    fn plan(&self) -> (&'static str, Plan) {
        let (name, mut plan) = match (self.quick, self.full) {
            (true, _) => ("quick", Plan::quick()),
            (_, true) => ("full", Plan::full()),
            _ => ("standard", Plan::standard()),
        };
        plan.rounds = self.rounds.unwrap_or(plan.rounds);
        let seconds = self.seconds.map(|seconds| Duration::from_secs_f64(seconds.max(0.01)));
        plan.window = seconds.unwrap_or(plan.window);
        plan.model_bytes = self.model_mib.map_or(plan.model_bytes, |mib| mib << 20);
        if !self.images.is_empty() {
            plan.stores.clone_from(&self.images);
            plan.stores.sort_unstable();
        }
        (name, plan)
    }

    /// Returns the servers to run. The one under test comes first.
    fn sides(&self) -> Vec<Side> {
        let us = || Side::new(true, self.us.clone(), self.us_dialect);
        let peer = || Side::new(false, self.peer.clone(), self.peer_dialect);
        let mut sides = match self.only {
            None => vec![us(), peer()],
            Some(ComparedSide::Us) => vec![us()],
            Some(ComparedSide::Peer) => vec![peer()],
        };
        if let Some(program) = &self.zot {
            let mut zot = Side::new(false, program.clone(), Dialect::Zot);
            "zot project".clone_into(&mut zot.name);
            sides.push(zot);
        }
        sides
    }
}

/// Runs every chosen scenario. Fails if a measurement does.
fn main() -> anyhow::Result<ExitCode> {
    needs::allow_tools();
    match &std::env::args_os().skip(1).collect::<Vec<_>>()[..] {
        [first, ..] if first == "scale" => return scale::main().map(|()| ExitCode::SUCCESS),
        [first, file] if first == "serve" => {
            return receiver::serve(file.as_ref()).map(|()| ExitCode::SUCCESS);
        }
        _ => {}
    }
    let options = Options::parse();
    if options.list {
        for scenario in scenarios::ALL {
            writeln!(io::stdout(), "{:14} {}", scenario.name, scenario.about)?;
        }
        writeln!(
            io::stdout(),
            "{:14} rollouts on 1 to 8 nodes; runs alone, see `scale --help`",
            "scale"
        )?;
        return Ok(ExitCode::SUCCESS);
    }
    let chosen = scenarios::select(&options.scenarios)?;
    let data = &options.data;
    fs::create_dir_all(data).with_context(|| format!("create directory {}", data.display()))?;
    if rustix::fs::statfs(data).context("read the file system")?.f_type == TMPFS_MAGIC {
        bail!("{} is in memory: name a directory on a disk with --data", data.display());
    }
    // Servers start in other directories, so the path must be absolute.
    let scratch = tempfile::Builder::new().prefix("run-").tempdir_in(data.canonicalize()?)?;
    guardian::remove(scratch.path());
    let (name, plan) = options.plan();
    // Tracing may not be installed, or not be allowed.
    let traced = FsyncCount::start(std::process::id(), scratch.path()).and_then(FsyncCount::finish);
    let mut bench = Bench {
        report: Report::new(name, &plan, scratch.path())?,
        plan,
        sides: options.sides(),
        scratch: scratch.path().to_owned(),
        filter: options.case,
        counts_fsyncs: traced.is_ok(),
        core: None,
    };
    if let Err(error) = traced {
        bench.report.skip(&format!("fsync counts: {error:#}"))?;
    }
    for scenario in chosen {
        bench.report.begin(scenario.name);
        (scenario.run)(&mut bench).with_context(|| format!("run {}", scenario.name))?;
    }
    if let Some(path) = &options.json {
        bench.report.write(path)?;
    }
    Ok(if bench.report.failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
