//! `zot migrate`: adopts Distribution's storage or copies another registry, and compares the result.

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use zot_admin::{AdminOperation, ReleaseRequest, ReleaseSubject};
use zot_config::{
    Config, Secret,
    extensions::{CredentialHelper, SyncRegistry},
};
use zot_graph::{FindingKind, MigrationReport};
use zot_migration::{MigrationSelection, MigrationSource};
use zot_node::admin::{ReleasedContent, create_stores, survey_distribution};
use zot_oci::RepositoryName;
use zot_process::output;
use zot_runtime::telemetry::LogGuard;

use super::{
    ControlArguments, audit, import::lines, print, registry::with_archive_access, run_request,
    watch,
};
use crate::readable::{count, size};

/// The arguments of the command.
#[derive(Debug, Args)]
pub(crate) struct MigrateArguments {
    #[command(flatten)]
    control: ControlArguments,
    /// Report what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// End a protection of adopted content, for good.
    #[arg(long, value_name = "WHAT", conflicts_with = "from")]
    release: Option<ReleasedProtection>,
    /// With `--release storage`, also delete content that could not be adopted.
    #[arg(long, requires = "release")]
    force: bool,
    /// With `--release storage`, confirm that Distribution has stopped, although it has written in the last hour.
    #[arg(long, requires = "release")]
    source_stopped: bool,
    /// Copy from the registry at this URL, instead of adopting Distribution's storage.
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    /// Copy this repository instead of all in the catalog; may be repeated.
    #[arg(long, value_name = "NAME", requires = "from")]
    repository: Vec<RepositoryName>,
    /// Also copy the images in this file, one `REPOSITORY@DIGEST` a line, and keep them without a tag.
    #[arg(long, value_name = "LIST", requires = "from")]
    digests: Option<PathBuf>,
    /// A file with the account at the source: `{"HOST": {"username": …, "password": …}}`.
    #[arg(long, value_name = "ACCOUNTS", requires = "from")]
    credentials: Option<PathBuf>,
    /// Log in to the source with the cloud credentials of the environment.
    #[arg(long, value_name = "CLOUD", requires = "from", conflicts_with = "credentials")]
    credential_helper: Option<SourceCloud>,
    /// A directory with the source's CA certificate and a client certificate, as for `certDir`.
    #[arg(long, value_name = "DIRECTORY", requires = "from")]
    cert_dir: Option<PathBuf>,
    /// Send the credentials to a token service on this host too; may be repeated.
    #[arg(long, value_name = "HOST", requires = "from")]
    trusted_token_host: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ReleasedProtection {
    /// Delete Distribution's files, except the blobs in use. There is no way back afterwards.
    Storage,
    /// Let garbage collection and retention remove adopted images that have no tag.
    Untagged,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum SourceCloud {
    /// Amazon ECR.
    Ecr,
    /// Google Artifact Registry.
    Gcp,
}

/// The result of a migration, as `--json` prints it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct FinishedMigration {
    dry_run: bool,
    /// Whether nothing failed, and the comparison found no difference.
    complete: bool,
    #[serde(flatten)]
    report: MigrationReport,
    /// The equivalent configuration, if the file is Distribution's.
    configuration: Option<Value>,
}

/// Runs the command. Fails if an image could not be migrated, or differs.
pub(crate) fn run(arguments: &MigrateArguments) -> ExitCode {
    let MigrateArguments { control, dry_run, .. } = arguments;
    if let Some(protection) = arguments.release {
        return release(arguments, protection);
    }
    let Some((config, logs)) = output::begin_to_print(&control.config) else {
        return ExitCode::FAILURE;
    };
    let report = match &arguments.from {
        Some(url) => copy(arguments, url, &config, logs.as_ref()),
        None => adopt(&config, *dry_run, logs.as_ref()),
    };
    let complete = report.as_ref().is_ok_and(MigrationReport::is_complete);
    let finished = report.and_then(|mut report| {
        report.findings.sort_unstable();
        let configuration = equivalent_configuration(&control.config)?;
        let finished = FinishedMigration { dry_run: *dry_run, complete, report, configuration };
        Ok(vec![serde_json::to_value(finished)?])
    });
    print(
        control.json,
        finished,
        |all: Vec<FinishedMigration>| all.iter().map(draw).collect(),
        |_| complete,
    )
}

fn equivalent_configuration(path: &Path) -> anyhow::Result<Option<Value>> {
    Ok(zot_config::distribution::translate_file(path)?.map(|translated| translated.printable))
}

fn adopt(
    config: &Config,
    is_dry_run: bool,
    logs: Option<&LogGuard>,
) -> anyhow::Result<MigrationReport> {
    if is_dry_run {
        return Ok(watch(async |take| survey_distribution(config, take).await, drop)??);
    }
    // With `distributionRoot`, the store may be new.
    if config.cluster.is_none()
        && config.storage.stores().any(|(_, it)| it.distribution_root.is_some())
    {
        create_stores(config)?;
    }
    let mut report = MigrationReport::default();
    for part in run_request(config, &AdminOperation::Migrate, logs)? {
        report.merge(serde_json::from_value(part)?);
    }
    Ok(report)
}

fn copy(
    arguments: &MigrateArguments,
    url: &str,
    config: &Config,
    logs: Option<&LogGuard>,
) -> anyhow::Result<MigrationReport> {
    let repositories = arguments.repository.iter().cloned().collect();
    let mut selection = MigrationSelection { repositories, ..MigrationSelection::default() };
    let host = url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/');
    anyhow::ensure!(
        !host.contains(['/', '@']),
        "`--from` takes the address that `docker pull` uses, without a path (for Nexus and Artifactory, the repository's connector port or subdomain): use `--repository` for names, and `--credentials` for an account"
    );
    if let Some(path) = &arguments.digests {
        let context = || format!("read `{}`", path.display());
        let list = fs::read_to_string(path).with_context(context)?;
        selection.add_digests(&list, host).with_context(context)?;
    }
    if let Some(path) = &arguments.credentials {
        fs::File::open(path).with_context(|| format!("read `{}`", path.display()))?;
    }
    let registry = SyncRegistry {
        urls: vec![Secret::new(url)],
        cert_dir: arguments.cert_dir.clone(),
        trusted_token_hosts: arguments.trusted_token_host.clone(),
        credential_helper: arguments.credential_helper.map(|cloud| match cloud {
            SourceCloud::Ecr => CredentialHelper::Ecr,
            SourceCloud::Gcp => CredentialHelper::Gcp,
        }),
        ..SyncRegistry::default()
    };
    if config.cluster.is_none() {
        for root in create_stores(config)? {
            output::print_stderr(format!("created the directory `{}`", root.display()));
        }
    }
    let _audit = logs.map(|logs| audit(config, logs)).transpose()?;
    let credentials = arguments.credentials.as_deref();
    let source = MigrationSource { registry: &registry, credentials, selection: &selection };
    with_archive_access(config, async |access, progress| {
        Ok(zot_migration::migrate(source, &access, arguments.dry_run, progress).await?)
    })
}

fn release(arguments: &MigrateArguments, protection: ReleasedProtection) -> ExitCode {
    let subject = match protection {
        ReleasedProtection::Storage => ReleaseSubject::Storage,
        ReleasedProtection::Untagged => ReleaseSubject::Untagged,
    };
    let request = ReleaseRequest {
        subject,
        is_dry_run: arguments.dry_run,
        is_forced: arguments.force,
        is_source_stopped: arguments.source_stopped,
    };
    let Some((config, logs)) = output::begin_to_print(&arguments.control.config) else {
        return ExitCode::FAILURE;
    };
    let released = run_request(&config, &AdminOperation::ReleaseAdopted(request), logs.as_ref());
    let draw = |all: Vec<ReleasedContent>| {
        all.iter().map(|released| draw_release(request, released)).collect()
    };
    print(arguments.control.json, released, draw, |_| true)
}

fn counted(number: u64, thing: &str) -> String {
    count(number as usize, thing)
}

fn draw_release(request: ReleaseRequest, released: &ReleasedContent) -> String {
    let verb = if request.is_dry_run { "would release" } else { "released" };
    match request.subject {
        ReleaseSubject::Untagged => format!(
            "{verb} {}: garbage collection and retention treat them like pushed ones, and remove untagged ones unless `deleteUntagged` is off, as it is with Distribution's `config.yml`\n",
            counted(released.manifests, "manifest")
        ),
        ReleaseSubject::Storage => format!(
            "{verb} Distribution's storage: {} with {} freed, {} with {} in use\n",
            counted(released.freed_blobs, "blob"),
            size(released.freed_bytes),
            counted(released.kept_blobs, "blob"),
            size(released.kept_bytes),
        ),
    }
}

fn draw(
    FinishedMigration { dry_run, complete, report, configuration }: &FinishedMigration,
) -> String {
    let mut text = format!(
        "{} has {}, {} and {}\n{} {}, {} and {} with {}\n",
        report.sources.join(" and "),
        counted(report.repositories, "repository"),
        counted(report.tags, "tag"),
        counted(report.untagged_manifests, "untagged manifest"),
        if *dry_run { "would add" } else { "added" },
        counted(report.added_tags, "tag"),
        counted(report.added_manifests, "manifest"),
        counted(report.added_blobs, "blob"),
        size(report.added_bytes),
    );
    if report.deleted > 0 {
        text +=
            &format!("deleted {} tags and manifests that the source has deleted\n", report.deleted);
    }
    for same in report.findings.chunk_by(|one, other| one.kind == other.kind) {
        text += &lines(same, |it| format!("{}: {}: {}", it.kind, it.name, it.detail));
    }
    if !dry_run {
        text += &format!(
            "comparison: {} and {} are equal, {} different, {} failed\n",
            counted(report.equal_tags, "tag"),
            counted(report.equal_manifests, "digest"),
            report.count(&[FindingKind::Different]),
            report.count(&[FindingKind::Failed]),
        );
    }
    if !complete {
        text += "the migration is incomplete; another run continues it\n";
    }
    if let Some(configuration) = configuration {
        text += &format!(
            "\nthe equivalent zot configuration, without its secrets:\n{configuration:#}\n"
        );
    }
    text
}
