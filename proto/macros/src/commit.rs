//! The commit that a binary is built from. After a commit, only the sources that use the macro are
//! recompiled. A build script would recompile its whole crate and everything that depends on it.

use std::{
    env, iter,
    path::{Path, PathBuf},
    process::Command,
};

use proc_macro::TokenStream;

/// Names the commit where git cannot, as in a container or an unpacked archive.
const VARIABLE: &str = "ZOT_COMMIT";

/// Stands for the commit if it is unknown.
const UNKNOWN: &str = "unknown";

/// The most directories from a crate up to the workspace.
const DEPTH_MAX: usize = 8;

/// The digits of a hash that are shown.
const DIGITS: usize = 12;

/// Returns the text of the commit, as an expression.
pub(crate) fn expand() -> TokenStream {
    let named = env::var(VARIABLE).ok().filter(|commit| !commit.is_empty()).map(abbreviated);
    let repository = repository();
    let commit =
        named.or_else(|| checked_out(repository.as_deref()?)).unwrap_or_else(|| UNKNOWN.to_owned());
    // Cargo compiles a source again when a file that it includes or a variable that it reads has
    // changed.
    let log = repository
        .and_then(|repository| log(&repository))
        .map(|log| format!("const _: &[u8] = include_bytes!({log:?});"));
    let expanded = format!(
        "{{ const _: Option<&str> = option_env!({VARIABLE:?}); {} {commit:?} }}",
        log.unwrap_or_default()
    );
    expanded.parse().unwrap_or_default()
}

/// A whole hash becomes as short as git's abbreviation, so that all builds of a commit say the
/// same.
fn abbreviated(mut commit: String) -> String {
    if commit.len() == 40 && commit.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        commit.truncate(DIGITS);
    }
    commit
}

/// The workspace's own repository. One further up belongs to another project, which only contains
/// this source.
///
/// The path is relative to the crate, so that a `target` directory that is copied to another
/// checkout stays useful there.
fn repository() -> Option<PathBuf> {
    let mut directories =
        iter::successors(env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from), |directory| {
            Some(directory.join(".."))
        });
    let workspace = directories
        .by_ref()
        .take(DEPTH_MAX)
        .find(|directory| directory.join("Cargo.lock").is_file())?;
    Some(workspace.join(".git")).filter(|repository| repository.exists())
}

/// The commit that is checked out.
fn checked_out(repository: &Path) -> Option<String> {
    let commit = git(repository, &["rev-parse", &format!("--short={DIGITS}"), "HEAD"])?;
    let changed = git(repository, &["status", "--porcelain", "--untracked-files=no"])?;
    Some(if changed.is_empty() { commit } else { format!("{commit}-dirty") })
}

/// The file in which git notes every commit that is checked out.
fn log(repository: &Path) -> Option<PathBuf> {
    git(repository, &["rev-parse", "--git-path", "logs/HEAD"])
        .map(PathBuf::from)
        .filter(|log| log.is_file())
}

/// The output of git, without the end of its line.
fn git(repository: &Path, arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    // Without optional locks, it does not disturb other commands of git.
    command
        .arg("--no-optional-locks")
        .arg("--git-dir")
        .arg(repository)
        .arg("--work-tree")
        .arg(repository.parent()?)
        .args(arguments);
    let output = command.output().ok().filter(|output| output.status.success())?;
    String::from_utf8(output.stdout).ok().map(|text| text.trim_end().to_owned())
}
