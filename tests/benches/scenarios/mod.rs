//! The scenarios. Each file has those of one kind.

mod adoption;
mod cache;
mod databases;
mod export;
pub(crate) mod extensions;
pub(crate) mod fleet;
pub(crate) mod garbage;
pub(crate) mod guests;
mod in_use;
mod leases;
mod lists;
mod mixed;
mod model;
mod overload;
mod projects;
mod pulls;
mod pushes;
pub(crate) mod reference;
mod rules;

use anyhow::bail;

use crate::{comparison::Bench, session::Upload};

/// A named set of measurements.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) run: fn(&mut Bench) -> anyhow::Result<()>,
}

/// Defines the scenarios, in the order they run.
macro_rules! scenarios {
    ($($name:literal, $about:literal, $run:expr;)*) => {
        pub(crate) const ALL: &[Scenario] = &[$(Scenario { name: $name, about: $about, run: $run }),*];
    };
}

scenarios! {
    "reference",
    "the same bytes without a registry: a push on one core, pulls straight and relayed",
    reference::run;
    "push-blob", "blobs by POST and PUT", |bench| pushes::blobs(bench, Upload::Monolithic);
    "push-docker",
    "blobs by POST, chunked PATCH and PUT, as docker sends them",
    |bench| pushes::blobs(bench, Upload::Streamed);
    "push-image", "whole images of three 1 MiB layers, by tag", pushes::images;
    "pull-manifest", "manifests by tag and by digest, GET and HEAD", pulls::manifests;
    "pull-blob", "blobs by GET", pulls::blobs;
    "tags", "many tags in one repository by tenth, and their list", lists::tags;
    "repositories", "many repositories by tenth, and the catalog", lists::repositories;
    "shared-layer", "one layer pushed into many repositories", pushes::shared_layer;
    "mixed", "80 % pulls, 15 % pushes, 5 % lists", mixed::run;
    "gc",
    "images deleted from large stores: how soon their space is free, and how pushes and pulls slow down",
    garbage::run;
    "in-use", "a fleet reports its images: the CVE query, and a retention policy that keeps nothing else", in_use::run;
    "export", "`zot export` beside a plain copy of the same bytes, and `zot import`", export::run;
    "adoption", "Distribution's storage on a disk: the time until it is served, and memory", adoption::run;
    "large", "16 large transfers in flight, and with --full one huge push: memory", pushes::large;
    "model", "one huge blob through a cluster, pushed and pulled in ranges: rates and memory", model::run;
    "cache",
    "both as caches of a third registry: blobs that are new, a manifest that is known",
    cache::run;
    "fleet", "many machines that pull one image through a cache at the same moment", fleet::run;
    "extensions",
    "pulls with metrics and traces; searches and pages in a large registry",
    extensions::run;
    "rules", "pulls with rules about signatures, provenance and vulnerabilities", rules::run;
    "projects", "pulls and pushes with and without 1,000 projects and 10,000 robots", projects::run;
    "databases",
    "manifests with their metadata in PostgreSQL, DynamoDB Local and Redis: pushes and pulls, calls to the database, and pushes with ever more tags",
    databases::run;
    "leases",
    "clusters with PostgreSQL: a hot tag beside a local disk, its database calls, and pushes that revoke leases",
    leases::run;
    "overload",
    "a crawler at up to ten times the capacity of a slow store: another tenant's pulls, and throughput",
    overload::run;
    "guests", "users by everything that they can show, and sessions in Redis by tenth", guests::run;
}

/// Returns the named scenarios in their usual order, or all if there are no names.
pub(crate) fn select(names: &[String]) -> anyhow::Result<Vec<&'static Scenario>> {
    if let Some(unknown) = names.iter().find(|name| ALL.iter().all(|known| known.name != **name)) {
        bail!("no scenario is named {unknown}: --list names them");
    }
    let is_chosen =
        |scenario: &&Scenario| names.is_empty() || names.iter().any(|name| name == scenario.name);
    Ok(ALL.iter().filter(is_chosen).collect())
}

/// Formats a size for readers.
pub(crate) fn size(bytes: u64) -> String {
    match bytes {
        _ if bytes >= 1 << 30 => format!("{} GiB", bytes >> 30),
        _ if bytes >= 1 << 20 => format!("{} MiB", bytes >> 20),
        _ => format!("{} KiB", bytes >> 10),
    }
}
