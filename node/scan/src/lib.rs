//! Finds known vulnerabilities in images. An external scanner does the work:
//! [Trivy](https://trivy.dev) or [Grype](https://github.com/anchore/grype).
//!
//! | file | does |
//! |---|---|
//! | `layout.rs` | writes an image to a directory that scanners read |
//! | `memory.rs` | computes a scanner's memory limit |
//! | `program.rs` | runs a process that may hang, crash, or exhaust the machine |
//! | `trivy.rs`, `grype.rs` | invoke each scanner, and parse its output |
//!
//! Another scanner is another implementation of [`Scanner`].

mod grype;
mod layout;
mod memory;
mod program;
#[cfg(test)]
mod tests;
mod trivy;

use std::{fmt::Debug, path::Path, sync::Arc};

use zot_config::extensions::{CveConfig, SbomFormat, ScannerName};
use zot_findings::{Vulnerability, VulnerablePackage};
use zot_macros::boxed;

pub use layout::{UnscannableImage, is_scannable, scannable, write};
pub use program::{ProgramError, scratch};

/// A scanner, with its database in a directory of its own.
#[boxed]
pub trait Scanner: Debug + Send + Sync {
    /// Its name for people.
    fn name(&self) -> &'static str;

    /// Updates the database.
    async fn update(&self) -> Result<(), ProgramError>;

    /// The version of the database; nothing if there is none yet.
    async fn database(&self) -> Option<String>;

    /// Finds the vulnerabilities of the image in a directory that [`write()`] has filled. Each has
    /// its packages together.
    async fn scan(&self, image: &Path) -> Result<Vec<Vulnerability>, ProgramError>;

    /// Lists the content of the image in a directory, as a document in `format`.
    async fn list(&self, image: &Path, format: SbomFormat) -> Result<Vec<u8>, ProgramError>;
}

/// Returns the scanner of a configuration, which has its database in `directory`. It need not be
/// installed yet.
pub fn open(settings: &CveConfig, directory: &Path) -> Arc<dyn Scanner> {
    match settings.scanner {
        ScannerName::Trivy => Arc::new(trivy::TrivyScanner::new(settings, directory)),
        ScannerName::Grype => Arc::new(grype::GrypeScanner::new(settings, directory)),
    }
}

/// Adds a package to the vulnerability with its identifier, which `new` describes if it is the
/// first.
fn add(
    found: &mut Vec<Vulnerability>,
    id: &str,
    package: VulnerablePackage,
    new: impl FnOnce() -> Vulnerability,
) {
    let at = found.iter().position(|known| known.id == id).unwrap_or_else(|| {
        found.push(new());
        found.len() - 1
    });
    if let Some(known) = found.get_mut(at) {
        known.add([package]);
    }
}
