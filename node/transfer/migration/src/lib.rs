//! `zot migrate --from`: copies the images of any registry over HTTP, and compares every tag and
//! digest at the end.
//!
//! It keeps no state. A copy skips what the destination has, and tags are written as a user whose name
//! has the source's host, so a later pass knows which ones it may move.
//!
//! `repository.rs` decides about each tag, `image.rs` is the source and destination of
//! `copy_graph`, and `comparison.rs` is the final comparison.

mod comparison;
mod image;
mod repository;
mod selection;

use std::{collections::BTreeSet, path::Path, sync::atomic::AtomicU64};

use futures::{StreamExt as _, stream};
use zot_archive::{ArchiveProgress, RegistryAccess};
use zot_config::extensions::SyncRegistry;
use zot_graph::{FindingKind, MigrationReport};
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_registry_client::{InvalidRegistry, PeerError, SourceClient};

use image::MigrationEnds;
use repository::{RepositoryMigration, RepositorySelection};
pub use selection::{InvalidDigestList, MigrationSelection};

/// Repositories that are copied at a time.
const REPOSITORIES_AT_A_TIME: usize = 2;

/// The reason why a migration could not begin.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// The URL or the certificates cannot be used.
    #[error("cannot use the source registry")]
    Client(#[from] InvalidRegistry),
    /// The source refuses its catalog, or it is empty.
    #[error(
        "{0} lists no repositories: check the entry `{0}` in the file of `--credentials`, whose account may have to be an administrator, or name them with `--repository`"
    )]
    NoCatalog(String),
    /// The source does not respond.
    #[error("cannot list the repositories of {0}")]
    Catalog(String, #[source] PeerError),
}

/// The source of a migration.
#[derive(Debug, Clone, Copy)]
pub struct MigrationSource<'a> {
    /// Its URL, and how to connect.
    pub registry: &'a SyncRegistry,
    /// A file with accounts, in the format of `extensions.sync.credentialsFile`.
    pub credentials: Option<&'a Path>,
    /// The images.
    pub selection: &'a MigrationSelection,
}

/// Copies the selected images, and compares both registries. A dry run only reads.
///
/// # Errors
/// The repositories cannot be listed. All other failures are findings of the report.
#[boxed]
pub async fn migrate(
    source: MigrationSource<'_>,
    destination: &RegistryAccess,
    is_dry_run: bool,
    progress: ArchiveProgress<'_>,
) -> Result<MigrationReport, MigrationError> {
    let client = SourceClient::new(source.registry, source.credentials)?;
    let mut report =
        MigrationReport { sources: vec![client.host().to_owned()], ..Default::default() };
    progress("listing the repositories", 0, 0);
    let listed = list_repositories(&client, source.selection, &mut report).await?;
    let names: BTreeSet<&RepositoryName> =
        listed.iter().chain(source.selection.digests.keys()).collect();
    let ends = MigrationEnds::new(client, destination, is_dry_run);
    let done = AtomicU64::new(0);
    let mut copies = Vec::new();
    let all = names.len() as u64;
    for name in names {
        let digests = source.selection.digests.get(name).cloned().unwrap_or_default();
        let reason = match listed.contains(name) {
            true if source.selection.repositories.is_empty() => RepositorySelection::InCatalog,
            true => RepositorySelection::Named,
            false => RepositorySelection::OnlyDigests,
        };
        let repository = RepositoryMigration::new(&ends, name, reason, digests);
        copies.push(repository.copy(progress, &done, all));
    }
    let copied: Vec<_> =
        stream::iter(copies).buffer_unordered(REPOSITORIES_AT_A_TIME).collect().await;
    for (done, (repository, found)) in copied.into_iter().enumerate() {
        report.merge(found);
        if !is_dry_run {
            progress("comparing all tags and digests", done as u64, all);
            comparison::compare(&repository, &mut report).await;
        }
    }
    Ok(report)
}

/// Returns the repositories whose tags are copied.
async fn list_repositories(
    client: &SourceClient,
    selection: &MigrationSelection,
    report: &mut MigrationReport,
) -> Result<BTreeSet<RepositoryName>, MigrationError> {
    if !selection.repositories.is_empty() {
        return Ok(selection.repositories.clone());
    }
    let host = client.host().to_owned();
    let listed = match client.repositories().await {
        Ok(listed) if !listed.is_empty() => listed,
        Ok(_) | Err(PeerError::Absent | PeerError::Denied(_)) => {
            return Err(MigrationError::NoCatalog(host));
        }
        Err(error) => return Err(MigrationError::Catalog(host, error)),
    };
    let mut names = BTreeSet::new();
    for name in listed {
        match name.parse::<RepositoryName>() {
            Ok(name) => names.extend([name]),
            Err(error) => report.note(FindingKind::InvalidName, name, error),
        }
    }
    Ok(names)
}
