//! Reads the identity in a Fulcio certificate. Fulcio's `docs/oid-info.md` defines the extensions.

use x509_parser::{asn1_rs::Tag, extensions::GeneralName, prelude::X509Certificate};
use zot_config::http::keyless_signer::is_github_issuer;

use crate::der::DerElements;

/// The prefix of the OIDs of Fulcio's extensions. The constants below are their last numbers.
const FULCIO: &str = "1.3.6.1.4.1.57264.1";

/// Deprecated extensions, which hold plain text. Certificates before 2023 have no others.
const LEGACY_ISSUER: u8 = 1;
const GITHUB_REPOSITORY: u8 = 5;
const GITHUB_REF: u8 = 6;

/// Extensions that hold a DER string.
const ISSUER: u8 = 8;
const BUILD_SIGNER: u8 = 9;
const RUNNER_ENVIRONMENT: u8 = 11;
const SOURCE_REPOSITORY: u8 = 12;
const SOURCE_REF: u8 = 14;
const SOURCE_OWNER: u8 = 16;
const RUN_INVOCATION: u8 = 21;

/// The signer that a certificate names. The OIDC issuer sets these values; a CI job cannot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeylessIdentity {
    /// The OIDC issuer.
    pub issuer: String,
    /// The email address or workflow. For a reusable workflow, this is the called one.
    pub name: String,
    /// The URL of the repository for which the job ran: the caller of a reusable workflow.
    pub repository: Option<String>,
    /// The URL of that repository's owner.
    pub owner: Option<String>,
    /// The branch or tag for which the job ran, such as `refs/heads/main`.
    pub git_ref: Option<String>,
    /// The workflow that signed.
    pub(crate) build_signer: Option<String>,
    /// `github-hosted` or `self-hosted`, at GitHub.
    pub(crate) runner: Option<String>,
    /// The URL of the run.
    pub(crate) run: Option<String>,
}

/// Returns the identity in a certificate, if it has exactly one name and no malformed extension.
pub(super) fn parse(certificate: &X509Certificate<'_>) -> Option<KeylessIdentity> {
    let names = certificate.subject_alternative_name().ok()??;
    let [GeneralName::URI(name) | GeneralName::RFC822Name(name)] = &names.value.general_names[..]
    else {
        return None;
    };
    // `None` if the extension is malformed, `Some(None)` if it is absent.
    let text = |number: u8| {
        let oid = format!("{FULCIO}.{number}");
        let mut extensions = certificate.extensions().iter();
        let Some(found) = extensions.find(|extension| extension.oid.to_id_string() == oid) else {
            return Some(None);
        };
        let bytes = match number {
            ..ISSUER => found.value,
            ISSUER.. => DerElements(found.value).next(Tag::Utf8String)?,
        };
        Some(Some(std::str::from_utf8(bytes).ok()?.to_owned()))
    };
    let mut identity = KeylessIdentity {
        issuer: text(ISSUER)?.or(text(LEGACY_ISSUER)?)?,
        name: (*name).to_owned(),
        repository: text(SOURCE_REPOSITORY)?.map(with_scheme),
        owner: text(SOURCE_OWNER)?,
        git_ref: text(SOURCE_REF)?.or(text(GITHUB_REF)?),
        build_signer: text(BUILD_SIGNER)?,
        runner: text(RUNNER_ENVIRONMENT)?,
        run: text(RUN_INVOCATION)?,
    };
    if identity.repository.is_none()
        && is_github_issuer(&identity.issuer)
        && let Some(path) = text(GITHUB_REPOSITORY)?
    {
        let host = name.strip_prefix("https://")?.split('/').next()?;
        identity.owner = Some(format!("https://{host}/{}", path.split_once('/')?.0));
        identity.repository = Some(format!("https://{host}/{path}"));
    }
    Some(identity)
}

/// CircleCI names a repository `github.com/acme/app`.
fn with_scheme(url: String) -> String {
    if url.contains("://") { url } else { format!("https://{url}") }
}
