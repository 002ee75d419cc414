//! `zot retention`: shows what the policies keep, and confirms them.

use std::{
    collections::BTreeSet,
    process::ExitCode,
    time::{Duration, SystemTime},
};

use clap::Subcommand;
use zot_admin::{AdminOperation, ConfirmedRetention, DecidedTag};
use zot_contract::HELD_UNTIL_CONFIRMED_UNIX_MS;
use zot_oci::RepositoryName;
use zot_process::table::align;

use super::target_arguments::TargetArguments;
use crate::readable::{ago, count, date, duration, size};

/// The characters of a digest that are shown, with its algorithm.
const DIGEST_SHOWN: usize = 19;

/// The commands on retention.
#[derive(Debug, Subcommand)]
pub(crate) enum RetentionCommand {
    /// Show which tags the next garbage collection run keeps and removes, and why. Changes nothing.
    Plan {
        #[command(flatten)]
        control: TargetArguments,
        /// Show only this repository.
        repository: Option<RepositoryName>,
    },
    /// Confirm a changed policy and release its retention hold. `plan` shows what the next run then
    /// removes.
    Confirm {
        #[command(flatten)]
        control: TargetArguments,
        /// Confirm the policy for this repository only.
        repository: Option<RepositoryName>,
        /// Show what is held, like `zot retention plan`, and confirm nothing.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Runs a command.
pub(crate) fn run(command: RetentionCommand) -> ExitCode {
    match command {
        RetentionCommand::Plan { control, repository }
        | RetentionCommand::Confirm { control, repository, dry_run: true } => {
            let request = AdminOperation::PlanRetention { repository };
            super::run(&control, &request, |decided| draw(&decided, SystemTime::now()))
        }
        RetentionCommand::Confirm { control, repository, dry_run: false } => {
            let request = AdminOperation::ConfirmRetention { repository };
            super::run(&control, &request, |confirmed: Vec<ConfirmedRetention>| {
                draw_confirmed(&confirmed)
            })
        }
    }
}

fn draw_confirmed(confirmed: &[ConfirmedRetention]) -> String {
    if confirmed.is_empty() {
        return "no run is held\n".to_owned();
    }
    let going = |confirmed: &ConfirmedRetention| {
        let ConfirmedRetention { repository, tags, all_tags, untagged } = confirmed;
        let untagged = if *untagged > 0 {
            format!(", and {} without tags", count(*untagged, "image"))
        } else {
            String::new()
        };
        format!(
            "{repository}: the next run removes {tags} of {}{untagged}\n",
            count(*all_tags, "tag")
        )
    };
    confirmed.iter().map(going).collect()
}

fn draw(decided: &[DecidedTag], now: SystemTime) -> String {
    if decided.is_empty() {
        return "no tags\n".to_owned();
    }
    let mut rows = vec![
        ["REPOSITORY", "TAG", "DECISION", "BECAUSE", "PUSHED", "PULLED", "FREES"]
            .map(str::to_owned),
    ];
    rows.extend(decided.iter().map(|decided| {
        let DecidedTag {
            repository,
            tag,
            digest,
            keeps,
            reason,
            pushed_unix_ms,
            pulled_unix_ms,
            bytes,
            held_until_unix_ms,
        } = decided;
        let pulled = pulled_unix_ms.map_or_else(|| "-".to_owned(), |at| ago(at, now));
        let decision = match (keeps, held_until_unix_ms) {
            (true, _) => "stays",
            (false, Some(_)) => "is held",
            (false, None) => "goes",
        };
        let frees = if *keeps { String::new() } else { size(*bytes) };
        // The beginning identifies a manifest well enough.
        let tag = tag.clone().unwrap_or_else(|| digest.chars().take(DIGEST_SHOWN).collect());
        [
            repository.clone(),
            tag,
            decision.to_owned(),
            rule(reason),
            ago(*pushed_unix_ms, now),
            pulled,
            frees,
        ]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    let removed: Vec<_> = decided.iter().filter(|decided| !decided.keeps).collect();
    let frees = size(removed.iter().map(|decided| decided.bytes).sum());
    text += &format!(
        "\n{} of {} go, which frees {frees}\n",
        removed.len(),
        count(decided.len(), "image")
    );
    let held: BTreeSet<(&str, u64)> = decided
        .iter()
        .filter_map(|decided| Some((&*decided.repository, decided.held_until_unix_ms?)))
        .collect();
    for (repository, until) in held {
        let hold = match until {
            HELD_UNTIL_CONFIRMED_UNIX_MS => "has removals that a faulty rule causes".to_owned(),
            until => format!("is held until {}", date(until)),
        };
        text += &format!(
            "{repository} {hold}: correct the rules, or run `zot retention confirm {repository}`\n"
        );
    }
    text
}

/// Writes a rule for people: zot has durations in nanoseconds.
fn rule(reason: &str) -> String {
    let Some((rule, note)) =
        reason.strip_prefix("retained by ").and_then(|rule| rule.split_once(" policy"))
    else {
        return reason.to_owned();
    };
    let rule = match rule.split_once(':') {
        Some((name, value)) if name.ends_with("Within") => value.parse().map_or_else(
            |_| rule.to_owned(),
            |nanoseconds| format!("{name}: {}", duration(Duration::from_nanos(nanoseconds))),
        ),
        Some((name, value)) => format!("{name}: {value}"),
        None => rule.to_owned(),
    };
    rule + note
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn a_plan_says_why_a_tag_stays_or_goes() {
        let decided = |tag: Option<&str>, keeps, reason: &str, bytes| DecidedTag {
            repository: "apps/web".to_owned(),
            tag: tag.map(str::to_owned),
            digest: "sha256:12".to_owned(),
            keeps,
            reason: reason.to_owned(),
            pushed_unix_ms: 0,
            pulled_unix_ms: keeps.then_some(60_000),
            bytes,
            held_until_unix_ms: None,
        };
        let decided = [
            decided(Some("v1"), true, "retained by patterns policy", 0),
            decided(Some("v2"), true, "retained by pulledWithin:2592000000000000 policy", 0),
            decided(Some("old"), false, "didn't meet any tag retention rule", 41_000_000),
            decided(None, false, "deleteUntagged", 1000),
        ];
        let expected = "\
REPOSITORY  TAG        DECISION  BECAUSE                             PUSHED     PULLED     FREES
apps/web    v1         stays     patterns                            3 min ago  2 min ago
apps/web    v2         stays     pulledWithin: 30 d                  3 min ago  2 min ago
apps/web    old        goes      didn't meet any tag retention rule  3 min ago  -          41 MB
apps/web    sha256:12  goes      deleteUntagged                      3 min ago  -          1.0 KB

2 of 4 images go, which frees 41 MB
";
        assert_eq!(draw(&decided, UNIX_EPOCH + Duration::from_secs(180)), expected);
    }

    #[test]
    fn a_rule_keeps_the_note_about_unknown_times() {
        let reason = "retained by mostRecentlyPushedCount:12 policy (push time unknown)";
        assert_eq!(rule(reason), "mostRecentlyPushedCount: 12 (push time unknown)");
    }

    #[test]
    fn a_plan_says_how_to_go_on_with_a_repository_that_is_held() {
        let held = DecidedTag {
            repository: "apps/web".to_owned(),
            tag: Some("v1".to_owned()),
            digest: "sha256:12".to_owned(),
            keeps: false,
            reason: "didn't meet any tag 'patterns' rules".to_owned(),
            pushed_unix_ms: 0,
            pulled_unix_ms: None,
            bytes: 0,
            held_until_unix_ms: Some(1_798_217_999_000),
        };
        let text = draw(&[held], UNIX_EPOCH);
        let expected = "apps/web is held until 2026-12-25 16:59 UTC: correct the rules, or run `zot retention confirm apps/web`\n";
        assert!(text.ends_with(expected) && text.contains("  is held  "), "{text}");
    }
}
