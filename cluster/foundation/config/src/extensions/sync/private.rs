//! The repositories that only clients with access to their upstream may read (`clientCredentials`).

use std::time::Duration;

use super::{DOCKER_HUB, HostPattern, InvalidPrefix, RepositoryNames, SyncConfig, SyncContent};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;

/// The maximum of `clientCredentialsCache`.
const CACHED_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// An upstream with `clientCredentials`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivateUpstream {
    /// Its host as clients name it in `?ns=`, in lower case.
    pub namespace: String,
    /// How long its permission for a client is cached.
    pub cached_for: Duration,
}

/// Finds the upstream that decides who may read a repository.
#[derive(Debug, Clone, Default)]
pub struct PrivateUpstreams {
    /// The upstreams of each version of the configuration that had a private one, the oldest first.
    versions: Vec<Vec<NamedUpstream>>,
}

/// An upstream, private or not, with its local names.
#[derive(Debug, Clone)]
struct NamedUpstream {
    content: Vec<SyncContent>,
    names: RepositoryNames,
    /// If there is one, `names` are those below each host that matches it.
    wildcard: Option<HostPattern>,
    private: Option<PrivateUpstream>,
}

impl NamedUpstream {
    /// Returns the destination under which it has a local repository.
    fn destination_of<'a>(&'a self, repository: &'a str) -> Option<&'a str> {
        let Some(wildcard) = &self.wildcard else { return self.names.destination_of(repository) };
        let (destination, below) = repository.split_once('/')?;
        self.names.destination_of(below)?;
        wildcard.matches(&HostPattern::host_of(repository)?).then_some(destination)
    }
}

impl PartialEq for NamedUpstream {
    fn eq(&self, other: &Self) -> bool {
        self.content == other.content
            && self.wildcard == other.wildcard
            && self.private == other.private
    }
}

impl PrivateUpstream {
    /// Whether a client's `?ns=` names this upstream.
    pub fn is_named(&self, registry: &str) -> bool {
        let is_docker_hub = DOCKER_HUB.iter().any(|name| name.eq_ignore_ascii_case(registry));
        self.namespace.eq_ignore_ascii_case(if is_docker_hub { DOCKER_HUB[0] } else { registry })
    }
}

impl PrivateUpstreams {
    /// Reads the upstreams of a configuration. One that is switched off stays private, because its
    /// images are still stored.
    pub fn new(sync: &SyncConfig) -> Result<Self, InvalidPrefix> {
        let mut upstreams = Vec::new();
        if sync.registries.iter().any(|registry| registry.client_credentials) {
            for (_, registry) in sync.upstreams() {
                let Some(namespace) = registry.namespace() else { continue };
                let private = registry.client_credentials.then(|| PrivateUpstream {
                    namespace: namespace.to_ascii_lowercase(),
                    cached_for: registry.client_credentials_cache,
                });
                let names = RepositoryNames::new(&registry.content)?;
                let content = registry.content;
                upstreams.push(NamedUpstream { content, names, wildcard: None, private });
            }
            for (_, pattern, registry) in sync.wildcards() {
                let (content, wildcard) = (registry.content.clone(), Some(pattern));
                let names = RepositoryNames::new(&content)?;
                upstreams.push(NamedUpstream { content, names, wildcard, private: None });
            }
        }
        Ok(Self { versions: (!upstreams.is_empty()).then_some(upstreams).into_iter().collect() })
    }

    /// Keeps guarding the repositories that were private before a reload: their images are still
    /// stored, and the nodes may not have applied the change. Returns whether the reload changed or
    /// removed a private upstream's `content`.
    pub fn keep(&mut self, previous: &Self) -> bool {
        let is_kept = |old: &NamedUpstream| {
            let host = |it: &NamedUpstream| it.private.as_ref().map(|it| it.namespace.clone());
            let mut current = self.versions.iter().flatten();
            current.any(|new| new.content == old.content && host(new) == host(old))
        };
        let mut last = previous.versions.last().into_iter().flatten();
        let is_changed = last.any(|old| old.private.is_some() && !is_kept(old));
        let current = std::mem::replace(&mut self.versions, previous.versions.clone());
        for version in current {
            if self.versions.last() != Some(&version) {
                self.versions.push(version);
            }
        }
        is_changed
    }

    /// Whether no upstream is private.
    pub fn is_empty(&self) -> bool {
        self.versions.is_empty()
    }

    /// Returns the upstream that guards a local repository. A reload does not hand it to another.
    pub fn of(&self, repository: &str) -> Option<&PrivateUpstream> {
        let guards = self.versions.iter().filter_map(|version| guard(version, repository));
        guards.reduce(|first, later| if later.namespace == first.namespace { later } else { first })
    }
}

/// If several upstreams have a name, the longest `destination` decides, and among equal ones the
/// first private upstream.
fn guard<'a>(upstreams: &'a [NamedUpstream], repository: &str) -> Option<&'a PrivateUpstream> {
    let covering = upstreams.iter().rev().filter_map(|upstream| {
        Some((upstream.destination_of(repository)?.len(), upstream.private.as_ref()))
    });
    covering.max_by_key(|(length, private)| (*length, private.is_some()))?.1
}

impl SyncConfig {
    pub(super) fn check_client_credentials(&self, path: &KeyPath, report: &ConfigReport) {
        let upstreams: Vec<_> = self.upstreams().collect();
        for (index, registry) in self.registries.iter().enumerate() {
            if !registry.client_credentials {
                continue;
            }
            let (at, key) = (path.index(index), path.index(index).key("clientCredentials"));
            if registry.client_credentials_cache > CACHED_MAX {
                let message = "must be at most 24h, because revoked credentials work that long";
                report.problem(&at.key("clientCredentialsCache"), message);
            }
            if !registry.on_demand {
                report.problem(&key, "needs `onDemand`");
            }
            if registry.has_cooldown()
                && self.credentials_file.is_none()
                && registry.credential_helper.is_none()
                && registry.username.is_none()
            {
                let message = "a `cooldown` polls the upstream when no client is there: set \
                               `credentialsFile` or `credentialHelper` too";
                report.problem(&key, message);
            }
            let Some(host) = registry.namespace() else {
                report.problem(&key, "cannot be combined with `hosts`: give each private upstream an entry with `urls`");
                continue;
            };
            // Patterns that cannot be read are reported elsewhere.
            let Ok(names) = RepositoryNames::new(&registry.content) else { continue };
            let shared = upstreams.iter().find_map(|(_, other)| {
                let other_host = other.namespace().filter(|it| !it.eq_ignore_ascii_case(host))?;
                let others = RepositoryNames::new(&other.content).ok()?;
                Some((other_host, names.shared_with(&others)?))
            });
            if let Some((other, example)) = shared {
                let message = format!(
                    "repositories of {host} and {other} have the same names here, such as \
                     `{example}`, so one upstream would decide about the images of the other. Give \
                     each a `destination` of its own in `content`"
                );
                report.problem(&key, message);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::Config;

    fn upstream(url: &str, prefix: &str, destination: &str, is_private: bool) -> Value {
        let content = [json!({"prefix": prefix, "destination": destination})];
        json!({"urls": [url], "onDemand": true, "clientCredentials": is_private, "content": content})
    }

    fn parse(registries: &[Value]) -> Result<PrivateUpstreams, String> {
        let sync = json!({"registries": registries});
        let file = json!({"storage": {"rootDirectory": "/d"}, "extensions": {"sync": sync}});
        let loaded = Config::parse("c.json".as_ref(), &file.to_string());
        let config = loaded.map_err(|error| format!("{error:?}"))?.config;
        Ok(PrivateUpstreams::new(&config.extensions.sync.unwrap()).unwrap())
    }

    #[test]
    fn the_longest_destination_decides_and_a_private_upstream_wins_a_tie() {
        let private = parse(&[
            upstream("https://index.docker.io", "**", "/", true),
            upstream("https://ghcr.io", "**", "/ghcr.io", false),
            upstream("https://ghcr.io", "acme/**", "/ghcr.io", true),
            json!({"hosts": ["*.gcr.io"], "onDemand": true}),
            upstream("https://us.gcr.io", "**", "/us.gcr.io", true),
        ])
        .unwrap();
        let guard = |name| private.of(name).map(|upstream| upstream.namespace.as_str());
        assert_eq!(guard("acme/app"), Some("docker.io"));
        assert_eq!(guard("ghcr.io/acme/app"), Some("ghcr.io"));
        assert_eq!(guard("ghcr.io/other/app"), None);
        assert_eq!(guard("eu.gcr.io/team/app"), None);
        assert_eq!(guard("us.gcr.io/team/app"), Some("us.gcr.io"));
        assert_eq!(guard("gcr.io/app"), Some("docker.io"));
        let hub = private.of("acme/app").unwrap();
        assert!(hub.is_named("Registry-1.docker.io") && !hub.is_named("quay.io"));
        assert!(parse(&[upstream("https://ghcr.io", "**", "/", false)]).unwrap().is_empty());
    }

    #[test]
    fn a_private_upstream_shares_no_names_with_another_host() {
        let both =
            [upstream("a.example", "**", "/x", true), upstream("b.example", "**", "/x", false)];
        assert!(parse(&both).unwrap_err().contains("would decide about the images of the other"));
        let mut delayed = upstream("a.example", "**", "/x", true);
        delayed["content"][0]["cooldown"] = "1h".into();
        assert!(parse(&[delayed]).unwrap_err().contains("polls the upstream"));
    }
}
