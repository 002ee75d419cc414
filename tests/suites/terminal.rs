//! Text that clients choose does not control the terminal of an administrator.

use serde_json::{Value, json};
use zot_tests::{Image, Manifest, Sandbox, content::descriptor};

use crate::scans::Trivy;

/// Clears the screen, forges a line, and reverses the text that follows.
const HOSTILE: &str = "\x1b[2J\u{9b}H\x7f\nforged\u{202e}";

#[tokio::test]
async fn commands_escape_control_characters() {
    let trivy = Trivy::install();
    let policy =
        json!({"anonymousPolicy": ["read", "create"], "vulnerabilities": {"refuseFrom": "high"}});
    let sandbox = Sandbox::builder()
        .set("/extensions", trivy.extensions())
        .set("/http/accessControl", json!({"repositories": {"**": policy}}))
        .start()
        .await;
    let config = json!({"os": HOSTILE, "architecture": "amd64"}).to_string().into_bytes();
    let mut image = Image::small(1);
    let mut manifest: Value = serde_json::from_slice(&image.manifest.bytes).unwrap();
    manifest["config"] = descriptor(manifest["config"]["mediaType"].as_str().unwrap(), &config);
    (image.manifest, image.config) = (Manifest::new(&manifest), config);
    sandbox.client().push_image("app", "v1", &image).await;

    let is_plain = |text: &str| text.chars().all(|it| it == '\n' || (' '..='~').contains(&it));
    let table = sandbox.run_with("rules check", &["app:v1"]).stdout;
    assert!(is_plain(&table), "{table:?}");
    assert!(table.contains(r"\u{1b}[2J\u{9b}H\u{7f}\nforged\u{202e}/amd64"), "{table}");
    let json = sandbox.run_with("rules check", &["app:v1", "--json"]).stdout;
    assert!(is_plain(&json), "{json:?}");
    let rules: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(rules[0]["platform"], format!("{HOSTILE}/amd64"));
    let error = sandbox.run_with("restore", &[HOSTILE]).stderr;
    assert!(is_plain(&error) && error.contains("forged"), "{error:?}");
}
