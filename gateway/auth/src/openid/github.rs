//! GitHub, which uses OAuth 2.0 and its own API for user information.

use http::{StatusCode, header};
use oauth2::{RequestTokenError, TokenResponse as _, basic::BasicClient};
use openidconnect::{
    AccessToken, AuthType, AuthUrl, ClientId, ClientSecret, CsrfToken, HttpRequest, Scope, TokenUrl,
};
use serde::{Deserialize, de::DeserializeOwned};
use url::Url;
use zot_config::Secret;
use zot_macros::boxed;

use super::{
    error::LoginProviderFailure,
    provider::{AuthorizationParameters, CodeExchangeParameters, LoginProvider, ProviderUser},
    provider_request::send_to_provider,
};
use crate::{egress::Egress, sessions::IdToken};

/// The URLs of github.com.
const AUTHORIZE: &str = "https://github.com/login/oauth/authorize";
const TOKEN: &str = "https://github.com/login/oauth/access_token";
/// The path of the API on a GitHub Enterprise Server.
const OWN_API: &str = "/api/v3";
/// The number of entries on a result page.
const PAGE_ENTRIES: usize = 100;
/// The maximum number of result pages of a list that are fetched.
const PAGES_MAX: usize = 20;

/// github.com, or a GitHub Enterprise Server.
#[derive(Debug)]
pub(super) struct GitHub {
    egress: Egress,
    client: ClientId,
    secret: Option<Secret>,
    scopes: Vec<Scope>,
    authorize: AuthUrl,
    token: TokenUrl,
    api: String,
}

/// The URLs of a GitHub.
pub(super) struct GitHubUrls {
    authorize: AuthUrl,
    token: TokenUrl,
    api: String,
}

#[derive(Deserialize)]
struct GitHubEmail {
    email: String,
    primary: bool,
    verified: bool,
}

#[derive(Deserialize)]
struct GitHubOrganization {
    login: String,
}

#[derive(Deserialize)]
struct GitHubTeam {
    slug: String,
    organization: GitHubOrganization,
}

impl GitHubUrls {
    /// The URLs of github.com, or of the server in the configuration.
    pub(super) fn configured(own: Option<(&str, &str)>) -> Result<Self, url::ParseError> {
        let (authorize, token) = own.unwrap_or((AUTHORIZE, TOKEN));
        let token_url = Url::parse(token)?;
        let api = match token_url.host_str() {
            // GitHub Enterprise Cloud with data residency, which is at `<company>.ghe.com`, has a
            // host for the API as github.com has.
            Some(host) if host == "github.com" || host.ends_with(".ghe.com") => {
                format!("https://api.{host}")
            }
            _ => token_url.origin().ascii_serialization() + OWN_API,
        };
        Ok(Self {
            authorize: AuthUrl::new(authorize.to_owned())?,
            token: TokenUrl::new(token.to_owned())?,
            api,
        })
    }
}

impl GitHub {
    pub(super) fn new(
        egress: Egress,
        client: ClientId,
        secret: Option<Secret>,
        scopes: &[String],
        places: GitHubUrls,
    ) -> Self {
        let scopes = scopes.iter().map(|scope| Scope::new(scope.clone())).collect();
        let GitHubUrls { authorize, token, api } = places;
        Self { egress, client, secret, scopes, authorize, token, api }
    }

    async fn exchange(
        &self,
        response: CodeExchangeParameters,
    ) -> Result<AccessToken, LoginProviderFailure> {
        let mut client = BasicClient::new(self.client.clone()).set_auth_type(AuthType::RequestBody);
        if let Some(secret) = &self.secret {
            client = client.set_client_secret(ClientSecret::new(secret.reveal().to_owned()));
        }
        let client = client.set_token_uri(self.token.clone()).set_redirect_uri(response.redirect);
        let http = |request: HttpRequest| send_to_provider(self.egress.clone(), request);
        let said = client
            .exchange_code(response.code)
            .set_pkce_verifier(response.verifier)
            .request_async(&http)
            .await;
        let said = said.map_err(|error| match error {
            RequestTokenError::Request(error) => LoginProviderFailure::unavailable(error),
            // GitHub reports a refusal with 200 and no token. Its text may have the code, so it
            // does not go to the log.
            RequestTokenError::Parse(..) => {
                LoginProviderFailure::untrusted("it returned no token for the authorization code")
            }
            other => LoginProviderFailure::untrusted(other),
        })?;
        Ok(said.access_token().clone())
    }

    /// All result pages of a list; empty if the token may not read it.
    async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
        access: &AccessToken,
    ) -> Result<Vec<T>, LoginProviderFailure> {
        let mut entries = Vec::new();
        for page in 1..=PAGES_MAX {
            let request = http::Request::get(format!(
                "{}{path}?per_page={PAGE_ENTRIES}&page={page}",
                self.api
            ))
            .header(header::AUTHORIZATION, format!("Bearer {}", access.secret()))
            .header(header::ACCEPT, "application/vnd.github+json")
            .body(Vec::new())
            .map_err(LoginProviderFailure::untrusted)?;
            let said = send_to_provider(self.egress.clone(), request)
                .await
                .map_err(LoginProviderFailure::unavailable)?;
            match said.status() {
                StatusCode::OK => {}
                // GitHub returns 404 if the token lacks the scope.
                StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => break,
                status => {
                    return Err(LoginProviderFailure::untrusted(format!(
                        "it returned {status} for {path}"
                    )));
                }
            }
            let read: Vec<T> =
                serde_json::from_slice(said.body()).map_err(LoginProviderFailure::untrusted)?;
            let last = read.len() < PAGE_ENTRIES;
            entries.extend(read);
            if last {
                break;
            }
        }
        Ok(entries)
    }
}

#[boxed]
impl LoginProvider for GitHub {
    async fn authorize(
        &self,
        asking: AuthorizationParameters,
    ) -> Result<Url, LoginProviderFailure> {
        let client = BasicClient::new(self.client.clone())
            .set_auth_uri(self.authorize.clone())
            .set_redirect_uri(asking.redirect);
        let request = client
            .authorize_url(|| CsrfToken::new(asking.state))
            .add_scopes(self.scopes.iter().cloned());
        Ok(request.set_pkce_challenge(asking.challenge).url().0)
    }

    async fn user(
        &self,
        response: CodeExchangeParameters,
    ) -> Result<ProviderUser, LoginProviderFailure> {
        let access = self.exchange(response).await?;
        let emails: Vec<GitHubEmail> = self.list("/user/emails", &access).await?;
        let primary = emails.into_iter().find(|email| email.primary && email.verified);
        let nameless = LoginProviderFailure::Nameless(
            "the user has no verified primary email address, or `scopes` lacks `user:email`",
        );
        let name = primary.ok_or(nameless)?.email;
        let organizations: Vec<GitHubOrganization> = self.list("/user/orgs", &access).await?;
        let teams: Vec<GitHubTeam> = self.list("/user/teams", &access).await?;
        let mut groups: Vec<String> =
            organizations.into_iter().map(|organization| organization.login).collect();
        groups.extend(
            teams.into_iter().map(|team| format!("{}/{}", team.organization.login, team.slug)),
        );
        groups.sort();
        groups.dedup();
        Ok(ProviderUser { name, groups, id_token: None })
    }

    async fn log_out(&self, _back: &Url, _id_token: Option<&IdToken>) -> Option<Url> {
        None
    }

    fn issuer(&self) -> Option<&str> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_github_has_its_api_in_its_own_place() {
        assert_eq!(GitHubUrls::configured(None).unwrap().api, "https://api.github.com");
        for (host, api) in [
            ("github.com", "https://api.github.com"),
            ("acme.ghe.com", "https://api.acme.ghe.com"),
            ("github.acme.example:8443", "https://github.acme.example:8443/api/v3"),
        ] {
            let [authorize, token] = ["authorize", "access_token"]
                .map(|last| format!("https://{host}/login/oauth/{last}"));
            assert_eq!(GitHubUrls::configured(Some((&authorize, &token))).unwrap().api, api);
        }
    }
}
