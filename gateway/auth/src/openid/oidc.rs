//! Providers that speak OpenID Connect: google, gitlab, and any other.

use std::sync::Arc;

use oauth2::{EndpointNotSet, EndpointSet};
use openidconnect::{
    AccessToken, AuthType, ClientId, ClientSecret, CsrfToken, HttpRequest, IssuerUrl, Nonce,
    RequestTokenError, Scope, core::CoreClientAuthMethod,
};
use url::Url;
use zot_config::Secret;
use zot_macros::boxed;
use zot_runtime::telemetry::chain;

use super::{
    assertion::{self, PrivateKey},
    claims::{AcceptedEmails, Claims, UserClaimNames},
    discovery::{Metadata, PublishedLogin},
    error::LoginProviderFailure,
    graph,
    id_token::ExpectedIdToken,
    provider::{AuthorizationParameters, CodeExchangeParameters, LoginProvider, ProviderUser},
    provider_request::{get, send_to_provider},
    tokens::{Client, ProviderTokens},
};
use crate::{
    authn::bearer::{InvalidToken, ProviderKeys},
    egress::Egress,
    sessions::IdToken,
};

/// The scope that makes a login one of OpenID Connect.
const OPENID: &str = "openid";
/// The longest ID token in a URL for logging out, in bytes. Servers usually accept URLs of up to 8
/// KiB.
const ID_TOKEN_BYTES_MAX: usize = 6 * 1024;

/// A provider that speaks OpenID Connect.
#[derive(Debug)]
pub(super) struct OpenIdConnect {
    /// Its keys and URLs.
    pub(super) published: ProviderKeys<Metadata>,
    pub(super) egress: Egress,
    pub(super) client: ClientId,
    pub(super) secret: Option<Secret>,
    pub(super) key: Option<PrivateKey>,
    pub(super) scopes: Vec<Scope>,
    pub(super) mapping: UserClaimNames,
    /// Whether an email address must be verified to name a user, if the configuration says so.
    pub(super) requires_verified_email: Option<bool>,
}

#[boxed]
impl LoginProvider for OpenIdConnect {
    async fn authorize(
        &self,
        asking: AuthorizationParameters,
    ) -> Result<Url, LoginProviderFailure> {
        let published = self.published().await?;
        let client = self.client(&published.metadata).set_redirect_uri(asking.redirect);
        let request = client
            .authorize_url(|| CsrfToken::new(asking.state))
            .add_scopes(self.scopes.iter().cloned());
        Ok(request
            .add_extra_param("nonce", asking.nonce.secret())
            .set_pkce_challenge(asking.challenge)
            .url()
            .0)
    }

    async fn user(
        &self,
        response: CodeExchangeParameters,
    ) -> Result<ProviderUser, LoginProviderFailure> {
        let published = self.published().await?;
        let nonce = response.nonce.clone();
        let (access, id_token) = self.exchange(&published.metadata, response).await?;
        let token = self.verified(&published, &id_token, &nonce).await?;
        let place = published.metadata.userinfo_endpoint().map(|place| place.url());
        let info: Claims = match place {
            Some(place) => get(&self.egress, place, &access).await?,
            None => Claims::new(),
        };
        // A description of another user says nothing about this one (OpenID Connect Core section
        // 5.3.2).
        if !info.is_empty() && info.get("sub") != token.get("sub") {
            return Err(LoginProviderFailure::untrusted(
                "its UserInfo response is for another subject",
            ));
        }
        let requires_verified =
            self.requires_verified_email.unwrap_or_else(|| !is_authentik(&published.metadata));
        let addresses =
            if requires_verified { AcceptedEmails::Verified } else { AcceptedEmails::All };
        let mut user = self.mapping.user(&info, &token, addresses)?;
        if user.groups.is_empty() && self.mapping.leaves_groups_out(&token) {
            user.groups = self.left_out_groups(place, &access, &user.name).await;
        }
        user.id_token = Some(id_token).filter(|IdToken(text)| text.len() <= ID_TOKEN_BYTES_MAX);
        Ok(user)
    }

    async fn log_out(&self, back: &Url, id_token: Option<&IdToken>) -> Option<Url> {
        let published = self.published().await.ok()?;
        let mut place =
            published.metadata.additional_metadata().end_session_endpoint.as_ref()?.url().clone();
        if !matches!(place.scheme(), "http" | "https") {
            return None;
        }
        place
            .query_pairs_mut()
            .append_pair("client_id", &self.client)
            .append_pair("post_logout_redirect_uri", back.as_str());
        // Okta shows an error without it, and Keycloak asks the user whether to log out.
        if let Some(IdToken(text)) = id_token {
            place.query_pairs_mut().append_pair("id_token_hint", text);
        }
        Some(place)
    }

    fn issuer(&self) -> Option<&str> {
        Some(self.published.issuer())
    }
}

impl OpenIdConnect {
    async fn published(&self) -> Result<Arc<PublishedLogin>, LoginProviderFailure> {
        self.published.current().await.map_err(LoginProviderFailure::unavailable)
    }

    fn client(&self, metadata: &Metadata) -> Client<EndpointSet, EndpointNotSet> {
        let client = Client::new(self.client.clone())
            .set_auth_uri(metadata.authorization_endpoint().clone());
        let methods = metadata.token_endpoint_auth_methods_supported();
        // Without a list, providers take the header (OpenID Connect Discovery section 3).
        let by_header = methods
            .is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let client = client.set_auth_type(if by_header {
            AuthType::BasicAuth
        } else {
            AuthType::RequestBody
        });
        match self.secret.as_ref().filter(|_| self.key.is_none()) {
            Some(secret) => client.set_client_secret(ClientSecret::new(secret.reveal().to_owned())),
            None => client,
        }
    }

    async fn exchange(
        &self,
        metadata: &Metadata,
        response: CodeExchangeParameters,
    ) -> Result<(AccessToken, IdToken), LoginProviderFailure> {
        let place = metadata
            .token_endpoint()
            .ok_or_else(|| LoginProviderFailure::untrusted("it publishes no token endpoint"))?;
        let client =
            self.client(metadata).set_token_uri(place.clone()).set_redirect_uri(response.redirect);
        let request = client.exchange_code(response.code).set_pkce_verifier(response.verifier);
        let request = match &self.key {
            Some(key) => {
                let assertion = key
                    .assertion(&self.client, self.published.issuer())
                    .map_err(LoginProviderFailure::unavailable)?;
                request
                    .add_extra_param("client_assertion_type", assertion::KIND)
                    .add_extra_param("client_assertion", assertion)
            }
            None => request,
        };
        let http = |request: HttpRequest| send_to_provider(self.egress.clone(), request);
        let ProviderTokens { access_token, id_token } =
            request.request_async(&http).await.map_err(|error| match error {
                RequestTokenError::Request(error) => LoginProviderFailure::unavailable(error),
                other => LoginProviderFailure::untrusted(other),
            })?;
        Ok((
            access_token,
            id_token
                .ok_or_else(|| LoginProviderFailure::untrusted("its response has no ID token"))?,
        ))
    }

    /// The claims of an ID token that the provider has signed for this login. If none of the known
    /// keys fits, the keys are fetched again.
    async fn verified(
        &self,
        published: &PublishedLogin,
        IdToken(token): &IdToken,
        nonce: &Nonce,
    ) -> Result<Claims, LoginProviderFailure> {
        let expected = ExpectedIdToken {
            issuer: self.published.issuer(),
            client: &self.client,
            nonce: nonce.secret(),
        };
        let checked = match expected.check(token, &published.signing) {
            Err(InvalidToken::Signature) => {
                let renewed = self.published.renewed().await;
                expected.check(token, &renewed.map_err(LoginProviderFailure::unavailable)?.signing)
            }
            checked => checked,
        };
        checked.map_err(|reason| {
            LoginProviderFailure::untrusted(format!("reject its ID token: {reason}"))
        })
    }

    /// The groups that the provider did not put into its token. A login without them is better than
    /// none.
    async fn left_out_groups(
        &self,
        info: Option<&Url>,
        access: &AccessToken,
        user: &str,
    ) -> Vec<String> {
        let groups = match info {
            Some(info) => graph::groups(&self.egress, info, access).await,
            None => Err(LoginProviderFailure::untrusted("it publishes no UserInfo endpoint")),
        };
        groups.unwrap_or_else(|failure| {
            tracing::warn!(
                user,
                error = %chain(&failure.at(self.published.issuer())),
                "{user} is in more groups than a token has room for, and Microsoft Graph does not \
                 list them: no group policy applies to {user}. Give the application the \
                 permission User.Read, or let Entra send only the groups that are assigned to the \
                 application"
            );
            Vec::new()
        })
    }
}

/// Whether a provider is Authentik, which has this path in all its URLs. Since release 2025.10 it
/// calls every address unverified, because it verifies none. Its users cannot change their
/// addresses unless an administrator allows it.
fn is_authentik(metadata: &Metadata) -> bool {
    metadata.authorization_endpoint().url().path().contains("/application/o/")
}

/// The scopes of a configuration, with the one that OpenID Connect needs.
pub(super) fn scopes(configured: &[String]) -> Vec<Scope> {
    let others = configured.iter().map(String::as_str).filter(|scope| *scope != OPENID);
    [OPENID].into_iter().chain(others).map(|scope| Scope::new(scope.to_owned())).collect()
}

/// The provider at an issuer URL.
pub(super) fn issuer(text: &str) -> Result<IssuerUrl, url::ParseError> {
    IssuerUrl::new(text.to_owned())
}
