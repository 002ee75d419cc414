//! Warns about permissions that outsiders get: anonymous clients on other hosts, and users of
//! github.com or gitlab.com, where anyone can create an account, an organization or a group.

use std::net::IpAddr;

use crate::http::access_control::{AccessControl, RepositoryAction};
use crate::http::auth::{OpenId, OpenIdProvider};
use crate::http::{HttpConfig, HttpTls};
use crate::key_path::{KeyPath, fold};
use crate::report::ConfigReport;

/// A site at which anyone can log in.
#[derive(Clone, Copy)]
struct PublicSite {
    name: &'static str,
    /// The characters that names of groups may have there, beside letters and digits.
    marks: &'static str,
}

const GITHUB: PublicSite = PublicSite { name: "github.com", marks: "-/" };
const GITLAB: PublicSite = PublicSite { name: "gitlab.com", marks: "-_./" };

/// Checks the permissions of clients without a login, if other machines reach the registry.
pub(super) fn check_clients(http: &HttpConfig, path: &KeyPath, report: &ConfigReport) {
    if is_loopback(&http.address) {
        return;
    }
    let address = http.listen_address();
    match &http.access_control {
        _ if http.read_only || http.tls.as_ref().is_some_and(HttpTls::requires_certificates) => {}
        None if !http.has_logins() => {
            let changes = if http.allow_delete { "push and delete" } else { "push" };
            let message = format!(
                "has no authentication method: everyone who reaches {address} may {changes} \
                 images. Add one, such as `htpasswd`, or keep other hosts out: listen on \
                 127.0.0.1, or, in a container, publish the port there only"
            );
            report.warning(&path.key("auth"), message);
        }
        // With tokens, `warn_of_rights_without_token` names these repositories, whatever the
        // address is.
        Some(rules) if http.auth.bearer.is_none() => {
            let open: Vec<String> =
                changed_without_login(rules).map(|glob| format!("`{glob}`")).collect();
            if !open.is_empty() {
                let message = format!(
                    "everyone who reaches {address} may push or delete images without a login in \
                     {}: leave only `read` in `anonymousPolicy` if that is not intended",
                    open.join(", ")
                );
                report.warning(&path.key("accessControl").key("repositories"), message);
            }
        }
        _ => {}
    }
}

/// The patterns of repositories that clients without a login may change.
fn changed_without_login(rules: &AccessControl) -> impl Iterator<Item = &String> {
    let changes = |action: &RepositoryAction| {
        matches!(
            action,
            RepositoryAction::Create | RepositoryAction::Update | RepositoryAction::Delete
        )
    };
    rules
        .repositories
        .iter()
        .filter(move |(_, policies)| policies.anonymous_policy.iter().any(changes))
        .map(|(glob, _)| glob)
}

/// Whether only this machine reaches an address to listen on.
fn is_loopback(address: &str) -> bool {
    let ip = address.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    ip.map_or_else(
        |_| address.eq_ignore_ascii_case("localhost"),
        |ip| ip.to_canonical().is_loopback(),
    )
}

/// Checks the permissions of users who log in at public sites. `path` is that of the rules.
pub(super) fn check_public_sites(
    openid: &OpenId,
    rules: Option<&AccessControl>,
    path: &KeyPath,
    report: &ConfigReport,
) {
    let sites: Vec<PublicSite> =
        openid.providers.iter().filter_map(|(name, provider)| site(name, provider)).collect();
    let Some(rules) = rules else {
        if let Some(PublicSite { name, .. }) = sites.first() {
            let message = format!(
                "is not set: everyone with an account at {name} may push and delete images; add access control policies for your users"
            );
            report.warning(path, message);
        }
        return;
    };
    for group in rules.groups.keys() {
        if let Some(PublicSite { name, .. }) = sites.iter().find(|site| site.allows(group)) {
            let message = format!(
                "members of {group:?} at {name} are in this group too, and anyone can create one there: choose a name that cannot exist \
                 there, such as \"local:{group}\""
            );
            report.warning(&path.key("groups").entry(group), message);
        }
    }
}

/// The public site behind a provider. Other providers decide themselves who has an account.
fn site(name: &str, provider: &OpenIdProvider) -> Option<PublicSite> {
    if fold(name) == "github" {
        let is_public =
            provider.auth_url.as_deref().is_none_or(|url| url.starts_with("https://github.com/"));
        return is_public.then_some(GITHUB);
    }
    let issuer = provider.issuer.as_deref()?;
    (issuer.trim_end_matches('/') == "https://gitlab.com").then_some(GITLAB)
}

impl PublicSite {
    /// Whether a group there can have this name.
    fn allows(self, group: &str) -> bool {
        group.chars().all(|letter| letter.is_ascii_alphanumeric() || self.marks.contains(letter))
    }
}
