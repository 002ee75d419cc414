//! The DynamoDB client: region, credentials and timeouts.

use std::sync::Arc;

use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_sdk_dynamodb::{
    Client,
    config::{
        Builder, ProvideCredentials, SharedCredentialsProvider, retry::RetryConfig,
        timeout::TimeoutConfig,
    },
};
use zot_config::storage::DynamoDb;
use zot_http_client::SigningClock;
use zot_ports::{Error, Result, metadata::OutageDetector};

use crate::{
    admission::CallAdmission, calls::DynamoCallCounters, options::DynamoOptions,
    retry_budget::DynamoRetryBudget,
};

/// Responses count as quick if they take less than this fraction of the timeout.
const SOON_IN: u32 = 3;

/// The DynamoDB client.
#[derive(Debug)]
pub(crate) struct DynamoConnection {
    pub(crate) client: Client,
    /// The endpoint or the region, in words.
    pub(crate) server: String,
    pub(crate) counters: Arc<DynamoCallCounters>,
    pub(crate) budget: DynamoRetryBudget,
    pub(crate) admission: CallAdmission,
    pub(crate) silence: OutageDetector,
    pub(crate) options: DynamoOptions,
    /// The clock that signs calls.
    pub(crate) clock: SigningClock,
}

impl DynamoConnection {
    /// Finds region and credentials. Accesses no table.
    pub(crate) async fn open(config: &DynamoDb, options: DynamoOptions) -> Result<Self> {
        let shared = shared_config(config, &options).await;
        if shared.region().is_none() {
            return Err(cannot_connect("no region: set `region` in `cacheDriver`, or AWS_REGION"));
        }
        find_credentials(&shared).await?;
        let timeouts = TimeoutConfig::builder()
            .connect_timeout(options.connect_timeout)
            .operation_attempt_timeout(options.attempt_timeout)
            .operation_timeout(options.attempt_timeout)
            .build();
        // The SDK makes one attempt. Retries are decided here, because only the caller knows
        // whether a call may happen twice.
        let clock = SigningClock::of("DynamoDB");
        let builder =
            Builder::from(&shared).retry_config(RetryConfig::disabled()).timeout_config(timeouts);
        // The registry corrects the clock. The SDK would correct it a second time.
        let builder = builder
            .time_source(zot_aws::SdkClock(clock.clone()))
            .disable_clock_skew_correction(true);
        let client = Client::from_conf(builder.build());
        let (counters, budget, silence) = Default::default();
        let admission = CallAdmission::new(options.attempt_timeout / SOON_IN);
        let server = describe(&shared);
        Ok(Self { client, server, counters, budget, admission, silence, options, clock })
    }
}

async fn shared_config(config: &DynamoDb, options: &DynamoOptions) -> SdkConfig {
    let mut loader =
        aws_config::defaults(BehaviorVersion::latest()).http_client(zot_aws::http_client());
    if let Some(region) = named(config.region.as_ref()) {
        loader = loader.region(Region::new(region.to_owned()));
    }
    if let Some(endpoint) = named(config.endpoint.as_ref()) {
        loader = loader.endpoint_url(endpoint);
    }
    if let Some(keys) = &options.keys {
        loader = loader.credentials_provider(SharedCredentialsProvider::new(keys.0.clone()));
    }
    loader.load().await
}

fn describe(shared: &SdkConfig) -> String {
    // A URL may have a login before its host.
    match shared.endpoint_url().and_then(|url| url.rsplit('@').next()) {
        Some(endpoint) => format!("DynamoDB at {endpoint}"),
        None => {
            format!("DynamoDB in {}", shared.region().map(Region::to_string).unwrap_or_default())
        }
    }
}

fn named(value: Option<&String>) -> Option<&str> {
    value.map(String::as_str).filter(|text| !text.is_empty())
}

/// Requests credentials once, so that the process does not start without any.
async fn find_credentials(shared: &SdkConfig) -> Result<()> {
    let provider = shared
        .credentials_provider()
        .ok_or_else(|| cannot_connect("there are no AWS credentials"))?;
    provider
        .provide_credentials()
        .await
        .map(drop)
        .map_err(|error| Error::remote("find AWS credentials for DynamoDB", error))
}

fn cannot_connect(reason: &'static str) -> Error {
    Error::remote("connect to DynamoDB", reason)
}
