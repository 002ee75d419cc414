//! Signed requests to AWS services of which only one call is needed. Their SDKs are slow to
//! compile.

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::provider::ProvideCredentials as _;
use aws_sigv4::{
    http_request::{SignableBody, SignableRequest, SigningSettings, sign},
    sign::v4,
};
use aws_smithy_runtime_api::{box_error::BoxError, client::identity::Identity};
use aws_types::service_config::ServiceConfigKey;
use http::{
    HeaderMap, Request,
    header::{CONTENT_TYPE, DATE},
};
use zot_http_client::SigningClock;

use crate::http_client;

/// Returns the domain of Amazon's services in a region.
#[must_use]
pub fn domain_of(region: &str) -> &'static str {
    const DOMAINS: [(&str, &str); 7] = [
        ("cn-", "amazonaws.com.cn"),
        ("eusc-", "amazonaws.eu"),
        ("us-iso-", "c2s.ic.gov"),
        ("us-isob-", "sc2s.sgov.gov"),
        ("us-isof-", "csp.hci.ic.gov"),
        ("eu-isoe-", "cloud.adc-e.uk"),
        ("", "amazonaws.com"),
    ];
    DOMAINS
        .iter()
        .find(|(prefix, _)| region.starts_with(prefix))
        .map_or("amazonaws.com", |(_, domain)| domain)
}

/// The names of a service that takes and gives JSON (protocol 1.1).
#[derive(Debug, Clone, Copy)]
pub struct JsonService {
    /// Its name in signatures, such as `ecr`.
    pub name: &'static str,
    /// Its name in settings of other endpoints, such as `ECR` in `AWS_ENDPOINT_URL_ECR`.
    pub id: &'static str,
    /// The prefix of the names of operations.
    pub target: &'static str,
}

/// Signs requests to a service in one region, with the credentials that AWS's own tools would use
/// here.
#[derive(Debug)]
pub struct JsonRequests {
    service: JsonService,
    region: String,
    endpoint: String,
    config: SdkConfig,
    clock: SigningClock,
}

impl JsonRequests {
    /// Finds the credentials, and another endpoint than `endpoint` if the environment or the
    /// profile names one.
    pub async fn new(service: JsonService, region: &str, endpoint: String) -> Self {
        let loader = aws_config::defaults(BehaviorVersion::latest()).http_client(http_client());
        let config = loader.region(Region::new(region.to_owned())).load().await;
        let key = ServiceConfigKey::builder()
            .service_id(service.id)
            .env("AWS_ENDPOINT_URL")
            .profile("endpoint_url")
            .build();
        let own =
            config.service_config().zip(key.ok()).and_then(|(config, key)| config.load_config(key));
        let endpoint = own.or_else(|| config.endpoint_url().map(str::to_owned)).unwrap_or(endpoint);
        Self {
            clock: SigningClock::of(service.name),
            region: region.to_owned(),
            service,
            endpoint,
            config,
        }
    }

    /// Returns a signed request for an operation.
    pub async fn sign(&self, operation: &str, body: String) -> Result<Request<String>, BoxError> {
        let credentials = self
            .config
            .credentials_provider()
            .ok_or("no AWS credentials found")?
            .provide_credentials()
            .await?;
        let identity: Identity = credentials.into();
        let target = format!("{}.{operation}", self.service.target);
        let headers = [
            (CONTENT_TYPE.as_str(), "application/x-amz-json-1.1"),
            ("x-amz-target", target.as_str()),
        ];
        let parameters = v4::SigningParams::builder()
            .identity(&identity)
            .region(&self.region)
            .name(self.service.name);
        let parameters =
            parameters.time(self.clock.now()).settings(SigningSettings::default()).build()?.into();
        let signable = SignableRequest::new(
            "POST",
            &self.endpoint,
            headers.into_iter(),
            SignableBody::Bytes(body.as_bytes()),
        )?;
        let (signature, _) = sign(signable, &parameters)?.into_parts();
        let builder =
            headers.into_iter().fold(Request::post(&self.endpoint), |builder, (name, value)| {
                builder.header(name, value)
            });
        let mut request = builder.body(body)?;
        signature.apply_to_request_http1x(&mut request);
        Ok(request)
    }

    /// Corrects the clock by the headers of a refusal. Returns whether to sign the request again.
    pub fn is_late(&self, headers: &HeaderMap) -> bool {
        let date = headers.get(DATE).and_then(|date| date.to_str().ok());
        date.is_some_and(|date| self.clock.correct(date, self.clock.ahead_seconds()))
    }
}
