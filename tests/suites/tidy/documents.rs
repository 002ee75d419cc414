//! Checks that the documents' links and names exist, and that all settings are documented.

use std::{collections::BTreeSet, fs};

use super::{assert_nothing, files, repository, sources, texts};

/// Returns all documents with their paths in the workspace.
fn documents() -> Vec<(String, String)> {
    texts().into_iter().filter(|(path, _)| path.ends_with(".md")).collect()
}

#[test]
fn the_documents_a_newcomer_looks_for_are_there() {
    let wrong: Vec<String> = [
        "README.md",
        "ARCHITECTURE.md",
        "CONTRIBUTING.md",
        "LICENSE",
        "docs/reference/configuration.md",
        "examples/README.md",
    ]
    .into_iter()
    .filter(|name| !repository().join(name).is_file())
    .map(str::to_owned)
    .collect();
    assert_nothing("missing documents", &wrong);
}

#[test]
fn every_relative_link_leads_somewhere() {
    let mut wrong = Vec::new();
    for (path, text) in documents() {
        for target in
            links(&text).filter(|target| !target.contains("://") && !target.starts_with('<'))
        {
            if !leads_somewhere(&path, &text, target) {
                wrong.push(format!("{path}: {target}"));
            }
        }
    }
    assert_nothing("links to nowhere", &wrong);
}

/// Returns whether the target of a link exists. If the target is a document, it must have the
/// section in the link.
fn leads_somewhere(path: &str, text: &str, target: &str) -> bool {
    let (file, section) = target.split_once('#').unwrap_or((target, ""));
    let there = repository().join(path).parent().unwrap().join(file);
    if !file.is_empty() && !there.exists() {
        return false;
    }
    let other =
        if file.ends_with(".md") { fs::read_to_string(there).unwrap() } else { text.to_owned() };
    section.is_empty() || anchors(&other).contains(section)
}

/// Returns the names with which links refer to the sections of a document, as GitHub derives them
/// from headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let prose = text.split("\n```").step_by(2).flat_map(str::lines);
    let headings =
        prose.filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
    headings
        .map(|heading| {
            heading.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
        })
        .collect()
}

/// Returns the targets of `[text](target)`.
fn links(text: &str) -> impl Iterator<Item = &str> {
    text.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next())
}

#[test]
fn every_page_is_found_from_the_readme() {
    let indexes = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"]
        .map(|name| fs::read_to_string(repository().join(name)).unwrap());
    let linked: BTreeSet<&str> = indexes.iter().flat_map(|text| links(text)).collect();
    let pages =
        documents().into_iter().map(|(path, _)| path).filter(|path| path.starts_with("docs/"));
    let wrong: Vec<String> = pages.filter(|path| !linked.contains(path.as_str())).collect();
    assert_nothing("pages without a link in README.md, ARCHITECTURE.md or CONTRIBUTING.md", &wrong);
}

#[test]
fn every_example_is_listed_and_every_listed_one_is_there() {
    let directory = repository().join("examples");
    let listed = fs::read_to_string(directory.join("README.md")).unwrap();
    let is_example = |path: &&str| {
        path.rsplit('/')
            .next()
            .is_some_and(|name| name.starts_with("config-") || name == "haproxy.cfg")
    };
    let listed: BTreeSet<&str> = links(&listed).filter(is_example).collect();
    let files = files(&directory);
    let there = files.iter().map(|path| path.strip_prefix(&directory).unwrap().to_str().unwrap());
    assert_eq!(there.filter(is_example).collect::<BTreeSet<_>>(), listed);
}

#[test]
fn sources_that_documents_name_exist() {
    let sources = sources();
    let is_there = |name: &str| {
        sources.iter().any(|(path, _)| path == name || path.ends_with(&format!("/{name}")))
    };
    let mut wrong = Vec::new();
    for (document, text) in documents() {
        let quoted = text.split('`').skip(1).step_by(2);
        let is_source = |name: &&str| {
            name.contains('/') && name.ends_with(".rs") && !name.contains(['*', '{', '<', ' '])
        };
        wrong.extend(
            quoted
                .filter(is_source)
                .filter(|name| !is_there(name))
                .map(|name| format!("{document}: {name}")),
        );
    }
    assert_nothing("sources that are not there", &wrong);
}

/// All keys of a section are under one heading, so that readers find them in one place.
#[test]
fn every_key_of_the_configuration_is_documented() {
    let page = fs::read_to_string(repository().join("docs/reference/configuration.md")).unwrap();
    let documented: Vec<BTreeSet<&str>> = page.split("\n#").map(rows).collect();
    let sources = sources()
        .into_iter()
        .filter(|(path, _)| path.starts_with("cluster/foundation/config/src/"));
    let mut wrong = Vec::new();
    for (path, text) in sources {
        for section in text.split("\nsection! {").skip(1) {
            let keys = keys(section.split("\n}").next().unwrap_or_default());
            if !documented.iter().any(|rows| keys.is_subset(rows)) {
                wrong.push(format!("{path}: {keys:?}"));
            }
        }
    }
    assert_nothing(
        "sections whose keys do not all stand under one heading of docs/reference/configuration.md",
        &wrong,
    );
}

#[test]
fn every_metric_is_documented() {
    let page = fs::read_to_string(repository().join("docs/operations/monitoring.md")).unwrap();
    let documented = rows(&page);
    let mut wrong = Vec::new();
    for (path, text) in sources().iter().filter(|(path, _)| !path.starts_with("tests/")) {
        for kind in ["Counters::new(", "Gauges::new(", "Histograms::new("] {
            let names = text.split(kind).skip(1).filter_map(|defined| defined.split('"').nth(1));
            let names = names.filter(|name| name.starts_with("zot_"));
            wrong.extend(
                names
                    .filter(|name| !documented.contains(name))
                    .map(|name| format!("{path}: {name}")),
            );
        }
    }
    assert_nothing("metrics that docs/operations/monitoring.md lacks", &wrong);
}

/// Returns the keys in a `section!`, with their older names: the texts in quotes before `=>`.
fn keys(section: &str) -> BTreeSet<&str> {
    let declared = section
        .lines()
        .filter(|line| line.trim_start().starts_with('"'))
        .filter_map(|line| line.split(" => ").next());
    declared.flat_map(|names| names.split('"').skip(1).step_by(2)).collect()
}

/// Returns the names in the first cells of a text's tables.
fn rows(text: &str) -> BTreeSet<&str> {
    let cells = text.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}
