//! Sections in files of their own, such as credentials.

use std::path::Path;

use super::{ConfigValue, Setting};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::source::{ConfigError, parse, read};

/// Reads a file beside the configuration that holds one section, and nothing else; its format is
/// found as the configuration's is.
pub(crate) fn read_section<T: Setting + Default>(
    path: &Path,
    check: impl FnOnce(&T, &ConfigReport),
) -> Result<T, ConfigError> {
    let tree = parse(path, &read(path)?)?;
    let root = KeyPath::root();
    let report = ConfigReport::default();
    let section =
        T::read(&ConfigValue { value: &tree, path: &root, report: &report }).unwrap_or_default();
    check(&section, &report);
    let (problems, _) = report.into_parts();
    if problems.is_empty() {
        Ok(section)
    } else {
        Err(ConfigError::Invalid { path: path.to_owned(), problems })
    }
}
