//! Edits an htpasswd file. Lines of other users, comments and invalid lines stay byte for byte.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::Path,
};

use anyhow::Context as _;
use tempfile::NamedTempFile;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The lines of a file, with their line breaks.
#[derive(Debug)]
pub(super) struct HtpasswdLines(Vec<Vec<u8>>);

impl HtpasswdLines {
    /// Reads a file. A missing one has no lines.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        match fs::read(path) {
            Ok(bytes) => Ok(Self::parse(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self(Vec::new())),
            Err(error) => Err(error).with_context(|| format!("read `{}`", path.display())),
        }
    }

    fn parse(bytes: &[u8]) -> Self {
        let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
        Self(bytes.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect())
    }

    pub(super) fn users(&self) -> BTreeSet<&str> {
        self.0.iter().filter_map(|line| user_of(line)).collect()
    }

    /// Gives a user one line: in place of their first, or else at the end.
    pub(super) fn set(&mut self, user: &str, hash: &str) {
        let first = self.0.iter().position(|line| user_of(line) == Some(user));
        self.remove(user);
        if let Some(last) = self.0.last_mut().filter(|last| !last.ends_with(b"\n")) {
            last.push(b'\n');
        }
        self.0.insert(first.unwrap_or(self.0.len()), format!("{user}:{hash}\n").into_bytes());
    }

    /// Removes all lines of a user: an earlier one would bring back an old password.
    pub(super) fn remove(&mut self, user: &str) {
        self.0.retain(|line| user_of(line) != Some(user));
    }
}

fn user_of(line: &[u8]) -> Option<&str> {
    let (user, _) = str::from_utf8(line).ok()?.split_once(':')?;
    (!user.is_empty() && !user.starts_with('#')).then_some(user)
}

/// Changes a file atomically, and keeps its mode and owner. A new file gets mode 0600.
pub(super) fn edit(
    path: &Path,
    change: &dyn Fn(&mut HtpasswdLines) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let failed = || format!("write `{}`", path.display());
    // A symbolic link must stay one, so its target is replaced.
    let resolved = if path.is_symlink() { path.canonicalize() } else { std::path::absolute(path) };
    let path = resolved.with_context(failed)?;
    let parent = path.parent().unwrap_or(&path);
    // Concurrent commands take turns. A lock on the file would be lost when it is replaced.
    let directory = File::open(parent).with_context(failed)?;
    directory.lock().with_context(failed)?;
    let mut lines = HtpasswdLines::read(&path)?;
    change(&mut lines)?;
    replace(&path, parent, &lines.0.concat()).with_context(failed)?;
    directory.sync_all().with_context(failed)
}

fn replace(path: &Path, parent: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = NamedTempFile::new_in(parent)?;
    if path.exists() {
        // After `sudo zot user`, the registry's user must still be able to read the file.
        let (old, new) = (path.metadata()?, file.as_file().metadata()?);
        if (old.uid(), old.gid()) != (new.uid(), new.gid()) {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
        }
        file.as_file().set_permissions(old.permissions())?;
    }
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &[u8] = b"\xef\xbb\xbfal:1\r\n# bob: left\n\xff\nalice:2\nal:3\n\nbob:4";

    #[test]
    fn comments_and_invalid_lines_are_no_users() {
        assert_eq!(HtpasswdLines::parse(FILE).users(), ["al", "alice", "bob"].into());
    }

    #[test]
    fn a_change_replaces_all_lines_of_its_user_and_no_others() {
        let changed = |change: fn(&mut HtpasswdLines)| {
            let mut lines = HtpasswdLines::parse(FILE);
            change(&mut lines);
            lines.0.concat()
        };
        assert_eq!(changed(|it| it.remove("al")), b"# bob: left\n\xff\nalice:2\n\nbob:4");
        assert_eq!(changed(|it| it.set("al", "5")), b"al:5\n# bob: left\n\xff\nalice:2\n\nbob:4\n");
        assert!(changed(|it| it.set("eve", "5")).ends_with(b"\n\nbob:4\neve:5\n"));
    }
}
