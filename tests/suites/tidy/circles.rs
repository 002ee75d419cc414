//! Checks that modules do not import each other in a circle.

use std::collections::{BTreeMap, BTreeSet};

use super::{assert_nothing, sources};

/// The folders whose modules are in layers.
const LAYERED: [&str; 4] =
    ["gateway/auth/src", "gateway/src/http", "node/src", "node/transfer/replication/src"];

/// The path of a module in its crate, such as `["http", "route"]`.
type ModulePath = Vec<String>;

/// The modules of a folder, each with what it imports.
type ModuleImports = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_do_not_import_each_other_in_a_circle() {
    let sources = sources();
    let wrong: Vec<String> = LAYERED.iter().flat_map(|root| circles_in(root, &sources)).collect();
    assert_nothing("circles of imports; move what both need below them", &wrong);
}

/// Returns the circles among the modules of each folder below `root`.
fn circles_in(root: &str, sources: &[(String, String)]) -> Vec<String> {
    let mut folders: BTreeMap<ModulePath, ModuleImports> = BTreeMap::new();
    let written = sources.iter().filter(|(path, _)| path.starts_with(root) && !is_test(path));
    for (path, text) in written {
        let module = module_of(path);
        for import in imports(text).filter_map(|import| resolve(&import, &module)) {
            let common = module.iter().zip(&import).take_while(|(one, other)| one == other).count();
            // One of the two is in the other, or the import is an item of the folder itself.
            let (Some(one), Some(other)) = (module.get(common), import.get(common)) else {
                continue;
            };
            let modules = folders.entry(module[..common].to_vec()).or_default();
            modules.entry(one.clone()).or_default().insert(other.clone());
        }
    }
    folders.into_iter().filter_map(|(folder, modules)| circle(&folder, modules)).collect()
}

/// Returns the modules that are left when those that import none of the others, or that none of the
/// others imports, are removed again and again.
fn circle(folder: &[String], mut modules: ModuleImports) -> Option<String> {
    loop {
        let left: BTreeSet<String> = modules.keys().cloned().collect();
        modules.values_mut().for_each(|imports| imports.retain(|import| left.contains(import)));
        let imported: BTreeSet<String> = modules.values().flatten().cloned().collect();
        modules.retain(|module, imports| !imports.is_empty() && imported.contains(module));
        if modules.len() == left.len() {
            break;
        }
    }
    let names: Vec<String> = modules.into_keys().collect();
    (!names.is_empty()).then(|| format!("{}: {}", folder.join("::"), names.join(", ")))
}

fn is_test(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.contains("/tests/")
}

fn module_of(path: &str) -> ModulePath {
    let (_, path) = path.rsplit_once("src/").unwrap();
    let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
    path.split('/')
        .filter(|part| !["lib", "main", "mod"].contains(part))
        .map(str::to_owned)
        .collect()
}

/// Returns the paths that a source imports for itself. What it shows to others does not count.
fn imports(text: &str) -> impl Iterator<Item = String> {
    let statements = text.split("\nuse ").skip(1).filter_map(|rest| rest.split_once(';'));
    statements.flat_map(|(tree, _)| paths(&tree.split_whitespace().collect::<String>()))
}

/// Returns each path of a tree such as `a::{b,c::{d,e}}`.
fn paths(tree: &str) -> Vec<String> {
    let Some((before, rest)) = tree.split_once('{') else { return vec![tree.to_owned()] };
    let (mut depth, mut branches) = (0, vec![String::new()]);
    for character in rest.trim_end_matches(',').chars() {
        match character {
            ',' if depth == 0 => branches.push(String::new()),
            '}' if depth == 0 => break,
            _ => branches.last_mut().unwrap().push(character),
        }
        depth += i32::from(character == '{') - i32::from(character == '}');
    }
    let branches = branches.iter().filter(|branch| !branch.is_empty()).flat_map(|tree| paths(tree));
    branches.map(|path| format!("{before}{path}")).collect()
}

/// Returns an import of a module as a path in its crate, if it is from there.
fn resolve(import: &str, module: &[String]) -> Option<ModulePath> {
    let supers = import.split("::").take_while(|part| *part == "super").count();
    let rest = import.split("::").skip(supers.max(1)).map(str::to_owned);
    match import.split("::").next()? {
        "crate" => Some(rest.collect()),
        "super" => {
            Some(module[..module.len().checked_sub(supers)?].iter().cloned().chain(rest).collect())
        }
        _ => None,
    }
}

#[test]
fn a_circle_is_found() {
    let source = |path: &str, text: &str| (format!("x/src/{path}"), format!("//! x\n\n{text}\n"));
    let sources = [
        source("a.rs", "use super::b::{self, d::{E, F}};"),
        source("b/mod.rs", "use crate::{\n    c::G,\n    z::H,\n};"),
        source("b/d.rs", "use super::I;"),
        source("c.rs", "use crate::a::J;"),
        source("z.rs", "pub use crate::a::J;\nuse std::fmt;"),
    ];
    assert_eq!(circles_in("x/src", &sources), [": a, b, c"]);
    assert!(circles_in("x/src", &sources[1..]).is_empty());
}
