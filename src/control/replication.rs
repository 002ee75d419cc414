//! `zot replication`: shows the status of replication to other sites and targets.

use std::{process::ExitCode, time::SystemTime};

use clap::Subcommand;
use zot_admin::{AdminOperation, ReplicationLine};
use zot_process::table::align;

use super::target_arguments::TargetArguments;
use crate::readable::ago;

/// The commands on replication.
#[derive(Debug, Subcommand)]
pub(crate) enum ReplicationCommand {
    /// Show pending changes and failures for each site and target. Exits with 1 if anything fails.
    /// Needs a running registry; with a configuration file, a node shows only its own repositories.
    Status(TargetArguments),
}

/// Runs a command.
pub(crate) fn run(ReplicationCommand::Status(arguments): ReplicationCommand) -> ExitCode {
    super::run_judged(
        &arguments,
        &AdminOperation::ShowReplication,
        |lines| draw(lines, SystemTime::now()),
        |lines| lines.iter().all(|line| line["failure"].is_null()),
    )
}

/// Draws a table of the sites, one of their repositories, warnings, and the last conflicts.
fn draw(lines: Vec<ReplicationLine>, now: SystemTime) -> String {
    let when = |unix_ms: Option<u64>| unix_ms.map_or("-".to_owned(), |unix_ms| ago(unix_ms, now));
    let mut sites = vec![
        [
            "SITE",
            "DIRECTION",
            "REPOSITORIES",
            "WAITING",
            "OLDEST",
            "COMPARED",
            "CONFLICTS",
            "FAILURE",
        ]
        .map(str::to_owned),
    ];
    let mut repositories = vec![
        ["SITE", "REPOSITORY", "WAITING", "OLDEST", "SENT", "RECEIVED", "FAILURE"]
            .map(str::to_owned),
    ];
    let mut notes = String::new();
    for line in lines {
        match line {
            ReplicationLine::Site(site) => {
                notes.extend(
                    site.warning.map(|text| format!("\nWarning for {}: {text}\n", site.name)),
                );
                notes.extend(site.last_conflict.map(|text| format!("\nLast conflict: {text}\n")));
                sites.push([
                    site.name,
                    site.direction,
                    site.matching_repositories.map_or("-".to_owned(), |count| count.to_string()),
                    site.waiting.to_string(),
                    when(site.waiting_since_unix_ms),
                    when(site.compared_unix_ms),
                    site.conflicts.to_string(),
                    site.failure.unwrap_or_default(),
                ]);
            }
            ReplicationLine::Repository { site, status } => repositories.push([
                site,
                status.name,
                status.waiting.to_string(),
                when(status.waiting_since_unix_ms),
                when(status.sent_unix_ms),
                when(status.received_unix_ms),
                status.failure.unwrap_or_default(),
            ]),
        }
    }
    let mut text = String::new();
    align(&mut text, &sites);
    if repositories.len() > 1 {
        text.push('\n');
        align(&mut text, &repositories);
    }
    text + &notes
}
