//! Lists the files of blobs, for cleanup.

use std::{fs, io, path::Path};

use zot_oci::{Digest, DigestAlgorithm, RepositoryName};
use zot_ports::{BlobKey, Error, Result, blobs::StoredFile};

use crate::listing::entries;

/// The directories with files of blobs.
const SHARED: &str = "_blobs";
const OWN: &str = "_own";

/// Lists all directories below those of blobs, relative to `root`.
pub(super) fn folders(root: &Path) -> Result<Vec<String>> {
    let mut found = Vec::new();
    let mut left = vec![SHARED.to_owned(), OWN.to_owned()];
    while let Some(folder) = left.pop() {
        for (path, _) in entries(&root.join(&folder))?.into_iter().filter(|(_, kind)| kind.is_dir())
        {
            if let Some(name) = path.file_name().and_then(|name| name.to_str()) {
                left.push(format!("{folder}/{name}"));
            }
        }
        found.push(folder);
    }
    Ok(found)
}

/// Lists the files of blobs in a directory. Skips those with other names.
pub(super) fn files(root: &Path, folder: &str) -> Result<Vec<StoredFile>> {
    let Some(place) = BlobDirectory::of(folder) else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for (path, _) in entries(&root.join(folder))?.into_iter().filter(|(_, kind)| kind.is_file()) {
        let digest = path.file_name().and_then(|hex| {
            format!("{}:{}", place.algorithm, hex.to_str()?).parse::<Digest>().ok()
        });
        let Some(digest) = digest else { continue };
        let key = place.repository.as_ref().map_or_else(
            || BlobKey::shared(&digest),
            |repository| BlobKey::own(repository, &digest),
        );
        match fs::metadata(&path).and_then(|metadata| metadata.modified()) {
            Ok(modified) => {
                found.push(StoredFile { key, repository: place.repository.clone(), modified })
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::file("stat", path)(error)),
        }
    }
    Ok(found)
}

/// The blobs that a directory is for.
struct BlobDirectory {
    algorithm: DigestAlgorithm,
    repository: Option<RepositoryName>,
}

impl BlobDirectory {
    fn of(folder: &str) -> Option<Self> {
        let (kind, rest) = folder.split_once('/')?;
        if kind == SHARED {
            let (algorithm, _) = rest.split_once('/')?;
            return Some(Self { algorithm: algorithm.parse().ok()?, repository: None });
        }
        let (repository, algorithm) = rest.rsplit_once('/')?;
        Some(Self {
            algorithm: algorithm.parse().ok()?,
            repository: Some(repository.parse().ok()?),
        })
    }
}
