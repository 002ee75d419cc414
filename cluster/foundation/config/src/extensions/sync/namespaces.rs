//! The upstreams that clients name in `?ns=` when they pull from a mirror (distribution-spec,
//! "Registry Proxying").

use super::{InvalidPrefix, RepositoryNames, SyncConfig, SyncRegistry};

/// The names of Docker Hub. The first is the one in names of images.
pub const DOCKER_HUB: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];

/// The upstreams by host, with the local names of their repositories.
#[derive(Debug, Clone, Default)]
pub struct UpstreamNamespaces(Vec<(String, RepositoryNames)>);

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
        let registries = sync
            .registries
            .iter()
            .filter(|_| sync.enable)
            .filter_map(|registry| Some((registry.namespace()?, registry)));
        registries
            .map(|(host, registry)| {
                Ok((host.to_ascii_lowercase(), RepositoryNames::new(&registry.content)?))
            })
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Returns the host of a registry that the configuration has, if a client gives it one of its
    /// names.
    pub fn known(&self, registry: &str) -> Option<&str> {
        let is_docker_hub = DOCKER_HUB.iter().any(|name| name.eq_ignore_ascii_case(registry));
        let registry = if is_docker_hub { DOCKER_HUB[0] } else { registry };
        self.0
            .iter()
            .map(|(host, _)| host.as_str())
            .find(|host| host.eq_ignore_ascii_case(registry))
    }

    /// Returns the name here of the repository that a registry calls `there`.
    ///
    /// Returns nothing if there is no such registry, or if `there` is a name of this registry
    /// already: some clients are configured with it.
    pub fn here(&self, registry: &str, there: &str) -> Option<String> {
        let registry = self.known(registry)?;
        let of_registry =
            || self.0.iter().filter(|(host, _)| host == registry).map(|(_, names)| names);
        if of_registry().any(|names| names.there(there).is_some()) {
            return None;
        }
        of_registry().find_map(|names| names.here(there)).map(|(here, _)| here)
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
        ] {
            assert_eq!(namespaces.known(name), expected, "{name}");
        }
        assert_eq!(
            here("docker.io", "library/alpine").as_deref(),
            Some("docker.io/library/alpine")
        );
        assert_eq!(here("registry-1.docker.io", "a/b").as_deref(), Some("docker.io/a/b"));
        assert_eq!(here("quay.example:5000", "team/app").as_deref(), Some("quay/team/app"));
        for (registry, there) in [
            ("docker.io", "docker.io/library/alpine"),
            ("quay.example:5000", "other/app"),
            ("ghcr.io", "a/b"),
            ("gcr.io", "a/b"),
        ] {
            assert_eq!(here(registry, there), None, "{registry} {there}");
        }
    }
}
