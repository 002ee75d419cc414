//! The key of a registry without a cluster. It encrypts tokens that must stay valid across a
//! restart.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
    sync::LazyLock,
};

/// The file with the key, below the root directory of the default store.
const FILE: &str = "_zot/token.key";

type Key = [u8; 32];

/// Returns the key in the root directory, and creates it when absent. Where there is no such
/// directory, the key ends with the process.
pub(crate) fn own_key(root: &Path) -> Key {
    static OF_THIS_PROCESS: LazyLock<Key> = LazyLock::new(rand::random);
    if root.as_os_str().is_empty() {
        return *OF_THIS_PROCESS;
    }
    let path = root.join(FILE);
    read_or_create(&path).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "could not save the token key: docker has to log in again after a restart");
        *OF_THIS_PROCESS
    })
}

fn read_or_create(path: &Path) -> io::Result<Key> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    let key: Key = rand::random();
    match File::options().write(true).create_new(true).mode(0o600).open(path) {
        Ok(mut file) => file.write_all(&key).map(|()| key),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            // A process that was killed may have left it incomplete.
            fs::read(path)?.try_into().or_else(|_| fs::write(path, key).map(|()| key))
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_stays_in_its_directory() {
        let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let key = own_key(root.path());
        assert_eq!(own_key(root.path()), key);
        assert_ne!(own_key(other.path()), key);
        fs::write(root.path().join(FILE), b"cut").unwrap();
        let new = own_key(root.path());
        assert!(new != key && own_key(root.path()) == new);
        assert_eq!(own_key(Path::new("")), own_key(Path::new("/dev/null")));
    }
}
