//! Finds the repositories that a container runtime's image reference can mean in this registry.

use zot_config::extensions::UpstreamNamespaces;
use zot_oci::{Digest, RepositoryName, Tag};

const DOCKER_HUB: &str = "docker.io";

/// A reference such as `registry.example/app:v1@sha256:…`.
#[derive(Debug)]
pub(crate) struct RuntimeReference<'a> {
    pub(super) host: Option<&'a str>,
    path: RepositoryName,
    /// The tag that a runtime pulls. It ignores one beside a digest.
    pub(super) tag: Option<Tag>,
    pub(super) digest: Option<Digest>,
}

impl<'a> RuntimeReference<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let (name, digest) = match text.split_once('@') {
            Some((name, digest)) => (name, Some(digest.parse().ok()?)),
            None => (text, None),
        };
        let is_host = |first: &str| {
            first == "localhost" || first.contains(|it| matches!(it, '.' | ':' | 'A'..='Z'))
        };
        let (host, name) = match name.split_once('/') {
            Some((host, name)) if is_host(host) => (Some(host), name),
            _ => (None, name),
        };
        let (path, tag) = name.split_once(':').unwrap_or((name, "latest"));
        let tag = Some(tag.parse().ok()?).filter(|_| digest.is_none());
        Some(Self { host, path: path.parse().ok()?, tag, digest })
    }

    /// Any host may be a name of this registry, or have it as its mirror. A name without a host is
    /// Docker Hub's to a runtime, but this registry's to a person. In doubt, an image is protected.
    pub(super) fn repositories(&self, upstreams: &UpstreamNamespaces) -> Vec<RepositoryName> {
        let (host, path) = (self.host.unwrap_or(DOCKER_HUB), self.path.as_str());
        let is_official = host.trim_start_matches("index.") == DOCKER_HUB && !path.contains('/');
        let path = if is_official { format!("library/{path}") } else { path.to_owned() };
        let pulled = upstreams.here(host, &path).unwrap_or(path).parse().ok();
        let mut names = Vec::from_iter(pulled);
        names.push(self.path.clone());
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_means_what_a_runtime_would_pull() {
        let pinned = format!("r.example/app:v1@sha256:{}", "a".repeat(64));
        for (text, names, tag) in [
            ("nginx", "library/nginx nginx", Some("latest")),
            ("index.docker.io/nginx:1", "library/nginx nginx", Some("1")),
            ("team/app:v1", "team/app", Some("v1")),
            ("localhost/app", "app", Some("latest")),
            ("[::1]:5000/team/app:v1", "team/app", Some("v1")),
            (&pinned, "app", None),
        ] {
            let reference = RuntimeReference::parse(text).unwrap();
            let found = reference.repositories(&UpstreamNamespaces::default());
            assert_eq!(found.iter().map(|it| it.as_str()).collect::<Vec<_>>().join(" "), names);
            assert_eq!(reference.tag.as_ref().map(Tag::as_str), tag, "{text}");
        }
        for text in ["", "App", "app:", "app@sha256:a", "r.example/", "https://r.example/app"] {
            assert!(RuntimeReference::parse(text).is_none(), "{text}");
        }
    }
}
