//! Distribution's storage on a disk. Blobs become hard links, so each registry can delete its own
//! name without harm to the other.
//!
//! Symbolic links below `blobs` and `repositories` are never followed: they could publish any file
//! that this process can read.

use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind, Read as _, Write as _},
    os::unix::fs::DirEntryExt as _,
    path::{Path, PathBuf},
    sync::Once,
};

use bytes::Bytes;
use rustix::fs::{Mode, OFlags};
use zot_macros::boxed;
use zot_oci::{Digest, DigestAlgorithm, DigestHasher, NAME_LENGTH_MAX};
use zot_ports::{
    BlobKey, Error, Result,
    blobs::PIECE_BYTES,
    blocking,
    distribution::{BLOBS, DistributionTree, NOTES, REPOSITORIES, REPOSITORY_PARTS, TreeFile},
};
use zot_timing::unix_ms;

use super::parallel::in_parts;
use crate::{
    blobs::{FileDurability, create, remove, sync_file_system},
    listing::entries,
};

/// The deepest directory that is listed. Distribution has none deeper than four levels.
const DEPTH_MAX: usize = 6;

/// Distribution's storage in a directory.
#[derive(Debug, Clone)]
pub struct DistributionDirectory {
    /// Distribution's `rootdirectory`.
    root: PathBuf,
    /// The root directory of the store.
    store: PathBuf,
}

impl DistributionDirectory {
    /// Reads the tree below `root` for the store in the directory `store`.
    pub fn new(root: PathBuf, store: PathBuf) -> Self {
        Self { root, store }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        blocking(move || work(&this)).await
    }

    /// Describes a path, or the first of its parents that is a symbolic link.
    fn find(&self, path: &str) -> Result<Option<Metadata>> {
        let top = [BLOBS, REPOSITORIES].into_iter().find(|top| path.starts_with(top));
        let below = top.map_or(path.len(), |top| top.len() + 1);
        let parents = path.match_indices('/').map(|(end, _)| end).filter(|end| *end >= below);
        for end in parents.chain([path.len()]) {
            let part = self.root.join(&path[..end]);
            let found = present(fs::symlink_metadata(&part)).map_err(Error::file("stat", part))?;
            if end == path.len() || found.as_ref().is_none_or(Metadata::is_symlink) {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Opens a file without following a symbolic link, or waiting for the writer of a pipe.
    fn open(&self, path: &str) -> Result<Option<File>> {
        let (path, flags) = (self.root.join(path), OFlags::NOFOLLOW | OFlags::NONBLOCK);
        let opened = rustix::fs::open(&path, flags | OFlags::CLOEXEC, Mode::empty());
        present(opened.map(File::from).map_err(io::Error::from)).map_err(Error::file("open", path))
    }

    fn read_each(&self, paths: &[String], bytes_max: u64) -> Result<Vec<Option<Bytes>>> {
        let (mut all, mut bytes) = (Vec::with_capacity(paths.len()), Vec::with_capacity(4096));
        for path in paths {
            let Some(file) = self.open(path)? else {
                all.push(None);
                continue;
            };
            bytes.clear();
            let read = file.take(bytes_max).read_to_end(&mut bytes);
            read.map_err(Error::file("read", self.root.join(path)))?;
            all.push(Some(Bytes::copy_from_slice(&bytes)));
        }
        Ok(all)
    }

    fn hash_each(&self, files: &[(String, DigestAlgorithm)]) -> Result<Vec<Option<Digest>>> {
        let (mut all, mut piece) = (Vec::with_capacity(files.len()), vec![0; PIECE_BYTES]);
        for (path, algorithm) in files {
            let Some(mut file) = self.open(path)? else {
                all.push(None);
                continue;
            };
            let failed = |error| Error::file("read", self.root.join(path))(error);
            let mut hasher = DigestHasher::new(*algorithm);
            while let length @ 1.. = file.read(&mut piece).map_err(failed)? {
                hasher.update(&piece[..length]);
            }
            all.push(Some(hasher.finish()));
        }
        Ok(all)
    }

    fn find_repositories(&self, name: &str, limit: usize, found: &mut Vec<String>) -> Result<()> {
        let directory = self.root.join(REPOSITORIES).join(name);
        let children = entries(&directory)?;
        let is_part = |path: &Path| REPOSITORY_PARTS.iter().any(|part| path.ends_with(part));
        if !name.is_empty() && children.iter().any(|(path, _)| is_part(path)) {
            found.push(name.to_owned());
        }
        for (path, kind) in children.iter().filter(|(path, _)| !is_part(path)) {
            if found.len() >= limit {
                break;
            }
            let child = path.file_name().unwrap_or_default().to_string_lossy();
            let child =
                if name.is_empty() { child.into_owned() } else { format!("{name}/{child}") };
            let is_invalid = child.len() > NAME_LENGTH_MAX || path.to_str().is_none();
            if kind.is_symlink() || (kind.is_dir() && is_invalid) {
                // The adoption reports it.
                found.push(child);
            } else if kind.is_dir() {
                self.find_repositories(&child, limit, found)?;
            }
        }
        Ok(())
    }

    /// Gives a file a name in the store. An existing one stays: rows may refer to it.
    fn link(&self, path: &str, key: &BlobKey) -> Result<()> {
        let (from, to) = (self.root.join(path), self.store.join(key.as_str()));
        let mut linked = fs::hard_link(&from, &to);
        if linked.is_err() && fs::symlink_metadata(&to).is_ok() {
            return Ok(());
        }
        if let (Err(_), Some(parent)) = (&linked, to.parent()) {
            FileDurability::new(false).create_directory(parent)?;
            linked = fs::hard_link(&from, &to);
        }
        match linked {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(Error::file("link", from)(error))
            }
            Err(error) if error.kind() != ErrorKind::AlreadyExists => copy(&from, &to, &error),
            _ => Ok(()),
        }
    }

    /// Removes the parents of a path as far as they are empty.
    fn remove_empty_parents(&self, path: &Path) {
        let mut parents = path.ancestors().skip(1).take_while(|parent| *parent != self.root);
        while parents.next().is_some_and(|parent| fs::remove_dir(parent).is_ok()) {}
    }
}

/// Copies a blob that cannot be linked, as a whole or not at all.
fn copy(from: &Path, to: &Path, refusal: &io::Error) -> Result<()> {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tracing::warn!(
            file = %from.display(), error = %refusal,
            "cannot create hard links to Distribution's blobs, so they are copied and take their space again; to avoid that, stop, and put `rootDirectory` on the same mount and run as the owner of the files"
        );
    });
    let beside = to.with_extension(uuid::Uuid::new_v4().simple().to_string());
    let copied = fs::copy(from, &beside).and_then(|_| File::open(&beside)?.sync_data());
    let named = copied.and_then(|()| fs::rename(&beside, to)).map_err(Error::file("copy", from));
    named.inspect_err(|_| drop(remove(&beside)))
}

fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

fn described(path: String, found: &Metadata) -> TreeFile {
    let modified_unix_ms = found.modified().map_or(0, unix_ms);
    TreeFile { path, size: found.len(), modified_unix_ms, is_regular: found.is_file() }
}

/// Lists the files below a directory, whose path in the result is `prefix`.
fn walk(directory: &Path, prefix: &str, start: &str) -> Result<Vec<TreeFile>> {
    let failed = |error: io::Error| Error::file("list", directory)(error);
    let (mut found, mut children) = (Vec::new(), Vec::new());
    let Some(listed) = present(fs::read_dir(directory)).map_err(failed)? else { return Ok(found) };
    let depth = prefix.matches('/').count();
    for entry in listed {
        let entry = entry.map_err(failed)?;
        let file_name = entry.file_name();
        let name = file_name.to_string_lossy();
        let is_history = depth == 2 && name == "index" && prefix.starts_with("tags/");
        if is_history || !name.starts_with(start) {
            continue;
        }
        if depth < DEPTH_MAX && entry.file_type().map_err(failed)?.is_dir() {
            children.push((entry.ino(), file_name));
        } else if let Some(file) = present(entry.metadata()).map_err(failed)? {
            found.push(described([prefix, &*name].concat(), &file));
        }
    }
    // The order of inodes is close to that on the disk.
    children.sort_unstable();
    let mut below = in_parts(&children, |some| {
        let mut below = Vec::with_capacity(some.len());
        for (_, name) in some {
            below.extend(walk(&directory.join(name), &format!("{prefix}{}/", name.display()), "")?);
        }
        Ok(below)
    })?;
    below.append(&mut found);
    Ok(below)
}

#[boxed]
impl DistributionTree for DistributionDirectory {
    fn location(&self) -> String {
        self.root.join("docker/registry/v2").display().to_string()
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn repositories(&self, limit: usize) -> Result<Vec<String>> {
        self.run(move |this| {
            let (top, mut found) = (this.root.join(REPOSITORIES), Vec::new());
            let top = present(fs::metadata(&top)).map_err(Error::file("stat", top))?;
            if top.is_some_and(|top| top.is_dir()) {
                this.find_repositories("", limit, &mut found)?;
            }
            Ok(found)
        })
        .await
    }

    async fn list(&self, directory: &str, start: &str) -> Result<Vec<TreeFile>> {
        let (directory, start) = (directory.to_owned(), start.to_owned());
        self.run(move |this| match this.find(&directory)? {
            Some(top) if top.is_dir() => walk(&this.root.join(directory), "", &start),
            other => Ok(other.iter().map(|other| described(String::new(), other)).collect()),
        })
        .await
    }

    async fn stat(&self, paths: Vec<String>) -> Result<Vec<Option<TreeFile>>> {
        self.run(move |this| {
            let stat = |path: &String| Ok(this.find(path)?.map(|it| described(String::new(), &it)));
            in_parts(&paths, |some| some.iter().map(stat).collect())
        })
        .await
    }

    async fn read(&self, paths: Vec<String>, bytes_max: u64) -> Result<Vec<Option<Bytes>>> {
        self.run(move |this| in_parts(&paths, |some| this.read_each(some, bytes_max))).await
    }

    async fn hash(&self, files: Vec<(String, DigestAlgorithm)>) -> Result<Vec<Option<Digest>>> {
        self.run(move |this| in_parts(&files, |some| this.hash_each(some))).await
    }

    async fn keep(&self, files: Vec<(String, BlobKey)>) -> Result<Vec<String>> {
        self.run(move |this| {
            files.iter().map(|(path, key)| this.link(path, key).map(|()| String::new())).collect()
        })
        .await
    }

    async fn sync(&self) -> Result<()> {
        self.run(|this| sync_file_system(&this.store)).await
    }

    async fn remove_files(&self, paths: Vec<String>) -> Result<()> {
        self.run(move |this| {
            for path in paths {
                if this.find(&path)?.is_some_and(|found| found.is_file()) {
                    let path = this.root.join(path);
                    remove(&path)?;
                    this.remove_empty_parents(&path);
                }
            }
            Ok(())
        })
        .await
    }

    async fn remove_directory(&self, directory: &str) -> Result<()> {
        let directory = directory.to_owned();
        self.run(move |this| {
            if this.find(&directory)?.is_some_and(|found| found.is_dir()) {
                let path = this.root.join(directory);
                fs::remove_dir_all(&path).map_err(Error::file("remove", &path))?;
                this.remove_empty_parents(&path);
            }
            Ok(())
        })
        .await
    }

    async fn note(&self, name: &str) -> Result<Option<Bytes>> {
        let path = self.store.join(NOTES).join(name);
        blocking(move || {
            let read = present(fs::read(&path)).map_err(Error::file("read", &path))?;
            Ok(read.map(Bytes::from))
        })
        .await
    }

    /// For several notes, syncs the file system once instead of each file.
    async fn set_notes(&self, notes: Vec<(String, Bytes)>) -> Result<()> {
        self.run(move |this| {
            let (directory, durability) = (this.store.join(NOTES), FileDurability::new(true));
            durability.create_directory(&directory)?;
            let beside = |name: &str| directory.join(format!("{name}.new"));
            for (name, content) in &notes {
                let path = beside(name);
                let mut file = create(&path)?;
                file.write_all(content).map_err(Error::file("write", &path))?;
                if notes.len() == 1 {
                    durability.sync_file(&file, &path)?;
                }
            }
            if notes.len() > 1 {
                sync_file_system(&directory)?;
            }
            for (name, _) in &notes {
                durability.rename(&beside(name), &directory.join(name))?;
            }
            durability.sync_directory(&directory)
        })
        .await
    }
}
