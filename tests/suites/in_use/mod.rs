//! Images in use, as reporters and readers see them: the API, the commands and the web UI.

mod access;
mod kubernetes;
mod lists;
mod queries;
mod revocation;

use std::io::{Seek as _, Write as _};

use serde_json::{Value, json};
use zot_tests::{Client, sandbox::command};

/// Reports all images of a source to a registry without logins, and returns the response.
pub(crate) async fn report(client: &Client, source: &str, images: Value) -> Value {
    let path = format!("/zot/api/v1/in-use/sources/{source}");
    let mut body = client.post(&format!("{path}/listings")).await.expect(200).json();
    body["images"] = images;
    let call = client.put(&path).header("content-type", "application/json");
    call.body(body.to_string()).await.expect(200).json()
}

/// An entry of a report.
fn used(image: &str, workloads: &[&str]) -> Value {
    json!({ "reference": format!("registry.test/{image}"), "workloads": workloads })
}

/// Runs `zot in-use`, and returns all that it prints.
fn run(url: &str, line: &str, input: &[u8]) -> Result<String, String> {
    let mut stdin = tempfile::tempfile().unwrap();
    stdin.write_all(input).and_then(|()| stdin.rewind()).unwrap();
    let mut zot = command();
    zot.arg("in-use").args(line.split(' ')).args(["--registry", url]).stdin(stdin);
    let output = tokio::task::block_in_place(|| zot.output()).unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}
