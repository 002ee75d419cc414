//! The port [`LayoutStore`] over a bucket. Every repository is an image layout, with pointers in
//! place of a file system's hard links.
//!
//! Manifests and other small content are stored in the layout. Larger content has a pointer there:
//! an object whose name contains the digest and the size, and whose bytes are the name of the
//! object with the content. So all rows can be rebuilt from the bucket alone, also from a bucket
//! that zot wrote.

mod items;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use zot_macros::boxed;
use zot_oci::{ByteRange, Digest, DigestHasher, RepositoryName};
use zot_ports::{
    BlobKey, Error, Result,
    layouts::{LayoutBlob, LayoutChange, LayoutContent, LayoutStore, OCI_LAYOUT},
};

use crate::{BucketBlobs, BucketListEntry, keys, read, store::BucketStore};
use items::{BucketLayoutItem, DedupeOriginals};

/// The largest object of a layout that is read, in bytes. An index with a million tags is smaller.
const BYTES_MAX: u64 = 1 << 30;

/// The most concurrent requests for one repository.
const REQUESTS_MAX: usize = 16;

/// The most repositories remembered as marked.
const MARKED_MAX: usize = 100_000;

/// The content of a layout by digest.
type Contents = Arc<HashMap<Digest, BucketLayoutItem>>;

/// Image layouts in the bucket of [`BucketBlobs`]. Methods that read list the bucket, so use them
/// in background work only.
#[derive(Debug)]
pub struct BucketLayouts {
    store: Arc<BucketStore>,
    /// Repositories whose marker file this process has written.
    marked: Mutex<HashSet<RepositoryName>>,
    /// The last list of content. A reader of a layout asks for one item after another.
    listed: Mutex<Option<(RepositoryName, Contents)>>,
    /// Content that zot stored once for several repositories.
    originals: OnceCell<DedupeOriginals>,
}

impl BucketBlobs {
    /// Returns the image layouts in the same bucket.
    #[must_use]
    pub fn layouts(&self) -> BucketLayouts {
        let (marked, listed, originals) = (Mutex::default(), Mutex::default(), OnceCell::new());
        BucketLayouts { store: self.store().clone(), marked, listed, originals }
    }
}

impl BucketLayouts {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.store.bucket.put_bytes(&self.store.keys.of(name), bytes).await
    }

    /// Writes the marker file that makes a repository a layout. Other processes write the same
    /// file, and none removes it.
    async fn mark(&self, repository: &RepositoryName) -> Result<()> {
        if self.marked.lock().contains(repository) {
            return Ok(());
        }
        self.write_marker(repository).await?;
        let mut marked = self.marked.lock();
        if marked.len() >= MARKED_MAX {
            marked.clear();
        }
        marked.insert(repository.clone());
        Ok(())
    }

    async fn add(&self, repository: &RepositoryName, content: LayoutContent) -> Result<()> {
        match content {
            LayoutContent::Inline { digest, bytes }
            | LayoutContent::Stored { digest, bytes: Some(bytes), .. } => {
                self.put(&keys::content(repository, &digest), bytes).await
            }
            LayoutContent::Stored { digest, at, size, bytes: None } => {
                let to = Bytes::copy_from_slice(at.as_str().as_bytes());
                self.put(&keys::pointer(repository, &digest, size), to).await
            }
        }
    }

    async fn add_all(
        &self,
        repository: &RepositoryName,
        contents: Vec<LayoutContent>,
    ) -> Result<()> {
        let adding = stream::iter(contents).map(|content| self.add(repository, content));
        adding.buffer_unordered(REQUESTS_MAX).try_collect().await
    }

    /// Removes pointers, and content that no row refers to. Other content stays until its blob is
    /// removed.
    async fn remove(&self, repository: &RepositoryName, digest: &Digest) -> Result<()> {
        let BucketStore { bucket, keys, .. } = self.store.as_ref();
        for pointer in bucket.list(&keys.of(&keys::pointers_to(repository, digest))).await? {
            bucket.delete(&pointer.what).await?;
        }
        let content = keys::content(repository, digest);
        let kept = keys::kept(&content).unwrap_or_default();
        if bucket.list(&keys.of(&kept)).await?.is_empty() {
            bucket.delete(&keys.of(&content)).await
        } else {
            Ok(())
        }
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Option<Bytes>> {
        // A shorter object is read to its end.
        let Some(range) = ByteRange::full(BYTES_MAX) else { return Ok(None) };
        let Some((size, pieces)) =
            read::open_within(&self.store, self.store.keys.of(name), range).await?
        else {
            return Ok(None);
        };
        let pieces: Vec<Bytes> = pieces.try_collect().await?;
        let bytes = Bytes::from(pieces.concat());
        if bytes.len() as u64 == size {
            Ok(Some(bytes))
        } else {
            Err(Error::damaged(format!("object {name}"), "it is too large"))
        }
    }

    /// Returns the content `digest` of a layout, according to the last list.
    async fn shown(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<BucketLayoutItem>> {
        let listed = self.listed.lock().clone().filter(|(found, _)| found == repository);
        let contents = match listed {
            Some((_, contents)) => contents,
            None => self.list(repository).await?,
        };
        Ok(contents.get(digest).cloned())
    }

    async fn list(&self, repository: &RepositoryName) -> Result<Contents> {
        let mut contents = items::list(&self.store, repository).await?;
        for (digest, shown) in &mut contents {
            if shown.is_placeholder(digest) {
                let originals =
                    self.originals.get_or_try_init(|| DedupeOriginals::find(&self.store)).await?;
                originals.resolve(digest, shown);
            }
        }
        // Content that the bucket has lost is not there. If rows have it, it can be added again.
        contents.retain(|digest, shown| !shown.is_placeholder(digest));
        let contents = Arc::new(contents);
        *self.listed.lock() = Some((repository.clone(), contents.clone()));
        Ok(contents)
    }

    /// Returns the name of the object that has the content's bytes.
    async fn holder(&self, shown: &BucketLayoutItem) -> Result<String> {
        if !shown.is_pointer {
            return Ok(shown.name.clone());
        }
        let damaged =
            |reason: &'static str| Error::damaged(format!("object {}", shown.name), reason);
        let bytes = self
            .get(&shown.name)
            .await?
            .ok_or_else(|| damaged("it was removed after it was listed"))?;
        String::from_utf8(bytes.into()).map_err(|_| damaged("it does not hold a name"))
    }
}

#[boxed]
impl LayoutStore for BucketLayouts {
    async fn apply(&self, repository: &RepositoryName, changes: Vec<LayoutChange>) -> Result<()> {
        *self.listed.lock() = None;
        let mut adds = Vec::new();
        for change in changes {
            match change {
                LayoutChange::Add(content) => adds.push(content),
                LayoutChange::Remove(digest) => {
                    self.add_all(repository, std::mem::take(&mut adds)).await?;
                    self.remove(repository, &digest).await?;
                }
            }
        }
        self.add_all(repository, adds).await
    }

    async fn write_index(&self, repository: &RepositoryName, index: Bytes) -> Result<()> {
        self.mark(repository).await?;
        self.put(&keys::index(repository), index).await
    }

    async fn has_marker(&self, repository: &RepositoryName) -> Result<bool> {
        let key = self.store.keys.of(&keys::marker(repository));
        Ok(self.store.bucket.size(&key).await?.is_some())
    }

    async fn write_marker(&self, repository: &RepositoryName) -> Result<()> {
        self.put(&keys::marker(repository), Bytes::from_static(OCI_LAYOUT)).await
    }

    async fn remove(&self, repository: &RepositoryName) -> Result<()> {
        self.marked.lock().remove(repository);
        for name in [keys::index(repository), keys::marker(repository)] {
            self.store.bucket.delete(&self.store.keys.of(&name)).await?;
        }
        Ok(())
    }

    /// Does nothing: the service acknowledges only durable writes.
    async fn sync(&self) -> Result<()> {
        Ok(())
    }

    async fn repositories(&self) -> Result<Vec<RepositoryName>> {
        let (keys, mut found) = (&self.store.keys, Vec::new());
        // Most objects are blobs.
        let [from, to] = keys::NO_REPOSITORIES.map(|name| keys.of(name));
        let visit = |object: BucketListEntry<String>| {
            found.extend(keys.name(&object.what).and_then(keys::repository_of_index))
        };
        self.store.bucket.visit_around(keys.prefix(), (&from, &to), visit).await?;
        Ok(found)
    }

    async fn index(&self, repository: &RepositoryName) -> Result<Option<Bytes>> {
        let index = self.get(&keys::index(repository)).await?;
        if index.is_none() {
            // If the layout was deleted, its marker file is gone too.
            self.marked.lock().remove(repository);
        }
        Ok(index)
    }

    async fn contents(&self, repository: &RepositoryName) -> Result<Vec<LayoutBlob>> {
        let contents = self.list(repository).await?;
        let modified = |shown: &BucketLayoutItem| shown.since.unwrap_or(SystemTime::UNIX_EPOCH);
        Ok(contents
            .iter()
            .map(|(digest, shown)| LayoutBlob {
                digest: *digest,
                size: shown.size,
                modified: modified(shown),
            })
            .collect())
    }

    /// Lists all layouts once. The name of a pointer has the size, so only few have to be read.
    async fn referenced_places(&self, sizes: &BTreeMap<String, u64>) -> Result<BTreeSet<String>> {
        let (keys, mut pointers) = (&self.store.keys, Vec::new());
        let wanted: HashSet<u64> = sizes.values().copied().collect();
        let [from, to] = keys::NO_REPOSITORIES.map(|name| keys.of(name));
        let visit = |object: BucketListEntry<String>| {
            let is_candidate = |name: &&str| {
                keys::digest_of_pointer(name).is_some_and(|(_, size)| wanted.contains(&size))
            };
            pointers.extend(keys.name(&object.what).filter(is_candidate).map(str::to_owned));
        };
        self.store.bucket.visit_around(keys.prefix(), (&from, &to), visit).await?;
        let reading = stream::iter(pointers).map(|name| async move { self.get(&name).await });
        let targets: Vec<Option<Bytes>> =
            reading.buffer_unordered(REQUESTS_MAX).try_collect().await?;
        let targets = targets.iter().flatten().map(|to| String::from_utf8_lossy(to).into_owned());
        Ok(targets.filter(|place| sizes.contains_key(place)).collect())
    }

    async fn read(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Bytes>> {
        let Some(shown) = self.shown(repository, digest).await? else { return Ok(None) };
        let (bytes, own) =
            (self.get(&self.holder(&shown).await?).await?, keys::content(repository, digest));
        // zot left an empty object here, because another repository has the content. That
        // repository may remove it.
        if !shown.is_pointer
            && shown.name != own
            && let Some(bytes) =
                bytes.as_ref().filter(|bytes| Digest::of(digest.algorithm(), bytes) == *digest)
        {
            self.put(&own, bytes.clone()).await?;
        }
        Ok(bytes)
    }

    async fn keep_index(&self, repository: &RepositoryName) -> Result<String> {
        let kept = keys::found_index(repository);
        if self.store.bucket.size(&self.store.keys.of(&kept)).await?.is_none() {
            let index = self.index(repository).await?;
            let index = index.ok_or_else(|| {
                Error::damaged(format!("layout of {repository}"), "it has no index")
            })?;
            self.put(&kept, index).await?;
        }
        Ok(self.store.keys.of(&kept))
    }

    async fn is_intact(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        let Some(shown) = self.shown(repository, digest).await? else { return Ok(false) };
        let mut hasher = DigestHasher::new(digest.algorithm());
        if let Some(range) = ByteRange::full(shown.size) {
            let key = self.store.keys.of(&self.holder(&shown).await?);
            let Some((size, mut pieces)) = read::open_within(&self.store, key, range).await? else {
                return Ok(false);
            };
            if size != shown.size {
                return Ok(false);
            }
            while let Some(piece) = pieces.try_next().await? {
                hasher.update(&piece);
            }
        }
        Ok(hasher.finish() == *digest)
    }

    /// Copies nothing. If the content is only in a layout, as zot leaves it, the layout's object
    /// becomes the blob's place and gets a mark.
    async fn keep(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        key: &BlobKey,
    ) -> Result<String> {
        let shown = self.shown(repository, digest).await?;
        let shown = shown.ok_or_else(|| {
            Error::damaged(format!("layout of {repository}"), format!("it does not show {digest}"))
        })?;
        let holder = self.holder(&shown).await?;
        if holder == key.as_str() {
            return Ok(String::new());
        }
        // A large manifest is stored under its key and in the layout.
        let stored = !shown.is_pointer
            && self.store.bucket.size(&self.store.keys.blob(key)).await? == Some(shown.size);
        if stored {
            return Ok(String::new());
        }
        if let Some(mark) = keys::kept(&holder) {
            self.put(&mark, Bytes::new()).await?;
        }
        Ok(holder)
    }
}
