//! The tokens in the response of a provider's token endpoint. Other members can have any form, and
//! are ignored.

use std::time::Duration;

use oauth2::{
    AccessToken, RefreshToken, Scope, StandardRevocableToken, TokenResponse,
    basic::{
        BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse,
        BasicTokenType,
    },
};
use serde::{Deserialize, Serialize};

use crate::sessions::IdToken;

/// An OAuth 2.0 client whose token endpoint responds with [`ProviderTokens`].
pub(super) type Client<AuthUrl, TokenUrl> = oauth2::Client<
    BasicErrorResponse,
    ProviderTokens,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    AuthUrl,
    oauth2::EndpointNotSet,
    oauth2::EndpointNotSet,
    oauth2::EndpointNotSet,
    TokenUrl,
>;

/// The tokens for a code.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct ProviderTokens {
    /// Gives access to the provider's description of the user.
    pub(super) access_token: AccessToken,
    /// Identifies the user.
    pub(super) id_token: Option<IdToken>,
}

// The library's trait has more members than a login needs.
impl TokenResponse for ProviderTokens {
    type TokenType = BasicTokenType;

    fn access_token(&self) -> &AccessToken {
        &self.access_token
    }

    fn token_type(&self) -> &BasicTokenType {
        &BasicTokenType::Bearer
    }

    fn expires_in(&self) -> Option<Duration> {
        None
    }

    fn refresh_token(&self) -> Option<&RefreshToken> {
        None
    }

    fn scopes(&self) -> Option<&Vec<Scope>> {
        None
    }
}
