//! A file with the keys that verify tokens. It is reloaded when it changes.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use zot_runtime::{file_watch::FileWatch, tasks::BackgroundTasks, telemetry::chain};

use super::{
    KEYS_BYTES_MAX,
    key::{InvalidJwtKeys, KeySet},
};

/// Parses the text of a file of keys.
pub(super) type KeyParser = fn(&[u8]) -> Result<KeySet, InvalidJwtKeys>;

/// The keys of a file, as of the last read that found valid ones.
#[derive(Debug)]
pub(super) struct TokenKeyFile(Arc<LoadedKeyFile>);

#[derive(Debug)]
struct LoadedKeyFile {
    path: PathBuf,
    parse: KeyParser,
    keys: ArcSwap<KeySet>,
}

/// A file of keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("read `{}`", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        #[source]
        source: io::Error,
    },
    /// The file has no usable keys.
    #[error("use `{}`", path.display())]
    Keys {
        /// The file.
        path: PathBuf,
        /// The problem with its text.
        #[source]
        source: InvalidJwtKeys,
    },
}

impl TokenKeyFile {
    /// Reads the file, and checks for changes every `poll`.
    pub(super) fn open(
        path: &Path,
        parse: KeyParser,
        poll: Duration,
        tasks: &BackgroundTasks,
    ) -> Result<Self, KeyFileError> {
        let changes = Arc::new(FileWatch::new(vec![path.to_owned()]));
        let kept = Arc::new(LoadedKeyFile {
            path: path.to_owned(),
            parse,
            keys: ArcSwap::from_pointee(read(path, parse)?),
        });
        let watched = Arc::clone(&kept);
        tasks.spawn(
            "watch-keys-of-tokens",
            changes.watch(poll, tasks.stop(), move || watched.read_again()),
        );
        Ok(Self(kept))
    }

    /// The current keys.
    pub(super) fn keys(&self) -> Arc<KeySet> {
        self.0.keys.load_full()
    }
}

impl LoadedKeyFile {
    fn read_again(&self) {
        match read(&self.path, self.parse) {
            Ok(keys) => {
                tracing::info!(file = %self.path.display(), "reloaded the token verification keys");
                self.keys.store(Arc::new(keys));
            }
            Err(error) => {
                tracing::warn!(file = %self.path.display(), error = %chain(&error), "could not reload the token verification keys: the previous ones stay in use");
            }
        }
    }
}

/// Reads and checks a file.
pub(super) fn read(path: &Path, parse: KeyParser) -> Result<KeySet, KeyFileError> {
    let failed = |source| KeyFileError::Read { path: path.to_owned(), source };
    let size = std::fs::metadata(path).map_err(failed)?.len();
    if size > KEYS_BYTES_MAX as u64 {
        return Err(KeyFileError::Keys { path: path.to_owned(), source: InvalidJwtKeys::TooLarge });
    }
    let text = std::fs::read(path).map_err(failed)?;
    parse(&text).map_err(|source| KeyFileError::Keys { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use rcgen::KeyPair;

    use super::*;

    #[test]
    fn a_broken_file_changes_nothing() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |text: &str| std::fs::write(file.path(), text).unwrap();
        write(&KeyPair::generate().unwrap().public_key_pem());
        let kept = LoadedKeyFile {
            path: file.path().to_owned(),
            parse: KeySet::parse,
            keys: ArcSwap::from_pointee(read(file.path(), KeySet::parse).unwrap()),
        };
        let before = kept.keys.load_full();
        write("half a file");
        kept.read_again();
        assert!(Arc::ptr_eq(&kept.keys.load_full(), &before));
        write(&KeyPair::generate().unwrap().public_key_pem());
        kept.read_again();
        assert!(!Arc::ptr_eq(&kept.keys.load_full(), &before));
    }
}
