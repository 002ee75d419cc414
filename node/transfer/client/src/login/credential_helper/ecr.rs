//! Passwords for Amazon ECR, which are valid for 12 hours.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::Deserialize;
use tokio::sync::OnceCell;
use url::Url;
use zot_aws::{JsonRequests, JsonService, domain_of};
use zot_config::Secret;
use zot_timing::now_since_epoch;

use super::{RegistryAccount, TemporaryPassword};
use crate::{
    connection::{ClientError, read_body, service_client},
    error::PeerError,
};

const SERVICE: JsonService =
    JsonService { name: "ecr", id: "ECR", target: "AmazonEC2ContainerRegistry_V20150921" };
/// The domains of hosts that also have IPv6 addresses, one for each partition of Amazon's cloud.
const WITH_IPV6: [&str; 7] = [
    "on.aws",
    "on.amazonwebservices.com.cn",
    "on.amazonwebservices.eu",
    "on.aws.ic.gov",
    "on.aws.scloud",
    "on.aws.hci.ic.gov",
    "on.cloud-aws.adc-e.uk",
];
/// The largest response, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Asks for passwords in the region of a registry.
#[derive(Debug)]
pub(super) struct EcrCredentialHelper {
    region: String,
    endpoint: String,
    client: reqwest::Client,
    requests: OnceCell<JsonRequests>,
}

#[derive(Deserialize)]
struct EcrTokenResponse {
    #[serde(rename = "authorizationData")]
    data: Vec<EcrAuthorization>,
}

#[derive(Deserialize)]
struct EcrAuthorization {
    /// The user and the password, as in Basic authentication.
    #[serde(rename = "authorizationToken")]
    token: String,
    /// Seconds since the Unix epoch.
    #[serde(rename = "expiresAt")]
    expires_at: f64,
}

impl EcrCredentialHelper {
    /// Returns nothing if the host is not one of Amazon's: a mirror elsewhere must not get the
    /// password.
    pub(super) fn new(url: &Url) -> Result<Option<Self>, ClientError> {
        let Some((region, endpoint)) = url.host_str().and_then(api_of) else { return Ok(None) };
        let client = service_client(
            &endpoint
                .parse()
                .map_err(|source| ClientError::Url { url: endpoint.clone(), source })?,
        )?;
        Ok(Some(Self { region, endpoint, client, requests: OnceCell::new() }))
    }

    pub(super) async fn issue(&self) -> Result<TemporaryPassword, PeerError> {
        let requests = self
            .requests
            .get_or_init(|| JsonRequests::new(SERVICE, &self.region, self.endpoint.clone()))
            .await;
        let mut response = self.request_password(requests).await?;
        if response.status().is_client_error() && requests.is_late(response.headers()) {
            response = self.request_password(requests).await?;
        }
        let status = response.status();
        let text = read_body(response, RESPONSE_BYTES_MAX).await?;
        if !status.is_success() {
            let reason: String = String::from_utf8_lossy(&text).chars().take(300).collect();
            return Err(PeerError::failed(format!(
                "Amazon ECR issued no password in {}: {status} {reason}",
                self.region
            )));
        }
        let response: EcrTokenResponse = serde_json::from_slice(&text).map_err(|_| strange())?;
        let EcrAuthorization { token, expires_at } =
            response.data.into_iter().next().ok_or_else(strange)?;
        let pair = STANDARD
            .decode(token)
            .ok()
            .and_then(|pair| String::from_utf8(pair).ok())
            .ok_or_else(strange)?;
        let (name, password) = pair.split_once(':').ok_or_else(strange)?;
        let now = now_since_epoch().as_secs_f64();
        let valid_for = Duration::try_from_secs_f64(expires_at - now).unwrap_or_default();
        Ok(TemporaryPassword::new(
            RegistryAccount { name: name.to_owned(), password: Secret::new(password) },
            valid_for,
        ))
    }

    async fn request_password(
        &self,
        requests: &JsonRequests,
    ) -> Result<reqwest::Response, PeerError> {
        let request = requests
            .sign("GetAuthorizationToken", "{}".to_owned())
            .await
            .map_err(PeerError::failed)?;
        let request = reqwest::Request::try_from(request).map_err(PeerError::failed)?;
        self.client.execute(request).await.map_err(|error| PeerError::failed(error.without_url()))
    }
}

fn strange() -> PeerError {
    PeerError::failed("the response from Amazon ECR has no password")
}

/// Returns the region of a registry's host, and the endpoint that issues its passwords. Each
/// partition of Amazon's cloud has its own domain.
fn api_of(host: &str) -> Option<(String, String)> {
    let (_account, host) = host.split_once('.')?;
    let after = |beginnings: [&str; 2]| {
        beginnings.into_iter().find_map(|beginning| host.strip_prefix(beginning)?.split_once('.'))
    };
    let region = match (after(["dkr.ecr.", "dkr.ecr-fips."]), after(["dkr-ecr.", "dkr-ecr-fips."]))
    {
        (Some((region, domain)), _) if domain == domain_of(region) => region,
        (_, Some((region, domain))) if WITH_IPV6.contains(&domain) => region,
        _ => return None,
    };
    Some((region.to_owned(), format!("https://api.ecr.{region}.{}/", domain_of(region))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_amazon_s_hosts_have_a_region() {
        let endpoint =
            |host: &str| api_of(host).map(|(region, endpoint)| format!("{region} {endpoint}"));
        for (host, region, domain) in [
            ("dkr.ecr.eu-west-1.amazonaws.com", "eu-west-1", "amazonaws.com"),
            ("dkr.ecr-fips.us-gov-west-1.amazonaws.com", "us-gov-west-1", "amazonaws.com"),
            ("dkr.ecr.cn-north-1.amazonaws.com.cn", "cn-north-1", "amazonaws.com.cn"),
            ("dkr.ecr.eusc-de-east-1.amazonaws.eu", "eusc-de-east-1", "amazonaws.eu"),
            ("dkr.ecr.us-iso-east-1.c2s.ic.gov", "us-iso-east-1", "c2s.ic.gov"),
            ("dkr.ecr.us-isob-east-1.sc2s.sgov.gov", "us-isob-east-1", "sc2s.sgov.gov"),
            ("dkr-ecr.eu-west-1.on.aws", "eu-west-1", "amazonaws.com"),
            ("dkr-ecr-fips.us-east-1.on.aws", "us-east-1", "amazonaws.com"),
            ("dkr-ecr.cn-north-1.on.amazonwebservices.com.cn", "cn-north-1", "amazonaws.com.cn"),
            ("dkr-ecr.eusc-de-east-1.on.amazonwebservices.eu", "eusc-de-east-1", "amazonaws.eu"),
            ("dkr-ecr.us-iso-east-1.on.aws.ic.gov", "us-iso-east-1", "c2s.ic.gov"),
        ] {
            assert_eq!(
                endpoint(&format!("123456789012.{host}")),
                Some(format!("{region} https://api.ecr.{region}.{domain}/")),
                "{host}"
            );
        }
        for other in [
            "docker.io",
            "public.ecr.aws",
            "dkr.ecr.eu-west-1.amazonaws.com",
            "1.dkr.ecr.eu-west-1.amazonaws.com.evil.example",
            "1.dkr.ecr.eu-west-1.amazonaws.eu",
            "1.dkr-ecr.eu-west-1.aws",
        ] {
            assert_eq!(endpoint(other), None, "{other}");
        }
    }
}
