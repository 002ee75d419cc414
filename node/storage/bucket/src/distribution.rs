//! The port [`DistributionTree`] over a bucket. A blob stays where it is: its place names the
//! object.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, DigestAlgorithm, DigestHasher};
use zot_ports::{
    BlobKey, Result,
    blobs::Pieces,
    distribution::{
        AdoptionState, DistributionTree, NOTES, REPOSITORIES, REPOSITORY_PARTS, TreeFile,
    },
};
use zot_timing::unix_ms;

use crate::{BucketListEntry, keys, read, store::BucketStore};

/// The most concurrent requests of one call.
const REQUESTS_MAX: usize = 16;

/// Keys listed at a time.
const PAGE_KEYS: usize = 1000;

/// The largest note that is read, in bytes. It has room for millions of tags.
const NOTE_BYTES_MAX: u64 = 1 << 30;

/// Distribution's storage in the bucket of a store.
#[derive(Debug)]
pub(crate) struct BucketTree {
    pub(crate) store: Arc<BucketStore>,
    /// The beginning of Distribution's keys; empty or with a slash at its end.
    pub(crate) prefix: String,
}

/// Returns whether the operator has allowed the removal of adopted objects.
pub(crate) async fn is_released(store: &Arc<BucketStore>) -> Result<bool> {
    let notes = BucketTree { store: store.clone(), prefix: String::new() };
    Ok(AdoptionState::read(&notes).await?.is_some_and(|state| state.is_released()))
}

/// Runs requests, some at a time, and returns their results in order.
async fn run_all<T>(requests: Vec<impl Future<Output = Result<T>>>) -> Result<Vec<T>> {
    stream::iter(requests).buffered(REQUESTS_MAX).try_collect().await
}

/// Returns the name of the repository that a path below [`REPOSITORIES`] belongs to.
fn repository_of(path: &str) -> Option<&str> {
    let (end, _) = path.match_indices("/_").find(|(end, _)| {
        let part = path[end + 1..].split_once('/');
        part.is_some_and(|(part, _)| REPOSITORY_PARTS.contains(&part))
    })?;
    Some(&path[..end])
}

impl BucketTree {
    fn key(&self, path: &str) -> String {
        format!("{}{path}", self.prefix)
    }

    fn note_key(&self, name: &str) -> String {
        self.store.keys.of(&format!("{NOTES}/{name}"))
    }

    async fn open(&self, key: String, bytes_max: u64) -> Result<Option<Pieces>> {
        let Some(range) = ByteRange::full(bytes_max) else { return Ok(None) };
        Ok(read::open_within(&self.store, key, range).await?.map(|(_, pieces)| pieces))
    }

    async fn get(&self, key: String, bytes_max: u64) -> Result<Option<Bytes>> {
        let Some(pieces) = self.open(key, bytes_max).await? else { return Ok(None) };
        let pieces: Vec<Bytes> = pieces.try_collect().await?;
        Ok(Some(pieces.concat().into()))
    }

    async fn digest(&self, key: String, algorithm: DigestAlgorithm) -> Result<Option<Digest>> {
        let Some(size) = self.store.bucket.size(&key).await? else { return Ok(None) };
        let mut hasher = DigestHasher::new(algorithm);
        if let Some(mut pieces) = self.open(key, size).await? {
            while let Some(piece) = pieces.try_next().await? {
                hasher.update(&piece);
            }
        }
        Ok(Some(hasher.finish()))
    }

    async fn describe(&self, key: String) -> Result<Option<TreeFile>> {
        let size = self.store.bucket.size(&key).await?;
        Ok(size.map(|size| TreeFile {
            path: String::new(),
            size,
            modified_unix_ms: 0,
            is_regular: true,
        }))
    }

    async fn delete(&self, key: String) -> Result<()> {
        self.store.bucket.delete(&key).await
    }

    async fn put_note(&self, name: String, content: Bytes) -> Result<()> {
        self.store.bucket.put_bytes(&self.note_key(&name), content).await
    }
}

#[boxed]
impl DistributionTree for BucketTree {
    fn location(&self) -> String {
        format!("{} in the bucket", self.key("docker/registry/v2"))
    }

    fn is_local(&self) -> bool {
        false
    }

    /// Skips the rest of a repository's keys after each result page.
    async fn repositories(&self, limit: usize) -> Result<Vec<String>> {
        let prefix = self.key(&format!("{REPOSITORIES}/"));
        let (mut names, mut after) = (Vec::<String>::new(), None::<String>);
        loop {
            let page = self.store.bucket.page(&prefix, after.as_deref(), PAGE_KEYS).await?;
            for object in &page {
                let name = object.what.strip_prefix(&prefix).and_then(repository_of);
                let is_new = name.is_some() && names.last().map(String::as_str) != name;
                names.extend(name.filter(|_| is_new).map(str::to_owned));
                // This character follows `_`, with which all parts of a repository begin.
                after =
                    Some(name.map_or_else(|| object.what.clone(), |it| format!("{prefix}{it}/`")));
            }
            if page.len() < PAGE_KEYS || names.len() >= limit {
                return Ok(names);
            }
        }
    }

    async fn list(&self, directory: &str, start: &str) -> Result<Vec<TreeFile>> {
        let (prefix, mut files) = (self.key(&format!("{directory}/")), Vec::new());
        let mut visit = |object: BucketListEntry<String>| {
            let Some(path) = object.what.strip_prefix(&prefix) else { return };
            let is_history = path.starts_with("tags/") && path.split('/').nth(2) == Some("index");
            // Some tools store an object for each directory.
            if !is_history && !path.is_empty() && !path.ends_with('/') {
                let modified_unix_ms = object.since.map_or(0, unix_ms);
                let (path, size) = (path.to_owned(), object.size);
                files.push(TreeFile { path, size, modified_unix_ms, is_regular: true });
            }
        };
        self.store.bucket.visit(&format!("{prefix}{start}"), &mut visit).await?;
        Ok(files)
    }

    async fn stat(&self, paths: Vec<String>) -> Result<Vec<Option<TreeFile>>> {
        let requests: Vec<_> =
            paths.into_iter().map(|path| self.describe(self.key(&path))).collect();
        run_all(requests).await
    }

    async fn read(&self, paths: Vec<String>, bytes_max: u64) -> Result<Vec<Option<Bytes>>> {
        let requests: Vec<_> =
            paths.into_iter().map(|it| self.get(self.key(&it), bytes_max)).collect();
        run_all(requests).await
    }

    async fn hash(&self, files: Vec<(String, DigestAlgorithm)>) -> Result<Vec<Option<Digest>>> {
        let requests: Vec<_> = files
            .into_iter()
            .map(|(path, algorithm)| self.digest(self.key(&path), algorithm))
            .collect();
        run_all(requests).await
    }

    async fn keep(&self, files: Vec<(String, BlobKey)>) -> Result<Vec<String>> {
        Ok(files.iter().map(|(path, _)| keys::adopted(&self.key(path))).collect())
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }

    async fn remove_files(&self, paths: Vec<String>) -> Result<()> {
        let removals = stream::iter(paths).map(|path| self.delete(self.key(&path)));
        removals.buffer_unordered(REQUESTS_MAX).try_collect().await
    }

    async fn remove_directory(&self, directory: &str) -> Result<()> {
        let (prefix, mut after) = (self.key(&format!("{directory}/")), None::<String>);
        loop {
            let page = self.store.bucket.page(&prefix, after.as_deref(), PAGE_KEYS).await?;
            after = page.last().filter(|_| page.len() == PAGE_KEYS).map(|last| last.what.clone());
            let requests: Vec<_> =
                page.into_iter().map(|object| self.delete(object.what)).collect();
            run_all(requests).await?;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn note(&self, name: &str) -> Result<Option<Bytes>> {
        self.get(self.note_key(name), NOTE_BYTES_MAX).await
    }

    async fn set_notes(&self, notes: Vec<(String, Bytes)>) -> Result<()> {
        let requests: Vec<_> =
            notes.into_iter().map(|(name, it)| self.put_note(name, it)).collect();
        run_all(requests).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_ends_at_the_first_of_its_parts() {
        for (path, name) in [
            ("a/_layers/sha256/00/link", Some("a")),
            ("a/b/_manifests/tags/_layers/current/link", Some("a/b")),
            ("a/_other/b/_uploads/1/data", Some("a/_other/b")),
            ("a/_layers", None),
            ("_layers/x", None),
        ] {
            assert_eq!(repository_of(path), name, "{path}");
        }
    }
}
