//! Tokens of token services and OpenID providers: their claims and signatures.

mod assembly;
mod aws_secret;
mod claims;
mod endpoint;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod granted;
mod invalid_token;
mod jwt;
mod key;
mod key_file;
mod oidc;
mod provider_keys;
mod realm;
mod registry_tokens;
mod verified_tokens;

use std::path::PathBuf;

use zot_config::{
    ConfigProblem, KeyPath,
    http::{HttpConfig, auth::BearerConfig},
};
use zot_runtime::telemetry::chain;

#[cfg(test)]
pub(crate) use self::key::KeySet;
pub use self::{
    assembly::BearerError,
    aws_secret::AwsSecretError,
    endpoint::{
        FormOrOther, IdentityTokenLookup, InvalidTokenService, TokenEndpoint, UpstreamError,
        UpstreamTokenService,
    },
    key::InvalidJwtKeys,
    key_file::KeyFileError,
    oidc::{
        IdentityTokenError, IdentityTokens, InvalidExpression, ProviderError, VerifiedIdentityToken,
    },
    registry_tokens::{KeysError, RegistryTokens},
};
pub(crate) use self::{
    assembly::BearerTokens,
    claims::now,
    invalid_token::InvalidToken,
    jwt::Jwt,
    oidc::check as check_providers,
    provider_keys::{
        DiscoveredProvider, DiscoveryMetadata, ProviderAddress, ProviderKeyAges, ProviderKeys,
        ProviderSigningKeys,
    },
    realm::TokenRealm,
};

/// The largest token of a client, in bytes. Tokens of workloads with hundreds of groups have some
/// 10 KiB.
const TOKEN_BYTES_MAX: usize = 32 * 1024;
/// The largest difference between the clocks of an issuer and of this machine, in seconds.
const CLOCK_SKEW_SECONDS_MAX: f64 = 5.0;
/// The maximum number of keys of one set; real sets have a few.
const KEYS_MAX: usize = 100;
/// The largest file or document with keys, in bytes.
const KEYS_BYTES_MAX: usize = 1024 * 1024;

/// Problems with the keys and expressions of a configuration.
pub(crate) fn check(http: &HttpConfig, bearer: &BearerConfig) -> Vec<ConfigProblem> {
    realm::warn_of_unused_passwords(http);
    let path = KeyPath::of("http.auth.bearer");
    // `zot-config` reports files that cannot be read.
    let check = |key: &str, file: &Option<PathBuf>, parse: key_file::KeyParser| match key_file::read(
        file.as_ref()?,
        parse,
    ) {
        Err(error @ KeyFileError::Keys { .. }) => {
            Some(ConfigProblem { path: path.key(key), message: chain(&error).to_string() })
        }
        _ => None,
    };
    let keys = [
        check("cert", &bearer.cert, key::KeySet::parse),
        check("caBundle", &bearer.ca_bundle, key::KeySet::parse_bundle),
    ];
    keys.into_iter().flatten().chain(check_providers(&bearer.oidc, &path.key("oidc"))).collect()
}

#[cfg(test)]
pub(crate) mod tests;
