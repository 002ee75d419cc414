//! Makes a directory tree durable without `syncfs`.
//!
//! `sync` is no substitute: POSIX lets it return before anything is written, and it reports no
//! errors. So every file and directory gets its own `fsync`, and the time grows with their number.

use std::{
    collections::HashSet,
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

pub(super) fn sync_tree(directory: &Path) -> io::Result<()> {
    let root = File::open(directory)?;
    visit(directory, &mut |path| {
        let Some(file) = accessible(File::open(path))? else { return Ok(()) };
        supported(rustix::fs::fsync(file).map_err(io::Error::from))
    })?;
    // On macOS, `fsync` leaves the data in the drive's cache. `sync_all` flushes the whole cache
    // (`F_FULLFSYNC`), which is too slow to do for each file.
    supported(root.sync_all())
}

/// Calls `each` for the regular files and directories of a tree, and for the directories above it,
/// which hold its name. Like `syncfs`, it covers one file system, including directories that the
/// tree reaches through symbolic links.
fn visit(root: &Path, each: &mut dyn FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    let root = fs::canonicalize(root)?;
    let top = fs::metadata(&root)?;
    let (mut pending, mut seen) = (vec![root.clone()], HashSet::from([top.ino()]));
    while let Some(directory) = pending.pop() {
        let Some(entries) = accessible(fs::read_dir(&directory))? else { continue };
        for entry in entries {
            let Some(path) = accessible(entry)?.map(|entry| entry.path()) else { continue };
            let found = match fs::metadata(&path) {
                Err(_) if path.is_symlink() => None,
                found => accessible(found)?,
            };
            match found {
                Some(found) if found.is_file() => each(&path)?,
                Some(found)
                    if found.is_dir() && found.dev() == top.dev() && seen.insert(found.ino()) =>
                {
                    pending.push(path);
                }
                _ => {}
            }
        }
        each(&directory)?;
    }
    let is_same_device = |path: &&Path| fs::metadata(path).is_ok_and(|it| it.dev() == top.dev());
    root.ancestors().skip(1).take_while(is_same_device).try_for_each(each)
}

/// Skips what was removed meanwhile, and what this process cannot have written, such as
/// `lost+found`.
fn accessible<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// Some file systems, such as shared folders of VirtualBox, cannot sync directories.
fn supported(synced: io::Result<()>) -> io::Result<()> {
    match synced {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::{fs::symlink, net::UnixListener};

    use super::*;

    #[test]
    fn every_file_and_directory_is_visited_once() {
        let directory = tempfile::tempdir().unwrap();
        let top = fs::canonicalize(directory.path()).unwrap();
        for file in ["root/a", "root/b/c/d", "moved/e", "other/f"] {
            fs::create_dir_all(top.join(file).parent().unwrap()).unwrap();
            fs::write(top.join(file), "content").unwrap();
        }
        for (link, target) in
            [("linked", "../moved"), ("b/up", ".."), ("dangling", "none"), ("loop", "loop")]
        {
            symlink(target, top.join("root").join(link)).unwrap();
        }
        let _socket = UnixListener::bind(top.join("root/socket")).unwrap();
        let mut visited = Vec::new();
        visit(&top.join("root"), &mut |path| {
            visited.extend(path.strip_prefix(&top).map(|path| path.display().to_string()));
            Ok(())
        })
        .unwrap();
        visited.sort();
        let linked = ["root/linked", "root/linked/e"];
        let own = ["", "root", "root/a", "root/b", "root/b/c", "root/b/c/d"];
        assert_eq!(visited, [&own[..], &linked[..]].concat());
    }

    #[test]
    fn a_failure_of_one_file_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("file"), "content").unwrap();
        let visited = visit(directory.path(), &mut |path| {
            if path.ends_with("file") { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
        });
        assert_eq!(visited.unwrap_err().kind(), ErrorKind::StorageFull);
    }
}
