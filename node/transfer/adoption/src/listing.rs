//! Reads the links of one repository: the tags, manifests and blobs that Distribution serves.

use std::collections::{BTreeMap, HashMap, HashSet};

use parking_lot::Mutex;
use zot_graph::{FindingKind, MigrationReport};
use zot_oci::{Digest, DigestAlgorithm, RepositoryName, Tag};
use zot_ports::{
    Result,
    distribution::{
        DistributionTree, REPOSITORIES, SHA256_LINK_BYTES, TreeFile, digest_of_link_path,
        fingerprint, parse_link,
    },
};

use super::notes::AdoptedContent;

/// Links read at a time.
const LINKS_AT_A_TIME: usize = 1000;

/// More bytes than any valid link has.
const LINK_BYTES_MAX: u64 = 256;

/// The content of a link, and the time of the push that wrote it.
#[derive(Debug, Clone, Copy)]
pub(super) struct TreeLink {
    pub(super) target: Digest,
    pub(super) modified_unix_ms: u64,
}

/// The tags and manifests of a repository in the tree.
#[derive(Debug, Default)]
pub(super) struct TreeRepository {
    pub(super) manifests: BTreeMap<Digest, TreeLink>,
    /// Only those whose manifest the repository has.
    pub(super) tags: BTreeMap<Tag, TreeLink>,
    /// Present if a tag has needed them.
    pub(super) layers: Option<LayerLinks>,
}

/// The blobs of a repository in the tree.
#[derive(Debug, Default)]
pub(super) struct LayerLinks {
    linked: HashSet<u128>,
    /// Those whose bytes are stored under another digest.
    aliases: HashMap<Digest, Digest>,
    counted: Mutex<HashSet<u128>>,
}

/// Reads the links below one directory, and reports those that cannot be used.
struct LinkReader<'a> {
    tree: &'a dyn DistributionTree,
    directory: String,
    report: &'a mut MigrationReport,
}

impl LinkReader<'_> {
    async fn list(&mut self) -> Result<Vec<TreeFile>> {
        let mut files = self.tree.list(&self.directory, "").await?;
        for file in files.iter().filter(|file| !file.is_regular) {
            self.note(
                FindingKind::Damaged,
                file,
                "it is not a regular file; symbolic links are not followed",
            );
        }
        files.retain(|file| file.is_regular);
        Ok(files)
    }

    fn note(&mut self, kind: FindingKind, file: &TreeFile, detail: &str) {
        self.report.note(kind, format_args!("{}/{}", self.directory, file.path), detail);
    }

    /// Reads links, each of which comes with its name.
    async fn read<T: Send>(&mut self, mut links: Vec<(T, TreeFile)>) -> Result<Vec<(T, TreeLink)>> {
        let mut read = Vec::with_capacity(links.len());
        while !links.is_empty() {
            let some = links.split_off(links.len().saturating_sub(LINKS_AT_A_TIME));
            let paths: Vec<String> =
                some.iter().map(|(_, file)| format!("{}/{}", self.directory, file.path)).collect();
            let contents = self.tree.read(paths, LINK_BYTES_MAX).await?;
            for ((name, file), content) in some.into_iter().zip(contents) {
                // The running registry has deleted it since the listing.
                let Some(content) = content else { continue };
                let modified_unix_ms = file.modified_unix_ms;
                match parse_link(&content) {
                    Some(target) => read.push((name, TreeLink { target, modified_unix_ms })),
                    None => self.note(FindingKind::Damaged, &file, "the link contains no digest"),
                }
            }
        }
        Ok(read)
    }
}

/// Whether a link can only contain the digest in its path, so that it need not be read: Distribution
/// stores all bytes under their SHA-256 digest.
fn names_itself(digest: &Digest, file: &TreeFile) -> bool {
    digest.algorithm() == DigestAlgorithm::Sha256 && file.size == SHA256_LINK_BYTES
}

impl TreeRepository {
    /// Reads a repository. Tags that have not changed since they were `adopted` cost no read.
    pub(super) async fn read(
        tree: &dyn DistributionTree,
        name: &RepositoryName,
        adopted: &AdoptedContent,
        report: &mut MigrationReport,
    ) -> Result<Self> {
        let directory = format!("{REPOSITORIES}/{name}/_manifests");
        let mut reader = LinkReader { tree, directory, report };
        let mut found = Self::default();
        let mut revisions = Vec::new();
        let mut tags = Vec::new();
        for file in reader.list().await? {
            let modified_unix_ms = file.modified_unix_ms;
            if let Some(target) = file.path.strip_prefix("revisions/").and_then(digest_of_link_path)
            {
                if names_itself(&target, &file) {
                    found.manifests.insert(target, TreeLink { target, modified_unix_ms });
                } else {
                    revisions.push((target, file));
                }
                continue;
            }
            let tag =
                file.path.strip_prefix("tags/").and_then(|it| it.strip_suffix("/current/link"));
            match tag.map(str::parse::<Tag>) {
                Some(Ok(tag)) => match adopted.tags.get(&tag) {
                    Some(known)
                        if known.is_settled && known.modified_unix_ms == modified_unix_ms =>
                    {
                        found.tags.insert(tag, TreeLink { target: known.digest, modified_unix_ms });
                    }
                    _ => tags.push((tag, file)),
                },
                Some(Err(error)) => {
                    reader.note(FindingKind::InvalidName, &file, &error.to_string())
                }
                // Schema 1 keeps signatures below the revisions.
                None if file.path.starts_with("revisions/")
                    && !file.path.contains("/signatures/") =>
                {
                    reader.note(FindingKind::Damaged, &file, "its path names no digest");
                }
                None => {}
            }
        }
        found.manifests.extend(reader.read(revisions).await?);
        found.tags.extend(reader.read(tags).await?);
        found.resolve_tags(tree, name, reader.report).await?;
        Ok(found)
    }

    /// Drops the tags whose manifest the repository lacks. Release 2.1.0 linked manifests as layers.
    async fn resolve_tags(
        &mut self,
        tree: &dyn DistributionTree,
        name: &RepositoryName,
        report: &mut MigrationReport,
    ) -> Result<()> {
        if self.tags.values().all(|link| self.manifests.contains_key(&link.target)) {
            return Ok(());
        }
        let layers = LayerLinks::read(tree, name, report).await?;
        self.tags.retain(|tag, link| {
            if let Some(target) = layers.bytes_of(&link.target) {
                self.manifests.entry(link.target).or_insert(TreeLink { target, ..*link });
            }
            let is_served = self.manifests.contains_key(&link.target);
            if !is_served {
                let detail = format_args!("the repository has no manifest {}", link.target);
                report.note(FindingKind::DanglingLink, format_args!("{name}:{tag}"), detail);
            }
            is_served
        });
        self.layers = Some(layers);
        Ok(())
    }
}

impl LayerLinks {
    pub(super) async fn read(
        tree: &dyn DistributionTree,
        name: &RepositoryName,
        report: &mut MigrationReport,
    ) -> Result<Self> {
        let directory = format!("{REPOSITORIES}/{name}/_layers");
        let mut reader = LinkReader { tree, directory, report };
        let mut found = Self::default();
        let mut unread = Vec::new();
        for file in reader.list().await? {
            // Others have algorithms of the earliest releases, such as tarsum.
            let Some(digest) = digest_of_link_path(&file.path) else { continue };
            if names_itself(&digest, &file) {
                found.linked.insert(fingerprint(&digest));
            } else {
                unread.push((digest, file));
            }
        }
        let aliases = reader.read(unread).await?;
        found.aliases.extend(aliases.into_iter().map(|(digest, link)| (digest, link.target)));
        Ok(found)
    }

    /// Returns whether a dry run sees a blob for the first time.
    pub(super) fn count_once(&self, digest: &Digest) -> bool {
        self.counted.lock().insert(fingerprint(digest))
    }

    /// Returns the digest under which the bytes of a blob are stored, if the repository has it.
    pub(super) fn bytes_of(&self, digest: &Digest) -> Option<Digest> {
        let itself = self.linked.contains(&fingerprint(digest)).then_some(*digest);
        itself.or_else(|| self.aliases.get(digest).copied())
    }
}
