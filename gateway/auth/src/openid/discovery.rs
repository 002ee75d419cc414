//! The discovery metadata of a provider. It is fetched on the first login and again every hour, so
//! that the registry starts even if the provider does not respond.

use std::time::Duration;

use openidconnect::IssuerUrl;
use url::Url;

use crate::{
    authn::bearer::{
        DiscoveredProvider, DiscoveryMetadata, ProviderAddress, ProviderKeyAges, ProviderKeys,
    },
    egress::Egress,
};

/// A login asks the provider itself for the token, so old keys and URLs are usable for any time.
const AGES: ProviderKeyAges = ProviderKeyAges {
    fresh: Duration::from_secs(60 * 60),
    usable: Duration::MAX,
    renewed: Duration::from_secs(5),
    failed: Duration::from_secs(5),
};

/// The discovery document of a provider.
pub(super) type Metadata = openidconnect::ProviderMetadataWithLogout;

/// The discovery document and the keys of a provider.
pub(super) type PublishedLogin = DiscoveredProvider<Metadata>;

impl DiscoveryMetadata for Metadata {
    fn endpoints(&self) -> Vec<&Url> {
        let endpoints = [
            Some(self.authorization_endpoint().url()),
            self.token_endpoint().map(|place| place.url()),
            self.userinfo_endpoint().map(|place| place.url()),
        ];
        endpoints.into_iter().flatten().collect()
    }
}

/// Fetches and caches what the provider at `issuer` publishes.
pub(super) fn provider_keys(
    issuer: &IssuerUrl,
    discovery_url: Option<String>,
    egress: Egress,
) -> ProviderKeys<Metadata> {
    let issuer = issuer.as_str().to_owned();
    let address =
        ProviderAddress { issuer, discovery_url, any_issuer: false, token_file: None, egress };
    ProviderKeys::new(address, AGES)
}
