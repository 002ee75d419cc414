//! The registry's own token endpoint: clients get identity tokens back as they are, and other
//! tokens from the token service behind it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_ORIGIN, CONNECTION, CONTENT_LENGTH,
        COOKIE, FORWARDED, HOST, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, SET_COOKIE, TE, TRAILER,
        TRANSFER_ENCODING, UPGRADE,
    },
};
use url::{Url, form_urlencoded};
use zot_config::{
    Secret,
    http::{AuthConfig, auth::UpstreamTokenEndpoint},
};
use zot_contract::BoxError;

use super::{
    jwt::Jwt,
    oidc::{IdentityTokenError, IdentityTokens},
    realm::TokenRealm,
};
use crate::{
    authn::IssuedToken,
    egress::{Egress, EgressError},
};

/// Headers that are not forwarded: those for one connection only (RFC 9110 section 7.6.1), and
/// cookies.
const KEPT_HERE: [HeaderName; 13] = [
    CONNECTION,
    CONTENT_LENGTH,
    COOKIE,
    FORWARDED,
    HOST,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// The parameter that names the registry.
const SERVICE: &str = "service";

/// The registry's own token endpoint.
#[derive(Debug)]
pub struct TokenEndpoint {
    identities: IdentityTokens,
    /// The issuers and client IDs of single sign-on logins. Their tokens do not count here.
    browser: Vec<(String, String)>,
    realm: String,
    upstream: Option<UpstreamTokenService>,
}

/// The outcome of looking for an identity token among a client's credentials.
#[derive(Debug)]
pub enum IdentityTokenLookup {
    /// One is valid.
    Token(IssuedToken),
    /// One is from a provider of this registry, but is not valid.
    Refused,
    /// None is from a provider of this registry.
    Foreign,
    /// The provider does not respond.
    Unavailable(BoxError),
}

/// A token service to which requests of clients are forwarded.
#[derive(Debug)]
pub struct UpstreamTokenService {
    realm: Url,
    service: String,
    egress: Egress,
}

/// A token service sent no response that can be forwarded.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// It did not respond.
    #[error("call the token service")]
    Egress(#[source] EgressError),
    /// It redirects clients, with their credentials, to another URL.
    #[error("the token service responded with a redirect")]
    Redirection,
    /// The request cannot be made.
    #[error("build a request for the token service")]
    Request(#[source] http::Error),
}

/// The settings of a token service cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum InvalidTokenService {
    /// The URL is malformed.
    #[error("read its URL")]
    Url(#[source] url::ParseError),
    /// The HTTP client cannot be made.
    #[error("create its HTTP client")]
    Egress(#[source] EgressError),
}

impl TokenEndpoint {
    /// The endpoint, where there is something to get: tokens for identity tokens or passwords, or
    /// from the token service of `realm`.
    ///
    /// # Errors
    /// The URL of the token service is malformed.
    pub(crate) fn open(
        auth: &AuthConfig,
        identities: &IdentityTokens,
        realm: Option<&TokenRealm>,
    ) -> Result<Option<Self>, InvalidTokenService> {
        let bearer = auth.bearer.as_ref();
        let upstream = match realm {
            Some(TokenRealm::Own { upstream, .. }) => upstream.as_ref(),
            _ => bearer.and_then(|bearer| bearer.upstream_token_endpoint.as_ref()),
        };
        if identities.is_empty()
            && upstream.is_none()
            && !matches!(realm, Some(TokenRealm::Own { .. }))
        {
            return Ok(None);
        }
        let providers = auth.openid.iter().flat_map(|openid| openid.providers.values());
        let browser = providers
            .filter_map(|provider| Some((provider.issuer.clone()?, provider.client_id.clone()?)));
        Ok(Some(Self {
            identities: identities.clone(),
            browser: browser.collect(),
            realm: bearer
                .and_then(|bearer| bearer.realm.clone())
                .unwrap_or_else(|| "zot".to_owned()),
            upstream: upstream.map(UpstreamTokenService::open).transpose()?,
        }))
    }

    /// The realm of the endpoint's own Basic challenge.
    pub fn realm(&self) -> &str {
        &self.realm
    }

    /// The token service behind the registry, if there is one.
    pub fn upstream(&self) -> Option<&UpstreamTokenService> {
        self.upstream.as_ref()
    }

    /// Finds the first valid identity token among `candidates`.
    pub async fn exchange(&self, candidates: &[Secret]) -> IdentityTokenLookup {
        let mut result = IdentityTokenLookup::Foreign;
        for token in candidates {
            match self.identities.identify(token.reveal()).await {
                Ok(identified) => {
                    let issued_at = identified
                        .issued_at
                        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
                    return IdentityTokenLookup::Token(IssuedToken {
                        token: token.clone(),
                        expires_in_seconds: identified.expires_in_seconds,
                        issued_at: issued_at
                            .map_or_else(SystemTime::now, |since| UNIX_EPOCH + since),
                    });
                }
                Err(error @ IdentityTokenError::Unavailable { .. }) => {
                    result = IdentityTokenLookup::Unavailable(error.into())
                }
                Err(IdentityTokenError::Foreign) if !self.is_of_browser(token) => {}
                Err(_) if matches!(result, IdentityTokenLookup::Foreign) => {
                    result = IdentityTokenLookup::Refused
                }
                Err(_) => {}
            }
        }
        result
    }

    fn is_of_browser(&self, token: &Secret) -> bool {
        let Ok(claims) = Jwt::parse(token.reveal()).and_then(|token| token.unverified()) else {
            return false;
        };
        let is_of = |(issuer, client): &(String, String)| {
            claims.text("iss") == Some(issuer) && claims.audiences().contains(&client.as_str())
        };
        self.browser.iter().any(is_of)
    }
}

impl UpstreamTokenService {
    fn open(endpoint: &UpstreamTokenEndpoint) -> Result<Self, InvalidTokenService> {
        let realm = Url::parse(&endpoint.realm).map_err(InvalidTokenService::Url)?;
        Ok(Self {
            realm,
            service: endpoint.service.clone(),
            egress: Egress::new().map_err(InvalidTokenService::Egress)?,
        })
    }

    /// Forwards a client's request, with its method, credentials and parameters. Only the name of
    /// the service is replaced by the one it has there.
    ///
    /// # Errors
    /// There is no response that can be forwarded.
    pub async fn forward(
        &self,
        method: &Method,
        query: Option<&str>,
        headers: &HeaderMap,
        body: FormOrOther,
    ) -> Result<Response<Vec<u8>>, UpstreamError> {
        let mut request = Request::builder().method(method).uri(self.place(query).as_str());
        if let Some(forwarded) = request.headers_mut() {
            *forwarded = passed_on(headers);
        }
        let body = match body {
            FormOrOther::Form(form) => self.renamed(form_urlencoded::parse(&form)).into_bytes(),
            FormOrOther::Other(bytes) => bytes.to_vec(),
        };
        let request = request.body(body).map_err(UpstreamError::Request)?;
        let mut response = self.egress.send(request).await.map_err(UpstreamError::Egress)?;
        if response.status().is_redirection() && response.status() != StatusCode::NOT_MODIFIED {
            return Err(UpstreamError::Redirection);
        }
        let mut headers = passed_on(response.headers());
        headers.remove(SET_COOKIE);
        // The registry itself says which origins may read the response. Browsers refuse a response
        // that says it twice.
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
        *response.headers_mut() = headers;
        Ok(response)
    }

    /// The URL of the service with the client's parameters, which replace those of the URL.
    fn place(&self, query: Option<&str>) -> Url {
        let asked: Vec<_> =
            form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned().collect();
        let own = self
            .realm
            .query_pairs()
            .into_owned()
            .filter(|(name, _)| asked.iter().all(|(found, _)| found != name));
        let pairs: Vec<_> = own.chain(asked.iter().cloned()).collect();
        let mut place = self.realm.clone();
        let query = self.renamed(pairs.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        place.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
        place
    }

    fn renamed<N: AsRef<str>, V: AsRef<str>>(&self, pairs: impl Iterator<Item = (N, V)>) -> String {
        let mut text = form_urlencoded::Serializer::new(String::new());
        for (name, value) in pairs {
            let value = if name.as_ref() == SERVICE { &self.service } else { value.as_ref() };
            text.append_pair(name.as_ref(), value);
        }
        text.finish()
    }
}

/// The body of a request for a token.
#[derive(Debug, Clone)]
pub enum FormOrOther {
    /// Parameters.
    Form(Bytes),
    /// Something else, or nothing.
    Other(Bytes),
}

/// The headers that are forwarded.
fn passed_on(headers: &HeaderMap) -> HeaderMap {
    let listed = headers
        .get_all(CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    let listed: Vec<HeaderName> = listed.filter_map(|name| name.trim().parse().ok()).collect();
    let stays = |name: &HeaderName| {
        KEPT_HERE.contains(name)
            || listed.contains(name)
            || name.as_str().starts_with("x-forwarded-")
    };
    headers
        .iter()
        .filter(|(name, _)| !stays(name))
        .map(|(name, value)| (name.clone(), HeaderValue::clone(value)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upstream(realm: &str) -> UpstreamTokenService {
        let endpoint = UpstreamTokenEndpoint {
            realm: realm.to_owned(),
            service: "there".to_owned(),
            allow_insecure_http: true,
        };
        UpstreamTokenService::open(&endpoint).unwrap()
    }

    #[test]
    fn what_a_client_asks_wins_over_what_the_url_has() {
        let upstream = upstream("https://auth.example.com/token?tenant=a&service=x&scope=none");
        let place = upstream
            .place(Some("service=here&scope=repository%3Aa%3Apull&scope=repository%3Ab%3Apull"));
        let expected =
            "tenant=a&service=there&scope=repository%3Aa%3Apull&scope=repository%3Ab%3Apull";
        assert_eq!(place.query(), Some(expected));
        assert_eq!(upstream.place(None).query(), Some("tenant=a&service=there&scope=none"));
        assert_eq!((place.host_str(), place.path()), (Some("auth.example.com"), "/token"));
        assert_eq!(self::upstream("https://a/token").place(None).query(), None);
    }

    #[test]
    fn what_concerns_one_connection_stays_there() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", "Basic YTpi"),
            ("accept", "application/json"),
            ("connection", "close, X-Hop"),
            ("x-hop", "1"),
            ("host", "registry.example.com"),
            ("cookie", "session=secret"),
            ("content-length", "3"),
            ("transfer-encoding", "chunked"),
            ("x-forwarded-for", "10.0.0.1"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        let names: Vec<_> = passed_on(&headers).keys().map(ToString::to_string).collect();
        assert_eq!(names.len(), 2, "{names:?}");
        assert!(
            names.contains(&"authorization".to_owned()) && names.contains(&"accept".to_owned())
        );
    }
}
