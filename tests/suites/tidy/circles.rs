//! Checks that modules do not import each other in a circle: no files of any crate, and in some
//! places, not even whole folders.

use std::collections::{BTreeMap, BTreeSet};

use super::{assert_nothing, is_product, sources};

/// The folders whose modules are in layers.
const LAYERED: [&str; 21] = [
    "cluster/foundation/config/src",
    "gateway/auth/src",
    "gateway/src/http",
    "node/src",
    "node/storage/azure/src",
    "node/storage/blob_cache/src",
    "node/storage/bucket/src",
    "node/storage/dynamodb/src",
    "node/storage/guard/src",
    "node/storage/local/src",
    "node/storage/maintenance/src",
    "node/storage/ports/src",
    "node/storage/postgresql/src",
    "node/storage/redis/src",
    "node/storage/s3/src",
    "node/storage/src",
    "node/transfer/adoption/src",
    "node/transfer/backup/src",
    "node/transfer/client/src",
    "node/transfer/replication/src",
    "node/transfer/sync/src",
];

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

#[test]
fn files_do_not_import_each_other_in_a_circle() {
    let wrong = circles_of_files(&sources());
    assert_nothing("circles of imports; move what both need into a file of its own", &wrong);
}

/// Returns the circles among the files of each crate. An import counts for the file that defines
/// the item, through any re-exports. A file may use the items of the modules that it is part of.
fn circles_of_files(sources: &[(String, String)]) -> Vec<String> {
    let mut crates: BTreeMap<&str, BTreeMap<ModulePath, &str>> = BTreeMap::new();
    for (path, text) in sources.iter().filter(|(path, _)| is_product(path)) {
        let Some((root, _)) = path.rsplit_once("src/") else { continue };
        // Beside a library, it is a crate of its own, and would hide the library's re-exports.
        let library = format!("{root}src/lib.rs");
        if path.ends_with("src/main.rs") && sources.iter().any(|(other, _)| *other == library) {
            continue;
        }
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        crates.entry(root).or_default().insert(module_of(path), product);
    }
    let circle_of = |(root, files)| circle(&[format!("{root}src")], imports_of_files(&files));
    crates.into_iter().filter_map(circle_of).collect()
}

/// Returns the files of a crate, each with the files whose items it uses.
fn imports_of_files(files: &BTreeMap<ModulePath, &str>) -> ModuleImports {
    let resolve_in = |import: &str, module: &ModulePath| {
        let parts = import.split("::").filter(|part| *part != "self").map(str::to_owned);
        let below: ModulePath = module.iter().cloned().chain(parts).collect();
        let is_child = below.get(..=module.len()).is_some_and(|child| files.contains_key(child));
        resolve(import, module).or(is_child.then_some(below))
    };
    let mut aliases: BTreeMap<ModulePath, ModulePath> = BTreeMap::new();
    for (module, text) in files {
        let statements = ["use", "pub use", "pub(crate) use", "pub(super) use"];
        let named = statements.into_iter().flat_map(|keyword| used(text, keyword));
        for item in named.filter_map(|import| resolve_in(&import, module)) {
            aliases.insert(module.iter().chain(item.last()).cloned().collect(), item);
        }
    }
    let file_of = |mut item: ModulePath| loop {
        let length = (0..=item.len()).rfind(|end| files.contains_key(&item[..*end])).unwrap_or(0);
        match item.get(..=length).and_then(|name| aliases.get(name)) {
            Some(original) if *original != item => item = original.clone(),
            _ => return item[..length].to_vec(),
        }
    };
    let imports_of = |(module, text): (&ModulePath, &&str)| {
        let items = imports(text).chain(inline_paths(text));
        let found = items.filter_map(|import| resolve_in(&import, module)).map(file_of);
        let others = found.filter(|file| !module.starts_with(file));
        (module.join("::"), others.map(|file| file.join("::")).collect())
    };
    files.iter().map(imports_of).collect()
}

/// Returns the paths in indented code that begin with `crate::` or `super::`.
fn inline_paths(text: &str) -> impl Iterator<Item = String> {
    let code = text.lines().filter(|line| line.starts_with(' ') && !line.trim().starts_with("//"));
    let words = code.flat_map(|line| {
        line.split(|found: char| !found.is_alphanumeric() && !"_:$".contains(found))
    });
    words.filter(|word| word.starts_with("crate::") || word.starts_with("super::")).map(Into::into)
}

/// Returns the circles among the modules of each folder below `root`.
fn circles_in(root: &str, sources: &[(String, String)]) -> Vec<String> {
    let mut folders: BTreeMap<ModulePath, ModuleImports> = BTreeMap::new();
    let written = sources.iter().filter(|(path, _)| path.starts_with(root) && is_product(path));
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
    used(text, "use").into_iter()
}

/// Returns the paths of the top-level statements that begin with `keyword`, without their `as`.
fn used(text: &str, keyword: &str) -> Vec<String> {
    let start = format!("\n{keyword} ");
    let statements = text.split(&start).skip(1).filter_map(|rest| rest.split_once(';'));
    let trees = statements.map(|(tree, _)| tree.replace(" as ", "@").replace([' ', '\n'], ""));
    let paths = trees.flat_map(|tree| paths(&tree));
    paths.map(|path| path.split('@').next().unwrap().trim_end_matches("::self").into()).collect()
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

#[test]
fn a_circle_of_files_is_found_behind_re_exports() {
    let source = |path: &str, text: &str| (format!("x/src/{path}"), format!("//! x\n\n{text}\n"));
    let sources = [
        source("c.rs", "fn f() {\n    crate::a::g();\n}"),
        source("lib.rs", "pub use b::D;"),
        source("a.rs", "use crate::D as _;"),
        source("b/mod.rs", "pub use d::D;\nuse e::E;"),
        source("b/d.rs", "use crate::c::{self, C};"),
        source("b/e.rs", "use super::B;"),
        source("main.rs", "fn main() {}"),
    ];
    assert_eq!(circles_of_files(&sources), ["x/src: a, b::d, c"]);
    assert!(circles_of_files(&sources[1..]).is_empty());
}
