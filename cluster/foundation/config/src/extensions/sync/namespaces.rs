//! The upstreams that clients name in `?ns=` when they pull from a mirror (distribution-spec,
//! "Registry Proxying").

use super::{DOCKER_HUB, HostPattern, InvalidPrefix, RepositoryNames, SyncConfig, SyncRegistry};

/// The upstreams by host, with the local names of their repositories.
#[derive(Debug, Clone, Default)]
pub struct UpstreamNamespaces {
    named: Vec<(String, RepositoryNames)>,
    /// The patterns of `hosts` that have wildcards, with the names that their entries cover.
    wildcards: Vec<(HostPattern, RepositoryNames)>,
}

impl SyncRegistry {
    /// The host under which clients know the registry, with its port if the URL has one.
    pub fn namespace(&self) -> Option<&str> {
        let url = self.urls.first()?.reveal();
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let authority = rest.split(['/', '?', '#']).next()?;
        let host = authority.rsplit('@').next().filter(|host| !host.is_empty())?;
        let is_docker_hub = DOCKER_HUB.iter().any(|name| name.eq_ignore_ascii_case(host));
        Some(if is_docker_hub { DOCKER_HUB[0] } else { host })
    }
}

impl UpstreamNamespaces {
    /// Reads the registries of a configuration.
    pub fn new(sync: &SyncConfig) -> Result<Self, InvalidPrefix> {
        let mut namespaces = Self::default();
        if !sync.enable {
            return Ok(namespaces);
        }
        for (_, registry) in sync.upstreams() {
            if let Some(host) = registry.namespace() {
                let names = RepositoryNames::new(&registry.content)?;
                namespaces.named.push((host.to_ascii_lowercase(), names));
            }
        }
        for (_, pattern, registry) in sync.wildcards() {
            namespaces.wildcards.push((pattern, RepositoryNames::new(&registry.content)?));
        }
        Ok(namespaces)
    }

    /// Returns the host of a registry that the configuration has, if a client gives it one of its
    /// names.
    pub fn known(&self, registry: &str) -> Option<String> {
        let host = registry.to_ascii_lowercase();
        let host =
            if DOCKER_HUB.contains(&host.as_str()) { DOCKER_HUB[0].to_owned() } else { host };
        let is_known = self.named.iter().any(|(named, _)| *named == host)
            || self.wildcards.iter().any(|(pattern, _)| pattern.matches(&host));
        is_known.then_some(host)
    }

    /// Returns whether a repository of this registry has the content of an upstream.
    pub fn covers(&self, here: &str) -> bool {
        let by_wildcard = HostPattern::host_of(here).zip(here.split_once('/'));
        self.named.iter().any(|(_, names)| names.there(here).is_some())
            || by_wildcard.is_some_and(|(host, (_, below))| {
                let mut matching = self.wildcards.iter().filter(|(hosts, _)| hosts.matches(&host));
                matching.any(|(_, names)| names.there(below).is_some())
            })
    }

    /// Returns the name here of the repository that a registry calls `there`.
    ///
    /// Returns nothing if there is no such registry, or if `there` is a name of this registry
    /// already: some clients are configured with it.
    pub fn here(&self, registry: &str, there: &str) -> Option<String> {
        let registry = self.known(registry)?;
        let of_registry =
            || self.named.iter().filter(|(host, _)| *host == registry).map(|(_, names)| names);
        if of_registry().any(|names| names.there(there).is_some()) {
            return None;
        }
        if let Some((here, _)) = of_registry().find_map(|names| names.here(there)) {
            return Some(here);
        }
        let (_, names) = self.wildcards.iter().find(|(pattern, _)| pattern.matches(&registry))?;
        let destination = HostPattern::destination_of(&registry);
        let is_local = there.split_once('/').is_some_and(|(first, _)| first == destination);
        (!is_local && names.here(there).is_some()).then(|| format!("{destination}/{there}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::extensions::SyncContent;
    use crate::setting::secret::Secret;

    #[test]
    fn a_repository_is_found_by_the_registry_that_it_is_from() {
        let registry = |url: &str, content: &[(&str, &str)]| {
            let content = content.iter().map(|(prefix, destination)| SyncContent {
                prefix: (*prefix).to_owned(),
                destination: Some((*destination).to_owned()),
                ..SyncContent::default()
            });
            SyncRegistry {
                urls: vec![Secret::new(url)],
                content: content.collect(),
                ..SyncRegistry::default()
            }
        };
        let registries = vec![
            registry("https://index.docker.io/library", &[("**", "/docker.io")]),
            registry("http://alice:pw@quay.example:5000", &[("team/**", "/quay")]),
            registry("ghcr.io", &[]),
            SyncRegistry { hosts: vec!["*.gcr.io".to_owned()], ..SyncRegistry::default() },
        ];
        let namespaces =
            UpstreamNamespaces::new(&SyncConfig { registries, ..SyncConfig::default() }).unwrap();
        let here = |registry: &str, there: &str| namespaces.here(registry, there);
        for (name, expected) in [
            ("registry-1.docker.io", Some("docker.io")),
            ("Index.Docker.IO", Some("docker.io")),
            ("Quay.example:5000", Some("quay.example:5000")),
            ("quay.example", None),
            ("gcr.io", None),
            ("EU.gcr.io", Some("eu.gcr.io")),
        ] {
            assert_eq!(namespaces.known(name).as_deref(), expected, "{name}");
        }
        assert_eq!(
            here("docker.io", "library/alpine").as_deref(),
            Some("docker.io/library/alpine")
        );
        assert_eq!(here("registry-1.docker.io", "a/b").as_deref(), Some("docker.io/a/b"));
        assert_eq!(here("quay.example:5000", "team/app").as_deref(), Some("quay/team/app"));
        assert_eq!(here("eu.gcr.io", "a/b").as_deref(), Some("eu.gcr.io/a/b"));
        for (registry, there) in [
            ("eu.gcr.io", "eu.gcr.io/a/b"),
            ("docker.io", "docker.io/library/alpine"),
            ("quay.example:5000", "other/app"),
            ("ghcr.io", "a/b"),
            ("gcr.io", "a/b"),
        ] {
            assert_eq!(here(registry, there), None, "{registry} {there}");
        }
    }
}
