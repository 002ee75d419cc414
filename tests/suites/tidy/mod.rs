//! Rules of this repository as tests: dependencies, the form of files, and names in documents.

mod arrows;
mod building_blocks;
mod circles;
mod documents;
mod libraries;
mod movers;
mod portability;
mod sources;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use zot_tests::repository;

/// Returns the output of cargo in the workspace.
fn cargo(arguments: &[&str]) -> String {
    let output =
        Command::new(env!("CARGO")).args(arguments).current_dir(repository()).output().unwrap();
    assert!(
        output.status.success(),
        "cargo {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Returns all files of the project below `directory`, except build output and git's files.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let (path, name) = (entry.path(), entry.file_name());
        if name == "target" || name == ".git" {
            continue;
        }
        if entry.file_type().unwrap().is_dir() {
            found.extend(files(&path))
        } else {
            found.push(path)
        }
    }
    found.sort();
    found
}

/// Returns all text files of the project with their paths in the workspace.
fn texts() -> Vec<(String, String)> {
    let relative =
        |path: &Path| path.strip_prefix(repository()).unwrap().to_str().unwrap().to_owned();
    files(repository())
        .iter()
        .filter_map(|path| Some((relative(path), fs::read_to_string(path).ok()?)))
        .collect()
}

/// Returns all Rust sources that people write.
fn sources() -> Vec<(String, String)> {
    let is_written = |(path, text): &(String, String)| {
        path.ends_with(".rs") && !text.starts_with("// This file is @generated")
    };
    texts().into_iter().filter(is_written).collect()
}

/// Whether a source belongs to the product, and not to its tests.
fn is_product(path: &str) -> bool {
    !path.split('/').any(|part| ["tests", "tests.rs", "benches"].contains(&part))
}

/// Fails with a list of violations, one per line.
#[track_caller]
fn assert_nothing(rule: &str, wrong: &[String]) {
    assert!(wrong.is_empty(), "{rule}:\n  {}", wrong.join("\n  "));
}
