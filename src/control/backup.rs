//! `zot backup`: copies all images and users to a directory, and shows and verifies the copies.

use std::{num::NonZeroUsize, path::PathBuf, process::ExitCode};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::Value;
use zot_admin::AdminEvent;
use zot_node::admin::{
    BackupLocation, DamagedBackup, FinishedBackup, ListedBackup, back_up, list_backups,
    verify_backups,
};
use zot_process::{output, table::align};

use super::{ControlArguments, print, watch};
use crate::readable::{count, size};

/// The arguments of the command.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct BackupArguments {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    #[command(flatten)]
    control: Option<ControlArguments>,
    /// The backup directory, which must exist and should be on another disk, or a JSON file that
    /// names a bucket like `storageDriver`.
    #[arg(value_name = "DIRECTORY", required = true)]
    directory: Option<PathBuf>,
    /// Remove this registry's backups there but the last N, and the content that only they had.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
}

/// The commands on backups.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// List the backups in a directory.
    List {
        /// The backup directory.
        directory: PathBuf,
        /// Print JSON instead of text.
        #[arg(long)]
        json: bool,
    },
    /// Verify the checksums of all content in the backups in a directory.
    Verify {
        /// The backup directory.
        directory: PathBuf,
        /// Verify only this backup, by its name in `zot backup list`.
        #[arg(long, value_name = "BACKUP")]
        only: Option<String>,
        /// Remove damaged files, so that the next backup copies them again.
        #[arg(long)]
        remove_damaged: bool,
        /// Print JSON instead of text.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command. Fails if a tagged image could not be copied whole, or if a backup is damaged.
pub(crate) fn run(arguments: BackupArguments) -> ExitCode {
    match arguments {
        BackupArguments { command: Some(BackupCommand::List { directory, json }), .. } => {
            let listed = work(async |take| {
                list_backups(&place(&directory)?, take).await.map_err(anyhow::Error::from_boxed)
            })
            .and_then(items);
            print(json, listed, |listed| draw_list(&listed), |_| true)
        }
        BackupArguments {
            command: Some(BackupCommand::Verify { directory, only, remove_damaged, json }),
            ..
        } => {
            let verified = work(async |take| {
                let verified =
                    verify_backups(&place(&directory)?, only.as_deref(), remove_damaged, take)
                        .await;
                verified.map_err(anyhow::Error::from_boxed)
            });
            print(
                json,
                verified.and_then(items),
                |damaged| draw_damaged(&damaged, remove_damaged),
                <[Value]>::is_empty,
            )
        }
        BackupArguments { control: Some(control), directory: Some(directory), keep, .. } => {
            let Some((config, _logs)) = output::begin_to_print(&control.config) else {
                return ExitCode::FAILURE;
            };
            let finished = work(async |take| {
                Ok(vec![back_up(&config, &place(&directory)?, keep, take).await?])
            })
            .and_then(items);
            let is_complete = |finished: &[Value]| {
                let lists = finished.iter().filter_map(|it| it["incomplete"].as_array());
                lists.flatten().all(|image| image["untagged"] == true)
            };
            print(
                control.json,
                finished,
                |finished: Vec<FinishedBackup>| finished.iter().map(draw).collect(),
                is_complete,
            )
        }
        // The parser lets nothing else through.
        BackupArguments { .. } => ExitCode::FAILURE,
    }
}

fn work<T>(
    work: impl AsyncFnOnce(&mut (dyn FnMut(AdminEvent) + Send)) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    watch(work, drop)?
}

pub(super) fn place(directory: &std::path::Path) -> anyhow::Result<BackupLocation> {
    BackupLocation::new(directory).with_context(|| format!("find `{}`", directory.display()))
}

fn items<T: serde::Serialize>(results: Vec<T>) -> anyhow::Result<Vec<Value>> {
    Ok(results.into_iter().map(serde_json::to_value).collect::<Result<_, _>>()?)
}

fn draw(finished: &FinishedBackup) -> String {
    let FinishedBackup {
        backup,
        repositories,
        tags,
        bytes,
        copied_files,
        copied_bytes,
        incomplete,
        removed,
    } = finished;
    let mut text = format!(
        "backup {backup} has {} with {} and {}\n",
        count(*repositories, "repository"),
        count(*tags, "tag"),
        size(*bytes)
    );
    text += &format!("copied {} with {}\n", count(*copied_files, "new file"), size(*copied_bytes));
    if !removed.is_empty() {
        text += &format!(
            "removed {}, up to {}\n",
            count(removed.len(), "old backup"),
            removed.last().map_or("", String::as_str)
        );
    }
    let (untagged, tagged): (Vec<_>, Vec<_>) = incomplete.iter().partition(|image| image.untagged);
    let lists = [
        (tagged, "The registry could not read part of these images."),
        (
            untagged,
            "Note: these untagged images are damaged in the registry. No tag depends on them.",
        ),
    ];
    for (incomplete, heading) in lists.iter().filter(|(images, _)| !images.is_empty()) {
        text += &format!("\n{heading}\n\n");
        let mut rows = vec![["IMAGE", "LACKS", "REASON"].map(str::to_owned)];
        rows.extend(
            incomplete
                .iter()
                .map(|image| [image.image.clone(), image.lacks.clone(), image.reason.clone()]),
        );
        align(&mut text, &rows);
    }
    text
}

fn draw_list(listed: &[ListedBackup]) -> String {
    if listed.is_empty() {
        return "no complete backup\n".to_owned();
    }
    let mut rows = vec![
        ["BACKUP", "REPOSITORIES", "TAGS", "SIZE", "INCOMPLETE", "OF", "ORIGIN"].map(str::to_owned),
    ];
    rows.extend(listed.iter().map(
        |ListedBackup { backup, source, origin, repositories, tags, bytes, incomplete }| {
            [
                backup.clone(),
                repositories.to_string(),
                tags.to_string(),
                size(*bytes),
                incomplete.to_string(),
                source.clone(),
                origin.clone().unwrap_or_else(|| "-".to_owned()),
            ]
        },
    ));
    let mut text = String::new();
    align(&mut text, &rows);
    text
}

fn draw_damaged(damaged: &[DamagedBackup], are_removed: bool) -> String {
    if damaged.is_empty() {
        return "no damage found\n".to_owned();
    }
    let mut rows = vec![["BACKUP", "OF", "DAMAGED", "REASON"].map(str::to_owned)];
    rows.extend(damaged.iter().map(|DamagedBackup { backup, of, digest, reason }| {
        [backup, of, digest, reason].map(Clone::clone)
    }));
    let mut text = String::new();
    align(&mut text, &rows);
    text + if damaged.iter().all(|damaged| damaged.digest.is_empty()) {
        ""
    } else if are_removed {
        "\nremoved the damaged files; the next backup copies them again if the registry still has them\n"
    } else {
        "\nadd `--remove-damaged`, and run a backup, which copies them again if the registry still has them\n"
    }
}
