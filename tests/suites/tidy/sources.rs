//! Rules for source files.

use std::fs;

use super::{assert_nothing, repository, sources, texts};

/// The most lines of a file. Longer ones must be split by topic.
const LINES_MAX: usize = 500;

#[test]
fn every_source_says_first_what_it_is_for() {
    let wrong: Vec<String> = sources()
        .into_iter()
        .filter(|(_, text)| !text.starts_with("//! "))
        .map(|(path, _)| path)
        .collect();
    assert_nothing("sources that do not begin with `//! `", &wrong);
}

#[test]
fn no_source_is_too_long() {
    let long = |(path, text): (String, String)| {
        (text.lines().count() > LINES_MAX).then(|| format!("{path}: {}", text.lines().count()))
    };
    let wrong: Vec<String> = sources().into_iter().filter_map(long).collect();
    assert_nothing("sources of more than 500 lines", &wrong);
}

#[test]
fn nothing_is_left_for_later_or_switched_off() {
    // Written in two halves, so that this file follows the rule too.
    let signs = [
        ["TO", "DO"],
        ["FIX", "ME"],
        ["XX", "X"],
        ["dbg", "!("],
        ["todo", "!("],
        ["unimplemented", "!("],
        ["#[al", "low("],
        ["#![al", "low("],
        ["#[should_", "panic"],
    ];
    let signs = signs.map(|halves| halves.concat());
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let present = signs.iter().filter(|sign| text.contains(sign.as_str()));
        for (at, sign) in present.flat_map(|sign| text.match_indices(sign.as_str())) {
            wrong.push(format!("{path}:{}: {sign}", text[..at].matches('\n').count() + 1));
        }
    }
    assert_nothing("signs of unfinished work", &wrong);
}

/// `cargo test` prints the reason, which tells a newcomer what `tests/run` would add.
#[test]
fn every_ignored_test_has_a_reason() {
    let mut wrong = Vec::new();
    for (path, text) in sources() {
        let bare = text.lines().zip(1..).filter(|(line, _)| line.trim() == "#[ignore]");
        wrong.extend(bare.map(|(_, number)| format!("{path}:{number}")));
    }
    assert_nothing("ignored tests that do not say what they need", &wrong);
}

#[test]
fn no_module_is_called_target() {
    let declares = |text: &str| text.lines().any(|line| line.ends_with("mod target;"));
    let sources = sources().into_iter().filter(|(_, text)| declares(text));
    let wrong: Vec<String> = sources.map(|(path, _)| path).collect();
    assert_nothing("git, Docker builds and these tests skip directories called `target`", &wrong);
}

#[test]
fn every_crate_takes_its_lints_and_versions_from_the_workspace() {
    let mut wrong = Vec::new();
    for (path, text) in texts().into_iter().filter(|(path, _)| path.ends_with("Cargo.toml")) {
        if !text.contains("[lints]\nworkspace = true") {
            wrong.push(format!("{path}: no `[lints] workspace = true`"));
        }
        // In the manifest of a member, a line with a version declares a dependency outside the
        // workspace's table.
        let own = text
            .lines()
            .filter(|line| path != "Cargo.toml" && line.contains('=') && line.contains('"'));
        let versions = own.filter(|line| {
            line.split('=')
                .nth(1)
                .is_some_and(|value| value.trim().starts_with("\"") && is_version(value))
        });
        wrong.extend(versions.map(|line| format!("{path}: {line}")));
    }
    assert_nothing("manifests", &wrong);
}

fn is_version(value: &str) -> bool {
    let value = value.trim().trim_matches('"');
    value.starts_with(|first: char| first.is_ascii_digit()) && value.contains('.')
}

#[test]
fn no_file_names_the_machine_it_was_written_on() {
    let places = [
        repository().to_str().unwrap().to_owned(),
        std::env::var("CARGO_HOME").unwrap_or_default(),
    ];
    let mut wrong = Vec::new();
    for (path, text) in texts() {
        wrong.extend(
            places
                .iter()
                .filter(|place| place.len() > 5 && text.contains(*place))
                .map(|place| format!("{path}: {place}")),
        );
    }
    assert_nothing("paths of this machine", &wrong);
}

#[test]
fn a_target_without_a_test_binary_has_no_tests() {
    let (sources, mut wrong) = (sources(), Vec::new());
    for (manifest, text) in texts() {
        let Some(package) = manifest.strip_suffix("Cargo.toml") else { continue };
        for section in text.split("\n[").filter(|section| section.contains("\ntest = false")) {
            let part = if section.starts_with("lib]") { "src/" } else { "src/main.rs" };
            let tested = sources.iter().filter(|(path, source)| {
                path.starts_with(&format!("{package}{part}"))
                    && ["#[test]", "::test", "cfg(test)"].iter().any(|sign| source.contains(sign))
            });
            wrong.extend(tested.map(|(path, _)| format!("{path}: {manifest}")));
        }
    }
    assert_nothing("tests that would never run; remove `test = false`", &wrong);
}

#[test]
fn every_suite_is_registered() {
    let mut wrong = Vec::new();
    for suite in ["suites", "suites/faults", "suites/clients"] {
        let directory = repository().join("tests").join(suite);
        let main = fs::read_to_string(directory.join("main.rs")).unwrap();
        for entry in fs::read_dir(&directory).unwrap().map(Result::unwrap) {
            let (path, name) = (entry.path(), entry.file_name().into_string().unwrap());
            // A directory with a `main.rs` is a separate test binary.
            let is_module =
                name.ends_with(".rs") && name != "main.rs" || path.join("mod.rs").is_file();
            if is_module && !main.contains(&format!("mod {};", name.trim_end_matches(".rs"))) {
                wrong.push(format!("{suite}/{name}"));
            }
        }
    }
    assert_nothing("suites that would never run", &wrong);
}
