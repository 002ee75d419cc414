//! Runs `tests/install/sigstore-oracle`, which verifies bundles with the `sigstore-verify` crate.

use std::{
    io::{Seek as _, Write as _},
    process::Command,
};

use serde_json::Value;

use crate::needs;

/// Returns for each bundle the OIDC issuer of the signer of `artifact`, or why the bundle is
/// rejected.
pub fn verify(artifact: &str, root: &Value, bundles: &[Value]) -> Vec<Result<String, String>> {
    let mut input = tempfile::tempfile().expect("a temporary file");
    bundles.iter().for_each(|bundle| writeln!(input, "{bundle}").expect("room for a bundle"));
    input.rewind().expect("the start of the file");
    let mut command = Command::new(needs::installed("sigstore-oracle/debug/sigstore-oracle"));
    let output = command.args([artifact, &root.to_string()]).stdin(input).output();
    let output = output.expect("the oracle starts");
    assert!(output.status.success(), "{output:?}");
    let verdict = |line: &str| line.strip_prefix("accepted ").map(Into::into).ok_or(line.into());
    String::from_utf8_lossy(&output.stdout).lines().map(verdict).collect()
}
