//! Storage quotas for projects, for groups of repositories (`storage.quotas`) and for each repository
//! (`storage.maxRepoBytes`), and the size limit of the pull-through cache.

use std::{collections::HashMap, io, sync::Arc};

use zot_config::{
    Config, InvalidRepositoryPattern, RepositoryPatternList, SpaceShare, storage::StoreConfig,
};
use zot_contract::BoxError;
use zot_macros::boxed;
use zot_oci::RepositoryName;
use zot_projects::ProjectSnapshot;
use zot_storage::{ProjectQuota, QuotaCounters, SpaceQuota};

use super::OpenedStore;

/// The quotas of a store. The first one that matches a repository decides.
pub(crate) fn quotas(
    store: &StoreConfig,
) -> Result<Option<QuotaCounters>, InvalidRepositoryPattern> {
    let patterns = store
        .quotas
        .iter()
        .map(|quota| RepositoryPatternList::new(&quota.repositories))
        .collect::<Result<Vec<_>, _>>()?;
    let quotas = store
        .quotas
        .iter()
        .map(|quota| SpaceQuota { name: quota.repositories.join(", "), limit: quota.size.bytes() });
    let of = move |repository: &RepositoryName| {
        patterns.iter().position(|patterns| patterns.matches(repository.as_str()))
    };
    let quotas = with_manifest_allowance(QuotaCounters::new(quotas.collect(), of), store);
    Ok(QuotaCounters::with_repository_bytes(quotas, store.max_repo_bytes.bytes()))
}

fn with_manifest_allowance(
    quotas: Option<QuotaCounters>,
    store: &StoreConfig,
) -> Option<QuotaCounters> {
    Some(quotas?.with_manifest_allowance(store.manifest_allowance.map(|size| size.bytes())))
}

/// The projects with their limits, the oldest first: a new one changes no other's place.
pub(crate) fn project_quotas(projects: &ProjectSnapshot) -> Vec<ProjectQuota> {
    let quotas = projects.projects().map(|project| ProjectQuota {
        name: project.name().to_owned(),
        id: project.info.created_revision,
        limit: project.quota.map(|quota| quota.bytes()),
    });
    let mut quotas: Vec<ProjectQuota> = quotas.collect();
    quotas.sort_by_key(|quota| quota.id);
    quotas
}

/// Gives each store the limits of a configuration and of the projects that it has. After an error,
/// all stores keep their limits.
#[boxed]
pub(crate) async fn apply(
    sections: &[(&OpenedStore, &StoreConfig)],
    has: &(dyn Fn(&OpenedStore, &RepositoryName) -> bool + Sync),
    config: &Config,
    projects: &Arc<ProjectSnapshot>,
) -> Result<(), BoxError> {
    let mut limits = Vec::new();
    for &(store, section) in sections {
        let mut counted = project_quotas(projects);
        counted.retain(|project| {
            // A route decides about the names below it, and not about its own name.
            let names = [project.name.clone(), format!("{}/x", project.name)];
            let mut names = names.into_iter().filter_map(|name| name.parse().ok());
            names.any(|name: RepositoryName| has(store, &name))
        });
        let places: HashMap<String, usize> =
            counted.iter().map(|project| project.name.clone()).zip(0..).collect();
        let projects = Arc::clone(projects);
        let of = move |name: &RepositoryName| {
            places.get(projects.project_of(name.as_str())?.0.name()).copied()
        };
        let quotas = QuotaCounters::with_projects(quotas(section)?, counted, of);
        limits.push((
            store,
            with_manifest_allowance(quotas, section),
            size_of_copies(config, section)?,
        ));
    }
    for (store, quotas, size) in limits {
        store.engine.quotas.replace(quotas).await;
        store.engine.cache_size.replace(size).await;
    }
    Ok(())
}

/// Returns the most bytes that copies may use in a store, if there is a limit.
pub(crate) fn size_of_copies(config: &Config, store: &StoreConfig) -> io::Result<Option<u64>> {
    let size =
        config.extensions.sync.as_ref().filter(|sync| sync.enable).and_then(|sync| sync.cache_size);
    match size {
        Some(SpaceShare::Percent(_)) if store.storage_driver.is_some() => Ok(None),
        Some(share @ SpaceShare::Percent(_)) => {
            let disk = rustix::fs::statvfs(&store.root_directory)?;
            Ok(Some(share.of(disk.f_blocks.saturating_mul(disk.f_frsize))))
        }
        Some(SpaceShare::Size(size)) => Ok(Some(size.bytes())),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use zot_config::Config;

    use super::*;

    #[test]
    fn the_first_quota_that_matches_decides() {
        let quotas =
            r#"[{"repositories": ["a/*", "b"], "size": "1GB"}, {"repositories": "**", "size": 7}]"#;
        let text = format!(r#"{{"storage": {{"rootDirectory": "/d", "quotas": {quotas}}}}}"#);
        let config = Config::parse("c.json".as_ref(), &text).unwrap().config;
        let quotas = self::quotas(&config.storage.default).unwrap().unwrap();
        let of = |name: &str| {
            quotas.quota_of(&name.parse().unwrap()).map(|quota| (quota.name.as_str(), quota.limit))
        };
        assert_eq!([of("a/b"), of("b")], [Some(("a/*, b", 1_000_000_000)); 2]);
        assert_eq!([of("a"), of("a/b/c")], [Some(("**", 7)); 2]);
    }
}
