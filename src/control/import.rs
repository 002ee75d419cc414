//! `zot import`: adds the images of an archive to the registry.

use std::{
    fs::File,
    io::{self, IsTerminal as _},
    os::fd::AsFd as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use zot_archive::{
    ArchiveReader, ArchiveSource, FailedImage, FinishedImport, ImportOptions, KeptTag,
    ListVerifyingKey,
};
use zot_process::output;

use super::{ControlArguments, audit, print, registry::with_archive_access};
use crate::readable::{count, size};

/// The maximum number of tags of one kind that the text names. `--json` has all.
const NAMED_MAX: usize = 20;

/// The arguments of the command.
#[derive(Debug, Args)]
pub(crate) struct ImportArguments {
    #[command(flatten)]
    control: ControlArguments,
    /// The archive, one of its parts, or all of them in any order; standard input by default.
    #[arg(value_name = "ARCHIVE")]
    archive: Vec<PathBuf>,
    /// Refuse the archive unless this public key in PEM verifies the signature of its content list.
    #[arg(long, value_name = "KEY")]
    key: Option<PathBuf>,
    /// Also move tags that clients or newer archives have set here. `zot tags restore` can undo
    /// this.
    #[arg(long)]
    replace_tags: bool,
    /// Read and check the whole archive, show what would be imported, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command. Fails if an image could not be imported.
pub(crate) fn run(arguments: &ImportArguments) -> ExitCode {
    let ImportArguments { control, archive, key, replace_tags, dry_run } = arguments;
    let Some((config, logs)) = output::begin_to_print(&control.config) else {
        return ExitCode::FAILURE;
    };
    let options = ImportOptions { replaces_tags: *replace_tags, is_dry_run: *dry_run };
    let finished = open(archive, key.as_deref()).and_then(|archive| {
        if config.cluster.is_none() && !dry_run {
            for root in zot_node::admin::create_stores(&config)? {
                output::print_stderr(format!("created the directory `{}`", root.display()));
            }
        }
        let _audit = logs.as_ref().map(|logs| audit(&config, logs)).transpose()?;
        with_archive_access(&config, async |access, progress| {
            let imported = zot_archive::import(&access, archive, options, progress).await;
            imported.context(if *dry_run {
                "the check stopped"
            } else {
                "the import stopped, and continues if you repeat it"
            })
        })
    });
    if key.is_none() && finished.as_ref().is_ok_and(|finished| finished.is_signed) {
        output::print_stderr(
            "the archive is signed, and the signature was not checked; `--key` checks it",
        );
    }
    let is_complete = finished.as_ref().is_ok_and(|finished| finished.failures.is_empty());
    print(
        control.json,
        finished.and_then(|finished| Ok(vec![serde_json::to_value(finished)?])),
        |finished: Vec<FinishedImport>| finished.iter().map(|one| draw(one, *dry_run)).collect(),
        |_| is_complete,
    )
}

fn open(named: &[PathBuf], key: Option<&Path>) -> anyhow::Result<ArchiveReader> {
    let key = key.map(ListVerifyingKey::read).transpose()?;
    let source = if named.is_empty() || named == [Path::new("-")] {
        ensure!(
            !io::stdin().is_terminal(),
            "standard input is a terminal: name the archive after the configuration file"
        );
        let open = io::stdin().as_fd().try_clone_to_owned().context("open standard input")?;
        ArchiveSource::of_file(File::from(open), "standard input".to_owned())?
    } else {
        ArchiveSource::open(named)?
    };
    Ok(ArchiveReader::open(source, key.as_ref())?)
}

fn draw(finished: &FinishedImport, is_dry_run: bool) -> String {
    let FinishedImport { created, created_tags, moved_tags, unchanged_tags, .. } = finished;
    let mut text = format!(
        "{} the export of {created}: {}, {} moved, {unchanged_tags} unchanged; {} and {} with {}\n",
        if is_dry_run { "would import" } else { "imported" },
        count(created_tags.len(), "new tag"),
        moved_tags.len(),
        count(finished.manifests, "manifest"),
        count(finished.blobs, "blob"),
        size(finished.bytes),
    );
    let moved = if is_dry_run { "would move" } else { "moved" };
    text += &lines(moved_tags, |tag| format!("{moved} {tag}"));
    text += &lines(&finished.kept_tags, |KeptTag { image, newer_export }| match newer_export {
        Some(time) => format!("kept {image}: the newer export of {time} has set it"),
        None => format!("kept {image}: it was pushed here, with another image"),
    });
    if !finished.kept_tags.is_empty() {
        text += "`--replace-tags` moves the kept tags too, unless they are immutable\n";
    }
    text += &lines(&finished.failures, |FailedImage { image, reason, .. }| {
        format!("could not import {image}: {reason}")
    });
    let absent = &finished.absent_earlier_tags;
    text += &lines(absent, |tag| format!("the registry lacks {tag}, which the archive leaves out"));
    let lacks_base = finished.failures.iter().any(|failure| !failure.missing.is_empty());
    if let Some(since) = finished.since.as_ref().filter(|_| lacks_base || !absent.is_empty()) {
        text += &format!(
            "this archive has only what is new since {since}: import the earlier archives and then \
             this one again, or export these images without `--since`\n"
        );
    }
    text
}

/// Returns a line for each of the first items.
pub(super) fn lines<T>(items: &[T], line: impl Fn(&T) -> String) -> String {
    let mut text: String = items.iter().take(NAMED_MAX).map(|item| line(item) + "\n").collect();
    if items.len() > NAMED_MAX {
        text += &format!("and {} more, which `--json` lists\n", items.len() - NAMED_MAX);
    }
    text
}
