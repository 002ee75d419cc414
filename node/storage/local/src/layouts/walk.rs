//! Finds image layouts below a root directory, which may contain other files.

use std::{fs, io, path::Path};

use zot_oci::RepositoryName;
use zot_ports::{
    Error, Result,
    layouts::{INDEX_FILE, OCI_LAYOUT_FILE},
};
use zot_runtime::telemetry::chain;

use crate::listing::entries;

/// The directories to search for repositories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LayoutSearchScope {
    /// All directories. `blobs` can be part of a repository's name.
    Everywhere,
    /// All directories except the `blobs` of image layouts, which have an entry for each blob.
    PastBlobs,
}

/// Lists all directories below `root` that are an image layout and whose path is a repository name.
///
/// Skips directories with names that no repository can have: those of this registry and of other
/// tools, and `lost+found`, which only root can read. In a search of all directories, any other
/// unreadable directory is an error, because its repositories would be lost.
pub(super) fn repositories(root: &Path, search: LayoutSearchScope) -> Result<Vec<RepositoryName>> {
    let mut found = Vec::new();
    walk(root, "", search, &mut found)?;
    Ok(found)
}

fn walk(
    directory: &Path,
    name: &str,
    search: LayoutSearchScope,
    found: &mut Vec<RepositoryName>,
) -> Result<()> {
    let entries = entries(directory)?;
    let is_layout =
        is_file(&directory.join(INDEX_FILE))? && is_file(&directory.join(OCI_LAYOUT_FILE))?;
    if is_layout {
        found.extend(name.parse::<RepositoryName>());
    }
    for (path, _) in entries.into_iter().filter(|(_, kind)| kind.is_dir()) {
        let component = path.file_name().and_then(|component| component.to_str());
        let component = component.filter(|component| component.parse::<RepositoryName>().is_ok());
        if let Some(component) = component.filter(|component| {
            !is_layout || search == LayoutSearchScope::Everywhere || *component != "blobs"
        }) {
            let name =
                if name.is_empty() { component.to_owned() } else { format!("{name}/{component}") };
            // Distribution has a directory for each blob there.
            if name.ends_with("docker/registry/v2/blobs") && directory.join("repositories").is_dir()
            {
                continue;
            }
            match walk(&path, &name, search, found) {
                Err(error) if search == LayoutSearchScope::PastBlobs => {
                    tracing::warn!(error = %chain(&error), "could not search a directory for changed image layouts; skipping it");
                }
                searched => searched?,
            }
        }
    }
    Ok(())
}

fn is_file(path: &Path) -> Result<bool> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(metadata.is_file()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Error::file("look for", path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_directories_with_names_of_repositories_are_looked_into() {
        let root = tempfile::tempdir().unwrap();
        for path in
            ["a", "a/b", "Upper", "lost+found", "_trivy", ".sync/a", "a/.uploads", "index.json"]
        {
            let directory = root.path().join(path);
            fs::create_dir_all(&directory).unwrap();
            for file in ["index.json", "oci-layout"] {
                fs::write(directory.join(file), "{}").unwrap();
            }
        }
        fs::create_dir_all(root.path().join("a/blobs/sha256")).unwrap();
        for search in [LayoutSearchScope::Everywhere, LayoutSearchScope::PastBlobs] {
            let mut found = repositories(root.path(), search).unwrap();
            found.sort();
            assert_eq!(found.iter().map(RepositoryName::as_str).collect::<Vec<_>>(), ["a", "a/b"]);
        }
    }
}
