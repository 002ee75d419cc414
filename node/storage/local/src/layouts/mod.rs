//! Image layouts in directories, which other tools can read.

mod files;
mod walk;

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName};
use zot_ports::{
    BlobKey, Error, Result, blocking,
    layouts::{
        FOUND_INDEX_FILE, INDEX_FILE, IndexStamp, LayoutBlob, LayoutChange, LayoutContent,
        LayoutStore, OCI_LAYOUT, OCI_LAYOUT_FILE,
    },
};

use crate::{
    blobs::{FileDurability, remove, size, sync_file_system},
    paths::StoragePaths,
};
use files::{copy, digest_of, holds, link, replace, stamp, write};
use walk::LayoutSearchScope;

/// The largest `index.json` that is read, in bytes. It has room for more than a million tags.
const INDEX_BYTES_MAX: u64 = 1 << 30;

/// Image layouts in directories below a root. Their content is hard links to the blob store.
#[derive(Debug, Clone)]
pub struct FilesystemLayouts {
    layout: StoragePaths,
    durable: bool,
}

impl FilesystemLayouts {
    /// The layouts below a root directory. If they are `durable`, [`LayoutStore::sync`] syncs them.
    pub fn new(layout: StoragePaths, durable: bool) -> Self {
        Self { layout, durable }
    }

    /// Lists all repositories that have a layout, with the stamps of their indexes. It skips the
    /// directories of blobs, so it is fast in a large store. It therefore misses repositories below
    /// the `blobs` directory of another one.
    pub async fn stamps(&self) -> Result<Vec<(RepositoryName, Option<IndexStamp>)>> {
        self.run(|this| {
            let names = walk::repositories(this.layout.root(), LayoutSearchScope::PastBlobs)?;
            names
                .into_iter()
                .map(|name| Ok((name.clone(), stamp(&this.index_path(&name))?)))
                .collect()
        })
        .await
    }

    fn index_path(&self, name: &RepositoryName) -> PathBuf {
        self.layout.repository(name).join(INDEX_FILE)
    }

    fn marker_path(&self, name: &RepositoryName) -> PathBuf {
        self.layout.repository(name).join(OCI_LAYOUT_FILE)
    }

    /// Runs blocking work on the layouts.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        blocking(move || work(&this)).await
    }

    /// Reads from the layout of a repository. It has nothing if a file takes its place.
    async fn read_layout<T: Default + Send + 'static>(
        &self,
        repository: &RepositoryName,
        read: impl FnOnce(&Self, &RepositoryName) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let name = repository.clone();
        self.run(move |this| match read(this, &name) {
            Err(_) if this.find_obstacle(&name).is_some() => Ok(T::default()),
            found => found,
        })
        .await
    }

    /// Returns the file, or the symbolic link to no directory, where a layout needs a directory.
    fn find_obstacle(&self, name: &RepositoryName) -> Option<PathBuf> {
        let blobs = self.layout.repository_blobs(name, DigestAlgorithm::Sha256);
        let mut paths = blobs.ancestors().take_while(|path| *path != self.layout.root());
        let is_obstacle = |path: &&Path| {
            fs::symlink_metadata(path).is_ok_and(|found| !found.is_dir() && !path.is_dir())
        };
        paths.find(is_obstacle).map(Path::to_owned)
    }

    /// Replaces the error of a write with its cause, if a file takes the place of the layout.
    fn explain(&self, name: &RepositoryName, error: Error) -> Error {
        let Some(obstacle) = self.find_obstacle(name) else { return error };
        let reason = format!("it is not a directory, and `{name}` needs its name: move it away");
        Error::file("write an image layout to", obstacle)(io::Error::other(reason))
    }

    fn change(&self, name: &RepositoryName, change: LayoutChange) -> Result<()> {
        match change {
            LayoutChange::Add(content) => self.add(name, content),
            LayoutChange::Remove(digest) => remove(&self.layout.repository_blob(name, &digest)),
        }
    }

    /// Adds a file to the layout, if it is not there yet.
    fn add(&self, name: &RepositoryName, content: LayoutContent) -> Result<()> {
        let target = self.layout.repository_blob(name, content.digest());
        let there = match &content {
            LayoutContent::Stored { .. } => size(&target)?.is_some(),
            LayoutContent::Inline { bytes, .. } => holds(&target, bytes)?,
        };
        if there {
            return Ok(());
        }
        FileDurability::new(false)
            .create_directory(&self.layout.repository_blobs(name, content.digest().algorithm()))?;
        match content {
            LayoutContent::Stored { at, .. } => link(&self.layout.blob(&at.key), &target),
            // It need not be written atomically: nothing refers to it before the index is written,
            // and a partial file is written again.
            LayoutContent::Inline { bytes, .. } => write(&target, &bytes),
        }
    }

    /// Turns the directory of a repository into a layout, if it is none.
    fn mark(&self, name: &RepositoryName) -> Result<()> {
        let marker = self.marker_path(name);
        if holds(&marker, OCI_LAYOUT)? {
            return Ok(());
        }
        FileDurability::new(false).create_directory(&self.layout.repository(name))?;
        replace(&marker, OCI_LAYOUT)
    }

    /// Removes the files of a layout, and all directories that are empty then, up to the root.
    fn remove_layout(&self, name: &RepositoryName) -> Result<()> {
        let home = self.layout.repository(name);
        for file in [INDEX_FILE, OCI_LAYOUT_FILE] {
            remove(&home.join(file))?;
        }
        for algorithm in DigestAlgorithm::ALL {
            fs::remove_dir(self.layout.repository_blobs(name, algorithm)).ok();
        }
        fs::remove_dir(home.join("blobs")).ok();
        let mut directories =
            home.ancestors().take_while(|directory| *directory != self.layout.root());
        while directories.next().is_some_and(|directory| fs::remove_dir(directory).is_ok()) {}
        Ok(())
    }

    fn read_index(&self, name: &RepositoryName) -> Result<Option<Bytes>> {
        let path = self.index_path(name);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::file("open", &path)(error)),
        };
        let mut bytes = Vec::new();
        file.take(INDEX_BYTES_MAX).read_to_end(&mut bytes).map_err(Error::file("read", &path))?;
        Ok(Some(bytes.into()))
    }

    /// Lists the files of a repository that have a digest as their name.
    fn list(&self, name: &RepositoryName) -> Result<Vec<LayoutBlob>> {
        let mut contents = Vec::new();
        for algorithm in DigestAlgorithm::ALL {
            let path = self.layout.repository_blobs(name, algorithm);
            for (entry, kind) in crate::listing::entries(&path)? {
                let digest = entry
                    .file_name()
                    .and_then(|hex| format!("{algorithm}:{}", hex.to_str()?).parse().ok());
                if let (Some(digest), true) = (digest, kind.is_file()) {
                    contents.extend(found(digest, &entry)?);
                }
            }
        }
        Ok(contents)
    }

    /// Links a file of a repository into the blob store, unless the same file is there.
    fn link_back(&self, name: &RepositoryName, digest: &Digest, key: &BlobKey) -> Result<()> {
        let (shown, kept) = (self.layout.repository_blob(name, digest), self.layout.blob(key));
        let there = size(&kept)?;
        if there.is_some() && there == size(&shown)? {
            return Ok(());
        }
        // Bytes of another size are damaged.
        remove(&kept)?;
        if let Some(parent) = kept.parent() {
            FileDurability::new(false).create_directory(parent)?;
        }
        link(&shown, &kept)
    }
}

#[boxed]
impl LayoutStore for FilesystemLayouts {
    async fn apply(&self, repository: &RepositoryName, changes: Vec<LayoutChange>) -> Result<()> {
        let name = repository.clone();
        self.run(move |this| {
            let applied = changes.into_iter().try_for_each(|change| this.change(&name, change));
            applied.map_err(|error| this.explain(&name, error))
        })
        .await
    }

    async fn obstacle(&self, repository: &RepositoryName) -> Result<Option<String>> {
        let name = repository.clone();
        self.run(move |this| Ok(this.find_obstacle(&name).map(|path| path.display().to_string())))
            .await
    }

    async fn write_index(&self, repository: &RepositoryName, index: Bytes) -> Result<()> {
        let name = repository.clone();
        self.run(move |this| {
            this.mark(&name).map_err(|error| this.explain(&name, error))?;
            replace(&this.index_path(&name), &index)
        })
        .await
    }

    async fn has_marker(&self, repository: &RepositoryName) -> Result<bool> {
        self.read_layout(repository, |this, name| Ok(size(&this.marker_path(name))?.is_some()))
            .await
    }

    async fn write_marker(&self, repository: &RepositoryName) -> Result<()> {
        let name = repository.clone();
        self.run(move |this| this.mark(&name)).await
    }

    async fn remove(&self, repository: &RepositoryName) -> Result<()> {
        let name = repository.clone();
        self.run(move |this| this.remove_layout(&name)).await
    }

    async fn sync(&self) -> Result<()> {
        if !self.durable {
            return Ok(());
        }
        self.run(|this| sync_file_system(this.layout.root())).await
    }

    /// Lists all directories that are an image layout and whose path is a repository name.
    async fn repositories(&self) -> Result<Vec<RepositoryName>> {
        self.run(|this| walk::repositories(this.layout.root(), LayoutSearchScope::Everywhere)).await
    }

    async fn index(&self, repository: &RepositoryName) -> Result<Option<Bytes>> {
        self.read_layout(repository, Self::read_index).await
    }

    fn has_stamps(&self) -> bool {
        true
    }

    async fn index_stamp(&self, repository: &RepositoryName) -> Result<Option<IndexStamp>> {
        self.read_layout(repository, |this, name| stamp(&this.index_path(name))).await
    }

    async fn contents(&self, repository: &RepositoryName) -> Result<Vec<LayoutBlob>> {
        self.read_layout(repository, Self::list).await
    }

    async fn read(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Bytes>> {
        let path = self.layout.repository_blob(repository, digest);
        self.read_layout(repository, move |_, _| match fs::read(&path) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(Error::file("read", &path)(error)),
        })
        .await
    }

    async fn is_intact(&self, repository: &RepositoryName, digest: &Digest) -> Result<bool> {
        let (path, digest) = (self.layout.repository_blob(repository, digest), *digest);
        let algorithm = digest.algorithm();
        self.read_layout(repository, move |_, _| Ok(digest_of(&path, algorithm)? == Some(digest)))
            .await
    }

    async fn keep_index(&self, repository: &RepositoryName) -> Result<String> {
        let name = repository.clone();
        self.run(move |this| {
            let kept = this.layout.repository(&name).join(FOUND_INDEX_FILE);
            if size(&kept)?.is_none() {
                copy(&this.index_path(&name), &kept)?;
            }
            Ok(kept.display().to_string())
        })
        .await
    }

    async fn keep(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        key: &BlobKey,
    ) -> Result<String> {
        let (name, digest, key) = (repository.clone(), *digest, key.clone());
        self.run(move |this| this.link_back(&name, &digest, &key)).await?;
        Ok(String::new())
    }
}

/// Describes a file; nothing if it was removed after it was listed.
fn found(digest: Digest, path: &Path) -> Result<Option<LayoutBlob>> {
    match fs::metadata(path).and_then(|metadata| Ok((metadata.len(), metadata.modified()?))) {
        Ok((size, modified)) => Ok(Some(LayoutBlob { digest, size, modified })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::file("stat", path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn directories_keep_the_contract() {
        let root = tempfile::tempdir().unwrap();
        let blobs = crate::blobs::FilesystemBlobs::open(root.path(), false).unwrap();
        let layouts = FilesystemLayouts::new(StoragePaths::new(root.path()), true);
        zot_ports::testing::layouts_suite(&layouts, &blobs).await;
    }

    #[tokio::test]
    async fn a_file_that_a_power_cut_filled_with_zeros_is_written_again() {
        let root = tempfile::tempdir().unwrap();
        let layout = StoragePaths::new(root.path());
        let layouts = FilesystemLayouts::new(layout.clone(), false);
        let (name, bytes): (RepositoryName, &'static [u8]) = ("a".parse().unwrap(), b"content");
        let digest = Digest::sha256(bytes);
        let content = LayoutContent::Inline { digest, bytes: Bytes::from_static(bytes) };
        layouts.apply(&name, vec![LayoutChange::Add(content.clone())]).await.unwrap();
        layouts.write_index(&name, Bytes::from_static(b"{}")).await.unwrap();
        let marker = layout.repository(&name).join(OCI_LAYOUT_FILE);
        fs::write(layout.repository_blob(&name, &digest), [0; 7]).unwrap();
        fs::write(&marker, [0; OCI_LAYOUT.len()]).unwrap();

        layouts.apply(&name, vec![LayoutChange::Add(content)]).await.unwrap();
        layouts.write_index(&name, Bytes::from_static(b"{}")).await.unwrap();
        assert_eq!(layouts.read(&name, &digest).await.unwrap().unwrap(), bytes);
        assert_eq!(fs::read(marker).unwrap(), OCI_LAYOUT);
    }

    #[tokio::test]
    async fn a_layout_is_absent_while_a_file_takes_its_place() {
        let root = tempfile::tempdir().unwrap();
        let layouts = FilesystemLayouts::new(StoragePaths::new(root.path()), false);
        fs::create_dir(root.path().join("team")).unwrap();
        for file in ["file", "team/blobs"] {
            fs::write(root.path().join(file), "foreign").unwrap();
        }
        for (link, target) in [("link", "file"), ("dangling", "absent"), ("loop", "loop")] {
            std::os::unix::fs::symlink(target, root.path().join(link)).unwrap();
        }
        let bytes = Bytes::from_static(b"content");
        let digest = Digest::sha256(&bytes);
        for (name, file) in [
            ("file", "file"),
            ("file/a/b", "file"),
            ("team", "team/blobs"),
            ("team/blobs", "team/blobs"),
            ("link", "link"),
            ("dangling", "dangling"),
            ("loop/a", "loop"),
        ] {
            let (name, file) = (name.parse::<RepositoryName>().unwrap(), root.path().join(file));
            assert_eq!(layouts.obstacle(&name).await.unwrap().as_deref(), file.to_str());
            assert_eq!(layouts.index_stamp(&name).await.unwrap(), None);
            assert_eq!(layouts.index(&name).await.unwrap(), None);
            assert_eq!(layouts.read(&name, &digest).await.unwrap(), None);
            assert!(layouts.contents(&name).await.unwrap().is_empty());
            let content = LayoutContent::Inline { digest, bytes: bytes.clone() };
            let refused = layouts.apply(&name, vec![LayoutChange::Add(content)]).await;
            assert!(matches!(refused, Err(Error::File { path, .. }) if path == file), "{name}");
        }
        assert_eq!(layouts.obstacle(&"team/app".parse().unwrap()).await.unwrap(), None);
    }

    #[tokio::test]
    async fn the_first_index_that_was_kept_stays() {
        let root = tempfile::tempdir().unwrap();
        let layouts = FilesystemLayouts::new(StoragePaths::new(root.path()), false);
        let name: RepositoryName = "a".parse().unwrap();
        for index in ["[1]", "[2]"] {
            layouts.write_index(&name, Bytes::from_static(index.as_bytes())).await.unwrap();
            assert_eq!(fs::read(layouts.keep_index(&name).await.unwrap()).unwrap(), b"[1]");
        }
    }

    #[tokio::test]
    async fn a_blob_that_was_cut_is_replaced_by_the_one_that_a_layout_shows() {
        let root = tempfile::tempdir().unwrap();
        let layout = StoragePaths::new(root.path());
        let layouts = FilesystemLayouts::new(layout.clone(), false);
        let (name, bytes): (RepositoryName, &'static [u8]) = ("a".parse().unwrap(), b"content");
        let digest = Digest::sha256(bytes);
        layouts
            .apply(
                &name,
                vec![LayoutChange::Add(LayoutContent::Inline {
                    digest,
                    bytes: Bytes::from_static(bytes),
                })],
            )
            .await
            .unwrap();
        let key = BlobKey::shared(&digest);
        let kept = layout.blob(&key);
        FileDurability::new(false).create_directory(kept.parent().unwrap()).unwrap();
        fs::write(&kept, b"cont").unwrap();
        layouts.keep(&name, &digest, &key).await.unwrap();
        assert_eq!(fs::read(kept).unwrap(), bytes);
    }
}
