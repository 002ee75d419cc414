//! `zot sync`: shows the sync status, and syncs images now.

use std::{
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use clap::Subcommand;
use zot_admin::{
    AdminOperation, CopiedRepository, CopyResult, ImageName, ImageReference, WaitingTag,
};
use zot_process::table::align;

use super::target_arguments::TargetArguments;
use crate::readable::{ago, count, duration, size};

/// The commands for the pull-through cache and scheduled sync.
#[derive(Debug, Subcommand)]
pub(crate) enum SyncCommand {
    /// Show the status of scheduled sync: what is synced, when it is next due, and what failed.
    /// Needs a running registry; with a configuration file, a node shows only its own repositories.
    Status(TargetArguments),
    /// Sync images now, for example before a rollout.
    Now {
        #[command(flatten)]
        control: TargetArguments,
        /// Repositories or tags, by their local names. Without any, everything that scheduled sync
        /// covers.
        #[arg(value_name = "REPOSITORY[:TAG]")]
        images: Vec<ImageName>,
        /// Accept an image that is in `cooldown`, and sync it. May be repeated.
        #[arg(long, value_name = "REPOSITORY:TAG|REPOSITORY@DIGEST", conflicts_with = "images")]
        accept: Vec<ImageReference>,
    },
}

/// Runs a command.
pub(crate) fn run(command: SyncCommand) -> ExitCode {
    match command {
        SyncCommand::Status(arguments) => {
            super::run(&arguments, &AdminOperation::ListCopies, |copies| {
                draw_status(&copies, SystemTime::now())
            })
        }
        SyncCommand::Now { control, images, accept } => {
            let request = if accept.is_empty() {
                AdminOperation::CopyImages { images }
            } else {
                AdminOperation::AcceptImages { images: accept }
            };
            super::run_judged(
                &control,
                &request,
                |results| draw_results(&results),
                |results| results.iter().all(|result| result["failure"].is_null()),
            )
        }
    }
}

fn draw_status(copies: &[CopiedRepository], now: SystemTime) -> String {
    let mut rows = vec![
        ["REGISTRY", "REPOSITORY", "IMAGES", "COPIED", "LAST", "NEXT", "PROBLEM"]
            .map(str::to_owned),
    ];
    rows.extend(copies.iter().map(|copied| {
        let next = match copied.next_unix_ms {
            _ if copied.is_running => "running".to_owned(),
            Some(at) => until(at, now),
            None => "on demand".to_owned(),
        };
        let (images, bytes) = match copied.repository {
            Some(_) => (copied.images.to_string(), size(copied.bytes)),
            None => Default::default(),
        };
        let last = copied.copied_unix_ms.map_or_else(|| "-".to_owned(), |at| ago(at, now));
        let mut problems: Vec<String> = copied.failure.iter().cloned().collect();
        problems.extend((copied.unsigned > 0).then(|| format!("{} not signed", copied.unsigned)));
        problems.extend(
            (copied.pushed > 0)
                .then(|| format!("{} pushed or immutable here", count_tags(copied.pushed))),
        );
        let repository = copied.repository.clone().unwrap_or_else(|| "-".to_owned());
        [copied.upstream.clone(), repository, images, bytes, last, next, problems.join("; ")]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    draw_waiting(&mut text, copies, now);
    let deleted = copies.iter().flat_map(|copied| &copied.deleted_upstream);
    let deleted: Vec<String> = deleted.map(|tag| format!("{tag}\n")).collect();
    if !deleted.is_empty() {
        text += &format!("\nDELETED UPSTREAM, STILL SERVED\n{}", deleted.concat());
    }
    let mut allowances: Vec<String> = copies.iter().filter_map(allowance).collect();
    allowances.dedup();
    if !allowances.is_empty() {
        text.push('\n');
    }
    text + &allowances.concat()
}

/// Adds the tags whose new images wait.
fn draw_waiting(text: &mut String, copies: &[CopiedRepository], now: SystemTime) {
    let mut rows = vec![["TAG", "NEW IMAGE", "AVAILABLE"].map(str::to_owned)];
    let waiting = copies.iter().flat_map(|copied| &copied.waiting);
    rows.extend(waiting.map(|WaitingTag { image, digest, until_unix_ms, is_frozen }| {
        let until = until_unix_ms
            .map_or_else(|| "after `zot sync now --accept`".to_owned(), |at| until(at, now));
        let frozen = if *is_frozen { " (frozen: moves more often than its cooldown)" } else { "" };
        [image.clone(), digest.clone(), until + frozen]
    }));
    if rows.len() > 1 {
        text.push('\n');
        align(text, &rows);
    }
}

/// A sentence on the requests that a registry still allows.
fn allowance(copied: &CopiedRepository) -> Option<String> {
    let (left, limit) = (copied.requests_left?, copied.requests_limit?);
    let period = copied.requests_period_s.map_or_else(String::new, |seconds| {
        format!(" in {}", duration(Duration::from_secs(seconds)))
    });
    Some(format!("{} allows {left} more requests, of {limit}{period}\n", copied.upstream))
}

fn draw_results(results: &[CopyResult]) -> String {
    if results.is_empty() {
        return "nothing to sync\n".to_owned();
    }
    let mut rows =
        vec![["IMAGE", "FROM", "COPIED", "BYTES", "UNCHANGED", "PROBLEM"].map(str::to_owned)];
    rows.extend(results.iter().map(|result| {
        let CopyResult {
            image,
            upstream,
            copied,
            bytes,
            unchanged,
            unsigned,
            pushed,
            waiting,
            failure,
        } = result;
        let mut problems: Vec<String> = failure.iter().cloned().collect();
        problems.extend((*unsigned > 0).then(|| format!("{unsigned} not signed")));
        problems.extend(
            (*pushed > 0)
                .then(|| format!("{} pushed or immutable here, which stays", count_tags(*pushed))),
        );
        problems.extend((*waiting > 0).then(|| {
            format!("{} with a new image in cooldown (`--accept`)", count_tags(*waiting))
        }));
        [
            image.clone(),
            upstream.clone(),
            copied.to_string(),
            size(*bytes),
            unchanged.to_string(),
            problems.join("; "),
        ]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

fn count_tags(number: u64) -> String {
    count(usize::try_from(number).unwrap_or(usize::MAX), "tag")
}

/// How long it is until a time, in its largest unit.
fn until(unix_ms: u64, now: SystemTime) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(unix_ms);
    match at.duration_since(now) {
        Ok(left) if left >= Duration::from_secs(1) => format!("in {}", duration(left)),
        _ => "now".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_says_what_is_copied_and_what_is_left_of_the_budget() {
        let waiting = |image: &str, until_unix_ms| WaitingTag {
            image: image.to_owned(),
            digest: "sha256:12".to_owned(),
            until_unix_ms,
            is_frozen: false,
        };
        let docker = CopiedRepository {
            waiting: vec![waiting("alpine:3", Some(172_860_000)), waiting("new:1", None)],
            upstream: "docker.io".to_owned(),
            requests_left: Some(76),
            requests_limit: Some(100),
            requests_period_s: Some(21_600),
            ..CopiedRepository::default()
        };
        let copied = |repository: &str, failure: Option<&str>| CopiedRepository {
            upstream: "ghcr.io".to_owned(),
            repository: Some(repository.to_owned()),
            images: 12,
            bytes: 41_000_000,
            copied_unix_ms: failure.is_none().then_some(0),
            next_unix_ms: Some(3_600_000),
            failure: failure.map(str::to_owned),
            ..CopiedRepository::default()
        };
        let shown = draw_status(
            &[docker, copied("team/app", None), copied("team/db", Some("no answer"))],
            UNIX_EPOCH + Duration::from_secs(60),
        );
        let expected = "\
REGISTRY   REPOSITORY  IMAGES  COPIED  LAST       NEXT       PROBLEM
docker.io  -                           -          on demand
ghcr.io    team/app    12      41 MB   1 min ago  in 59 min
ghcr.io    team/db     12      41 MB   -          in 59 min  no answer

TAG       NEW IMAGE  AVAILABLE
alpine:3  sha256:12  in 2 d
new:1     sha256:12  after `zot sync now --accept`

docker.io allows 76 more requests, of 100 in 6 h
";
        assert_eq!(shown, expected);
    }

    #[test]
    fn an_accepted_image_is_named_by_its_tag_or_digest() {
        let digest = format!("sha256:{}", "a".repeat(64));
        for name in ["a.b/c:v1".to_owned(), format!("a.b/c@{digest}")] {
            let ImageReference { repository, reference } = name.parse().unwrap();
            assert_eq!(format!("{repository}:{reference}"), name.replace('@', ":"));
        }
        for wrong in ["a/b", "A:v1", "a@v1/2", "a:"] {
            assert!(wrong.parse::<ImageReference>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_result_names_what_was_not_copied() {
        let result = |image: &str, copied, pushed, failure: Option<&str>| CopyResult {
            image: image.to_owned(),
            upstream: "docker.io".to_owned(),
            copied,
            bytes: 3_600_000 * copied,
            pushed,
            failure: failure.map(str::to_owned),
            ..CopyResult::default()
        };
        let shown = draw_results(&[
            result("alpine:3", 1, 0, None),
            result("own", 0, 1, None),
            result("b", 0, 0, Some("no answer")),
        ]);
        let expected = "\
IMAGE     FROM       COPIED  BYTES   UNCHANGED  PROBLEM
alpine:3  docker.io  1       3.6 MB  0
own       docker.io  0       0 B     0          1 tag pushed or immutable here, which stays
b         docker.io  0       0 B     0          no answer
";
        assert_eq!(shown, expected);
    }
}
