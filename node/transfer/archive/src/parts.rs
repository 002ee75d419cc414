//! The names of the parts of an archive: `images.tar.002-of-005`. Joined in the order of their
//! names, the parts are the archive.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use crate::{ArchiveError, Result, error::quoted};

/// The most parts of an archive.
pub(crate) const PARTS_MAX: u64 = 9999;

/// The most missing parts that an error names.
const NAMED_MAX: usize = 10;

/// The name of a part, without its directory.
#[derive(Debug, PartialEq, Eq)]
struct PartName {
    archive: String,
    number: u64,
    count: u64,
}

impl PartName {
    fn of(path: &Path) -> Option<Self> {
        let (archive, ending) = path.file_name()?.to_str()?.rsplit_once('.')?;
        let (number, count) = ending.split_once("-of-")?;
        let (number, count) = (number.parse().ok()?, count.parse().ok()?);
        ((1..=count).contains(&number) && count <= PARTS_MAX).then(|| Self {
            archive: archive.to_owned(),
            number,
            count,
        })
    }
}

/// Returns the path of a part of `archive`. The first one has the number 1.
pub(crate) fn part_path(archive: &Path, number: u64, count: u64) -> PathBuf {
    let digits = count.to_string().len().max(3);
    archive.with_added_extension(format!("{number:0digits$}-of-{count:0digits$}"))
}

/// Returns the directory of a file.
fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the parts of `archive` that are beside it.
pub(crate) fn parts_beside(archive: &Path) -> Result<Vec<PathBuf>> {
    let directory = directory_of(archive);
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
    let entries = entries.map_err(ArchiveError::file("read the directory", directory))?;
    let is_part = |path: &PathBuf| {
        PartName::of(path).is_some_and(|part| archive.file_name() == Some(part.archive.as_ref()))
    };
    let paths = entries.iter().map(|entry| archive.with_file_name(entry.file_name()));
    Ok(paths.filter(is_part).collect())
}

/// Returns the files of an archive in their order. The user names the archive, one of its parts, or
/// all of them in any order.
pub(crate) fn files_of(named: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let [one] = named else { return in_order(named) };
    let archive = match PartName::of(one) {
        Some(part) => one.with_file_name(part.archive),
        None if one.exists() => return Ok(named.to_vec()),
        None => one.clone(),
    };
    let parts = parts_beside(&archive)?;
    // Opening the file shows why it is not there.
    if parts.is_empty() { Ok(named.to_vec()) } else { in_order(&parts) }
}

fn in_order(paths: &[PathBuf]) -> Result<Vec<PathBuf>> {
    let (mut found, mut first) = (BTreeMap::new(), None);
    for path in paths {
        let Some(PartName { archive, number, count }) = PartName::of(path) else {
            return Err(ArchiveError::Refused(format!(
                "{} is not a part of an archive: name one archive, or parts with names like `images.tar.001-of-002`",
                quoted(path)
            )));
        };
        let (other, whole) = first.get_or_insert_with(|| (path, (archive.clone(), count)));
        if *whole != (archive, count) {
            return Err(ArchiveError::Refused(format!(
                "{} and {} are parts of different archives: name the parts of one",
                quoted(other),
                quoted(path)
            )));
        }
        found.insert(number, path.clone());
    }
    let Some((_, (archive, count))) = first else { return Ok(Vec::new()) };
    let missing = (1..=count).filter(|number| !found.contains_key(number)).take(NAMED_MAX);
    let missing: Vec<String> =
        missing.map(|number| quoted(&part_path(archive.as_ref(), number, count))).collect();
    if !missing.is_empty() {
        return Err(ArchiveError::Refused(format!(
            "only {} of {count} parts are there; missing: {}. Copy all parts into one directory, or name each of them",
            found.len(),
            missing.join(", ")
        )));
    }
    Ok(found.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_parts_sort_as_their_numbers() {
        let archive = Path::new("usb/a.tar");
        assert_eq!(part_path(archive, 2, 12), Path::new("usb/a.tar.002-of-012"));
        assert_eq!(part_path(archive, 2, 1200), Path::new("usb/a.tar.0002-of-1200"));
        for name in ["a.tar", "a.000-of-002", "a.003-of-002", "a.1-of-99999999999"] {
            assert_eq!(PartName::of(name.as_ref()), None, "{name}");
        }
    }

    #[test]
    fn parts_of_two_archives_do_not_mix() {
        let refused = in_order(&["a.001-of-002".into(), "b.002-of-002".into()]).unwrap_err();
        assert!(refused.to_string().contains("different archives"), "{refused}");
    }
}
