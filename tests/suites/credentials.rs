//! The sources of keys for S3 and DynamoDB when the configuration has none. They are the same as
//! for all programs that use AWS.

use std::fs;

use serde_json::Value;
use zot_services::{
    InstanceMetadata,
    s3::{ACCESS_KEY, SECRET_KEY},
};
use zot_tests::{Image, Sandbox, cluster::Services, sandbox::Builder};

/// Prepares a registry with the tests' servers, but without keys for them.
async fn without_keys() -> Builder {
    let mut builder = Sandbox::builder().shared(&Services::shared().await.endpoints());
    for key in ["accesskey", "secretkey"] {
        builder = builder.set(&format!("/storage/storageDriver/{key}"), Value::Null);
    }
    let nowhere = builder.directory().join("nothing");
    let nowhere = nowhere.to_str().unwrap();
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_SESSION_TOKEN", ""),
        ("AWS_CONFIG_FILE", nowhere),
        ("AWS_SHARED_CREDENTIALS_FILE", nowhere),
    ] {
        builder = builder.environment(name, value);
    }
    builder
}

/// Makes the registry use this profile of a file with two profiles. One of them has a wrong secret.
fn with_profile(builder: Builder, profile: &str) -> Builder {
    let file = builder.directory().join("credentials");
    let keys = |secret: &str| {
        format!("aws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {secret}\n")
    };
    fs::write(&file, format!("[default]\n{}[registry]\n{}", keys("wrong"), keys(SECRET_KEY)))
        .unwrap();
    let builder = builder
        .environment("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap())
        .environment("AWS_PROFILE", profile);
    builder.environment("AWS_EC2_METADATA_DISABLED", "true")
}

async fn serves(sandbox: &Sandbox) {
    let (client, image) = (sandbox.client(), Image::small(1));
    client.push_image("a", "v1", &image).await;
    assert!(client.get_manifest("a", "v1").await.expect(200).body == image.manifest.bytes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn keys_come_from_the_profile_that_the_environment_names() {
    let builder = without_keys().await;
    serves(&with_profile(builder, "registry").start().await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_profile_with_a_wrong_secret_is_logged_as_access_denied() {
    let builder = without_keys().await;
    let denied = "is denied: check the credentials";
    let mut sandbox = with_profile(builder, "default").tolerate_errors(denied).prepare();
    sandbox.spawn();
    assert!(!sandbox.ended().await.success());
    zot_tests::wait::until_logged(denied, || sandbox.logs()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn keys_come_from_the_role_of_the_machine() {
    let builder = without_keys().await;
    let metadata = InstanceMetadata::start(ACCESS_KEY, SECRET_KEY);
    let sandbox = builder
        .environment("AWS_EC2_METADATA_SERVICE_ENDPOINT", &metadata.endpoint())
        .start()
        .await;
    serves(&sandbox).await;
    let asked = metadata.received_requests();
    for path in ["PUT /latest/api/token", "GET /latest/meta-data/iam/security-credentials/registry"]
    {
        assert!(asked.iter().any(|asked| asked == path), "{path}: {asked:?}");
    }
}
