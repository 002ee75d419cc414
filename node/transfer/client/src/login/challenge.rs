//! The credentials that a host requires (`WWW-Authenticate`; distribution's token authentication).

use http::{HeaderMap, header::WWW_AUTHENTICATE};
use http_auth::parse_challenges;
use url::Url;

use crate::connection::host_and_port;

/// A kind of credentials that a host requires.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AuthChallenge {
    /// A username and password.
    Basic,
    /// A token from a token service.
    Bearer {
        /// The token service.
        realm: Url,
        /// The registry's name at the token service.
        service: Option<String>,
        /// The scope of the list of repositories, if the list demands a token. Quay has no such
        /// scope, and refuses any.
        list: Option<String>,
    },
}

impl AuthChallenge {
    /// Returns the first challenge that this client supports. Prefers tokens to passwords.
    pub(crate) fn among(headers: &HeaderMap) -> Option<Self> {
        let values =
            headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let challenges: Vec<_> =
            values.filter_map(|value| parse_challenges(value).ok()).flatten().collect();
        let bearer = challenges
            .iter()
            .filter(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"))
            .find_map(|challenge| {
                let parameter = |name: &str| {
                    let found =
                        challenge.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
                    found.map(|(_, value)| value.to_unescaped())
                };
                let list = parameter("scope").filter(|scope| scope.starts_with("registry:"));
                Some(Self::Bearer {
                    realm: parameter("realm")?.parse().ok()?,
                    service: parameter("service"),
                    list,
                })
            });
        bearer.or_else(|| {
            challenges
                .iter()
                .any(|challenge| challenge.scheme.eq_ignore_ascii_case("basic"))
                .then_some(Self::Basic)
        })
    }

    /// Returns the actions that a challenge requires for a repository, such as `delete` or `*`.
    pub(crate) fn actions(headers: &HeaderMap, repository: &str) -> Option<String> {
        let values =
            headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let challenges = values.filter_map(|value| parse_challenges(value).ok()).flatten();
        let prefix = format!("repository:{repository}:");
        let mut parameters = challenges.flat_map(|challenge| challenge.params);
        let (_, scopes) = parameters.find(|(key, _)| key.eq_ignore_ascii_case("scope"))?;
        let scopes = scopes.to_unescaped();
        scopes.split(' ').find_map(|scope| scope.strip_prefix(&prefix)).map(str::to_owned)
    }
}

/// Returns whether a token service may get the credentials of a registry. It must be on the same
/// domain or trusted by name, and the connection must be as secure. Without this check, any
/// registry could have the credentials sent to a host of its choice (CVE-2026-33540).
pub(super) fn may_see_credentials(registry: &Url, realm: &Url, trusted: &[String]) -> bool {
    let is_as_safe = realm.scheme() == "https" || realm.scheme() == registry.scheme();
    let domain = |url: &Url| url.domain().and_then(|name| psl::domain_str(name)).map(str::to_owned);
    let is_same_host = registry.host() == realm.host();
    let is_same_domain = || {
        domain(registry).is_some_and(|domain_of_registry| domain(realm) == Some(domain_of_registry))
    };
    let is_trusted = || trusted.iter().any(|host| host.eq_ignore_ascii_case(&host_and_port(realm)));
    is_as_safe && (is_same_host || is_same_domain() || is_trusted())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn among(values: &[&'static str]) -> Option<AuthChallenge> {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(WWW_AUTHENTICATE, value.parse().unwrap());
        }
        AuthChallenge::among(&headers)
    }

    #[test]
    fn tokens_come_before_passwords() {
        let bearer = r#"Bearer realm="https://auth.docker.io/token",service="registry.docker.io",scope="repository:a:pull""#;
        let (realm, service) = (
            "https://auth.docker.io/token".parse().unwrap(),
            Some("registry.docker.io".to_owned()),
        );
        let expected = AuthChallenge::Bearer { realm, service, list: None };
        assert_eq!(among(&[bearer]), Some(expected.clone()));
        assert_eq!(among(&[r#"Basic realm="x""#, bearer]), Some(expected));
        assert_eq!(among(&[r#"Basic realm="x""#]), Some(AuthChallenge::Basic));
        for nothing in ["Negotiate", r#"Bearer service="x""#, r#"Bearer realm="not a URL""#, "=,="]
        {
            assert_eq!(among(&[nothing]), None, "{nothing}");
        }
    }

    #[test]
    fn credentials_go_to_the_same_domain_and_to_trusted_hosts() {
        let trusted = ["API.scaleway.example".to_owned(), "tokens.example:8443".to_owned()];
        let kin = |registry: &str, realm: &str| {
            may_see_credentials(&registry.parse().unwrap(), &realm.parse().unwrap(), &trusted)
        };
        assert!(kin("https://registry-1.docker.io", "https://auth.docker.io/token"));
        assert!(kin("https://registry.gitlab.com", "https://gitlab.com/jwt/auth"));
        assert!(kin("http://127.0.0.1:5000", "http://127.0.0.1:5001/token"));
        assert!(kin("http://localhost:5000", "http://localhost:5001/token"));
        assert!(kin("https://rg.fr-par.scw.example", "https://api.scaleway.example/tokens"));
        assert!(kin("https://registry.example.com", "https://tokens.example:8443/token"));
        for (registry, realm) in [
            ("https://registry.example.com", "https://example.org/token"),
            ("https://registry.example.com", "http://auth.example.com/token"),
            ("https://one.co.uk", "https://other.co.uk/token"),
            ("https://alice.github.io", "https://mallory.github.io/token"),
            ("https://10.0.0.1", "https://10.0.0.2/token"),
            ("https://registry", "https://other/token"),
            ("https://rg.fr-par.scw.example", "http://api.scaleway.example/tokens"),
            ("https://registry.example.com", "https://tokens.example/token"),
        ] {
            assert!(!kin(registry, realm), "{registry} → {realm}");
        }
    }
}
