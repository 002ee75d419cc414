//! The `WWW-Authenticate` header, which tells clients how to authenticate (RFC 9110 section
//! 11.6.1).

use http::HeaderValue;
use url::Url;
use zot_config::http::HttpConfig;

use crate::authn::bearer::TokenRealm;

/// The default realm.
const REALM: &str = "Authorization Required";

/// The authentication methods that clients are offered.
#[derive(Debug, Clone, Default)]
pub struct LoginChallenges {
    /// With a name and a password, in this realm.
    pub basic: Option<String>,
    /// With a token.
    pub bearer: Option<BearerChallenge>,
    /// The only way that docker is offered, if it is not the same as for others.
    pub docker: Option<BearerChallenge>,
}

/// The token service for clients.
#[derive(Debug, Clone)]
pub struct BearerChallenge {
    /// Its URL.
    pub realm: String,
    /// The name of this registry at the service.
    pub service: Option<String>,
}

/// The problem with a token that a client sent (RFC 6750 section 3.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenError {
    /// It has expired, is malformed, or is not for this registry.
    Invalid,
    /// It does not allow the request.
    InsufficientScope,
}

impl TokenError {
    fn as_str(self) -> &'static str {
        match self {
            Self::Invalid => "invalid_token",
            Self::InsufficientScope => "insufficient_scope",
        }
    }
}

impl LoginChallenges {
    /// The challenges of a configuration. Clients that see two follow the first, or fail at one of
    /// them: there is one, unless passwords are known here and the tokens come from a service that
    /// does not know them.
    pub(crate) fn configured(
        http: &HttpConfig,
        passwords: bool,
        realm: Option<&TokenRealm>,
    ) -> Self {
        let name =
            Some(&http.realm).filter(|realm| !realm.is_empty()).map_or(REALM, String::as_str);
        let service = http
            .auth
            .bearer
            .as_ref()
            .and_then(|bearer| bearer.service.clone())
            .filter(|service| !service.is_empty());
        Self {
            basic: (passwords && !matches!(realm, Some(TokenRealm::Own { .. })))
                .then(|| name.to_owned()),
            bearer: realm.map(|realm| BearerChallenge { realm: realm.url().to_owned(), service }),
            docker: None,
        }
    }

    /// Sends docker to a token endpoint of its own.
    pub(crate) fn with_docker(self, realm: Option<&TokenRealm>) -> Self {
        Self {
            docker: realm
                .map(|realm| BearerChallenge { realm: realm.url().to_owned(), service: None }),
            ..self
        }
    }

    /// The challenges for docker, which sent its request to `host`. It may not reach the token
    /// endpoint unless that is at the same place.
    #[must_use]
    pub fn for_docker(&self, host: Option<&str>) -> Self {
        match &self.docker {
            Some(docker) if host.is_some_and(|host| docker.is_at(host)) => {
                Self { basic: None, bearer: Some(docker.clone()), docker: None }
            }
            _ => self.clone(),
        }
    }

    /// Whether clients that send their requests to `host` get tokens at the same place.
    pub fn gives_tokens_at(&self, host: &str) -> bool {
        self.docker.iter().chain(&self.bearer).any(|bearer| bearer.is_at(host))
    }

    /// Whether clients can log in at all.
    pub fn are_any(&self) -> bool {
        self.basic.is_some() || self.bearer.is_some()
    }

    /// The values of the header. `scope` is what a token needs for the request, `error` the problem
    /// with the client's token. A 401 must have a challenge, so there is always one.
    pub fn values(&self, scope: &str, error: Option<TokenError>) -> Vec<HeaderValue> {
        let bearer = self.bearer.as_ref().map(|bearer| bearer.value(scope, error));
        let basic = self.basic.as_deref().or_else(|| bearer.is_none().then_some(REALM));
        let basic = basic.map(|realm| format!("Basic realm={}", quoted(realm)));
        bearer
            .into_iter()
            .chain(basic)
            .filter_map(|value| HeaderValue::try_from(value).ok())
            .collect()
    }
}

impl BearerChallenge {
    /// Whether the realm has this `host`, or `host:port`.
    fn is_at(&self, host: &str) -> bool {
        let Ok(realm) = Url::parse(&self.realm) else { return false };
        Url::parse(&format!("{}://{host}", realm.scheme()))
            .is_ok_and(|asked| asked.origin() == realm.origin())
    }

    /// The form of docker's token protocol.
    fn value(&self, scope: &str, error: Option<TokenError>) -> String {
        let mut value = format!("Bearer realm={}", quoted(&self.realm));
        let (service, error) =
            (self.service.as_deref().unwrap_or_default(), error.map_or("", TokenError::as_str));
        for (name, text) in [("service", service), ("scope", scope), ("error", error)] {
            if !text.is_empty() {
                value += &format!(",{name}={}", quoted(text));
            }
        }
        value
    }
}

/// A quoted string (RFC 9110 section 5.6.4).
fn quoted(text: &str) -> String {
    let mut quoted = String::from("\"");
    for character in text.chars() {
        if matches!(character, '"' | '\\') {
            quoted.push('\\');
        }
        quoted.push(character);
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_is_sent_to_a_token_endpoint_only_where_it_reaches_it() {
        let docker = |realm: &str| Some(BearerChallenge { realm: realm.to_owned(), service: None });
        let offered = |realm: &str, host: &str| {
            let challenges = LoginChallenges {
                basic: Some("zot".to_owned()),
                docker: docker(realm),
                ..LoginChallenges::default()
            };
            challenges.for_docker(Some(host)).bearer.is_some()
        };
        let (https, http) =
            ("https://Registry.example/zot/auth/token", "http://127.0.0.1:8080/zot/auth/token");
        assert!(
            offered(https, "registry.example")
                && offered(https, "registry.example:443")
                && offered(http, "127.0.0.1:8080")
        );
        for (realm, host) in [
            (https, "registry.example:8443"),
            (https, "registry"),
            (http, "127.0.0.1"),
            (http, "10.0.0.1:8080"),
            (http, ""),
        ] {
            assert!(!offered(realm, host), "{realm} from {host}");
        }
        let basic = LoginChallenges { basic: Some("zot".to_owned()), ..LoginChallenges::default() };
        assert!(basic.for_docker(Some("registry.example")).basic.is_some());
    }

    #[test]
    fn each_enabled_auth_scheme_has_a_challenge() {
        let bearer = BearerChallenge {
            realm: "https://auth/token".to_owned(),
            service: Some("zot".to_owned()),
        };
        let both = LoginChallenges {
            basic: Some("a \"b\"".to_owned()),
            bearer: Some(bearer),
            docker: None,
        };
        assert_eq!(
            both.values("repository:a:pull,push", None),
            [
                r#"Bearer realm="https://auth/token",service="zot",scope="repository:a:pull,push""#,
                r#"Basic realm="a \"b\"""#,
            ]
        );
        let wrong = both.values("repository:a:pull", Some(TokenError::InsufficientScope));
        assert_eq!(
            wrong[0],
            r#"Bearer realm="https://auth/token",service="zot",scope="repository:a:pull",error="insufficient_scope""#
        );
        assert_eq!(wrong[1], both.values("", None)[1], "a password has no such errors");
        assert_eq!(
            both.values("", Some(TokenError::Invalid))[0],
            r#"Bearer realm="https://auth/token",service="zot",error="invalid_token""#
        );
        assert_eq!(
            LoginChallenges { basic: None, ..both }.values("", None),
            [r#"Bearer realm="https://auth/token",service="zot""#]
        );
        assert_eq!(
            LoginChallenges::default().values("x", Some(TokenError::Invalid)),
            [r#"Basic realm="Authorization Required""#]
        );
    }
}
