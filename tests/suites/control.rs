//! Commands on the stores, beside a running registry and without one.

use std::{fs, path::Path, time::Duration};

use serde_json::{Value, json};
use zot_tests::{Cluster, Image, Sandbox, closed_gc_window, cluster::Services, content, wait};

/// Runs a command with `--json` and returns its result.
fn json_output(sandbox: &Sandbox, command: &str, arguments: &[&str]) -> Vec<Value> {
    let output = sandbox.run_with(command, &[arguments, &["--json"]].concat());
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""), "{command}: {output:?}");
    serde_json::from_str(&output.stdout).unwrap()
}

/// The bytes of all blobs on the disk.
fn stored_bytes(root: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(root) else { return 0 };
    entries
        .map(|entry| entry.unwrap())
        .map(|entry| {
            if entry.path().is_dir() {
                stored_bytes(&entry.path())
            } else {
                entry.metadata().unwrap().len()
            }
        })
        .sum()
}

#[tokio::test]
async fn garbage_is_planned_and_collected_on_request() {
    let builder = Sandbox::builder()
        .set("/storage/gcDelay", "1s")
        .set("/storage/gcTimeWindow", closed_gc_window());
    let mut sandbox = builder.start().await;
    for runs in [true, false] {
        let client = sandbox.client();
        client
            .push_image("a", "kept", &Image::with_layers(1, vec![content::bytes(1, 100_000)]))
            .await;
        client
            .push_image(
                "a",
                "gone",
                &Image::with_layers(
                    2,
                    vec![content::bytes(1, 100_000), content::bytes(2, 200_000)],
                ),
            )
            .await;
        client.delete("/v2/a/manifests/gone").await.expect(202);
        if !runs {
            assert!(sandbox.terminate().await.success());
        }
        let stored = stored_bytes(&sandbox.root().join("_blobs"));
        let plan = json_output(&sandbox, "gc plan", &[]);
        let frees: u64 = plan.iter().map(|planned| planned["bytes"].as_u64().unwrap()).sum();
        assert!(frees > 200_000 && frees < 300_000, "only the layer of its own: {plan:#?}");
        let mut freed = 0;
        wait::until("garbage is old enough", async || {
            freed += json_output(&sandbox, "gc run", &[])
                .iter()
                .map(|collected| collected["bytes"].as_u64().unwrap())
                .sum::<u64>();
            freed > 0
        })
        .await;
        assert_eq!(freed, frees);
        assert_eq!(stored - stored_bytes(&sandbox.root().join("_blobs")), 200_000);
        assert_eq!(json_output(&sandbox, "gc plan", &[]), Vec::<Value>::new());
        sandbox.restart().await;
        assert_eq!(sandbox.client().tags("a").await, ["kept"]);
    }
}

#[tokio::test]
async fn a_tag_that_was_overwritten_or_deleted_comes_back() {
    let mut sandbox = Sandbox::start().await;
    let client = sandbox.client();
    let first = client.push_image("apps/web", "v1", &Image::small(1)).await;
    let second = client.push_image("apps/web", "v1", &Image::small(2)).await;
    // The history has one value of a tag for each millisecond.
    tokio::time::sleep(Duration::from_millis(2)).await;
    client.delete("/v2/apps/web/manifests/v1").await.expect(202);
    let ended = |earlier: &[Value]| {
        earlier
            .iter()
            .map(|past| (past["digest"].clone(), past["was_deleted"].clone()))
            .collect::<Vec<_>>()
    };
    let both = vec![(json!(first), json!(false)), (json!(second), json!(true))];
    assert_eq!(ended(&json_output(&sandbox, "tags history", &["apps/web"])), both);
    assert_eq!(
        json_output(&sandbox, "tags restore", &["apps/web:v1"]),
        [json!({"digest": second})]
    );
    assert_eq!(
        client.get_manifest("apps/web", "v1").await.expect(200).header("docker-content-digest"),
        second
    );
    assert!(sandbox.terminate().await.success());
    assert_eq!(ended(&json_output(&sandbox, "tags history", &["apps/web:v1"])), both);
    let restored = sandbox.run_with("tags restore", &["apps/web:v1", "--digest", &first]);
    assert_eq!(
        (restored.code, restored.stdout),
        (Some(0), format!("apps/web:v1 points to {first} again\n"))
    );
    sandbox.restart().await;
    assert_eq!(
        sandbox
            .client()
            .get_manifest("apps/web", "v1")
            .await
            .expect(200)
            .header("docker-content-digest"),
        first
    );
    let unknown = sandbox.run_with("tags restore", &["apps/web:v2"]);
    assert_eq!((unknown.code, unknown.stdout.as_str()), (Some(1), ""));
    assert!(unknown.stderr.contains("apps/web:v2 has no earlier value"), "{unknown:?}");
}

#[tokio::test]
async fn what_commands_change_is_in_the_audit_log() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("audit.log");
    let builder = Sandbox::builder()
        .set("/storage/gcDelay", "1s")
        .set("/storage/gcTimeWindow", closed_gc_window());
    let mut sandbox = builder.set("/log/audit", file.to_str().unwrap()).start().await;
    let digest = sandbox.client().push_image("a", "v1", &Image::small(1)).await;
    let is_told = |message: &str| {
        let text = fs::read_to_string(&file).unwrap();
        text.lines().any(|line| line.contains(message) && line.contains(&digest))
    };
    sandbox.client().delete("/v2/a/manifests/v1").await.expect(202);
    json_output(&sandbox, "tags restore", &["a:v1"]);
    wait::until("the restored tag is in the audit log", async || is_told("restored a tag")).await;
    sandbox.client().delete("/v2/a/manifests/v1").await.expect(202);
    assert!(sandbox.terminate().await.success());
    wait::until("garbage is old enough", async || !json_output(&sandbox, "gc run", &[]).is_empty())
        .await;
    assert!(is_told("removed"), "without a registry, the command writes the lines");
}

#[tokio::test]
async fn log_lines_are_not_in_the_result_of_a_command() {
    let builder = Sandbox::builder()
        .set("/storage/gcDelay", "1s")
        .set("/storage/gcTimeWindow", closed_gc_window());
    let mut sandbox = builder.start().await;
    let digest = sandbox.client().push_image("a", "v1", &Image::small(1)).await;
    sandbox.client().delete("/v2/a/manifests/v1").await.expect(202);
    assert!(sandbox.terminate().await.success());
    sandbox.set("/log/output", "/dev/stdout");
    sandbox.set("/log/audit", "/dev/stdout");
    wait::until("garbage is old enough", async || {
        let output = sandbox.run_with("gc run", &["--json"]);
        let collected: Vec<Value> = serde_json::from_str(&output.stdout)
            .unwrap_or_else(|error| panic!("{error}: {output:?}"));
        assert!(
            collected.is_empty() || output.stderr.contains(&digest),
            "the audit lines are on standard error: {output:?}"
        );
        !collected.is_empty()
    })
    .await;
}

#[tokio::test]
async fn a_command_on_a_store_that_collects_nothing_says_which_setting_to_change() {
    let sandbox = Sandbox::builder().set("/storage/gc", false).start().await;
    let output = sandbox.run("gc run");
    assert_eq!(output.code, Some(1));
    assert!(output.stderr.contains("`storage.gc`"), "{output:?}");
}

/// Stores that all nodes share have no lock, so the command opens them beside the nodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs S3, PostgreSQL and Redis"]
async fn in_a_cluster_with_shared_stores_commands_work_beside_the_nodes() {
    let builder = Cluster::builder().sized(1, 2).shared(&Services::shared_with_postgresql().await);
    let cluster = builder
        .set("/storage/gcDelay", "2s")
        .set("/storage/gcTimeWindow", closed_gc_window())
        .start()
        .await;
    let client = cluster.gateways()[0].client().patient();
    let image = Image::with_layers(1, vec![content::bytes(1, 300_000)]);
    let digest = client.push_image("a", "v1", &image).await;
    client.delete("/v2/a/manifests/v1").await.expect(202);
    let run = |command: &str, arguments: &[&str]| {
        let output = cluster.nodes()[0].run(command, &[arguments, &["--json"]].concat());
        assert_eq!(output.code, Some(0), "{command}: {output:?}");
        serde_json::from_str::<Vec<Value>>(&output.stdout).unwrap()
    };
    assert_eq!(run("tags restore", &["a:v1"]), [json!({"digest": digest})]);
    client.get_manifest("a", "v1").await.expect(200);
    client.delete("/v2/a/manifests/v1").await.expect(202);
    let mut freed = 0;
    wait::until("the image is old enough", async || {
        freed += run("gc run", &[])
            .iter()
            .map(|collected| collected["bytes"].as_u64().unwrap())
            .sum::<u64>();
        freed > 300_000
    })
    .await;
    client.get_manifest("a", &digest).await.expect(404);
    client.push_image("a", "v1", &image).await;
}

#[tokio::test]
async fn a_retention_plan_names_the_tags_that_stay_and_go() {
    let policies = json!([{"repositories": ["ci/**"], "keepTags": [{"patterns": ["^v"]}, {"mostRecentlyPushedCount": 1}]}]);
    let builder = Sandbox::builder()
        .set("/storage/retention/policies", policies)
        .set("/storage/gcTimeWindow", closed_gc_window());
    let mut sandbox = builder.start().await;
    for (seed, tag) in (1..).zip(["v1", "old", "new"]) {
        sandbox
            .client()
            .push_image(
                "ci/app",
                tag,
                &Image::with_layers(seed, vec![content::bytes(seed, 200_000)]),
            )
            .await;
    }
    sandbox.client().push_image("other", "old", &Image::small(1)).await;
    for runs in [true, false] {
        if !runs {
            assert!(sandbox.terminate().await.success());
        }
        let plan = json_output(&sandbox, "retention plan", &[]);
        let shown: Vec<_> = plan
            .iter()
            .map(|decided| (&decided["repository"], &decided["tag"], &decided["keeps"]))
            .collect();
        let expected = [
            ("ci/app", "new", true),
            ("ci/app", "old", false),
            ("ci/app", "v1", true),
            ("other", "old", true),
        ];
        let expected =
            expected.map(|(repository, tag, keeps)| (json!(repository), json!(tag), json!(keeps)));
        assert_eq!(
            shown,
            expected
                .iter()
                .map(|(repository, tag, keeps)| (repository, tag, keeps))
                .collect::<Vec<_>>()
        );
        assert!(plan[1]["bytes"].as_u64().unwrap() > 200_000, "{plan:#?}");
        assert_eq!(json_output(&sandbox, "retention plan", &["other"]).len(), 1);
        let log = sandbox.directory().join(format!("verified-{runs}"));
        let verified = sandbox.run_with(
            "verify-feature retention",
            &["-l", log.to_str().unwrap(), "-i", "1h", "-t", "1ms"],
        );
        assert_eq!((verified.code, verified.stderr.as_str()), (Some(0), ""));
        let logged: Vec<Value> = fs::read_to_string(&log)
            .unwrap()
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        let applied: Vec<_> =
            logged.iter().filter(|line| line["message"] == "applied policy").collect();
        assert_eq!(
            (applied.len(), &applied[1]["tag"], &applied[1]["decision"]),
            (4, &json!("old"), &json!("delete")),
            "{logged:#?}"
        );
    }
}

#[tokio::test]
async fn the_status_of_garbage_collection_has_the_last_scheduled_run() {
    let sandbox = Sandbox::builder().set("/storage/gcInterval", "1s").start().await;
    wait::until("a run has ended", async || {
        json_output(&sandbox, "gc status", &[])[0]["ended_unix_ms"].is_u64()
    })
    .await;
    assert_eq!(json_output(&sandbox, "gc run", &["--dry-run"]), Vec::<Value>::new());
}
