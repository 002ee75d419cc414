//! The identity tokens that log in as a robot, and whether strangers could get such a token.
//!
//! GitHub Actions and GitLab.com give tokens to everybody, and the caller chooses the audience. Only
//! a name or an ID of the owner tells one organisation's tokens from another's.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zot_config::http::auth::BearerOidc;

/// The issuers that give tokens to everybody. GitHub's issuers with a path belong to one enterprise.
const PUBLIC_ISSUERS: [&str; 2] =
    ["https://token.actions.githubusercontent.com", "https://gitlab.com"];

/// The claims, and the keys within `sub`, whose values begin with the name or the ID of an owner.
///
/// `job_workflow_ref` and `actor` are not among them: strangers can call a reusable workflow, and
/// have a user trigger a run in their own repository.
const OWNER_KEYS: &[&str] = &[
    // GitHub Actions
    "repo",
    "repository",
    "repository_id",
    "repository_owner",
    "repository_owner_id",
    "workflow_ref",
    "enterprise",
    "enterprise_id",
    // GitLab
    "namespace_path",
    "namespace_id",
    "project_path",
    "project_id",
    "job_namespace_path",
    "job_namespace_id",
    "job_project_path",
    "job_project_id",
    // Kubernetes, before the namespace
    "serviceaccount",
];

/// The claims that describe a CI job, and have the same values in every organisation.
const JOB_CLAIMS: &[&str] = &[
    "aud",
    "base_ref",
    "deployment_tier",
    "environment",
    "environment_protected",
    "event_name",
    "head_ref",
    "iss",
    "pipeline_source",
    "project_visibility",
    "ref",
    "ref_path",
    "ref_protected",
    "ref_type",
    "repository_visibility",
    "runner_environment",
    "workflow",
];

const CORRECTION: &str = "name the owner before any `*`, as in `repo:acme/*` or `repo:acme@*/app@*:*`, \
    add a claim such as `repository_owner` or `namespace_path`, \
    or ask an administrator to set the issuer's `claimMapping.validations`";

/// The identity tokens of one workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RobotSubject {
    /// The claim `iss`. Only issuers that the file names are accepted.
    pub issuer: String,
    /// The claim `sub`.
    pub subject: String,
    /// Further claims that a token must have.
    pub claims: BTreeMap<String, String>,
}

/// Why strangers may have a token that matches a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SubjectRisk {
    /// The issuer gives tokens to everybody. The subject cannot be added, and does not log in.
    PublicIssuer,
    /// Nothing in the subject can name an owner. It cannot be added, but a stored one logs in.
    AnyOwner,
    /// Something in the subject may name an owner, in terms that only its issuer knows.
    UnknownOwner,
}

/// Whether everybody can get a token of the issuer with this URL.
pub fn is_public_issuer(url: &str) -> bool {
    PUBLIC_ISSUERS.iter().any(|public| public.eq_ignore_ascii_case(url.trim_end_matches('/')))
}

impl RobotSubject {
    /// Whether the subject or a claim fixes the owner of the workload.
    pub fn names_owner(&self) -> bool {
        // A subject is a list of `key:value`. A `*` also matches colons, and text that a stranger
        // chooses, such as a branch name. So nothing after it counts.
        let parts = self.subject.split(':');
        let pairs = parts.clone().zip(parts.skip(1)).take_while(|(key, _)| !key.contains('*'));
        let claims = self.claims.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        // The subject of a GitLab user is the user's ID.
        self.subject.parse::<u64>().is_ok()
            || pairs.chain(claims).any(|(key, value)| OWNER_KEYS.contains(&key) && has_name(value))
    }

    /// The reason why the subject cannot be added to a robot.
    pub fn refusal(&self, issuers: &[BearerOidc]) -> Option<String> {
        self.risk(issuers).filter(|risk| *risk != SubjectRisk::UnknownOwner).map(|_| {
            format!(
                "`{}` would match the tokens of other organisations: {CORRECTION}",
                self.subject
            )
        })
    }

    /// The reason why a stored subject does not log in, or may admit strangers.
    pub fn warning(&self, issuers: &[BearerOidc]) -> Option<String> {
        let Self { issuer, subject, .. } = self;
        Some(match self.risk(issuers)? {
            SubjectRisk::PublicIssuer => format!(
                "the subject `{subject}` cannot log in, because it names no owner and {issuer} gives tokens to everybody: {CORRECTION}"
            ),
            SubjectRisk::AnyOwner | SubjectRisk::UnknownOwner => format!(
                "the subject `{subject}` may match the tokens of others who use {issuer}: unless you trust them all, {CORRECTION}"
            ),
        })
    }

    fn risk(&self, issuers: &[BearerOidc]) -> Option<SubjectRisk> {
        // An issuer may be listed several times, with different audiences.
        let mut entries = issuers.iter().filter(|oidc| oidc.issuer == self.issuer);
        if self.names_owner() || entries.all(|oidc| !oidc.claim_mapping.validations.is_empty()) {
            return None;
        }
        if is_public_issuer(&self.issuer) {
            return Some(SubjectRisk::PublicIssuer);
        }
        let (fixed, _) = self.subject.split_once('*')?;
        let has_prefix = fixed.split_once(':').is_some_and(|(_, rest)| rest.contains(['/', ':']));
        let has_claim = (self.claims.iter())
            .any(|(key, value)| !value.contains('*') && !JOB_CLAIMS.contains(&key.as_str()));
        Some(if has_prefix || has_claim {
            SubjectRisk::UnknownOwner
        } else {
            SubjectRisk::AnyOwner
        })
    }
}

/// Whether a pattern begins with a complete name. GitHub appends an ID to a name with `@`.
fn has_name(pattern: &str) -> bool {
    pattern.split(['/', '@']).next().is_some_and(|name| !name.is_empty() && !name.contains('*'))
}

#[cfg(test)]
mod tests {
    use zot_config::http::auth::ClaimValidation;

    use super::{SubjectRisk::*, *};

    const GITHUB: &str = "https://token.actions.githubusercontent.com";

    /// The risk of a subject, written as `SUBJECT CLAIM=VALUE…`.
    fn risk(issuers: &[BearerOidc], written: &str) -> Option<SubjectRisk> {
        let mut words = written.split(' ');
        let subject = words.next().unwrap().to_owned();
        let claims = words.map(|claim| claim.split_once('=').unwrap());
        let claims = claims.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        RobotSubject { issuer: issuers[0].issuer.clone(), subject, claims }.risk(issuers)
    }

    fn issuer(url: &str) -> BearerOidc {
        BearerOidc { issuer: url.to_owned(), ..BearerOidc::default() }
    }

    #[test]
    fn a_subject_or_claim_that_names_an_owner_is_accepted() {
        for written in [
            "repo:acme/app:ref:refs/heads/main",
            "repo:acme/*",
            "repo:acme@123/app@456:ref:refs/tags/*",
            "repo:acme@*/app@*:ref:refs/tags/*",
            "repository_owner_id:123:*",
            "environment:prod:repo:acme/app",
            "project_path:acme/group/*",
            "4711",
            "* repository_owner=acme",
            "* repository=acme/*",
            "repo:* ref=refs/heads/main repository_id=456",
            "* namespace_id=7",
        ] {
            assert_eq!(risk(&[issuer(GITHUB)], written), None, "{written}");
        }
    }

    #[test]
    fn a_public_issuer_needs_an_owner_or_validations() {
        for url in [GITHUB, "https://gitlab.com", "https://GitLab.com/"] {
            let mut validated = issuer(url);
            validated.claim_mapping.validations.push(ClaimValidation::default());
            for written in [
                "*",
                "* ref=refs/heads/main",
                "* actor=alice",
                "* repository_owner=acme*",
                "* repository=*/app",
                "repo:acme* environment=prod",
                "repo:*@123/*",
                "repo:@*",
                "repo:*:repository_owner:acme",
                "repository_owner_id:12*",
                "environment:prod",
                "ref:refs/heads/*",
                "job_workflow_ref:acme/ci/.github/workflows/build.yml@refs/heads/main",
            ] {
                assert_eq!(risk(&[issuer(url)], written), Some(PublicIssuer), "{written}");
                assert_eq!(risk(std::slice::from_ref(&validated), written), None, "{written}");
                assert_eq!(risk(&[validated.clone(), issuer(url)], written), Some(PublicIssuer));
            }
        }
    }

    #[test]
    fn other_issuers_may_name_owners_in_their_own_terms() {
        for url in ["https://ci.example", "https://token.actions.githubusercontent.com/acme"] {
            for (written, expected) in [
                ("job-7", None),
                ("system:serviceaccount:build:*", None),
                ("system:serviceaccount:*", Some(UnknownOwner)),
                ("* tenant=acme", Some(UnknownOwner)),
                ("* tenant=*", Some(AnyOwner)),
                ("* ref=refs/heads/main", Some(AnyOwner)),
                ("repo:acme* environment=prod", Some(AnyOwner)),
            ] {
                assert_eq!(risk(&[issuer(url)], written), expected, "{written}");
            }
        }
    }
}
