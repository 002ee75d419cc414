//! A healthy registry, and one that the command cannot examine.

use std::fs;

use serde_json::{Value, json};
use zot_services::port;
use zot_tests::{
    Image, Sandbox, in_each_shape,
    shapes::{Settings, Shape},
    wait,
};

use super::{assert_finds, diagnose, diagnosis, has, is_healthy, run_as, settings, until};

const CANARY: &str = "c4n4ry";

/// Returns settings with several kinds of secrets, and a sink at which nothing listens.
fn with_secrets(shape: Shape) -> Settings {
    let sink = json!({
        "type": "http",
        "address": format!("http://127.0.0.1:{}/{CANARY}?token={CANARY}", port::free()),
        "headers": {"X-Key": CANARY},
        "credentials": {"username": "zot", "password": CANARY},
    });
    let all = settings().into_iter().fold(Settings::default(), |all, (path, it)| all.set(path, it));
    let all = all
        .set("/extensions/events", json!({"enable": true, "sinks": [sink]}))
        .set("/extensions/metrics", json!({"enable": true}));
    match shape {
        Shape::AllInOne => all,
        Shape::Cluster => all.set("/cluster/hashKey", "c4n4ry-of-hashes"),
    }
}

async fn it_has_no_problem_and_its_bundle_no_secret(shape: Shape) {
    let registry = shape.start(with_secrets(shape)).await;
    let url = registry.url();
    let count = if shape == Shape::Cluster { 5 } else { 1 };
    let is_complete =
        |found: &Value| is_healthy(found) && found["processes"].as_array().unwrap().len() == count;
    let remote = until("all processes are healthy", || diagnose(&url), is_complete).await;
    assert!(has(&remote, "warning backup", "zot backup"), "{remote:#}");
    let with_file = || diagnosis(&registry.run("doctor", &["--json"]));
    until("the file leads to all processes", with_file, is_complete).await;
    wait::until_logged("warning [backup]: no backup", || run_as("root", &url, &[]).stdout).await;
    for gateway in registry.gateways() {
        assert_finds(gateway.base(), "warning backup", "").await;
        let metrics = gateway.get("/metrics").await.expect(200).text();
        let series = r#"zot_doctor_findings{check="backup",severity="warning"} 1"#;
        assert!(metrics.contains(series), "{metrics}");
    }

    registry.client().push_image("app", "v1", &Image::small(1)).await;
    assert_finds(&url, "warning webhook", "127.0.0.1").await;
    let directory = tempfile::tempdir().unwrap();
    let [remote, local] = ["remote.json", "local.json"].map(|name| directory.path().join(name));
    run_as("root", &url, &["--bundle", remote.to_str().unwrap()]);
    registry.run("doctor", &["--bundle", local.to_str().unwrap()]);
    for file in [&remote, &local] {
        let bundle = fs::read_to_string(file).unwrap();
        assert!(bundle.contains("\"credentials\"") && !bundle.contains(CANARY), "{bundle}");
    }
    let again = run_as("root", &url, &["--bundle", local.to_str().unwrap()]);
    assert!(again.code == Some(1) && again.stderr.contains("the new file"), "{again:?}");
}
in_each_shape!(a_healthy_registry, it_has_no_problem_and_its_bundle_no_secret);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_recorded_and_what_cannot_be_examined_is_a_problem() {
    let builder = settings().into_iter().fold(Sandbox::builder(), |all, (at, it)| all.set(at, it));
    let mut sandbox = builder.start().await;
    let url = sandbox.url();
    let expect =
        |found: Value, kind: &str, text: &str| assert!(has(&found, kind, text), "{found:#}");
    expect(
        diagnosis(&run_as("nobody", &url, &["--json"])),
        "problem unchecked",
        "refused this one",
    );
    expect(diagnosis(&run_as("bob", &url, &["--json"])), "problem unchecked", "adminPolicy");
    expect(diagnose(&url.replace("http://", "")), "problem unchecked", "with `http://`");

    let backups = tempfile::tempdir().unwrap();
    let backups = [backups.path().to_str().unwrap()];
    assert_eq!(sandbox.run_with("backup", &backups).code, Some(0));
    let last_backup = |found: &Value| found["processes"][0]["last_backup_unix_ms"].as_u64();
    let found = until("it has a backup", || diagnose(&url), |it| last_backup(it).is_some()).await;
    assert!(!has(&found, "warning backup", ""), "{found:#}");

    assert!(sandbox.terminate().await.success());
    expect(diagnose(&url), "problem unchecked", "send a request to");
    expect(
        diagnosis(&sandbox.run_with("doctor", &["--json"])),
        "problem unchecked",
        "no registry runs",
    );
    assert_eq!(sandbox.run_with("backup", &backups).code, Some(0));
    sandbox.restart().await;
    let is_newer = |it: &Value| last_backup(it) > last_backup(&found);
    until("it has the backup from while it was stopped", || diagnose(&url), is_newer).await;

    sandbox.kill9();
    sandbox.set("/storage/gcDelai", "1h");
    expect(diagnosis(&sandbox.run_with("doctor", &["--json"])), "problem config", "did you mean");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_operations_page_quotes_the_file_only_for_named_administrators() {
    for has_administrators in [false, true] {
        let builder = Sandbox::builder().set("/extensions", json!({"search": {}, "ui": {}}));
        let access = settings().into_iter().filter(|_| has_administrators);
        let builder = access.fold(builder, |all, (at, it)| all.set(at, it));
        let sandbox = builder.tolerate_errors(CANARY).start().await;
        let file = sandbox.config_file();
        let mut config: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        config[CANARY] = true.into();
        let changed = file.with_extension("new");
        fs::write(&changed, config.to_string()).unwrap();
        fs::rename(changed, file).unwrap();

        let client = sandbox.client();
        let mut page = String::new();
        wait::until("the page has the refused file", async || {
            page = client.get("/operations").basic("root", "secret").await.expect(200).text();
            page.contains("The old settings stay in use") && page.contains("No backup is recorded")
        })
        .await;
        assert_eq!(page.contains(CANARY), has_administrators, "{page}");
        assert_eq!(page.contains("zot doctor CONFIG"), !has_administrators, "{page}");
    }
}
