//! What nodes do with reports of images in use, under a retention policy that keeps nothing.

use serde_json::{Value, json};
use zot_tests::{
    Client, Image, Sandbox,
    client::Call,
    closed_gc_window,
    cluster::Services,
    digest_of, in_each_shape,
    sandbox::Builder,
    shapes::{Settings, Shape},
    wait,
};

use crate::{doctor, rebuild::rebuild};

/// Only [`collect`] removes something from this store.
fn store_settings(store: &str) -> [(String, Value); 4] {
    let retention =
        json!({"holdFor": "0s", "policies": [{"repositories": ["**"], "keepTags": "none"}]});
    [
        ("gc", json!(true)),
        ("gcDelay", json!("1s")),
        ("gcTimeWindow", json!(closed_gc_window())),
        ("retention", retention),
    ]
    .map(|(key, value)| (format!("{store}/{key}"), value))
}

pub(crate) fn settings() -> Vec<(String, Value)> {
    let own = [
        (
            "/http/accessControl/adminPolicy/actions",
            json!(["read", "create", "update", "delete", "reportUse"]),
        ),
        ("/storage/imagesInUse/gracePeriod", json!("0s")),
        ("/extensions/metrics/enable", json!(true)),
    ];
    let all =
        doctor::settings().into_iter().chain(own).map(|(path, value)| (path.to_owned(), value));
    all.chain(store_settings("/storage")).collect()
}

fn configured(builder: Builder) -> Builder {
    settings().into_iter().fold(builder, |all, (path, value)| all.set(&path, value))
}

fn as_root(call: Call<'_>) -> Call<'_> {
    call.basic("root", "secret").header("content-type", "application/json")
}

/// Reports references without their host.
pub(crate) async fn report(client: &Client, source: &str, images: &[impl AsRef<str>]) -> Value {
    let path = format!("/zot/api/v1/in-use/sources/{source}");
    let host = client.base().trim_start_matches("http://");
    let mut body = as_root(client.post(&format!("{path}/listings"))).await.expect(200).json();
    let entry =
        |image: &str| json!({"reference": format!("{host}/{image}"), "workloads": ["web", "cron"]});
    body["images"] = images.iter().map(|image| entry(image.as_ref())).collect();
    as_root(client.put(&path)).body(body.to_string()).await.expect(200).json()
}

/// Runs retention and garbage collection, and returns their output.
pub(crate) async fn collect(client: &Client) -> String {
    as_root(client.post("/zot/api/v1/admin/gc/run")).body("{}").await.expect(200).text()
}

async fn has_layer(client: &Client, repository: &str, image: &Image) -> bool {
    client.get_blob(repository, &digest_of(image.blobs().last().unwrap())).await.status == 200
}

async fn only_what_runs_stays(shape: Shape, base: Settings) {
    let settings = settings().into_iter().fold(base, |all, (path, value)| all.set(&path, value));
    let registry = shape.start(settings).await;
    let client = &registry.client();
    let [running, next, late, unused] = [1, 2, 3, 4].map(Image::small);
    let (names, mut used) = (["app", "infra/db", "web"], Vec::new());
    for name in names {
        for (tag, image) in [("v1", &running), ("v1", &next), ("late", &late), ("unused", &unused)]
        {
            client.push_image(name, tag, image).await;
        }
        used.extend([format!("{name}:v1"), format!("{name}@{}", running.digest())]);
    }
    report(client, "retired", &used[..0]).await;
    // The first run under new rules may skip a repository.
    for _ in 0..3 {
        assert_eq!(report(client, "prod", &used).await["missing"], 0);
        let output = collect(client).await;
        assert!(output.contains("wait for the next report"), "{output}");
    }
    for name in names {
        assert_eq!(client.tags(name).await, ["late", "unused", "v1"]);
        let refusal =
            client.delete(&format!("/v2/{name}/manifests/v1")).await.expect_error(409, "DENIED");
        assert!(refusal.text().contains("in use by 2 workloads"), "{refusal:?}");
    }
    let plan = as_root(client.get("/zot/api/v1/admin/retention/plan?repository=app")).await.text();
    assert!(plan.contains("in use by 2 workloads"), "{plan}");

    assert!(as_root(client.delete("/zot/api/v1/in-use/sources/retired")).await.status.is_success());
    report(client, "prod", &used).await;
    collect(client).await;
    for name in names {
        assert_eq!(client.tags(name).await, ["v1"]);
    }
    used.extend(names.map(|name| format!("{name}:late")));
    assert_eq!(report(client, "prod", &used).await["restored"], 3);
    for name in names {
        wait::until("the unused image is gone", async || {
            report(client, "prod", &used).await;
            collect(client).await;
            !has_layer(client, name, &unused).await
        })
        .await;
        assert_eq!(client.tags(name).await, ["late", "v1"]);
        for image in [&running, &next, &late] {
            client.get_manifest(name, &image.digest()).await.expect(200);
            assert!(has_layer(client, name, image).await);
        }
    }
    assert_eq!(report(client, "prod", &["app:unused"]).await["missing"], 1);
    doctor::assert_finds(&registry.url(), "warning missing-image", "app:unused").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_what_runs_stays_in_a_cluster_with_local_storage() {
    only_what_runs_stays(Shape::Cluster, Settings::default()).await;
}

async fn with_a_sub_path(shape: Shape) {
    let (base, own) =
        (Settings::default().sub_path("/infra"), store_settings("/storage/subPaths/~1infra"));
    only_what_runs_stays(
        shape,
        own.into_iter().fold(base, |all, (path, value)| all.set(&path, value)),
    )
    .await;
}

in_each_shape!(shared: only_what_runs_stays_in_every_store, with_a_sub_path);

/// Restores a backup into another registry, whose metadata is then rebuilt.
async fn outlasts_restore_and_rebuild(target: Builder) {
    let first = configured(Sandbox::builder()).start().await;
    for (seed, tag) in [(1, "used"), (2, "unused")] {
        first.client().push_image("app", tag, &Image::small(seed)).await;
    }
    for _ in 0..3 {
        report(&first.client(), "prod", &["app:used"]).await;
    }
    let backups = tempfile::tempdir().unwrap();
    let mut second = configured(target).start().await;
    for (sandbox, command) in [(&first, "backup"), (&second, "restore")] {
        let output = sandbox.run_with(command, &[backups.path().to_str().unwrap()]);
        assert_eq!(output.code, Some(0), "{output:?}");
    }
    assert!(second.terminate().await.success());
    rebuild(&second);
    second.restart().await;
    let client = &second.client();
    doctor::assert_finds(&second.url(), "warning silent-source", "prod").await;
    assert!(client.get("/metrics").await.text().contains("zot_use_sources{state=\"silent\"} 1"));
    client.delete("/v2/app/manifests/used").await.expect(409);
    wait::until("the removal waits", async || {
        collect(client).await.contains("wait for the next report")
    })
    .await;
    collect(client).await;
    assert_eq!(client.tags("app").await, ["unused", "used"]);
    report(client, "prod", &["app:used"]).await;
    collect(client).await;
    assert_eq!(client.tags("app").await, ["used"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_source_protects_its_images_and_is_silent() {
    outlasts_restore_and_rebuild(Sandbox::builder()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, DynamoDB, PostgreSQL and Redis"]
async fn every_database_keeps_sources() {
    let postgresql = Services::shared_with_postgresql().await;
    let redis = zot_services::Redis::start().await;
    let in_redis = json!({"name": "redis", "url": redis.url()});
    for builder in [
        Sandbox::builder().shared(&Services::shared().await.endpoints()),
        Sandbox::builder().shared(&postgresql),
        Sandbox::builder().shared(&postgresql).set("/storage/cacheDriver", in_redis),
    ] {
        outlasts_restore_and_rebuild(builder).await;
    }
}
