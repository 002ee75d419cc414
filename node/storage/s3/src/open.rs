//! Opens the store of a configuration, and sends a first request to check that it works.

use std::{sync::Arc, time::Duration};

use aws_config::{BehaviorVersion, Region, SdkConfig, retry::RetryConfig};
use aws_sdk_s3::{
    Client,
    config::{
        Builder, Credentials, RequestChecksumCalculation, ResponseChecksumValidation,
        StalledStreamProtectionConfig, retry::RetryPartition, timeout::TimeoutConfig,
    },
    operation::head_bucket::HeadBucketError,
    types::{ObjectCannedAcl, ServerSideEncryption, StorageClass},
};
use aws_smithy_runtime_api::client::{orchestrator::HttpResponse, result::SdkError};
use http::{HeaderValue, header::InvalidHeaderValue};
use zot_bucket::{
    BucketBlobs, BucketLimits, PART_BYTES_DEFAULT, http::CertificateTrust, prefix_of,
};
use zot_config::storage::S3Config;
use zot_macros::boxed;

use crate::{
    bucket::{ChecksumRequirement, S3Bucket, S3ObjectOptions, passes},
    credentials::S3CredentialsProvider,
    google::{GoogleLinks, GoogleLogin, RetryAfterClassifier},
    http::{S3HttpClient, S3Timeouts},
};

/// The longest pause before the first retry. It doubles with each retry, and jitter shortens it.
const BACKOFF: Duration = Duration::from_millis(200);

/// The longest pause before a retry.
const BACKOFF_MAX: Duration = Duration::from_secs(3);

/// The region that requests to servers other than Amazon's are signed for, if no source names one.
/// Most of these servers accept any.
const REGION_DEFAULT: &str = "us-east-1";

/// The SDK's name for credentials from the configuration.
const CONFIGURED: &str = "storageDriver";

/// Why a bucket cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum S3OpenError {
    /// No source names the bucket's region.
    #[error(
        "no region for S3: set `storageDriver.region` or AWS_REGION; no AWS profile and no instance metadata names one either"
    )]
    NoRegion,
    /// The configured user agent has characters that a header cannot have.
    #[error("`storageDriver.useragent` has characters that are not allowed in an HTTP header")]
    UserAgent(#[from] InvalidHeaderValue),
    /// The system's certificates cannot be read.
    #[error("create the TLS client for S3")]
    Client(#[source] std::io::Error),
    /// The bucket does not exist.
    #[error("bucket `{bucket}` does not exist at {endpoint}")]
    NoSuchBucket {
        /// The bucket.
        bucket: String,
        /// The endpoint that was asked.
        endpoint: String,
    },
    /// There are no credentials to sign requests with.
    #[error("no credentials for S3: set `storageDriver.accesskey` and `storageDriver.secretkey`")]
    NoCredentials,
    /// The credentials do not allow access.
    #[error(
        "access to bucket `{bucket}` at {endpoint} is denied: check the credentials, and that they allow s3:ListBucket"
    )]
    Denied {
        /// The bucket.
        bucket: String,
        /// The endpoint that was asked.
        endpoint: String,
    },
    /// The bucket is in another region.
    #[error("bucket `{bucket}` is in region {region}: set `storageDriver.region` to it")]
    OtherRegion {
        /// The bucket.
        bucket: String,
        /// Its region, or `unknown`.
        region: String,
    },
    /// S3 gave another error or did not respond.
    #[error("open bucket `{bucket}` at {endpoint}")]
    Failed {
        /// The bucket.
        bucket: String,
        /// The endpoint that was asked.
        endpoint: String,
        /// Whether the failure is temporary.
        passes: bool,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl S3OpenError {
    /// Returns whether the bucket may open later: S3 could not be reached, or was overloaded.
    #[must_use]
    pub fn passes(&self) -> bool {
        matches!(self, Self::Failed { passes: true, .. })
    }
}

/// Opens a bucket and checks that it can be used.
#[boxed]
pub async fn open_s3_bucket(
    config: &S3Config,
    limits: BucketLimits,
) -> Result<BucketBlobs, S3OpenError> {
    let options = ServiceOptions { prefix: prefix(&config.root_directory), google: None };
    open_bucket(config, limits, options).await
}

/// The differences between S3 and other services with the same API.
pub(crate) struct ServiceOptions {
    /// The prefix of all keys.
    pub(crate) prefix: String,
    /// The login at Google, if the bucket is there.
    pub(crate) google: Option<Arc<GoogleLogin>>,
}

/// Opens a bucket of a service with the API of S3.
pub(crate) async fn open_bucket(
    config: &S3Config,
    limits: BucketLimits,
    options: ServiceOptions,
) -> Result<BucketBlobs, S3OpenError> {
    let prefix = options.prefix.clone();
    let (bucket, endpoint) = bucket(config, limits, options).await?;
    bucket.check().await.map_err(|error| refused(config, &endpoint, error))?;
    let part_bytes = config.chunk_size.unwrap_or(PART_BYTES_DEFAULT);
    Ok(BucketBlobs::new(Arc::new(bucket), prefix, part_bytes, limits))
}

/// Returns the prefix of all keys. It has the root directory *twice*: zot's S3 driver prepends it
/// to paths that already begin with it. So the layouts of a bucket that zot wrote are found (`/zot`
/// → `zot/zot/<repository>/index.json`).
fn prefix(root_directory: &str) -> String {
    prefix_of(root_directory).repeat(2)
}

/// Prepares the client of a bucket, and returns the endpoint too. Sends nothing to the bucket.
async fn bucket(
    config: &S3Config,
    limits: BucketLimits,
    options: ServiceOptions,
) -> Result<(S3Bucket, String), S3OpenError> {
    let (shared, endpoint) = shared(config).await?;
    let counters = Arc::default();
    let user_agent = config
        .user_agent
        .as_deref()
        .filter(|name| !name.is_empty())
        .map(HeaderValue::from_str)
        .transpose()?;
    let timeouts = S3Timeouts { connect: limits.connect, stall: limits.stall };
    let http =
        S3HttpClient::new(trust(config, &endpoint), timeouts, user_agent, Arc::clone(&counters))
            .map_err(S3OpenError::Client)?
            .with_google(options.google.clone());
    let (clock, logins, signer) = (
        http.clock.clone(),
        http.client.clone(),
        S3CredentialsProvider::new(
            shared.credentials_provider().ok_or(S3OpenError::NoCredentials)?,
        ),
    );
    let client = client(config, &shared, &endpoint, limits)
        .http_client(http)
        .credentials_provider(signer.clone());
    // The registry corrects the clock itself, also for URLs. The SDK would correct it a second
    // time, for requests only.
    let client =
        client.time_source(zot_aws::SdkClock(clock.clone())).disable_clock_skew_correction(true);
    let client = match &options.google {
        Some(_) => client.retry_classifier(RetryAfterClassifier),
        None => client,
    };
    let google = options
        .google
        .map(|login| GoogleLinks::new(login, logins, endpoint.clone(), config.bucket.clone()));
    let bucket = S3Bucket {
        client: Client::from_conf(client.build()),
        name: config.bucket.clone(),
        prefix: options.prefix,
        storing: storing(config),
        checksums: ChecksumRequirement::default(),
        signer,
        links: config.redirect_endpoint.clone(),
        google,
        counters,
        clock,
        is_head_denied: Arc::default(),
    };
    Ok((bucket, endpoint))
}

/// Finds region and credentials: from the configuration, or else where all AWS clients look.
/// Returns the endpoint too.
async fn shared(config: &S3Config) -> Result<(SdkConfig, String), S3OpenError> {
    // Requests to the instance's metadata and the token service use a client of their own, so that
    // they do not count as requests to the bucket.
    let mut loader =
        aws_config::defaults(BehaviorVersion::latest()).http_client(zot_aws::http_client());
    if let Some(region) = config.region.clone().filter(|region| !region.is_empty()) {
        loader = loader.region(Region::new(region));
    }
    if let Some(credentials) = credentials(config) {
        loader = loader.credentials_provider(credentials);
    }
    let shared = with_region(loader.load().await, config);
    let region = shared.region().ok_or(S3OpenError::NoRegion)?.to_string();
    let endpoint = endpoint(config, &region);
    Ok((shared, endpoint))
}

/// Adds the default region if there is none. As with zot, only Amazon's own endpoint needs a
/// configured one.
fn with_region(shared: SdkConfig, config: &S3Config) -> SdkConfig {
    let is_amazons = config.region_endpoint.as_deref().is_none_or(str::is_empty);
    if is_amazons || shared.region().is_some() {
        return shared;
    }
    shared.into_builder().region(Region::new(REGION_DEFAULT)).build()
}

/// Returns the configured credentials. The configuration rejects one key without the other.
fn credentials(config: &S3Config) -> Option<Credentials> {
    let token = config.session_token.as_ref().map(|token| token.reveal().to_owned());
    let (access, secret) = (config.access_key.as_ref()?, config.secret_key.as_ref()?);
    Some(Credentials::new(access.reveal(), secret.reveal(), token, None, CONFIGURED))
}

/// Returns the URL of S3.
fn endpoint(config: &S3Config, region: &str) -> String {
    let scheme = if config.secure { "https" } else { "http" };
    let service = if config.use_fips_endpoint { "s3-fips" } else { "s3" };
    match config.region_endpoint.as_deref().filter(|endpoint| !endpoint.is_empty()) {
        Some(endpoint) if endpoint.contains("://") => endpoint.to_owned(),
        Some(endpoint) => format!("{scheme}://{endpoint}"),
        None if region.starts_with("cn-") => {
            format!("{scheme}://{service}.{region}.amazonaws.com.cn")
        }
        None => format!("{scheme}://{service}.{region}.amazonaws.com"),
    }
}

fn trust(config: &S3Config, endpoint: &str) -> CertificateTrust {
    match (config.skip_verify, endpoint.starts_with("http://")) {
        (_, true) => CertificateTrust::Nobody,
        (true, false) => CertificateTrust::Anybody,
        (false, false) => CertificateTrust::System,
    }
}

fn client(config: &S3Config, shared: &SdkConfig, endpoint: &str, limits: BucketLimits) -> Builder {
    let retries = RetryConfig::standard().with_max_attempts(limits.attempts_max);
    let retries = retries.with_initial_backoff(BACKOFF).with_max_backoff(BACKOFF_MAX);
    let builder = Builder::from(shared)
        .retry_config(retries)
        // With a partition of its own, this store keeps its retries when another store fails.
        .retry_partition(RetryPartition::new(format!("{endpoint}/{}", config.bucket)))
        // The HTTP client below limits the time without progress, in both directions.
        .timeout_config(TimeoutConfig::builder().build())
        .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
        // The SHA-256 digest already protects the content. Other checksums take time, and many
        // servers do not support them.
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        .force_path_style(config.force_path_style.unwrap_or_default())
        .use_dual_stack(config.use_dual_stack)
        .accelerate(config.accelerate)
        .use_fips(config.use_fips_endpoint || shared.use_fips().unwrap_or_default());
    // For Amazon, the SDK derives the host from the region, `usedualstack`, `accelerate` and
    // `usefipsendpoint`, but always with TLS.
    if config.has_own_endpoint() { builder.endpoint_url(endpoint) } else { builder }
}

fn storing(config: &S3Config) -> S3ObjectOptions {
    let given =
        |text: &Option<String>| text.clone().filter(|text| !text.is_empty() && text != "NONE");
    let key_id = given(&config.key_id);
    // `keyid` alone also means that objects are encrypted.
    let encryption = match &key_id {
        Some(_) => Some(ServerSideEncryption::AwsKms),
        None => config.encrypt.then_some(ServerSideEncryption::Aes256),
    };
    // S3 knows them in upper case only. zot's files may have any.
    let class = given(&config.storage_class.as_deref().map(str::to_ascii_uppercase));
    let class = class.map(|class| StorageClass::from(class.as_str()));
    let acl = given(&config.object_acl).map(|acl| ObjectCannedAcl::from(acl.as_str()));
    S3ObjectOptions { encryption, key_id, class, acl }
}

fn refused(
    config: &S3Config,
    endpoint: &str,
    error: SdkError<HeadBucketError, HttpResponse>,
) -> S3OpenError {
    let (bucket, endpoint) = (config.bucket.clone(), endpoint.to_owned());
    let response = error.raw_response();
    match response.map(|response| response.status().as_u16()) {
        Some(404) => S3OpenError::NoSuchBucket { bucket, endpoint },
        Some(401 | 403) => S3OpenError::Denied { bucket, endpoint },
        Some(301 | 307) => {
            let region = response
                .and_then(|response| response.headers().get("x-amz-bucket-region"))
                .unwrap_or("unknown")
                .to_owned();
            S3OpenError::OtherRegion { bucket, region }
        }
        _ => S3OpenError::Failed { bucket, endpoint, passes: passes(&error), source: error.into() },
    }
}

#[cfg(test)]
mod tests {
    use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};

    use super::*;

    fn options() -> ServiceOptions {
        ServiceOptions { prefix: String::new(), google: None }
    }

    async fn link(config: &S3Config) -> String {
        let (bucket, _) = bucket(config, BucketLimits::default(), options()).await.unwrap();
        bucket.presigned("key", Duration::from_secs(60)).await.unwrap().unwrap()
    }

    #[test]
    fn the_prefix_is_where_zot_keeps_its_layouts() {
        for root in ["/zot", "zot", "zot/", "/zot/"] {
            assert_eq!(prefix(root), "zot/zot/");
        }
        assert_eq!((prefix("/a/b"), prefix("/")), ("a/b/a/b/".to_owned(), String::new()));
    }

    #[tokio::test]
    async fn links_do_not_outlive_the_credentials_that_sign_them() {
        let (mut bucket, _) = bucket(&config(), BucketLimits::default(), options()).await.unwrap();
        for (left_seconds, expected) in [(5000, Some(600)), (300, Some(300)), (10, None)] {
            let begun = std::time::SystemTime::now();
            let expiry = begun + Duration::from_secs(left_seconds);
            bucket.signer = S3CredentialsProvider::new(SharedCredentialsProvider::new(
                Credentials::new("id", "secret", None, Some(expiry), "test"),
            ));
            bucket.signer.provide_credentials().await.unwrap();
            let url = bucket.presigned("key", Duration::from_secs(600)).await.unwrap();
            let valid = url.as_deref().and_then(|url| {
                url.split_once("X-Amz-Expires=")?.1.split('&').next()?.parse::<u64>().ok()
            });
            // The credentials have aged meanwhile.
            let passed = begun.elapsed().unwrap().as_secs() + 1;
            assert!(
                (0..=passed).any(|lost| valid.map(|seconds| seconds + lost) == expected),
                "{left_seconds} s left: {url:?}"
            );
        }
    }

    fn config() -> S3Config {
        let secret = || Some(zot_config::Secret::new("secret"));
        S3Config {
            bucket: "bucket".to_owned(),
            region: Some("us-gov-west-1".to_owned()),
            access_key: secret(),
            secret_key: secret(),
            ..S3Config::default()
        }
    }

    #[test]
    fn only_amazons_endpoint_needs_a_region() {
        let region = |endpoint: &str, found: Option<&'static str>| {
            let shared = SdkConfig::builder().region(found.map(Region::new)).build();
            let config =
                S3Config { region_endpoint: Some(endpoint.to_owned()), ..S3Config::default() };
            with_region(shared, &config).region().map(ToString::to_string)
        };
        assert_eq!(region("http://s3.example:9000", None).as_deref(), Some(REGION_DEFAULT));
        assert_eq!(region("http://s3.example:9000", Some("garage")).as_deref(), Some("garage"));
        assert_eq!(region("", None), None);
    }

    #[test]
    fn storage_classes_may_be_in_lower_case() {
        let class = |name: &str| {
            storing(&S3Config { storage_class: Some(name.to_owned()), ..S3Config::default() }).class
        };
        assert_eq!(
            [class("standard_ia"), class("STANDARD_IA")],
            [Some(StorageClass::StandardIa), Some(StorageClass::StandardIa)]
        );
        assert_eq!([class("none"), class("")], [None, None]);
    }

    #[tokio::test]
    async fn the_validated_endpoint_is_asked_if_the_configuration_says_so() {
        let usual = link(&config()).await;
        assert!(usual.starts_with("https://bucket.s3.us-gov-west-1.amazonaws.com/key?"), "{usual}");
        let validated = link(&S3Config { use_fips_endpoint: true, ..config() }).await;
        assert!(
            validated.starts_with("https://bucket.s3-fips.us-gov-west-1.amazonaws.com/key?"),
            "{validated}"
        );
    }

    #[tokio::test]
    async fn links_lead_where_clients_are_to_go() {
        let redirect_endpoint = Some("https://blobs.example:8443".to_owned());
        let in_host =
            link(&S3Config { redirect_endpoint: redirect_endpoint.clone(), ..config() }).await;
        assert!(in_host.starts_with("https://blobs.example:8443/key?"), "{in_host}");
        let in_path =
            link(&S3Config { redirect_endpoint, force_path_style: Some(true), ..config() }).await;
        assert!(in_path.starts_with("https://blobs.example:8443/bucket/key?"), "{in_path}");
    }
}
