//! The S3 server of this test binary. Each test has its own root directory.

use aws_sdk_s3::{
    Client,
    config::{BehaviorVersion, Credentials, Region},
};
use tokio::sync::OnceCell;
use zot_bucket::{BucketBlobs, testing::patient};
use zot_config::{Secret, storage};
use zot_contract::UploadId;
use zot_s3::open_s3_bucket;
use zot_services::s3::{ACCESS_KEY, REGION, S3, SECRET_KEY};

pub(crate) use zot_bucket::testing::{content, key, read};

/// The bucket of all tests.
pub(crate) const BUCKET: &str = "registry";

static SHARED: OnceCell<S3> = OnceCell::const_new();

/// Returns the server that the tests share. The first test starts it, and it ends with the binary.
pub(crate) async fn shared() -> &'static S3 {
    SHARED.get_or_init(start).await
}

/// Starts a server with the bucket, for a test that stops it.
pub(crate) async fn start() -> S3 {
    let server = S3::start().await;
    client(&server).create_bucket().bucket(BUCKET).send().await.unwrap();
    server
}

/// Returns a plain client of the server, to change objects without the store.
pub(crate) fn client(server: &S3) -> Client {
    let credentials = Credentials::new(ACCESS_KEY, SECRET_KEY, None, None, "test");
    let config = aws_sdk_s3::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new(REGION));
    let config = config
        .endpoint_url(server.endpoint())
        .credentials_provider(credentials)
        .force_path_style(true);
    let http = aws_smithy_http_client::Builder::new().build_http();
    Client::from_conf(config.http_client(http).build())
}

/// Returns a configuration for the bucket at an endpoint, with a unique root directory. Parts have
/// the smallest size that S3 allows.
pub(crate) fn config(endpoint: &str) -> storage::S3Config {
    storage::S3Config {
        root_directory: format!("/{}", UploadId::random()),
        bucket: BUCKET.into(),
        region: Some(REGION.into()),
        region_endpoint: Some(endpoint.into()),
        force_path_style: Some(true),
        access_key: Some(Secret::new(ACCESS_KEY)),
        secret_key: Some(Secret::new(SECRET_KEY)),
        chunk_size: Some(5 << 20),
        ..storage::S3Config::default()
    }
}

pub(crate) async fn open(config: &storage::S3Config) -> BucketBlobs {
    open_s3_bucket(config, patient()).await.unwrap()
}
