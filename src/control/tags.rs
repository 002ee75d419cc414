//! `zot tags`: shows earlier values of tags, and restores them.

use std::{process::ExitCode, time::SystemTime};

use clap::Subcommand;
use serde_json::Value;
use zot_admin::{AdminOperation, ImageName, RestoredTag, RestoredTagCounts};
use zot_contract::PastTag;
use zot_oci::Digest;
use zot_process::{output, table::align};
use zot_timing::unix_ms;

use super::target_arguments::TargetArguments;
use crate::readable::{ago, count, date};

/// The advice for tags that cannot be found or restored.
const COLLECTED: &str = "garbage collection removes deleted tags and their images for good; \
    `zot restore CONFIG DIRECTORY REPOSITORY` restores them from a backup\n";

/// The commands on tags.
#[derive(Debug, Subcommand)]
pub(crate) enum TagsCommand {
    /// Show the manifests that tags pointed to earlier, as long as garbage collection keeps them.
    History {
        #[command(flatten)]
        control: TargetArguments,
        /// The repository, or one of its tags.
        #[arg(value_name = "REPOSITORY[:TAG]")]
        of: ImageName,
    },
    /// Restore deleted tags, or an overwritten one.
    Restore {
        #[command(flatten)]
        control: TargetArguments,
        /// The tag, or a repository for all of its deleted tags. With `--removed-since`, all
        /// repositories if there is none.
        #[arg(value_name = "REPOSITORY[:TAG]", required_unless_present = "removed_since")]
        of: Option<ImageName>,
        /// The manifest to which the tag should point; by default the one before the current one,
        /// or before the deletion.
        #[arg(long, conflicts_with = "removed_since")]
        digest: Option<Digest>,
        /// Restore only what retention has removed since the run at this time, such as
        /// `2026-12-24T17:00:00Z`, or within this time, such as `90m`.
        #[arg(long, value_name = "TIME", value_parser = time)]
        removed_since: Option<SystemTime>,
    },
}

/// Runs a command.
pub(crate) fn run(command: TagsCommand) -> ExitCode {
    match command {
        TagsCommand::History { control, of: ImageName { repository, tag } } => {
            let request = AdminOperation::ListEarlierTags { repository, tag };
            super::run(&control, &request, |earlier| draw(&earlier, SystemTime::now()))
        }
        TagsCommand::Restore {
            control,
            of: Some(ImageName { repository, tag: Some(tag) }),
            digest,
            removed_since: None,
        } => {
            let name = format!("{repository}:{tag}");
            let request = AdminOperation::RestoreTag { repository, tag, digest };
            super::run(&control, &request, |restored: Vec<RestoredTag>| {
                let text = |RestoredTag { digest, held_until_unix_ms }: &RestoredTag| {
                    format!("{name} points to {digest} again\n") + &held(*held_until_unix_ms)
                };
                restored.iter().map(text).collect()
            })
        }
        TagsCommand::Restore { of: Some(ImageName { tag: Some(_), .. }), .. }
        | TagsCommand::Restore { digest: Some(_), .. } => {
            output::print_stderr(
                "`--digest` is for a single tag, like `apps/web:v1`, and `--removed-since` for a repository or all of them",
            );
            ExitCode::FAILURE
        }
        TagsCommand::Restore { control, of, removed_since, .. } => {
            let since = removed_since.map(unix_ms);
            let request = AdminOperation::RestoreTags {
                repository: of.map(|image| image.repository),
                removed_since_unix_ms: since,
            };
            let is_complete = |restored: &[Value]| {
                restored.iter().all(|restored| restored["lost"] == 0 && restored["refused"] == 0)
            };
            super::run_judged(&control, &request, |restored| draw_restored(&restored), is_complete)
        }
    }
}

fn draw_restored(restored: &[RestoredTagCounts]) -> String {
    if restored.is_empty() {
        return format!("no deleted tags were found\n{COLLECTED}");
    }
    let mut text = String::new();
    for RestoredTagCounts { repository, tags, present, lost, refused, .. } in restored {
        let mut parts = vec![format!("{repository}: {} restored", count(*tags, "tag"))];
        let others = [
            (present, "already exist and are unchanged"),
            (lost, "lost, because garbage collection has removed their images"),
            (refused, "refused by a rule or quota, which the log names"),
        ];
        parts.extend(
            others
                .into_iter()
                .filter(|(number, _)| **number > 0)
                .map(|(number, what)| format!("{number} {what}")),
        );
        text += &(parts.join("; ") + "\n");
    }
    if restored.iter().any(|it| it.lost > 0 || it.tags + it.present + it.refused == 0) {
        text += COLLECTED;
    }
    text + &held(restored.iter().filter_map(|restored| restored.held_until_unix_ms).min())
}

/// Says how long retention leaves restored tags alone, if it had removed them.
fn held(until_unix_ms: Option<u64>) -> String {
    let text = |until| {
        format!(
            "retention had removed them, and removes nothing there until {}: correct `storage.retention` before then\n",
            date(until)
        )
    };
    until_unix_ms.map(text).unwrap_or_default()
}

fn draw(earlier: &[PastTag], now: SystemTime) -> String {
    if earlier.is_empty() {
        return "no earlier values\n".to_owned();
    }
    let by = |user: &str| if user.is_empty() { String::new() } else { format!(" by {user}") };
    let mut rows = vec![["TAG", "POINTED TO", "PUSHED", "UNTIL"].map(str::to_owned)];
    rows.extend(earlier.iter().map(|past| {
        let end = if past.was_deleted { "deleted" } else { "replaced" };
        let pushed = ago(past.pushed_unix_ms, now) + &by(&past.pushed_by);
        let until = format!("{end} {}{}", ago(past.replaced_unix_ms, now), by(&past.replaced_by));
        [past.tag.to_string(), past.digest.to_string(), pushed, until]
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

/// Parses a point in time, or how long ago it was.
pub(super) fn time(text: &str) -> Result<SystemTime, String> {
    if let Ok(at) = humantime::parse_rfc3339_weak(text) {
        return Ok(at);
    }
    let ago = zot_config::duration(text).map_err(
        |_| "expected a time in UTC like `2026-12-24T17:00:00Z`, or a duration like `90m`",
    )?;
    SystemTime::now().checked_sub(ago).ok_or_else(|| "too long ago".to_owned())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn an_argument_names_a_repository_or_one_of_its_tags() {
        let parsed = |text| {
            let image = str::parse::<ImageName>(text).map_err(|error| error.to_string());
            image.map(|it| (it.repository.to_string(), it.tag.map(|tag| tag.to_string())))
        };
        assert_eq!(parsed("apps/web"), Ok(("apps/web".to_owned(), None)));
        assert_eq!(parsed("apps/web:v1"), Ok(("apps/web".to_owned(), Some("v1".to_owned()))));
        assert!(parsed("apps/web:").is_err() && parsed("UPPER:v1").is_err());
    }

    #[test]
    fn a_time_is_a_date_or_a_duration() {
        assert_eq!(time("2026-12-24T17:00:00Z"), time("2026-12-24 17:00:00"));
        let ago = SystemTime::now().duration_since(time("90m").unwrap()).unwrap();
        assert!(
            ago.abs_diff(Duration::from_secs(90 * 60)) < Duration::from_secs(60)
                && time("yesterday").is_err()
        );
    }

    #[test]
    fn what_could_not_be_restored_is_counted() {
        let restored = RestoredTagCounts {
            repository: "apps/web".to_owned(),
            tags: 40,
            present: 1,
            lost: 2,
            refused: 0,
            held_until_unix_ms: Some(0),
        };
        let expected = "\
apps/web: 40 tags restored; 1 already exist and are unchanged; 2 lost, because garbage collection has removed their images
garbage collection removes deleted tags and their images for good; `zot restore CONFIG DIRECTORY REPOSITORY` restores them from a backup
retention had removed them, and removes nothing there until 1970-01-01 00:00 UTC: correct `storage.retention` before then
";
        assert_eq!(draw_restored(&[restored]), expected);
    }

    #[test]
    fn a_history_says_who_changed_a_tag_and_when() {
        let digest = Digest::sha256(b"");
        let past = PastTag {
            tag: "v1".parse().unwrap(),
            digest,
            pushed_unix_ms: 0,
            pushed_by: "alice".to_owned(),
            replaced_unix_ms: 60_000,
            replaced_by: String::new(),
            was_deleted: true,
        };
        let expected = format!(
            "\
TAG  {:71}  PUSHED              UNTIL
v1   {digest}  3 min ago by alice  deleted 2 min ago
",
            "POINTED TO"
        );
        assert_eq!(draw(&[past], UNIX_EPOCH + Duration::from_secs(180)), expected);
    }
}
