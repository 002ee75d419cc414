//! `zot export`: writes images to an archive.

use std::{
    fs::File,
    io::{self, IsTerminal as _},
    num::NonZeroU64,
    os::fd::AsFd as _,
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use zot_archive::{
    ArchiveDestination, ArchiveReader, EarlierExport, ExportOptions, FinishedExport,
    ImageSelection, ListDestination, ListSigningKey,
};
use zot_process::output;

use super::{ControlArguments, import::lines, print, registry::with_archive_access, tags};
use crate::readable::{count, size};

/// The units of `--part-size`.
const UNITS: [(&str, u64); 8] = [
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// The arguments of the command.
#[derive(Debug, Args)]
pub(crate) struct ExportArguments {
    #[command(flatten)]
    control: ControlArguments,
    /// The images, as `app`, `app:v1`, `app@sha256:…` or `'team/**'`; all of them by default.
    #[arg(value_name = "IMAGE")]
    images: Vec<ImageSelection>,
    /// Write a new file instead of standard output.
    #[arg(short, long, value_name = "ARCHIVE")]
    output: Option<PathBuf>,
    /// Write parts of this size, such as `4GB` or `700MiB`, as `ARCHIVE.001-of-005` and so on.
    #[arg(long, value_name = "SIZE", requires = "output", value_parser = part_size)]
    part_size: Option<NonZeroU64>,
    /// Leave out what the destination already has: an earlier archive, its list, or everything
    /// pushed before a time such as `2026-12-01`, `2026-12-01T17:00:00Z` or `48h`.
    #[arg(long, value_name = "LAST")]
    since: Option<PathBuf>,
    /// Also write the content list to this file, for the next `--since`.
    #[arg(long, value_name = "LIST", conflicts_with = "dry_run")]
    list: Option<PathBuf>,
    /// Sign the content list with this private key in PEM: P-256 or Ed25519.
    #[arg(long, value_name = "KEY")]
    sign: Option<PathBuf>,
    /// Show what the archive would contain and its size, and write nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command. Fails if the archive lacks a tag.
pub(crate) fn run(arguments: &ExportArguments) -> ExitCode {
    let Some((config, _logs)) = output::begin_to_print(&arguments.control.config) else {
        return ExitCode::FAILURE;
    };
    let mut upstreams = config.extensions.sync.iter().flat_map(|sync| &sync.registries);
    if upstreams.any(|upstream| upstream.client_credentials) {
        output::print_stderr(
            "the repositories of upstreams with `clientCredentials` are never exported: an archive cannot keep them private",
        );
    }
    let finished = options(arguments).and_then(|options| {
        with_archive_access(&config, async |access, progress| {
            Ok(zot_archive::export(&access, options, progress).await?)
        })
    });
    let is_complete = finished.as_ref().is_ok_and(|finished| finished.lost_tags.is_empty());
    let draw = |finished: &FinishedExport| draw(finished, arguments.dry_run);
    match finished {
        // Standard output has the archive.
        Ok(finished) if arguments.output.is_none() && !arguments.dry_run => {
            output::print_stderr(draw(&finished).trim_end());
            if is_complete { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        finished => print(
            arguments.control.json,
            finished.and_then(|finished| Ok(vec![serde_json::to_value(finished)?])),
            |finished: Vec<FinishedExport>| finished.iter().map(draw).collect(),
            |_| is_complete,
        ),
    }
}

fn options(arguments: &ExportArguments) -> anyhow::Result<ExportOptions> {
    let ExportArguments { control, images, output, part_size, since, list, sign, dry_run } =
        arguments;
    let destination = match output {
        Some(path) => ArchiveDestination::New { path: path.clone(), part_bytes: *part_size },
        None => {
            ensure!(
                *dry_run || !io::stdout().is_terminal(),
                "standard output is a terminal: add `--output images.tar`, or `> images.tar`"
            );
            ensure!(
                *dry_run || !control.json,
                "`--json` needs `--output`, because the archive goes to standard output"
            );
            let open = io::stdout().as_fd().try_clone_to_owned().context("open standard output")?;
            ArchiveDestination::Open(File::from(open))
        }
    };
    ensure!(list.is_none() || list != output, "`--list` and `--output` need different files");
    Ok(ExportOptions {
        images: images.clone(),
        since: since.as_deref().map(earlier_export).transpose()?,
        key: sign.as_deref().map(ListSigningKey::read).transpose()?,
        destination,
        list: list.as_deref().map(ListDestination::new).transpose()?,
        is_dry_run: *dry_run,
    })
}

fn earlier_export(last: &Path) -> anyhow::Result<EarlierExport> {
    let text = last.to_string_lossy();
    let time = tags::time(&text).or_else(|_| tags::time(&format!("{text}T00:00:00Z")));
    match time.ok().filter(|_| !last.exists()) {
        Some(time) if time > SystemTime::now() => {
            bail!("`--since {text}` is in the future, so the archive would leave out everything")
        }
        Some(time) => Ok(EarlierExport::Time(time)),
        None => {
            let list = ArchiveReader::list_in(last).context(
                "`--since` needs a complete archive, its list, or a time like `2026-12-01` or `48h`",
            )?;
            Ok(EarlierExport::List(Box::new(list)))
        }
    }
}

/// Parses a size. Unlike one in the configuration, it may have decimals, as the 4.7 GB of a DVD do.
fn part_size(text: &str) -> Result<NonZeroU64, &'static str> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit));
    let bytes = number.trim().parse::<f64>().ok().zip(unit);
    bytes
        .and_then(|(number, (_, unit))| NonZeroU64::new((number * *unit as f64).round() as u64))
        .ok_or("expected a size with a unit, like `700MiB` or `4.7GB`")
}

fn draw(finished: &FinishedExport, is_dry_run: bool) -> String {
    let FinishedExport { repositories, unchanged_tags, sparse_indexes, files, .. } = finished;
    let mut text = format!(
        "{} {} and {} of {}: {}\n",
        if is_dry_run { "would export" } else { "exported" },
        count(finished.tags, "tag"),
        count(finished.referrers, "referrer"),
        count(*repositories, "repository"),
        size(finished.bytes),
    );
    if let [first, .., last] = files.as_slice() {
        text += &format!("{} parts, from {first} to {last}\n", files.len());
    }
    if finished.pinned_images > 0 {
        let images = count(finished.pinned_images, "image");
        text += &format!("and {images} by digest, which the destination keeps without a tag\n");
    }
    if *unchanged_tags > 0 {
        text += &format!(
            "left out {} that the destination already has\n",
            count(*unchanged_tags, "tag")
        );
    }
    if *sparse_indexes > 0 {
        let images = count(*sparse_indexes, "image");
        text += &format!(
            "the registry stores only some platforms of {images}; the archive has those\n"
        );
    }
    text += &lines(&finished.left_out, |it| format!("left out {}: {}", it.content, it.reason));
    for tag in &finished.lost_tags {
        text += &format!("could not export {tag}: its manifest was just deleted, or is lost\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_needs_a_unit_and_may_have_decimals() {
        let bytes = |text| part_size(text).ok().map(NonZeroU64::get);
        assert_eq!(bytes("4.7GB"), Some(4_700_000_000));
        assert_eq!(bytes("700 mib"), Some(700 << 20));
        assert_eq!(["700", "0MB", "-1MB", "MB", "4G"].map(bytes), [None; 5]);
    }
}
