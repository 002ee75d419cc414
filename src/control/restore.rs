//! `zot restore`: restores missing images and users from a backup.

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use serde_json::Value;
use zot_admin::{AdminOperation, RestoreRequest};
use zot_node::admin::{RestoredRepository, registry_origin};
use zot_oci::RepositoryName;
use zot_process::{output, table::align};

use super::{ControlArguments, backup::place, print, run_request, watch};
use crate::readable::{count, size};

/// The arguments of the command.
#[derive(Debug, Args)]
pub(crate) struct RestoreArguments {
    #[command(flatten)]
    control: ControlArguments,
    /// The backup directory.
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
    /// Restore only these repositories, and no users.
    #[arg(value_name = "REPOSITORY")]
    repositories: Vec<RepositoryName>,
    /// The backup, by its name in `zot backup list`; this registry's last one by default.
    #[arg(long, value_name = "BACKUP")]
    from: Option<String>,
    /// Replace tags that clients have pushed since. `zot tags restore` can undo this.
    #[arg(long)]
    replace_tags: bool,
    /// Show what would be restored, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command. Fails if a tagged image could not be restored.
pub(crate) fn run(arguments: RestoreArguments) -> ExitCode {
    let RestoreArguments { control, directory, repositories, from, replace_tags, dry_run } =
        arguments;
    let Some((config, logs)) = output::begin_to_print(&control.config) else {
        return ExitCode::FAILURE;
    };
    let restored = place(&directory).and_then(|place| {
        let registry = watch(async |_| registry_origin(&config).await, drop)?;
        let request = RestoreRequest {
            backup: from,
            repositories,
            replaces_tags: replace_tags,
            is_dry_run: dry_run,
            registry: Some(registry.map_err(anyhow::Error::from_boxed)?),
            directory: place.path().to_owned(),
        };
        run_request(&config, &AdminOperation::Restore(request), logs.as_ref())
    });
    let is_complete = |restored: &[Value]| {
        restored.iter().all(|restored| restored["failures"].as_array().is_none_or(Vec::is_empty))
    };
    print(control.json, restored, |restored| draw(restored, dry_run), is_complete)
}

fn draw(mut restored: Vec<RestoredRepository>, is_dry_run: bool) -> String {
    restored.sort_by(|one, other| one.repository.cmp(&other.repository));
    let is_changed = |restored: &&RestoredRepository| {
        restored.manifests + restored.tags.len() + restored.blobs > 0
    };
    let mut rows = vec![["REPOSITORY", "TAGS", "IMAGES", "SIZE", "TAGS KEPT"].map(str::to_owned)];
    rows.extend(
        restored.iter().filter(|restored| is_changed(restored) || !restored.kept.is_empty()).map(
            |restored| {
                let RestoredRepository { repository, tags, kept, manifests, bytes, .. } = restored;
                [
                    repository.clone(),
                    tags.len().to_string(),
                    manifests.to_string(),
                    size(*bytes),
                    kept.join(" "),
                ]
            },
        ),
    );
    let mut text = String::new();
    if rows.len() > 1 {
        align(&mut text, &rows);
        text.push('\n');
    }
    let sum = |number: fn(&RestoredRepository) -> usize| restored.iter().map(number).sum::<usize>();
    let numbers = [
        (sum(|it| it.tags.len()), "tag"),
        (sum(|it| it.manifests), "image"),
        (sum(|it| it.blobs), "blob"),
    ];
    let some = numbers.into_iter().filter(|(number, _)| *number > 0);
    let some: Vec<String> = some.map(|(number, thing)| count(number, thing)).collect();
    let what = if some.is_empty() { "nothing".to_owned() } else { some.join(", ") };
    let all = count(restored.len(), "repository");
    let changed = restored.iter().filter(is_changed).count();
    text += &format!(
        "{} {what} in {changed} of {all}\n",
        if is_dry_run { "would restore" } else { "restored" }
    );
    if let repaired @ 1.. = sum(|it| it.repaired) {
        text += &format!(
            "the storage had lost or damaged {}; run `zot scrub` to check images that are not in this backup\n",
            count(repaired, "file")
        );
    }
    if restored.iter().any(|restored| !restored.kept.is_empty()) {
        text += "clients have pushed the tags under TAGS KEPT since; `--replace-tags` restores them too, unless they are immutable\n";
    }
    for restored in restored {
        restored.failures.iter().for_each(|failure| {
            text += &format!("{}: could not restore {failure}\n", restored.repository)
        });
        for failure in &restored.untagged_failures {
            text +=
                &format!("{}: note: skipped the untagged image {failure}\n", restored.repository);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_names_what_was_restored_kept_and_lost() {
        let restored = |repository: &str, tags: &[&str], kept: &[&str], failures: &[&str]| {
            RestoredRepository {
                repository: repository.to_owned(),
                tags: tags.iter().map(ToString::to_string).collect(),
                kept: kept.iter().map(ToString::to_string).collect(),
                manifests: tags.len(),
                blobs: tags.len(),
                bytes: 1_000_000 * tags.len() as u64,
                failures: failures.iter().map(ToString::to_string).collect(),
                untagged_failures: Vec::new(),
                repaired: 0,
            }
        };
        let expected = "\
REPOSITORY  TAGS  IMAGES  SIZE    TAGS KEPT
apps/db     0     0       0 B     latest
apps/web    2     2       2.0 MB

restored 2 tags, 2 images, 2 blobs in 1 of 3 repositories
clients have pushed the tags under TAGS KEPT since; `--replace-tags` restores them too, unless they are immutable
other: could not restore sha256:12: it is missing
";
        let all = [
            restored("apps/web", &["v1", "v2"], &[], &[]),
            restored("other", &[], &[], &["sha256:12: it is missing"]),
        ];
        assert_eq!(
            draw(
                all.into_iter().chain([restored("apps/db", &[], &["latest"], &[])]).collect(),
                false
            ),
            expected
        );
    }
}
