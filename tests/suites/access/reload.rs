//! The registry applies a changed configuration while it serves.

use std::{fs, path::Path};

use serde_json::Value;
use zot_tests::{Sandbox, sandbox::Signal, wait};

/// Changes the file like an administrator's tool: a new file replaces it.
fn change(file: &Path, change: impl FnOnce(&mut Value)) {
    let mut config: Value = serde_json::from_str(&fs::read_to_string(file).unwrap()).unwrap();
    change(&mut config);
    let new = file.with_extension("new");
    fs::write(&new, config.to_string()).unwrap();
    fs::rename(new, file).unwrap();
}

const POLICY: &str = r#"{"repositories": {"**": {"anonymousPolicy": ["read", "create"]}}}"#;

#[tokio::test]
async fn who_may_do_what_changes_with_the_file() {
    let sandbox = Sandbox::builder()
        .set("/http/accessControl", serde_json::from_str::<Value>(POLICY).unwrap())
        .start()
        .await;
    let client = sandbox.client();
    let digest = client.push_blob("a", b"pushed by anybody").await;
    let file = sandbox.config_file();
    change(&file, |config| {
        config["http"]["accessControl"]["repositories"]["**"]["anonymousPolicy"] = "read".into()
    });
    wait::until("nobody may push any more", async || {
        client.post("/v2/a/blobs/uploads/").await.status == 401
    })
    .await;
    client.get_blob("a", &digest).await.expect(200);
    // A signal makes the registry read the file at once, also if its content was changed in place.
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("\"read\"", "\"create\"")).unwrap();
    sandbox.signal(Signal::HUP);
    wait::until("nobody may pull any more", async || {
        client.get_blob("a", &digest).await.status == 401
    })
    .await;
}

#[tokio::test]
async fn a_file_that_comes_after_the_configuration_that_names_it_is_taken_up() {
    let mut sandbox = Sandbox::builder().set("/extensions/metrics/enable", true).start().await;
    sandbox.tolerate_errors("could not apply the new authentication");
    let client = sandbox.client();
    let users = sandbox.config_file().with_file_name("users");
    change(&sandbox.config_file(), |config| {
        config["http"]["auth"] = serde_json::json!({"htpasswd": {"path": users}})
    });
    wait::until("the rules were refused", async || {
        sandbox.logs().text().contains("could not apply the new authentication")
    })
    .await;
    let failed = r#"zot_config_reload_failed{part="access control"} 1"#;
    wait::until("the metrics show it", async || {
        client.get("/metrics").await.expect(200).text().contains(failed)
    })
    .await;
    client.get("/v2/").await.expect(200);
    fs::write(&users, "").unwrap();
    wait::until("nobody may come in without a login", async || {
        client.get("/v2/").await.status == 401
    })
    .await;
}

#[tokio::test]
async fn new_ways_to_log_in_are_shown_at_once() {
    let extensions = serde_json::json!({"search": {}, "ui": {}});
    let sandbox = Sandbox::builder().set("/extensions", extensions).start().await;
    let client = sandbox.client();
    assert!(!client.get("/login").await.expect(200).text().contains("data-login"));
    let users = sandbox.config_file().with_file_name("users");
    fs::write(&users, "").unwrap();
    change(&sandbox.config_file(), |config| {
        config["http"]["auth"] = serde_json::json!({"htpasswd": {"path": users}})
    });
    wait::until("the page has a form", async || {
        client.get("/login").await.text().contains("data-login")
    })
    .await;
    let told = client.get("/v2/_zot/ext/mgmt").await.expect(200).json();
    assert!(told["http"]["auth"]["htpasswd"].is_object(), "{told}");
}

#[tokio::test]
async fn a_broken_file_changes_nothing_and_what_needs_a_restart_is_named() {
    let mut sandbox = Sandbox::builder()
        .set("/http/accessControl", serde_json::from_str::<Value>(POLICY).unwrap())
        .start()
        .await;
    sandbox.tolerate_errors("failed to reload config");
    let client = sandbox.client();
    let file = sandbox.config_file();
    change(&file, |config| {
        config["http"]["accessControl"]["repositories"]["**"]["anonymousPolicy"] =
            "everything".into()
    });
    wait::until("the file was refused", async || {
        sandbox.logs().text().contains("failed to reload config")
    })
    .await;
    client.push_blob("a", b"as before").await;
    change(&file, |config| {
        config["http"]["accessControl"]["repositories"]["**"]["anonymousPolicy"] = "read".into();
        config["http"]["port"] = "1".into();
    });
    // The log reports that the file was read before the change takes effect.
    wait::until("the file was taken up", async || {
        sandbox.logs().text().contains("applied the new authentication and access control settings")
    })
    .await;
    let logs = sandbox.logs();
    let log = logs.text();
    assert_eq!(logs.with_message("loaded new configuration settings").len(), 1, "{log}");
    assert!(
        log.contains("some changed settings apply after a restart") && log.contains("http.port"),
        "{log}"
    );
    client.post("/v2/a/blobs/uploads/").await.expect(401);
}
