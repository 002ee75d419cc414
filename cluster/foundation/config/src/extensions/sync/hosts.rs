//! `extensions.sync.registries[].hosts`: one entry for several upstreams, each under its own host
//! as the first component of local names.

use super::{SyncConfig, SyncContent, SyncRegistry};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::secret::Secret;

/// The names of Docker Hub. The first is the one in names of images.
pub const DOCKER_HUB: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];

/// The limits of DNS for a name and for one of its labels (RFC 1035 section 2.3.4).
const HOST_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;
/// Replaces the colon before a port, which repository names cannot contain.
const BEFORE_PORT: &str = "_";

/// An entry of `hosts`: a host with an optional scheme and port. Each label except the last two may
/// contain one `*`, which matches within that label.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPattern {
    scheme: &'static str,
    /// In lower case, with the port if it has one.
    host: String,
}

impl HostPattern {
    /// Parses an entry.
    ///
    /// # Errors
    /// The text is no pattern. The error says what to write instead.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let text = text.to_ascii_lowercase();
        let (scheme, host) = match text.strip_prefix("http://") {
            Some(host) => ("http", host),
            None => ("https", text.strip_prefix("https://").unwrap_or(&text)),
        };
        let (name, port) = split_port(host);
        let labels: Vec<&str> = name.split('.').collect();
        let is_pattern = |label: &&str| is_label(&label.replacen('*', "x", 1));
        let is_port =
            |port: &str| port.parse::<u16>().is_ok_and(|number| number.to_string() == port);
        if !labels.iter().all(is_pattern) || !port.is_none_or(is_port) {
            return Err(
                "is not a host: write `quay.io`, `*.gcr.io` or `http://registry.internal:5000`",
            );
        }
        let has_domain = match labels[..] {
            [_, .., domain, top] => {
                !domain.contains('*') && top.bytes().all(|byte| byte.is_ascii_lowercase())
            }
            _ => false,
        };
        if name.contains('*') && !has_domain {
            return Err(
                "would let clients choose which hosts the registry connects to: end it with a domain, as in `*.gcr.io`",
            );
        }
        let host = if DOCKER_HUB.contains(&host) { DOCKER_HUB[0] } else { host };
        Ok(Self { scheme, host: host.to_owned() })
    }

    /// The pattern without its scheme.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.host
    }

    /// The labels after the last one with a wildcard; nothing without a wildcard.
    #[must_use]
    pub fn domain(&self) -> Option<&str> {
        let (_, rest) = split_port(&self.host).0.rsplit_once('*')?;
        rest.split_once('.').map(|(_, domain)| domain)
    }

    /// Whether a host in lower case matches. Docker Hub has several names, which no wildcard
    /// matches.
    #[must_use]
    pub fn matches(&self, host: &str) -> bool {
        let ((patterns, port), (name, its_port)) = (split_port(&self.host), split_port(host));
        let fits = |(pattern, label): (&str, &str)| match pattern.split_once('*') {
            Some((start, end)) => {
                is_label(label) && label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end))
            }
            None => pattern == label,
        };
        port == its_port
            && name.len() <= HOST_BYTES_MAX
            && (self.host == host || !DOCKER_HUB.contains(&host))
            && patterns.split('.').count() == name.split('.').count()
            && patterns.split('.').zip(name.split('.')).all(fits)
    }

    /// Returns the host that the first component of a local repository name stands for.
    #[must_use]
    pub fn host_of(repository: &str) -> Option<String> {
        repository.split_once('/').map(|(first, _)| first.replace(BEFORE_PORT, ":"))
    }

    /// Returns the first component of the local names of a host's repositories.
    pub(super) fn destination_of(host: &str) -> String {
        host.replace(':', BEFORE_PORT)
    }
}

fn split_port(host: &str) -> (&str, Option<&str>) {
    host.split_once(':').map_or((host, None), |(name, port)| (name, Some(port)))
}

fn is_label(label: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.bytes().all(is_allowed)
        && !label.starts_with('-')
        && !label.ends_with('-')
}

impl SyncRegistry {
    /// The valid entries of `hosts`.
    pub fn host_patterns(&self) -> impl Iterator<Item = HostPattern> {
        self.hosts.iter().filter_map(|text| HostPattern::parse(text).ok())
    }

    /// Returns the entry with `urls` that this one stands for at a host that matches `pattern`. Its
    /// `hosts` has only that pattern.
    #[must_use]
    pub fn for_host(&self, pattern: &HostPattern, host: &str) -> Self {
        let all = [SyncContent { prefix: "**".to_owned(), ..SyncContent::default() }];
        let content = if self.content.is_empty() { &all[..] } else { &self.content[..] };
        let destination = Some(HostPattern::destination_of(host));
        let below_host = |content: &SyncContent| SyncContent {
            destination: destination.clone(),
            ..content.clone()
        };
        Self {
            urls: vec![Secret::new(format!("{}://{host}", pattern.scheme))],
            hosts: vec![pattern.host.clone()],
            content: content.iter().map(below_host).collect(),
            ..self.clone()
        }
    }

    /// The pattern with a wildcard that an entry of [`Self::for_host`] comes from. Metrics use it
    /// instead of the host, which a client chose.
    #[must_use]
    pub fn wildcard(&self) -> Option<&str> {
        self.hosts.first().map(String::as_str).filter(|pattern| pattern.contains('*'))
    }

    pub(super) fn check_hosts(&self, path: &KeyPath, report: &ConfigReport) {
        let at = path.key("hosts");
        for (index, text) in self.hosts.iter().enumerate() {
            if let Err(reason) = HostPattern::parse(text) {
                // The entry is not quoted: it may be a URL with a password.
                report.problem(&at.index(index), reason);
            }
        }
        if !self.urls.is_empty() {
            report.problem(&at, "cannot be combined with `urls`: use one entry for each");
        }
        if !self.on_demand || self.poll_interval.is_some() {
            report.problem(&at, "needs `onDemand` without `pollInterval`: scheduled sync needs an entry with `urls`");
        }
        if self.credential_helper.is_some() && self.host_patterns().any(|it| it.domain().is_some())
        {
            let message = "would send credentials to every host that matches a wildcard: name each host in `hosts`";
            report.problem(&path.key("credentialHelper"), message);
        }
        for (index, content) in self.content.iter().enumerate() {
            if content.destination.is_some() || content.strip_prefix {
                let message = "cannot have `destination` or `stripPrefix` with `hosts`: the local name is the host and the upstream's name";
                report.problem(&path.key("content").index(index), message);
            }
        }
    }
}

impl SyncConfig {
    /// Returns each upstream that is named in full as an entry with `urls`, with the number of its
    /// entry in `registries`. A host in `hosts` is left out if `urls` or an earlier entry caches it.
    pub fn upstreams(&self) -> impl Iterator<Item = (usize, SyncRegistry)> {
        let cached = self.registries.iter().filter(|registry| registry.on_demand);
        let mut taken: Vec<String> =
            cached.filter_map(|it| Some(it.namespace()?.to_ascii_lowercase())).collect();
        let mut upstreams = Vec::new();
        for (index, registry) in self.registries.iter().enumerate() {
            if registry.hosts.is_empty() {
                upstreams.push((index, registry.clone()));
            }
            for pattern in registry.host_patterns().filter(|it| it.domain().is_none()) {
                if !taken.contains(&pattern.host) {
                    upstreams.push((index, registry.for_host(&pattern, &pattern.host)));
                    taken.push(pattern.host);
                }
            }
        }
        upstreams.into_iter()
    }

    /// Warns of hosts in `hosts` of which an entry with `urls` caches only some repositories. The
    /// rest is not cached: under a second name, clients could bypass the rules of that entry.
    pub(super) fn warn_of_narrowed_hosts(&self, path: &KeyPath, report: &ConfigReport) {
        let host_of = |it: &SyncRegistry| {
            it.namespace().filter(|_| it.on_demand).map(str::to_ascii_lowercase)
        };
        let has_all = |it: &SyncRegistry| {
            it.content.is_empty()
                || it.content.iter().any(|it| it.prefix.trim_start_matches('/') == "**")
        };
        for (index, registry) in self.registries.iter().enumerate() {
            let Some(host) = host_of(registry) else { continue };
            let is_listed =
                self.registries.iter().any(|it| it.host_patterns().any(|it| it.matches(&host)));
            let is_cached =
                self.registries.iter().any(|it| has_all(it) && host_of(it).as_ref() == Some(&host));
            if is_listed && !is_cached {
                let message = format!(
                    "replaces {host} in `hosts`, so only the repositories in its `content` are cached: add an entry with `urls` and the prefix `**` for the others"
                );
                report.warning(&path.index(index), message);
            }
        }
    }

    /// Returns the patterns with wildcards, each with the number of its entry and that entry. They
    /// apply to hosts that are not among [`Self::upstreams`] with `onDemand`.
    pub fn wildcards(&self) -> impl Iterator<Item = (usize, HostPattern, &SyncRegistry)> {
        self.registries.iter().enumerate().flat_map(|(index, registry)| {
            let patterns = registry.host_patterns().filter(|it| it.domain().is_some());
            patterns.map(move |pattern| (index, pattern, registry))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_hosts_of_its_domain_only() {
        for (pattern, host, expected) in [
            ("*.gcr.io", "eu.gcr.io", true),
            ("https://*.GCR.io", "eu.gcr.io", true),
            ("*-docker.pkg.dev", "us-west1-docker.pkg.dev", true),
            ("http://*.corp.example:5000", "a.corp.example:5000", true),
            ("index.docker.io", "docker.io", true),
            ("*.docker.io", "registry-1.docker.io", false),
            ("*-docker.pkg.dev", "us-npm.pkg.dev", false),
            ("*.gcr.io", "gcr.io", false),
            ("*.gcr.io", ".gcr.io", false),
            ("*.gcr.io", "a.b.gcr.io", false),
            ("*.gcr.io", "eu.gcr.io:22", false),
            ("*.gcr.io", "eu.gcr.io.other.example", false),
        ] {
            let matches = HostPattern::parse(pattern).unwrap().matches(host);
            assert_eq!(matches, expected, "{pattern} {host}");
        }
    }

    #[test]
    fn no_character_leads_a_url_out_of_the_domain() {
        let pattern = HostPattern::parse("*.gcr.io").unwrap();
        for character in (0..0x3100).filter_map(char::from_u32) {
            let is_plain = matches!(character, 'a'..='z' | '0'..='9' | '-');
            assert_eq!(
                pattern.matches(&format!("a{character}b.gcr.io")),
                is_plain,
                "{character:?}"
            );
        }
    }

    #[test]
    fn patterns_for_any_host_are_refused() {
        for pattern in ["*", "*.*", "*.io", "gcr.*", "a.*.io", "*.0.0.1", "*.gcr.io:*"] {
            assert!(HostPattern::parse(pattern).is_err(), "{pattern}");
        }
        for text in ["", "**.gcr.io", "ftp://gcr.io", "gcr.io/path", "me:pw@gcr.io", "a_b.example"]
        {
            assert!(HostPattern::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_host_with_an_entry_of_its_own_is_not_cached_twice() {
        let entry = SyncRegistry { on_demand: true, ..SyncRegistry::default() };
        let hosts = ["quay.io", "*.gcr.io", "http://a.example:5000"].map(str::to_owned).into();
        let own = SyncRegistry { urls: vec![Secret::new("https://quay.io")], ..entry.clone() };
        let registries = vec![SyncRegistry { hosts, ..entry }, own];
        let upstreams: Vec<_> =
            SyncConfig { registries, ..SyncConfig::default() }.upstreams().collect();
        let urls: Vec<_> =
            upstreams.iter().map(|(index, it)| (*index, it.urls[0].reveal())).collect();
        assert_eq!(urls, [(0, "http://a.example:5000"), (1, "https://quay.io")]);
        assert_eq!(upstreams[0].1.content[0].destination.as_deref(), Some("a.example_5000"));
        assert_eq!(HostPattern::host_of("a.example_5000/app").as_deref(), Some("a.example:5000"));
    }
}
