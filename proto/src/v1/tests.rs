//! Tests that the generated code matches `zot/v1/*.proto`.

use std::{fs, path::PathBuf};

#[test]
fn the_generated_code_follows_the_definitions() {
    let entries = fs::read_dir("zot/v1").unwrap().map(|entry| entry.unwrap().path());
    let mut definitions: Vec<PathBuf> = entries.collect();
    definitions.sort();
    let directory = tempfile::tempdir().unwrap();
    let descriptors = protox::compile(&definitions, ["."]).unwrap();
    // `Bytes` for every `bytes` field: a piece of a blob is split off what came in, not copied out of it.
    tonic_prost_build::configure()
        .bytes(".")
        .out_dir(directory.path())
        .compile_fds(descriptors)
        .unwrap();
    let (new, file) =
        (fs::read_to_string(directory.path().join("zot.v1.rs")).unwrap(), "src/v1/generated.rs");
    if fs::read_to_string(file).unwrap() != new {
        fs::write(file, new).unwrap();
        panic!("`{file}` was out of date, and is new now: add it to your commit");
    }
}
