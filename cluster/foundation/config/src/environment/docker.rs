//! Docker's settings of the user who runs this process.

use std::env;
use std::path::{Path, PathBuf};

/// Returns the file in which `docker login` stores this user's logins. It may be absent.
#[must_use]
pub fn docker_logins() -> Option<PathBuf> {
    let directory =
        env::var_os("DOCKER_CONFIG").filter(|directory| !directory.is_empty()).map(PathBuf::from);
    let directory = directory.or_else(|| Some(Path::new(&env::var_os("HOME")?).join(".docker")))?;
    Some(directory.join("config.json"))
}
