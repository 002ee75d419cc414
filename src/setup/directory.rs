//! The layout of a registry's directory.
//!
//! ```text
//! data/            the store
//! generated.yaml   the configuration of the last `zot serve` without a file
//! config.yaml      the configuration from `zot init`
//! htpasswd         its users
//! tls/             its certificates
//! ```

use std::{env, fs, io, path::Path, path::PathBuf};

use anyhow::{Context as _, bail, ensure};
use zot_process::escape;

/// The directory of a registry. Its path is absolute, so that printed commands work from any
/// working directory, and is text, so that the configuration can refer to it.
#[derive(Debug)]
pub(super) struct RegistryDirectory(String);

impl RegistryDirectory {
    /// Resolves a path, which need not exist.
    pub(super) fn at(path: &Path) -> anyhow::Result<Self> {
        let absolute = std::path::absolute(path)
            .with_context(|| format!("resolve the directory `{}`", path.display()))?;
        let absolute: PathBuf = absolute.components().collect();
        let text = absolute.to_str().filter(|text| escape::line(text) == *text);
        let text = text.with_context(|| {
            format!("the path {absolute:?} has control characters or is not UTF-8: choose another")
        })?;
        ensure!(absolute.is_dir() || !absolute.exists(), "`{text}` is not a directory");
        ensure!(
            !is_store(&absolute),
            "`{text}` is the store (`storage.rootDirectory`) of a registry: start that registry with \
             its configuration file, or choose another directory"
        );
        Ok(Self(text.to_owned()))
    }

    /// Returns the directory as its own configuration files name it, so that they still work after
    /// it is moved or copied.
    pub(super) fn placeholder() -> Self {
        Self("${configDir}".to_owned())
    }

    /// Returns the directory in the user's home, by the convention of the operating system.
    pub(super) fn of_user() -> anyhow::Result<Self> {
        // The XDG Base Directory Specification says to ignore relative paths.
        let variable = |name| env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
        let below_home =
            if cfg!(target_os = "macos") { "Library/Application Support" } else { ".local/share" };
        let base = variable("XDG_DATA_HOME").or_else(|| Some(variable("HOME")?.join(below_home)));
        let base = base.context(
            "no directory for the images, because HOME is not set to an absolute path: name one with `--dir`",
        )?;
        Self::at(&base.join("zot"))
    }

    pub(super) fn path(&self) -> &str {
        &self.0
    }

    pub(super) fn store(&self) -> String {
        self.join("data")
    }

    pub(super) fn generated_config(&self) -> String {
        self.join(GENERATED_CONFIG)
    }

    pub(super) fn config(&self) -> String {
        self.join(CONFIG)
    }

    pub(super) fn htpasswd(&self) -> String {
        self.join("htpasswd")
    }

    pub(super) fn ca_certificate(&self) -> String {
        self.join("tls/ca.crt")
    }

    pub(super) fn server_certificate(&self) -> String {
        self.join("tls/server.cert")
    }

    pub(super) fn server_key(&self) -> String {
        self.join("tls/server.key")
    }

    /// Returns what the place of the store holds. Fails for images without metadata: nothing shows
    /// whose they are, or whether they need a login.
    pub(super) fn store_content(&self) -> anyhow::Result<StoreContent> {
        let store = self.store();
        match fs::read_dir(&store).map(|mut entries| entries.next()) {
            Ok(None) => Ok(StoreContent::Nothing),
            Ok(Some(_)) if is_store(Path::new(&store)) => Ok(StoreContent::Registry),
            Ok(Some(_)) if has_images(Path::new(&store)) => bail!(
                "`{store}` has images, but no registry metadata (`_zot`). To serve them, run `zot init` \
                 in another directory, and set `storage.rootDirectory` in its {CONFIG} to this path: \
                 the first start rebuilds the metadata. To start empty, move `{store}` away"
            ),
            Ok(Some(_)) => Ok(StoreContent::OtherFiles),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(StoreContent::Nothing),
            Err(error) => Err(error).with_context(|| format!("read the directory `{store}`")),
        }
    }

    fn join(&self, name: &str) -> String {
        format!("{}/{name}", self.0.trim_end_matches('/'))
    }
}

/// The name of the file that `zot init` writes.
pub(super) const CONFIG: &str = "config.yaml";

/// The name of the file that `zot serve` writes.
pub(super) const GENERATED_CONFIG: &str = "generated.yaml";

/// Limits the search for an image layout, because another program's tree can be huge.
const SEARCHED_DIRECTORIES_MAX: usize = 1000;

/// The content of `data/`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreContent {
    /// The directory is missing or empty.
    Nothing,
    /// The store of a registry.
    Registry,
    /// Files of another program, which garbage collection must never see.
    OtherFiles,
}

fn is_store(path: &Path) -> bool {
    path.join("_zot").is_dir()
}

/// Returns whether a directory has the blobs of a store, or an image layout at any depth.
fn has_images(root: &Path) -> bool {
    if root.join("_blobs").is_dir() {
        return true;
    }
    let mut waiting = vec![root.to_owned()];
    for _ in 0..SEARCHED_DIRECTORIES_MAX {
        let Some(directory) = waiting.pop() else { break };
        if directory.join("oci-layout").is_file() {
            return true;
        }
        let entries = fs::read_dir(directory).into_iter().flatten().flatten();
        let below = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        waiting.extend(below.map(|entry| entry.path()));
    }
    false
}
