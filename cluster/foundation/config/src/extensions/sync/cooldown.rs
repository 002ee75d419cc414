//! `content[].cooldown`: the delay before new upstream images are served.

use std::time::Duration;

use super::SyncConfig;
use crate::http::keyless_signer::KeylessSignerConfig;
use crate::http::pull_rules::{ProvenanceConfig, PullRules};
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::repository_pattern::{InvalidRepositoryPattern, PatternUse, RepositoryPattern};
use crate::setting::section::section;
use crate::setting::word::words;

words! {
    /// How to respond for a tag that was never cached, and so has no previous image.
    pub enum CooldownNewTags {
        /// The image, at once.
        "serve" => Serve,
        /// An error until the cooldown is over.
        "wait" => Wait,
        /// An error until an administrator accepts the image.
        "refuse" => Refuse,
    }
}

section! {
    /// Signatures that shorten the cooldown of new images, or that new images must have.
    pub struct CooldownTrusted {
        /// Whether a signature by a trusted key makes an image trusted.
        "requireSignature" => require_signature: bool = false;
        /// Keyless signers whose signature makes an image trusted.
        "signedBy" => signed_by: Vec<KeylessSignerConfig> = Vec::new();
        /// Builders and sources, for one of which a trusted image also needs signed provenance.
        "provenance" => provenance: Vec<ProvenanceConfig> = Vec::new();
        /// Cooldown of trusted images; the same as for others if absent.
        "cooldown" => cooldown: Option<Duration> = None;
        /// Whether untrusted images are held until an administrator accepts them.
        "only" => only: bool = false;
    }
}

impl CooldownTrusted {
    /// The same signers and provenance, as pull policies have them.
    #[must_use]
    pub fn rules(&self) -> PullRules {
        PullRules {
            require_signature: self.require_signature,
            signed_by: self.signed_by.clone(),
            provenance: self.provenance.clone(),
            vulnerabilities: None,
            dry_run: Vec::new(),
        }
    }

    pub(super) fn check(&self, of_others: Option<Duration>, path: &KeyPath, report: &ConfigReport) {
        let rules = self.rules();
        if !rules.needs_signature() {
            let message = "needs `requireSignature` or `signedBy`, which name the trusted signers";
            return report.problem(path, message);
        }
        rules.check(path, report);
        if self.cooldown.is_none() && !self.only {
            let message = "needs `cooldown`, such as `0s`, to accept trusted images sooner, or `only` to accept no others";
            report.problem(path, message);
        }
        if of_others.is_some() && self.cooldown > of_others {
            let message = "is longer than the `cooldown` of untrusted images";
            report.problem(&path.key("cooldown"), message);
        }
    }
}

/// Images that do not wait: an entry of `cooldownExcept`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CooldownException {
    /// The entry. One that is a digest names this image in all repositories.
    text: String,
    repositories: RepositoryPattern,
    /// Any tag without it.
    tags: Option<RepositoryPattern>,
}

impl CooldownException {
    /// Reads `REPOSITORY`, `REPOSITORY:TAG`, both with wildcards, or a digest.
    ///
    /// # Errors
    /// A pattern is malformed.
    pub fn new(text: &str) -> Result<Self, InvalidRepositoryPattern> {
        let (repositories, tags) = match text.rsplit_once(':') {
            Some((repositories, tags)) => (repositories, Some(tags)),
            None => (text, None),
        };
        let pattern = |text: &str| RepositoryPattern::new(text, PatternUse::List);
        Ok(Self {
            text: text.to_owned(),
            repositories: pattern(repositories.trim_start_matches('/'))?,
            tags: tags.map(pattern).transpose()?,
        })
    }

    /// Whether it is about an image with this digest, or under this tag of a repository, whose name
    /// is that at the upstream.
    #[must_use]
    pub fn covers(&self, repository: &str, tag: Option<&str>, digest: &str) -> bool {
        self.text == digest
            || self.repositories.matches(repository)
                && self.tags.as_ref().is_none_or(|tags| tag.is_some_and(|tag| tags.matches(tag)))
    }
}

impl SyncConfig {
    /// The entries of `content` that ask for signatures of new images, with their settings.
    pub fn trusted_cooldowns(&self) -> impl Iterator<Item = (KeyPath, &CooldownTrusted)> {
        let registries = self.registries.iter().enumerate().filter(|_| self.enable);
        registries.flat_map(|(number, registry)| {
            let path = KeyPath::of("extensions.sync.registries").index(number).key("content");
            registry.content.iter().enumerate().filter_map(move |(entry, content)| {
                Some((path.index(entry).key("cooldownTrusted"), content.cooldown_trusted.as_ref()?))
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_names_repositories_tags_or_one_image() {
        let digest = format!("sha256:{}", "a".repeat(64));
        let covers = |exception: &str, repository: &str, tag: Option<&str>| {
            CooldownException::new(exception).unwrap().covers(repository, tag, &digest)
        };
        for (exception, repository, tag, expected) in [
            ("library/alpine", "library/alpine", Some("3"), true),
            ("library/alpine", "library/alpine", None, true),
            ("/library/*", "library/alpine", Some("3"), true),
            ("library/alpine", "library/alpine-git", Some("3"), false),
            ("library/alpine:3.*", "library/alpine", Some("3.22"), true),
            ("library/alpine:3.*", "library/alpine", Some("3"), false),
            ("library/alpine:3.*", "library/alpine", None, false),
            ("**:{nightly,Edge}", "a/b/c", Some("Edge"), true),
            (&digest, "a/b/c", Some("v1"), true),
            (&digest.replace("aa", "ab"), "a/b/c", Some("v1"), false),
        ] {
            assert_eq!(covers(exception, repository, tag), expected, "{exception} {tag:?}");
        }
        assert!(CooldownException::new("a/[b").is_err());
    }
}
