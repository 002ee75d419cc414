//! One provider of identity tokens.

use std::{path::Path, sync::Arc, time::Duration};

use serde::de::IgnoredAny;
use zot_config::http::auth::BearerOidc;
use zot_runtime::tls::TrustedCertificates;

use super::{
    IdentityTokenError, ProviderError, VerifiedIdentityToken, identified,
    mapping::CompiledClaimMapping,
};
use crate::{
    authn::bearer::{
        claims::{TokenClaims, now},
        invalid_token::InvalidToken,
        jwt::Jwt,
        provider_keys::{ProviderAddress, ProviderKeyAges, ProviderKeys},
    },
    egress::{Egress, EgressError},
};

/// A withdrawn key soon stops working, and a provider that is away for a moment stops nobody.
const AGES: ProviderKeyAges = ProviderKeyAges {
    fresh: Duration::from_secs(5 * 60),
    usable: Duration::from_secs(60 * 60),
    renewed: Duration::from_secs(10),
    failed: Duration::from_secs(2),
};

/// An OpenID provider, and the rules for its tokens.
#[derive(Debug)]
pub(super) struct IdentityTokenIssuer {
    audiences: Vec<String>,
    any_issuer: bool,
    mapping: CompiledClaimMapping,
    keys: ProviderKeys<IgnoredAny>,
}

impl IdentityTokenIssuer {
    pub(super) fn open(oidc: &BearerOidc) -> Result<Self, ProviderError> {
        let trusted = match (&oidc.certificate_authority, &oidc.certificate_authority_file) {
            (Some(pem), _) => TrustedCertificates::from_pem(
                pem.as_bytes(),
                Path::new("http.auth.bearer.oidc.certificateAuthority"),
            ),
            (None, Some(file)) => TrustedCertificates::read(file),
            (None, None) => Ok(TrustedCertificates::of_system()),
        };
        let unusable = |source| ProviderError::Egress { issuer: oidc.issuer.clone(), source };
        let egress =
            trusted.map_err(EgressError::from).and_then(Egress::trusting).map_err(unusable)?;
        let any_issuer = oidc.skip_issuer_verification;
        let address = ProviderAddress {
            issuer: oidc.issuer.clone(),
            discovery_url: None,
            any_issuer,
            token_file: oidc.discovery_token_file.clone(),
            egress,
        };
        Ok(Self {
            audiences: oidc.audiences.clone(),
            any_issuer,
            mapping: CompiledClaimMapping::compile(&oidc.claim_mapping)
                .map_err(ProviderError::Expression)?,
            keys: ProviderKeys::new(address, AGES),
        })
    }

    /// Whether the unverified claims name this provider and this registry.
    pub(super) fn may_have_issued(&self, claimed: &TokenClaims) -> bool {
        self.check_parties(claimed).is_ok()
    }

    /// Checks a token, and finds its bearer.
    pub(super) async fn identify(
        &self,
        token: &Jwt<'_>,
    ) -> Result<VerifiedIdentityToken, IdentityTokenError> {
        let issuer = || self.keys.issuer().to_owned();
        let known = self.keys.current().await.map_err(|source| {
            IdentityTokenError::Unavailable { issuer: issuer(), source: source.into() }
        })?;
        let claims = match known.signing.verified(token) {
            Err(InvalidToken::Signature) => match self.keys.renewed().await {
                Ok(newer) if !Arc::ptr_eq(&newer, &known) => newer.signing.verified(token),
                _ => Err(InvalidToken::Signature),
            },
            decided => decided,
        }?;
        claims.check_times(now())?;
        self.check_parties(&claims)?;
        identified(claims, &self.mapping)
    }

    fn check_parties(&self, claims: &TokenClaims) -> Result<(), InvalidToken> {
        if !self.any_issuer {
            claims.check_issuer(self.keys.issuer())?;
        }
        claims.check_audience(self.audiences.iter().map(String::as_str))
    }
}
