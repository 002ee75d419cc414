//! The URL at which clients get their tokens: that of a token service, or of the registry's own
//! endpoint.

use zot_config::http::{
    HttpConfig,
    auth::{LoginWay, UpstreamTokenEndpoint},
};

/// The path of the registry's own token endpoint.
const ENDPOINT: &str = "/zot/auth/token";

/// The place at which clients get their tokens.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum TokenRealm {
    /// The registry's own endpoint, which has this URL. It asks `upstream` for tokens that it
    /// cannot issue itself.
    Own {
        /// The URL.
        url: String,
        /// The token service behind it, if there is one.
        upstream: Option<UpstreamTokenEndpoint>,
    },
    /// A token service with this URL.
    Service(String),
}

impl TokenRealm {
    /// The realm of a configuration, if it has any. `others` says whether clients get in without
    /// tokens too: with passwords, or anonymously.
    ///
    /// docker and skopeo can use one authentication method, and use the token service if one is
    /// named. If clients get in without tokens too, this is therefore the registry's own endpoint,
    /// which takes passwords and asks the token service about the rest.
    pub(crate) fn of(http: &HttpConfig, others: bool) -> Option<Self> {
        let bearer = http.auth.bearer.as_ref()?;
        let realm = bearer.realm.clone().filter(|realm| !realm.is_empty())?;
        let upstream = bearer.upstream_token_endpoint.clone();
        if realm.ends_with(ENDPOINT) {
            return Some(Self::Own { url: realm, upstream });
        }
        if !others || http.external_url.is_empty() {
            return Some(Self::Service(realm));
        }
        // Clients would send their passwords to this URL themselves, with or without TLS.
        let service = || UpstreamTokenEndpoint {
            realm,
            service: bearer.service.clone().unwrap_or_default(),
            allow_insecure_http: true,
        };
        Some(Self::Own {
            url: format!("{}{ENDPOINT}", http.external_url),
            upstream: Some(upstream.unwrap_or_else(service)),
        })
    }

    /// The realm for docker without a token service, where some clients have passwords and others
    /// need none.
    ///
    /// docker takes an offer to log in with a password as a demand: without a password it pulls
    /// nothing. From a token endpoint, it gets a token without one.
    pub(crate) fn for_docker(http: &HttpConfig) -> Option<Self> {
        if http.auth.bearer.is_some() {
            return None;
        }
        if http.external_url.is_empty() {
            tracing::warn!(
                "docker requires a login even for anonymous pulls: set http.externalUrl to the address that docker uses to avoid that"
            );
            return None;
        }
        Some(Self::Own { url: format!("{}{ENDPOINT}", http.external_url), upstream: None })
    }

    /// The URL that clients are sent to.
    pub(crate) fn url(&self) -> &str {
        match self {
            Self::Own { url, .. } | Self::Service(url) => url,
        }
    }
}

/// Warns of passwords that docker and skopeo would send to the token service, which does not know
/// them.
pub(super) fn warn_of_unused_passwords(http: &HttpConfig) {
    let passwords = http.login_ways().into_iter().any(LoginWay::is_sent_as_password);
    if let (true, Some(TokenRealm::Service(url))) = (passwords, TokenRealm::of(http, true)) {
        tracing::warn!(
            realm = url,
            "docker and skopeo log in at the token service only, not with this registry's own \
             passwords and API keys: set http.externalUrl, and they log in at this registry, \
             which accepts both"
        );
    }
}

#[cfg(test)]
mod tests {
    use zot_config::http::auth::BearerConfig;

    use super::*;

    fn realm(external_url: &str, realm: &str, others: bool) -> Option<(String, Option<String>)> {
        let mut http =
            HttpConfig { external_url: external_url.to_owned(), ..HttpConfig::default() };
        http.auth.bearer = Some(BearerConfig {
            realm: Some(realm.to_owned()),
            service: Some("zot".to_owned()),
            ..BearerConfig::default()
        });
        TokenRealm::of(&http, others).map(|realm| match realm {
            TokenRealm::Own { url, upstream } => {
                (url, upstream.map(|upstream| format!("{} {}", upstream.realm, upstream.service)))
            }
            TokenRealm::Service(url) => (url, None),
        })
    }

    #[test]
    fn clients_are_sent_to_the_registry_where_it_has_users_of_its_own() {
        let (own, service) =
            ("https://registry.example/zot/auth/token", "https://auth.example/token");
        let behind = |url: &str| Some((own.to_owned(), Some(format!("{url} zot"))));
        let at = |url: &str| Some((url.to_owned(), None));
        assert_eq!(realm("https://registry.example", service, true), behind(service));
        assert_eq!(realm("https://registry.example", service, false), at(service));
        assert_eq!(realm("", service, true), at(service), "its own URL is not known");
        assert_eq!(realm("", own, true), at(own));
        assert_eq!(realm("https://registry.example", "", true), None);
        assert_eq!(TokenRealm::of(&HttpConfig::default(), true), None);
    }
}
