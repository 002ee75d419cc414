//! The data that the web UI shows, without references into the index.

use std::sync::Arc;

use zot_contract::PastTag;
use zot_oci::{Digest, RepositoryName};
use zot_trust::ImageSignature;

use super::NameGroups;
use crate::{artifact_kind::ArtifactKind, find::UsedDigests, scans::SeverityCounts};

/// A part of a list, with the number of all entries.
#[derive(Debug, Clone)]
pub struct PagedList<T> {
    /// The number of all entries.
    pub total: usize,
    /// The entries of this part.
    pub entries: Vec<T>,
}

impl<T> Default for PagedList<T> {
    fn default() -> Self {
        Self { total: 0, entries: Vec::new() }
    }
}

/// A repository.
#[derive(Debug, Clone)]
pub struct RepositoryView {
    /// Its name.
    pub name: RepositoryName,
    /// The description of its main image; empty if there is none.
    pub description: String,
    /// The address of its source code, as an image states it; empty if none does.
    pub source: String,
    /// The address of its documentation; empty if there is none.
    pub documentation: String,
    /// The size of its images, in bytes.
    pub size: u64,
    /// The number of its tags.
    pub tags: usize,
    /// When it changed last, in milliseconds since the Unix epoch.
    pub updated_unix_ms: i64,
    /// How often its images were pulled.
    pub pulls: u64,
    /// The number of users who starred it.
    pub stars: u32,
    /// Whether the reader starred it.
    pub is_starred: bool,
    /// Whether the reader bookmarked it.
    pub is_bookmarked: bool,
    /// The platforms of its images.
    pub platforms: Vec<String>,
    /// The signatures of its main image.
    pub signatures: Arc<[ImageSignature]>,
    /// The kind of its main image.
    pub kind: ArtifactKind,
    /// The tag of its main image: `latest`, else the highest version, else the newest.
    pub main: Option<String>,
}

/// An image with its tags. Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone)]
pub struct ImageView {
    /// Its repository.
    pub repository: RepositoryName,
    /// Its tag; empty if it has none.
    pub tag: String,
    /// All tags that point to it and were found, the most usual one first.
    pub tags: Vec<String>,
    /// Its digest.
    pub digest: Digest,
    /// The kind of artifact.
    pub kind: ArtifactKind,
    /// Its size for all platforms, in bytes.
    pub size: u64,
    /// Its platforms.
    pub platforms: Vec<String>,
    /// When it was built; zero if unknown.
    pub built_unix_ms: i64,
    /// When the tag was pointed to it; zero if unknown.
    pub pushed_unix_ms: i64,
    /// The user who did it; empty if unknown.
    pub pushed_by: String,
    /// How often it was pulled.
    pub pulls: u64,
    /// Its signatures.
    pub signatures: Arc<[ImageSignature]>,
    /// The numbers of its known vulnerabilities; nothing if it was not scanned.
    pub vulnerabilities: Option<SeverityCounts>,
    /// The tags that the reader may delete.
    pub deletable: Vec<String>,
    /// The last tag of an image that has none any more, as far as that is known.
    pub was: Option<PastTag>,
    /// The verdict of the pull policies. The index does not know it: the gateway fills it in.
    pub verdict: PullVerdict,
    /// The number of workloads that use it, unless that could not be read. The gateway fills it in.
    pub workloads: Option<u64>,
}

/// The verdict of the pull policies on an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PullVerdict {
    /// No policy refuses it.
    Allowed,
    /// There are policies, but they could not be evaluated.
    Unknown,
    /// A policy refuses it on all platforms, for this reason.
    Blocked(String),
}

/// The home page.
#[derive(Debug, Clone, Default)]
pub struct HomeView {
    /// The repositories that changed last.
    pub recent: Vec<RepositoryView>,
    /// The repositories that are pulled most.
    pub popular: Vec<RepositoryView>,
    /// The repositories that the reader starred or bookmarked.
    pub own: Vec<RepositoryView>,
    /// All repositories by the first part of their names.
    pub names: NameGroups,
}

/// A repository with some of its images.
#[derive(Debug, Clone)]
pub struct RepositoryTags {
    /// The repository.
    pub repository: RepositoryView,
    /// The images that were found.
    pub images: PagedList<ImageView>,
    /// The number of found images with a tag for a release.
    pub releases: usize,
    /// The number of the others.
    pub builds: usize,
    /// The manifest of the repository's main tag, which need not be among `images`.
    pub main_digest: Option<Digest>,
    /// The manifest that may have a description in Markdown.
    pub readme: Option<Digest>,
}

/// The order of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum BrowseOrder {
    /// The best matches first; for the tags of a repository, the releases by version.
    #[default]
    Relevance,
    /// By name.
    Name,
    /// The newest first.
    Updated,
    /// Those that are pulled most first.
    Pulls,
    /// Those with the most stars first.
    Stars,
}

/// The images of a repository that a user wants to see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TagGroup {
    /// All of them.
    #[default]
    All,
    /// Those with a tag for a release.
    Releases,
    /// The others: builds of branches and commits.
    Builds,
}

/// A search for repositories or images.
#[derive(Debug, Clone, Default)]
pub struct BrowseQuery {
    /// A part of a name; a tag after a colon; a digest, label, commit or vulnerability.
    pub text: String,
    /// The beginning of the names, in whole parts; any if empty.
    pub within: String,
    /// The operating system; any if empty.
    pub os: String,
    /// The architecture; any if empty.
    pub arch: String,
    /// Whether it must have a signature that is trusted.
    pub is_signed: bool,
    /// The images in use, if it must be one of them.
    pub in_use: Option<Arc<UsedDigests>>,
    /// The wanted images of a repository.
    pub group: TagGroup,
    /// The order.
    pub sorting: BrowseOrder,
    /// The number of entries before the wanted ones.
    pub offset: usize,
    /// The maximum number of entries.
    pub limit: usize,
}

/// The entries that a search found.
#[derive(Debug, Clone)]
pub enum BrowseResults {
    /// Repositories.
    Repositories(PagedList<RepositoryView>),
    /// Images.
    Images(PagedList<ImageView>),
}

/// A page to which a search leads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SearchTarget {
    /// That of a repository.
    Repository(String),
    /// That of an image, by its repository and tag.
    Image(String, String),
}

/// The result of a search.
#[derive(Debug, Clone)]
pub struct SearchOutcome {
    /// The entries that it found.
    pub results: BrowseResults,
    /// The page of the only hit, or of the image or repository that the user named in full.
    pub target: Option<SearchTarget>,
}
