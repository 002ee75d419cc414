//! Starts of the registry: with an empty directory, a second time, and with a directory or port in
//! use.

use std::{
    fs,
    net::TcpListener,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::json;
use zot_services::{DynamoDb, S3, port};
use zot_tests::{
    Cluster, Image, Sandbox, cluster::Services, digest_of, needs, sandbox, sandbox::Signal, wait,
};

#[tokio::test]
async fn the_first_line_for_people_says_where_it_is_and_how_to_push() {
    let sandbox = Sandbox::start().await;
    let address = sandbox.address();
    let expected = format!("Ready on http://{address}. Push with: docker push {address}/NAME:TAG");
    wait::until("it is told", async || sandbox.logs().with_message(&expected).len() == 1).await;
}

#[tokio::test]
#[ignore = "needs script"]
async fn on_a_terminal_the_last_line_says_how_to_push() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str| directory.path().join(name);
    let config = json!({"storage": {"rootDirectory": file("root"), "gc": false}, "http": {"address": "0.0.0.0", "port": 0}, "log": {"level": "info"}});
    fs::write(file("config.json"), config.to_string()).unwrap();
    let program = sandbox::command().get_program().to_str().unwrap().to_owned();
    let serve = format!(
        "echo $$ > {} && exec {program} serve {}",
        file("pid").display(),
        file("config.json").display()
    );
    let seen = fs::File::create(file("seen")).unwrap();
    let mut terminal = Command::new(needs::program("script"))
        .args(["-qefc", &serve, "/dev/null"])
        .stdin(Stdio::null())
        .stdout(seen)
        .spawn()
        .unwrap();
    let seen = || fs::read_to_string(file("seen")).unwrap();
    wait::until("it is ready", async || {
        seen().contains("/NAME:TAG") || terminal.try_wait().unwrap().is_some()
    })
    .await;
    // Before the process logs that it stops.
    let text = seen();
    let pid = fs::read_to_string(file("pid")).unwrap();
    assert!(Command::new("kill").arg(pid.trim()).status().unwrap().success());
    assert!(
        text.lines().all(|line| !line.starts_with('{') && !line.contains("rootDirectory")),
        "{text}"
    );
    let last = text.lines().last().unwrap();
    let port = last.split("http://localhost:").nth(1).unwrap().split('.').next().unwrap();
    assert!(
        last.ends_with(&format!(
            "Ready on http://localhost:{port}. Push with: docker push localhost:{port}/NAME:TAG"
        )),
        "{text}"
    );
    wait::until("it ends", async || terminal.try_wait().unwrap().is_some()).await;
}

#[tokio::test]
async fn a_registry_that_everyone_may_change_warns_until_it_has_logins() {
    const UPLOADS: &str = "/v2/app/blobs/uploads/";
    let mut sandbox = Sandbox::builder().set("/http/address", "0.0.0.0").start().await;
    let warnings = |text: &str| text.matches("everyone who reaches 0.0.0.0:").count();
    // The log is written in the background, and the warning comes before this line.
    let starts = |sandbox: &Sandbox| sandbox.logs().text().matches("Ready on").count();
    wait::until("the start is logged", async || starts(&sandbox) == 1).await;
    assert_eq!([warnings(&sandbox.run("verify").stdout), warnings(sandbox.logs().text())], [1, 1]);
    sandbox.client().post(UPLOADS).await.expect(202);

    let users = sandbox.directory().join("htpasswd");
    fs::write(&users, "alice:$2y$04$4QX9o67odHjqIMEQDgiXM.9tgvuk5ZVS/m.qkaBHMQlF3jdl.4e5.\n")
        .unwrap();
    sandbox.set("/http/auth/htpasswd/path", users.to_str().unwrap());
    sandbox.restart().await;
    wait::until("the second start is logged", async || starts(&sandbox) == 2).await;
    assert_eq!([warnings(&sandbox.run("verify").stdout), warnings(sandbox.logs().text())], [0, 1]);
    sandbox.client().post(UPLOADS).await.expect(401);
    sandbox.client().post(UPLOADS).basic("alice", "pw-alice").await.expect(202);
}

#[tokio::test]
async fn a_gateway_without_nodes_says_which_ones_it_waits_for() {
    let closed = || format!("127.0.0.1:{}", port::free());
    let nodes = [closed(), closed(), closed()];
    let mut sandbox = Sandbox::builder()
        .set("/cluster/nodes", json!(nodes))
        .set("/cluster/hashKey", "0123456789abcdef")
        .prepare();
    sandbox.set("/cluster/advertise", nodes[0].as_str());
    sandbox.spawn();
    let message = format!("waiting for the storage nodes of the cluster: {}", nodes.join(", "));
    wait::until("it says so", async || !sandbox.logs().with_message(&message).is_empty()).await;
    assert!(!sandbox.logs().text().contains("Ready on"));
}

#[tokio::test]
async fn a_kernel_assigned_port_is_logged() {
    let mut sandbox = Sandbox::builder().prepare();
    sandbox.set("/http/port", "0");
    sandbox.spawn();
    let line = "port is unspecified, listening on kernel chosen port";
    wait::until("the port is told", async || !sandbox.logs().with_message(line).is_empty()).await;
    let port = sandbox.logs().with_message(line)[0]["port"].as_u64().unwrap();
    zot_tests::Client::new(&format!("http://127.0.0.1:{port}")).get("/v2/").await.expect(200);
}

#[tokio::test]
async fn a_second_process_on_the_same_root_is_refused_and_the_first_goes_on() {
    let first = Sandbox::start().await;
    let mut second = Sandbox::builder().root(first.root()).prepare();
    second.tolerate_errors("could not serve");
    second.spawn();
    assert_eq!(second.ended().await.code(), Some(1));
    let logs = second.logs();
    assert!(logs.text().contains(first.root().to_str().unwrap()), "{logs}");
    assert!(logs.text().contains("another process"), "{logs}");
    first.client().push_image("a", "latest", &Image::small(1)).await;
    // A rebuild must not replace the metadata of a running registry.
    let rebuild = sandbox::run(&["rebuild", first.config_file().to_str().unwrap()]);
    assert_eq!(rebuild.code, Some(1), "{rebuild:?}");
    first.client().get_manifest("a", "latest").await.expect(200);
}

#[tokio::test]
async fn of_many_that_start_at_once_on_a_new_root_exactly_one_serves() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("root");
    let mut all: Vec<Sandbox> = (0..6)
        .map(|_| Sandbox::builder().root(&root).tolerate_errors("could not serve").prepare())
        .collect();
    all.iter_mut().for_each(Sandbox::spawn);
    let mut serving = 0;
    for sandbox in &mut all {
        let client = sandbox.client();
        let mut is_ready = false;
        wait::until("it serves or has given up", async || {
            is_ready =
                client.get("/readyz").try_send().await.is_ok_and(|reply| reply.status == 200);
            is_ready || sandbox.logs().text().contains("could not serve")
        })
        .await;
        if is_ready {
            serving += 1;
            client.push_image("a", "latest", &Image::small(1)).await;
        }
    }
    assert_eq!(serving, 1);
}

#[tokio::test]
async fn the_lock_of_a_killed_process_is_free() {
    let mut sandbox = Sandbox::start().await;
    for _ in 0..3 {
        sandbox.kill9();
        sandbox.restart().await;
    }
    sandbox.client().push_image("a", "latest", &Image::small(1)).await;
}

#[tokio::test]
async fn a_taken_port_is_a_clear_failure() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut sandbox = Sandbox::builder().tolerate_errors("could not serve").prepare();
    sandbox.set("/http/port", taken.local_addr().unwrap().port().to_string());
    sandbox.spawn();
    assert_eq!(sandbox.ended().await.code(), Some(1));
    assert!(
        sandbox.logs().text().contains(&taken.local_addr().unwrap().to_string()),
        "{}",
        sandbox.logs()
    );
}

#[tokio::test]
async fn a_root_that_cannot_be_used_is_a_clear_failure() {
    let mut sandbox = Sandbox::builder().tolerate_errors("could not serve").prepare();
    fs::write(sandbox.root(), "a file, no directory").unwrap();
    sandbox.spawn();
    assert_eq!(sandbox.ended().await.code(), Some(1));
    assert!(sandbox.logs().text().contains(sandbox.root().to_str().unwrap()), "{}", sandbox.logs());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_missing_bucket_is_found_before_the_start() {
    let mut sandbox = Sandbox::builder().shared(&Services::shared().await.endpoints()).prepare();
    let found = sandbox.run("verify");
    assert_eq!(found.code, Some(0), "{found:?}");
    sandbox.set("/storage/storageDriver/bucket", "another");
    let found = sandbox.run("verify");
    assert_eq!(found.code, Some(1), "{found:?}");
    assert!(
        found.stderr.contains("storage.storageDriver.bucket: bucket `another` does not exist at "),
        "{found:?}"
    );
}

/// Puts a repository into a root directory whose manifest can only be read after the test has
/// written it to the returned file. So the test decides how long the start takes.
fn adopted_slowly(root: &Path, image: &Image) -> PathBuf {
    let repository = root.join("a");
    let blobs = repository.join("blobs/sha256");
    fs::create_dir_all(&blobs).unwrap();
    let blob = |digest: &str| blobs.join(digest.strip_prefix("sha256:").unwrap());
    image.blobs().for_each(|bytes| fs::write(blob(&digest_of(bytes)), bytes).unwrap());
    let mut entry = image.manifest.descriptor();
    entry["annotations"] = json!({"org.opencontainers.image.ref.name": "latest"});
    fs::write(
        repository.join("index.json"),
        json!({"schemaVersion": 2, "manifests": [entry]}).to_string(),
    )
    .unwrap();
    fs::write(repository.join("oci-layout"), r#"{"imageLayoutVersion":"1.0.0"}"#).unwrap();
    let manifest = blob(&image.digest());
    assert!(Command::new("mkfifo").arg(&manifest).status().unwrap().success());
    manifest
}

async fn reads_layouts(sandbox: &Sandbox) {
    let expected = "starting: reading image layouts, 0 of 1 repositories are read";
    let told = async || {
        sandbox.client().get("/readyz").try_send().await.is_ok_and(|reply| reply.body == expected)
    };
    wait::until("it says what it does", told).await;
}

#[tokio::test]
async fn a_slow_startup_reports_not_ready_and_passes_the_liveness_probe() {
    let mut sandbox = Sandbox::builder().prepare();
    let image = Image::small(1);
    let manifest = adopted_slowly(sandbox.root(), &image);
    sandbox.spawn();
    reads_layouts(&sandbox).await;
    let client = sandbox.client();
    client.get("/livez").await.expect(200);
    client.get("/startupz").await.expect(503);
    assert_eq!(client.get("/v2/").await.expect(503).header("retry-after"), "5");
    let ready = sandbox::run(&["ready", sandbox.config_file().to_str().unwrap()]);
    assert_eq!(ready.code, Some(1), "{ready:?}");
    let bytes = image.manifest.bytes.clone();
    tokio::task::spawn_blocking(move || fs::write(manifest, bytes)).await.unwrap().unwrap();
    sandbox.ready().await;
    client.get("/startupz").await.expect(200);
    assert!(client.get_manifest("a", "latest").await.expect(200).body == image.manifest.bytes);
}

/// The gateway has nothing else to show, and clients learn what they wait for.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gateway_says_how_far_its_nodes_are() {
    let mut cluster = Cluster::builder().sized(1, 1).prepare();
    let image = Image::small(1);
    let manifest = adopted_slowly(&cluster.nodes()[0].directory().join("root"), &image);
    cluster.node(0).spawn();
    cluster.gateway(0).spawn();
    let (client, node) = (cluster.gateways()[0].client(), cluster.nodes()[0].address());
    let step = "reading image layouts, 0 of 1 repositories are read";
    let expected = format!("not ready: {node} is starting: {step}");
    let told =
        async || client.get("/readyz").try_send().await.is_ok_and(|reply| reply.body == expected);
    wait::until("the gateway says what the node does", told).await;
    let refused = client.get("/v2/a/manifests/latest").await.expect(503);
    assert!(
        refused.text().contains(&format!("the node is starting: {step}")),
        "{}",
        refused.text()
    );
    let bytes = image.manifest.bytes.clone();
    tokio::task::spawn_blocking(move || fs::write(manifest, bytes)).await.unwrap().unwrap();
    cluster.ready().await;
    assert!(client.get_manifest("a", "latest").await.expect(200).body == image.manifest.bytes);
}

#[tokio::test]
async fn a_start_that_takes_long_can_be_ended_and_begun_again() {
    let mut sandbox = Sandbox::builder().set("/http/limits/drainTimeout", "1s").prepare();
    let image = Image::small(1);
    let manifest = adopted_slowly(sandbox.root(), &image);
    sandbox.spawn();
    reads_layouts(&sandbox).await;
    sandbox.signal(Signal::TERM);
    assert!(sandbox.ended().await.success());
    fs::remove_file(&manifest).unwrap();
    fs::write(manifest, &image.manifest.bytes).unwrap();
    sandbox.spawn();
    sandbox.ready().await;
    sandbox.client().get_manifest("a", "latest").await.expect(200);
}

#[tokio::test]
async fn a_port_in_use_fails_startup_before_storage_is_opened() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut sandbox = Sandbox::builder().tolerate_errors("could not serve").prepare();
    sandbox.set("/http/port", taken.local_addr().unwrap().port().to_string());
    adopted_slowly(sandbox.root(), &Image::small(1));
    sandbox.spawn();
    assert_eq!(sandbox.ended().await.code(), Some(1));
}

#[tokio::test]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_start_waits_for_a_store_that_comes_up_later() {
    let (services, mut dynamodb) = (Services::shared().await, DynamoDb::start().await);
    dynamodb.kill();
    let sandbox = Sandbox::builder()
        .shared(&services.endpoints())
        .set("/storage/cacheDriver/endpoint", dynamodb.endpoint());
    let mut sandbox = sandbox.prepare();
    sandbox.spawn();
    wait::until("it tries again", async || {
        sandbox.logs().text().contains("could not open a store, trying again")
    })
    .await;
    dynamodb.restart().await;
    sandbox.ready().await;
    sandbox.client().push_image("a", "latest", &Image::small(1)).await;
}

#[tokio::test]
#[ignore = "needs S3, DynamoDB and Redis"]
async fn a_start_waits_for_a_bucket_that_comes_up_later() {
    let (services, mut s3) = (Services::shared().await, S3::start().await);
    s3.create_bucket(services.endpoints().storage_driver()["bucket"].as_str().unwrap());
    s3.kill();
    let sandbox = Sandbox::builder()
        .shared(&services.endpoints())
        .set("/storage/storageDriver/regionendpoint", s3.endpoint());
    let mut sandbox = sandbox.prepare();
    sandbox.spawn();
    wait::until("it tries again", async || {
        sandbox.logs().text().contains("could not open a store, trying again")
    })
    .await;
    s3.restart().await;
    sandbox.ready().await;
    sandbox.client().push_image("a", "latest", &Image::small(1)).await;
}
