//! Writes Distribution's storage directly: for trees that are large, or that Distribution would not
//! write itself.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{Image, digest_of};

/// Distribution's storage in a directory.
pub struct TreeBuilder(PathBuf);

impl TreeBuilder {
    /// Writes below Distribution's `rootdirectory`.
    pub fn new(root: &Path) -> Self {
        Self(root.join("docker/registry/v2"))
    }

    /// Returns the file with the bytes of a digest.
    pub fn data(&self, digest: &str) -> PathBuf {
        let (algorithm, hex) = digest.split_once(':').expect("a digest");
        self.0.join(format!("blobs/{algorithm}/{}/{hex}/data", &hex[..2]))
    }

    /// Returns a path below `repositories`.
    pub fn path(&self, path: &str) -> PathBuf {
        self.0.join("repositories").join(path)
    }

    /// Writes a file and its directories.
    pub fn write(&self, path: &Path, content: &[u8]) {
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, content).expect("a file");
    }

    /// Stores bytes under their SHA-256 digest, and links them as `digest` in a directory.
    fn link(&self, directory: &str, digest: &str, bytes: &[u8]) {
        let stored = digest_of(bytes);
        if !self.data(&stored).exists() {
            self.write(&self.data(&stored), bytes);
        }
        let link = self.path(&format!("{directory}/{}/link", digest.replace(':', "/")));
        self.write(&link, stored.as_bytes());
    }

    /// Adds a blob to a repository.
    pub fn blob(&self, name: &str, digest: &str, bytes: &[u8]) {
        self.link(&format!("{name}/_layers"), digest, bytes);
    }

    /// Adds a manifest to a repository.
    pub fn manifest(&self, name: &str, digest: &str, bytes: &[u8]) {
        self.link(&format!("{name}/_manifests/revisions"), digest, bytes);
    }

    /// Writes the link of a tag.
    pub fn tag(&self, name: &str, tag: &str, content: &str) {
        let link = self.path(&format!("{name}/_manifests/tags/{tag}/current/link"));
        self.write(&link, content.as_bytes());
    }

    /// Adds an image as a push by tag does.
    pub fn image(&self, name: &str, tag: &str, image: &Image) {
        image.blobs().for_each(|blob| self.blob(name, &digest_of(blob), blob));
        let (digest, bytes) = (image.digest(), &image.manifest.bytes);
        self.manifest(name, &digest, bytes);
        self.link(&format!("{name}/_manifests/tags/{tag}/index"), &digest, bytes);
        self.tag(name, tag, &digest);
    }
}
