//! `zot gc`: plans and starts garbage collection.

use std::{
    collections::BTreeMap,
    process::ExitCode,
    time::{Duration, SystemTime},
};

use clap::Subcommand;
use zot_admin::{AdminOperation, CollectedRepository, CollectionStatus, PlannedContent};
use zot_process::table::align;
use zot_timing::since_epoch;

use super::target_arguments::TargetArguments;
use crate::readable::{ago, count, date, duration, size};

/// The commands on garbage.
#[derive(Debug, Subcommand)]
pub(crate) enum GarbageCommand {
    /// Show what garbage collection will remove from each repository, now and later, and the space
    /// that it frees. Changes nothing.
    Plan(TargetArguments),
    /// Show the last and the next scheduled run on each node. Exits with 1 if one has failed. Needs a
    /// running registry.
    Status(TargetArguments),
    /// Run garbage collection on all repositories now, at any time of day.
    Run {
        #[command(flatten)]
        control: TargetArguments,
        /// Show what would be removed, like `zot gc plan`, and change nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Runs a command.
pub(crate) fn run(command: GarbageCommand) -> ExitCode {
    match command {
        GarbageCommand::Plan(control) | GarbageCommand::Run { control, dry_run: true } => {
            super::run(&control, &AdminOperation::PlanCollection, |planned| {
                draw_plan(planned, SystemTime::now())
            })
        }
        GarbageCommand::Status(control) => super::run_judged(
            &control,
            &AdminOperation::ShowCollection,
            |nodes| draw_status(nodes, SystemTime::now()),
            |nodes| nodes.iter().all(|node| node["failure"].is_null()),
        ),
        GarbageCommand::Run { control, dry_run: false } => {
            super::run(&control, &AdminOperation::CollectGarbage, |collected| draw_run(&collected))
        }
    }
}

fn draw_status(mut nodes: Vec<CollectionStatus>, now: SystemTime) -> String {
    nodes.sort_by(|one, other| one.node.cmp(&other.node));
    let mut rows = vec![["NODE", "LAST RUN", "NEXT RUN", "RESULT"].map(str::to_owned)];
    rows.extend(nodes.into_iter().map(|status| {
        let next = match status.next_unix_ms {
            _ if status.is_running => "running".to_owned(),
            Some(at) => date(at),
            None => "-".to_owned(),
        };
        let failure = status.failure.map(|reason| format!("failed: {reason}"));
        [
            status.node.unwrap_or_else(|| "-".to_owned()),
            status.ended_unix_ms.map_or_else(|| "never".to_owned(), |at| ago(at, now)),
            next,
            failure.or(status.result).unwrap_or_default(),
        ]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

fn draw_run(collected: &[CollectedRepository]) -> String {
    if collected.is_empty() {
        return "nothing to remove; `zot gc plan` shows what is not old enough yet\n".to_owned();
    }
    let mut rows = vec![["REPOSITORY", "MANIFESTS", "BLOBS", "FREED"].map(str::to_owned)];
    rows.extend(collected.iter().map(
        |CollectedRepository { repository, manifests, blobs, bytes }| {
            [repository.clone(), manifests.to_string(), blobs.to_string(), size(*bytes)]
        },
    ));
    let mut text = String::new();
    align(&mut text, &rows);
    text + &format!("\nfreed {}\n", size(collected.iter().map(|collected| collected.bytes).sum()))
}

/// Removals of a repository that are shown as one row.
#[derive(Default)]
struct PlannedRow {
    count: usize,
    bytes: u64,
    /// When the last of them may go.
    due: Duration,
}

fn draw_plan(planned: Vec<PlannedContent>, now: SystemTime) -> String {
    if planned.is_empty() {
        return "nothing to remove\n".to_owned();
    }
    let now = since_epoch(now);
    let (mut groups, mut frees) = (BTreeMap::<_, PlannedRow>::new(), [0, 0]);
    for PlannedContent { repository, kind, reason, due_unix_ms, bytes, .. } in planned {
        let due = Duration::from_millis(due_unix_ms).saturating_sub(now);
        // Manifests come first, and then the blobs that go with them.
        let group =
            groups.entry((repository, !due.is_zero(), kind == "blob", kind, reason)).or_default();
        *group = PlannedRow {
            count: group.count + 1,
            bytes: group.bytes + bytes,
            due: group.due.max(due),
        };
        frees[usize::from(!due.is_zero())] += bytes;
    }
    let mut rows = vec![["REPOSITORY", "WHEN", "REMOVES", "FREES", "REASON"].map(str::to_owned)];
    rows.extend(groups.into_iter().map(|((repository, waits, _, kind, reason), row)| {
        let when = if waits {
            format!("within {}", duration(row.due + Duration::from_secs(59)))
        } else {
            "now".to_owned()
        };
        [repository, when, count(row.count, &kind), size(row.bytes), reason]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    text + &format!("\nfrees {} now and {} later\n", size(frees[0]), size(frees[1]))
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn a_plan_has_a_row_for_each_reason_and_says_when() {
        let content =
            |repository: &str, kind: &str, reason: &str, due_unix_ms, bytes| PlannedContent {
                repository: repository.to_owned(),
                digest: String::new(),
                kind: kind.to_owned(),
                reason: reason.to_owned(),
                due_unix_ms,
                bytes,
            };
        let planned = vec![
            content("apps/web", "blob", "no manifest needs it", 0, 40_000_000),
            content("apps/web", "blob", "no manifest needs it", 1000, 1_000_000),
            content("apps/web", "manifest", "untagged", 0, 500),
            content("apps", "manifest", "deleted", 3_601_000, 600),
        ];
        let expected = "\
REPOSITORY  WHEN        REMOVES     FREES  REASON
apps        within 1 h  1 manifest  600 B  deleted
apps/web    now         1 manifest  500 B  untagged
apps/web    now         2 blobs     41 MB  no manifest needs it

frees 41 MB now and 600 B later
";
        assert_eq!(draw_plan(planned, UNIX_EPOCH + Duration::from_secs(1)), expected);
    }
}
