//! SLSA provenance, versions 0.2 and 1: the builder and the source code of an image.

use serde_json::Value;
use zot_config::http::keyless_signer::is_github_issuer;

use crate::{KeylessIdentity, TrustedSigner};

/// The beginning of the types of such statements.
pub(crate) const TYPES: &str = "https://slsa.dev/provenance/";

/// The places of the builder in a statement: release 1, and 0.2.
const BUILDERS: [&str; 2] = ["/runDetails/builder/id", "/builder/id"];

/// The places of the source code: in GitHub's statements, GitLab's, those of SLSA's generator and
/// BuildKit's, and in those of release 0.2. Dependencies of the build are elsewhere, and say nothing
/// about its source.
const SOURCES: [&str; 7] = [
    "/buildDefinition/externalParameters/workflow/repository",
    "/buildDefinition/externalParameters/source",
    "/buildDefinition/externalParameters/source/uri",
    "/buildDefinition/externalParameters/configSource/uri",
    "/runDetails/metadata/buildkit_metadata/vcs/source",
    "/invocation/configSource/uri",
    "/metadata/https:~1~1mobyproject.org~1buildkit@v1#metadata/vcs/source",
];

/// Workflows of SLSA's GitHub generator that sign for the builder which calls them. They write its
/// name themselves, so `slsa-verifier` believes it too.
const DELEGATORS: &str = "https://github.com/slsa-framework/slsa-github-generator/.github/workflows/delegator_*_slsa3.yml@refs/tags/v*";

/// The builder of an image, and the repositories that its source code is from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Provenance {
    /// The builder; empty if unknown.
    pub builder: String,
    /// The repositories, without branches and commits.
    pub sources: Vec<String>,
}

/// A builder and a source. `*` stands for any text.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedProvenance {
    /// The builder; any if absent.
    pub builder: Option<String>,
    /// The repository of the source code; any if absent.
    pub source: Option<String>,
}

impl Provenance {
    /// Reads a statement of some type, if that is a type of provenance.
    pub(crate) fn read(kind: &str, statement: &Value) -> Option<Self> {
        if !kind.starts_with(TYPES) {
            return None;
        }
        let text = |place: &str| statement.pointer(place).and_then(Value::as_str);
        let builder = BUILDERS.into_iter().find_map(text).unwrap_or_default().to_owned();
        let mut sources: Vec<String> =
            SOURCES.into_iter().filter_map(text).map(repository).collect();
        sources.dedup();
        Some(Self { builder, sources })
    }
}

impl WantedProvenance {
    /// Whether this is the provenance of an image.
    pub(crate) fn is(&self, found: &Provenance) -> bool {
        self.builder.as_ref().is_none_or(|wanted| matches(wanted, &found.builder))
            && self
                .source
                .as_ref()
                .is_none_or(|wanted| found.sources.iter().any(|source| matches(wanted, source)))
    }

    /// Whether the certificate of a keyless signer agrees, as far as it names a builder and a
    /// source. A job can write anything into a statement, but nothing into its certificate.
    pub(crate) fn agrees_with(&self, signer: &TrustedSigner) -> bool {
        let Some(identity) = &signer.keyless else { return true };
        let is_github = is_github_issuer(&identity.issuer);
        let is_source = |wanted: &String| match &identity.repository {
            Some(found) => matches_ignoring_case(wanted, &repository(found)),
            None => !is_github,
        };
        let is_builder = |wanted: &String| {
            !is_github
                || matches(DELEGATORS, &identity.name)
                || github_builders(identity).any(|found| matches(wanted, &found))
        };
        self.source.as_ref().is_none_or(is_source) && self.builder.as_ref().is_none_or(is_builder)
    }
}

/// The builder IDs that the certificate of a GitHub Actions job confirms: its workflow (GitHub's
/// attestations, SLSA's generator), its run (BuildKit) and its kind of runner (older attestations).
fn github_builders(identity: &KeylessIdentity) -> impl Iterator<Item = String> {
    let workflow = identity.build_signer.as_deref().unwrap_or(&identity.name);
    let run = identity.run.as_deref();
    let urls = [
        Some(workflow),
        workflow.split_once("@refs/").map(|(file, _)| file),
        run,
        run.and_then(|run| run.rsplit_once("/attempts/")).map(|(run, _)| run),
    ];
    let runner = identity.runner.as_ref();
    let runner = runner.map(|kind| format!("https://github.com/actions/runner/{kind}"));
    urls.into_iter().flatten().map(str::to_owned).chain(runner)
}

/// Returns the repository of `git+https://github.com/acme/app.git@refs/heads/main` and the like.
fn repository(address: &str) -> String {
    let address = address.strip_prefix("git+").unwrap_or(address);
    let address = address.split_once('#').map_or(address, |(address, _)| address);
    // An `@` may also follow the name of a user.
    let address = match address.rsplit_once('@') {
        Some((address, at)) if !at.contains("://") && address.matches('/').count() > 2 => address,
        _ => address,
    };
    address.strip_suffix(".git").unwrap_or(address).to_owned()
}

/// Whether a text has the form of a pattern, in which `*` stands for any text.
pub fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else { return false };
    let Some(last) = parts.next_back() else { return rest.is_empty() };
    for part in parts {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

/// Does the same for owners and repositories, whose names GitHub and GitLab take in any case.
pub(crate) fn matches_ignoring_case(pattern: &str, text: &str) -> bool {
    matches(&pattern.to_ascii_lowercase(), &text.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, text, expected) in [
            ("a", "a", true),
            ("a", "ab", false),
            ("*", "", true),
            ("https://github.com/acme/*", "https://github.com/acme/app/x@refs/heads/main", true),
            ("https://github.com/acme/*", "https://github.com/acme-evil/app", false),
            ("*@acme.com", "ann@acme.com", true),
            ("*@acme.com", "ann@acme.com.evil", false),
            ("a*b*c", "a-b-b-c", true),
            ("a*bc*c", "abc", false),
            ("ab*b", "ab", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn statements_of_each_builder_name_the_repository() {
        let v1 = "https://slsa.dev/provenance/v1";
        let v0_2 = "https://slsa.dev/provenance/v0.2";
        let of = |parameters: Value| json!({ "buildDefinition": { "externalParameters": parameters }, "runDetails": { "builder": { "id": "b" } } });
        let buildkit = json!({ "builder": { "id": "b" }, "metadata": { "https://mobyproject.org/buildkit@v1#metadata": { "vcs": { "source": "https://github.com/acme/app" } } } });
        for (kind, statement) in [
            (v1, of(json!({ "workflow": { "repository": "https://github.com/acme/app" } }))),
            (v1, of(json!({ "source": "https://github.com/acme/app" }))),
            (
                v1,
                of(json!({ "source": { "uri": "git+https://github.com/acme/app@refs/tags/v1" } })),
            ),
            (
                v1,
                of(
                    json!({ "configSource": { "uri": "https://github.com/acme/app.git#refs/tags/v1" } }),
                ),
            ),
            (
                v0_2,
                json!({ "builder": { "id": "b" }, "invocation": { "configSource": { "uri": "git+https://github.com/acme/app@refs/heads/main" } } }),
            ),
            (v0_2, buildkit),
        ] {
            let found = Provenance::read(kind, &statement).unwrap();
            assert_eq!(
                (found.builder.as_str(), &found.sources[..]),
                ("b", &["https://github.com/acme/app".to_owned()][..]),
                "{statement}"
            );
            let wanted = |source: &str| WantedProvenance {
                builder: Some("b".to_owned()),
                source: Some(source.to_owned()),
            };
            assert!(wanted("https://github.com/acme/*").is(&found));
            assert!(!wanted("https://github.com/other/*").is(&found));
        }
        // A dependency says nothing about the source.
        let dependency = json!({ "materials": [{ "uri": "https://github.com/acme/app" }] });
        assert_eq!(Provenance::read(v0_2, &dependency).unwrap().sources, Vec::<String>::new());
        assert_eq!(Provenance::read("https://spdx.dev/Document", &dependency), None);
    }
}
