//! `zot export`: reads the chosen manifests (`selection`, `repository`), leaves out what the other
//! side has (`plan`), and writes the archive (`layout`, `write`).

mod layout;
mod plan;
mod repository;
mod selection;
mod write;

use std::{
    collections::HashSet,
    fs::File,
    io::Write as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::{Deserialize, Serialize};
use zot_oci::ManifestReference;

use self::{
    plan::{DeliveredRepositories, ExportPlan},
    repository::ExportedRepository,
    write::ArchiveEntries,
};
use crate::{
    ArchiveDestination, ArchiveError, ArchiveList, ArchiveProgress, ListSigningKey, RegistryAccess,
    Result,
    access::CALLS_AT_A_TIME,
    destination,
    error::quoted,
    list::{ExportTime, LAYOUT_NAMES, LIST_NAME, ListedFile, SIGNATURE_NAME, VERSION, blob_name},
    tar_entry::bytes_to_end,
};
pub use selection::ImageSelection;

/// The repositories that are read at a time.
const REPOSITORIES_AT_A_TIME: usize = 4;

/// The choices of an export.
#[derive(Debug)]
pub struct ExportOptions {
    /// The images; all of them if this is empty.
    pub images: Vec<ImageSelection>,
    /// The state of the other side.
    pub since: Option<EarlierExport>,
    /// The key that signs the list.
    pub key: Option<ListSigningKey>,
    /// The place of the archive.
    pub destination: ArchiveDestination,
    /// The place of a copy of the list.
    pub list: Option<ListDestination>,
    /// Whether nothing is written, and the result says what would be.
    pub is_dry_run: bool,
}

/// The state of the other side, on which an export builds.
#[derive(Debug)]
pub enum EarlierExport {
    /// It has imported the archive with this list, and those before.
    List(Box<ArchiveList>),
    /// It has the images that were pushed before this time.
    Time(SystemTime),
}

/// The result of an export.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishedExport {
    /// When it began, in RFC 3339.
    pub created: String,
    /// The repositories with content in the archive.
    pub repositories: usize,
    /// The tags in it.
    pub tags: usize,
    /// The images in it that the other side keeps without a tag.
    pub pinned_images: usize,
    /// The signatures, SBOMs and other referrers in it.
    pub referrers: usize,
    /// The chosen tags that it leaves out, because the other side has them.
    pub unchanged_tags: usize,
    /// The indexes with platforms that the registry does not store.
    pub sparse_indexes: usize,
    /// The tags that it lacks, because their manifests were deleted meanwhile or are lost.
    pub lost_tags: Vec<String>,
    /// All other content of the chosen images that it lacks.
    pub left_out: Vec<LeftOutContent>,
    /// The size of the archive.
    pub bytes: u64,
    /// The new files.
    pub files: Vec<String>,
}

/// An untagged image, or a part of an image, that an archive lacks.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LeftOutContent {
    /// The repository and the digest.
    pub content: String,
    /// The reason.
    pub reason: String,
}

/// The file for a copy of the list. It is replaced only after the archive is complete.
#[derive(Debug)]
pub struct ListDestination {
    path: PathBuf,
    file: File,
}

impl ListDestination {
    /// Prepares the file, so that an export does not fail at its end.
    ///
    /// # Errors
    /// The file cannot be written, or exists and is no list.
    pub fn new(path: &Path) -> Result<Self> {
        if path.exists() && !crate::reader::is_list(path) {
            return Err(ArchiveError::Refused(format!(
                "{} exists and is not an export list; choose another name for `--list`",
                quoted(path)
            )));
        }
        Ok(Self { path: path.to_owned(), file: destination::create(path)? })
    }

    fn write(&mut self, list: &[u8]) -> Result<()> {
        let written = self.file.write_all(list).and_then(|()| self.file.sync_all());
        written.map_err(ArchiveError::file("write", &self.path))
    }
}

impl Drop for ListDestination {
    fn drop(&mut self) {
        destination::discard(&self.path);
    }
}

/// Writes an archive.
///
/// # Errors
/// An image does not exist or is damaged, the registry fails, or the archive cannot be written. No
/// new file stays then.
pub async fn export(
    access: &RegistryAccess,
    options: ExportOptions,
    progress: ArchiveProgress<'_>,
) -> Result<FinishedExport> {
    let ExportOptions { images, since, key, destination, list: mut copy, is_dry_run } = options;
    let created = ExportTime::from(SystemTime::now());
    destination.check_is_free()?;
    let repositories = read_repositories(access, &images, progress).await?;
    let (since, delivered) = match since {
        None => (None, DeliveredRepositories::new()),
        Some(EarlierExport::List(list)) => (Some(list.created), list.delivered),
        Some(EarlierExport::Time(time)) => {
            (Some(time.into()), plan::delivered_until(&repositories, time.into()))
        }
    };
    let plan = ExportPlan::new(&repositories, &delivered, since);
    let layout = layout::files(&plan, &layout::foreign_images(access, &plan).await?);
    let list = ArchiveList {
        version: VERSION,
        created,
        since,
        layout: layout.each_ref().map(|file| ListedFile::of(file)),
        manifests: plan.manifests.iter().map(|(listed, _)| listed.clone()).collect(),
        blobs: measure(access, &plan, progress).await?,
        base: plan.base.clone(),
        delivered: plan::delivered_after(&repositories, delivered),
    };
    let text = Bytes::from(list.to_bytes()?);
    let mut files = vec![(LIST_NAME.to_owned(), text.clone())];
    if let Some(key) = key {
        files.push((SIGNATURE_NAME.to_owned(), key.sign(&text)?.into()));
    }
    let first = files.iter().map(|(name, bytes)| (name.clone(), bytes.len() as u64));
    let bytes = bytes_to_end(first.chain(list.entries()));
    let finished = finished(&repositories, &plan, created, (bytes, &destination.paths(bytes)?));
    if is_dry_run {
        return Ok(finished);
    }
    files.extend(LAYOUT_NAMES.map(str::to_owned).into_iter().zip(layout.map(Bytes::from)));
    let mut seen = HashSet::new();
    let manifests = plan.manifests.iter().filter(|(listed, _)| seen.insert(listed.digest));
    files.extend(manifests.map(|(listed, found)| (blob_name(&listed.digest), found.bytes.clone())));
    let blobs = list.blobs.into_iter().zip(plan.blobs.iter().map(|(_, name)| *name)).collect();
    copy.iter_mut().try_for_each(|copy| copy.write(&text))?;
    let entries = ArchiveEntries { created, files, blobs, bytes };
    write::write(access, entries, destination.begin(bytes)?, progress).await?;
    copy.iter().try_for_each(|copy| destination::publish(&copy.path))?;
    Ok(finished)
}

async fn read_repositories(
    access: &RegistryAccess,
    images: &[ImageSelection],
    progress: ArchiveProgress<'_>,
) -> Result<Vec<ExportedRepository>> {
    let chosen = selection::choose(access, images).await?;
    let (all, mut done) = (chosen.len() as u64, 0);
    stream::iter(chosen)
        .map(|(name, chosen)| ExportedRepository::read(access, name, chosen))
        .buffered(REPOSITORIES_AT_A_TIME)
        .inspect(|_| {
            done += 1;
            progress("reading repositories", done, all);
        })
        .try_collect()
        .await
}

/// Asks for the size of each blob. Manifests of other registries may state wrong ones.
async fn measure(
    access: &RegistryAccess,
    plan: &ExportPlan<'_>,
    progress: ArchiveProgress<'_>,
) -> Result<Vec<ListedFile>> {
    let (all, mut done) = (plan.blobs.len() as u64, 0);
    let measuring = stream::iter(plan.blobs.iter().copied()).map(|(digest, name)| async move {
        match access.blob_size(name, &digest).await {
            Ok(Some(size)) => Ok(ListedFile { digest, size }),
            Ok(None) => Err(ArchiveError::Refused(format!(
                "the blob {digest} of {name} is damaged or lost; `zot scrub` names its images: push them again"
            ))),
            Err(error) => Err(ArchiveError::registry(format!("find {digest} in {name}"), error)),
        }
    });
    let measuring = measuring.buffered(CALLS_AT_A_TIME).inspect(|_| {
        done += 1;
        progress("measuring blobs", done, all);
    });
    measuring.try_collect().await
}

fn finished(
    repositories: &[ExportedRepository],
    plan: &ExportPlan<'_>,
    created: ExportTime,
    (bytes, files): (u64, &[PathBuf]),
) -> FinishedExport {
    let listed = || plan.manifests.iter().map(|(listed, _)| listed);
    let tags = listed().map(|listed| listed.tags.len()).sum();
    let images = repositories.iter().flat_map(|repository| &repository.images);
    let chosen = images.filter(|(name, _)| matches!(name, ManifestReference::Tag(_))).count();
    let lost = repositories.iter().flat_map(|repository| {
        repository.lost.iter().map(|tag| format!("{}:{tag}", repository.name))
    });
    FinishedExport {
        created: created.to_string(),
        repositories: listed().map(|listed| &listed.repository).collect::<HashSet<_>>().len(),
        tags,
        pinned_images: listed().filter(|listed| listed.pinned).count(),
        referrers: plan.manifests.iter().filter(|(_, found)| found.needs.subject.is_some()).count(),
        unchanged_tags: chosen - tags,
        sparse_indexes: repositories.iter().map(ExportedRepository::sparse_indexes).sum(),
        lost_tags: lost.collect(),
        left_out: repositories.iter().flat_map(|it| it.left_out.iter().cloned()).collect(),
        bytes,
        files: files.iter().map(|path| path.display().to_string()).collect(),
    }
}
