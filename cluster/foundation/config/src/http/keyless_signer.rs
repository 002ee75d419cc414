//! An entry of `signedBy`: a keyless signer.

use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::restriction::RestrictingSetting;
use crate::setting::section::section;

const GITHUB_ISSUER: &str = "https://token.actions.githubusercontent.com";

/// Issuers that serve everybody, so that a pattern has to name an owner.
const PUBLIC_ISSUERS: [&str; 2] = [GITHUB_ISSUER, "https://gitlab.com"];

section! {
    /// A keyless signer: an account or a CI job. `*` matches any text, except in `issuer`.
    pub struct KeylessSignerConfig {
        /// The OIDC issuer, such as `https://token.actions.githubusercontent.com`.
        "issuer" => issuer: String = String::new();
        /// The email address or workflow. For a reusable workflow, this is the called one.
        "identity" => identity: String = String::new();
        /// The owner of the repository for which the job ran, such as `https://github.com/acme`.
        "owner" => owner: RestrictingSetting<Option<String>> = RestrictingSetting::default();
        /// The repository for which the job ran, such as `https://github.com/acme/app`.
        "repository" => repository: RestrictingSetting<Option<String>> = RestrictingSetting::default();
        /// The branch or tag for which the job ran, such as `refs/heads/main` or `refs/tags/v*`.
        "ref" => git_ref: RestrictingSetting<Option<String>> = RestrictingSetting::default();
    }
}

/// Whether an OIDC issuer is GitHub Actions: at github.com, with or without the name of an
/// enterprise, at GHE.com, or at a GitHub Enterprise Server.
#[must_use]
pub fn is_github_issuer(issuer: &str) -> bool {
    issuer.starts_with("https://token.actions.") || issuer.ends_with("/_services/token")
}

impl KeylessSignerConfig {
    /// Whether every repository at GitHub passes that calls a matching reusable workflow.
    #[must_use]
    pub fn trusts_any_caller(&self) -> bool {
        is_github_issuer(&self.issuer) && self.owner.is_none() && self.repository.is_none()
    }

    pub(super) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.issuer.starts_with("https://") || self.issuer.contains('*') {
            let message = "must be the URL of an OIDC issuer, such as `https://token.actions.githubusercontent.com` or `https://gitlab.com`";
            report.problem(&path.key("issuer"), message);
        }
        if self.identity.trim_matches('*').is_empty() {
            let message = "must name an account or a job, such as `https://github.com/acme/*` or `*@example.com`";
            report.problem(&path.key("identity"), message);
        } else if self.matches_other_owners(&self.identity) {
            let message = "trusts other owners too: end the owner's name with a slash, as in `https://github.com/acme/*`";
            report.problem(&path.key("identity"), message);
        }
        self.check_caller(path, report);
    }

    fn check_caller(&self, path: &KeyPath, report: &ConfigReport) {
        let is_github = is_github_issuer(&self.issuer);
        for (key, url, example) in [
            ("owner", &self.owner, "https://github.com/acme"),
            ("repository", &self.repository, "https://github.com/acme/app"),
        ] {
            let Some(url) = url.as_ref() else { continue };
            // Groups nest at GitLab, but not at GitHub.
            let is_misshapen = is_github && url.split('/').count() != example.split('/').count();
            let is_clone_url = url.ends_with(".git") || (is_github && url.starts_with("http://"));
            let has_extra = url.ends_with('/') || url.contains(char::is_whitespace);
            if !url.contains("://") || has_extra || is_clone_url || is_misshapen {
                report.problem(&path.key(key), format!("must be a URL such as `{example}`"));
            } else if self.matches_other_owners(url) {
                let message = format!("trusts other owners too: name yours, as in `{example}`");
                report.problem(&path.key(key), message);
            }
        }
        let is_short = |name: &String| !name.starts_with("refs/");
        if is_github && self.git_ref.as_ref().is_some_and(is_short) {
            let message = "must be a full Git ref, such as `refs/heads/main` or `refs/tags/v*`";
            report.problem(&path.key("ref"), message);
        }
        if self.trusts_any_caller() {
            let message = "trusts any repository that calls a reusable workflow which matches `identity`: add `owner` or `repository`, such as `\"owner\": \"https://github.com/acme\"`";
            report.warning(path, message);
        }
    }

    /// Whether a pattern has a wildcard before the end of the owner's name, at a public issuer.
    fn matches_other_owners(&self, pattern: &str) -> bool {
        let Some((fixed, _)) = pattern.split_once('*') else { return false };
        PUBLIC_ISSUERS.contains(&self.issuer.as_str())
            && (fixed.split('/').nth(3).is_none_or(str::is_empty) || fixed.matches('/').count() < 4)
    }
}
