//! Reads a tree in memory with any content, for fuzzing and property tests.

use std::collections::BTreeMap;

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm};
use zot_ports::{
    BlobKey, Error, Result,
    distribution::{BLOBS, DistributionTree, REPOSITORIES, REPOSITORY_PARTS, TreeFile, data_path},
};

use super::{AdoptionContext, survey_tree};

/// Files by their paths.
#[derive(Debug, Default)]
struct MemoryTree(BTreeMap<String, Bytes>);

/// Surveys the tree that `input` describes. Returns the numbers of its usable tags and manifests.
///
/// Each line is a path below `repositories`, a space, and the content. The path `blob` stores the
/// content under its digest. In later lines, `@` stands for the last such digest in a content, and
/// for its directories in a path. The path `note` is the content of every note.
pub async fn survey_any(input: &[u8]) -> Option<(u64, u64)> {
    let mut tree = MemoryTree::default();
    let mut last = String::new();
    for line in input.split(|byte| *byte == b'\n') {
        let mut parts = line.splitn(2, |byte| *byte == b' ');
        let path = String::from_utf8_lossy(parts.next().unwrap_or_default());
        let pieces: Vec<&[u8]> =
            parts.next().unwrap_or_default().split(|byte| *byte == b'@').collect();
        let content = pieces.join(last.as_bytes());
        let path = match &*path {
            "blob" => {
                let digest = Digest::sha256(&content);
                last = digest.to_string();
                data_path(&digest)
            }
            "note" => path.to_string(),
            below => format!("{REPOSITORIES}/{}", below.replace('@', &last.replace(':', "/"))),
        };
        tree.0.insert(path, content.into());
    }
    let cx = AdoptionContext { serves: &|_| true, progress: &|_, _, _| {} };
    let report = survey_tree(&tree, cx).await.ok()?;
    Some((report.added_tags, report.added_manifests))
}

impl MemoryTree {
    fn file(&self, path: &str) -> Option<&Bytes> {
        let is_of_blob = path.starts_with(BLOBS);
        assert!(!is_of_blob || !path.contains('.'), "a link leads to {path}");
        self.0.get(path)
    }
}

fn described(path: &str, content: &Bytes) -> TreeFile {
    let path = path.to_owned();
    let size = content.len() as u64;
    TreeFile { path, size, modified_unix_ms: 1, is_regular: true }
}

fn read_only<T>() -> Result<T> {
    Err(Error::remote("change the tree", "a survey only reads"))
}

#[boxed]
impl DistributionTree for MemoryTree {
    fn location(&self) -> String {
        "memory".to_owned()
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn repositories(&self, _: usize) -> Result<Vec<String>> {
        let names = self.0.keys().filter_map(|path| {
            let below = path.strip_prefix(REPOSITORIES)?.strip_prefix('/')?;
            let ends = REPOSITORY_PARTS.iter().filter_map(|part| below.find(&format!("/{part}/")));
            Some(below[..ends.min()?].to_owned())
        });
        let mut names: Vec<String> = names.collect();
        names.dedup();
        Ok(names)
    }

    async fn list(&self, directory: &str, start: &str) -> Result<Vec<TreeFile>> {
        let files = self.0.iter().filter_map(|(path, content)| {
            let below = path.strip_prefix(directory)?.strip_prefix('/')?;
            below.starts_with(start).then(|| described(below, content))
        });
        Ok(files.collect())
    }

    async fn stat(&self, paths: Vec<String>) -> Result<Vec<Option<TreeFile>>> {
        Ok(paths.iter().map(|path| self.file(path).map(|it| described("", it))).collect())
    }

    async fn read(&self, paths: Vec<String>, bytes_max: u64) -> Result<Vec<Option<Bytes>>> {
        let start = |it: &Bytes| it.slice(..bytes_max.min(it.len() as u64) as usize);
        Ok(paths.iter().map(|path| self.file(path).map(start)).collect())
    }

    async fn hash(&self, files: Vec<(String, DigestAlgorithm)>) -> Result<Vec<Option<Digest>>> {
        let hashes = files.iter().map(|(path, by)| self.file(path).map(|it| Digest::of(*by, it)));
        Ok(hashes.collect())
    }

    async fn keep(&self, _: Vec<(String, BlobKey)>) -> Result<Vec<String>> {
        read_only()
    }

    async fn sync(&self) -> Result<()> {
        read_only()
    }

    async fn remove_files(&self, _: Vec<String>) -> Result<()> {
        read_only()
    }

    async fn remove_directory(&self, _: &str) -> Result<()> {
        read_only()
    }

    /// The state and the note of a repository have different formats, so at most one is valid.
    async fn note(&self, name: &str) -> Result<Option<Bytes>> {
        let note = self.0.get("note");
        Ok(note.filter(|note| note.starts_with(b"{") == name.ends_with(".json")).cloned())
    }

    async fn set_notes(&self, _: Vec<(String, Bytes)>) -> Result<()> {
        read_only()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const IMAGE: &[u8] = include_bytes!("../../../../tests/fuzz/seeds/distribution-trees/image");

    fn survey(input: &[u8]) -> Option<(u64, u64)> {
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(survey_any(input))
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn damage_to_one_repository_costs_no_other(place in any::<prop::sample::Index>(), bytes in prop::collection::vec(any::<u8>(), 0..4)) {
            let mut damaged = String::from_utf8_lossy(IMAGE).replace("app/", "other/").into_bytes();
            let place = place.index(damaged.len());
            damaged.splice(place..damaged.len().min(place + bytes.len()), bytes);
            let (tags, manifests) = survey(&[&damaged[..], b"\n", IMAGE].concat()).unwrap();
            prop_assert!(tags >= 1 && manifests >= 2, "{tags} tags, {manifests} manifests");
        }
    }
}
