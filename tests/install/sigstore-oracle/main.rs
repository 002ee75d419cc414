//! Verifies Sigstore bundles with the `sigstore-verify` crate.
//!
//! Arguments: the artifact and the trusted root, both as text. Each line of standard input is a
//! bundle, and gets a line of output: `accepted ISSUER`, or `rejected: REASON`.

use std::{env, error::Error, io};

use sigstore_verify::{VerificationPolicy, trust_root::TrustedRoot, types::Bundle, verify};

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().collect();
    let [_, artifact, root] = &arguments[..] else {
        return Err("usage: sigstore-oracle ARTIFACT TRUSTED_ROOT <BUNDLES".into());
    };
    let root = TrustedRoot::from_json(root)?;
    for bundle in io::stdin().lines() {
        match issuer(artifact, &bundle?, &root) {
            Ok(issuer) => println!("accepted {issuer}"),
            Err(error) => println!("rejected: {:?}", error.to_string()),
        }
    }
    Ok(())
}

fn issuer(artifact: &str, bundle: &str, root: &TrustedRoot) -> Result<String, Box<dyn Error>> {
    let mut policy = VerificationPolicy::any_identity();
    // GitHub's instance for private repositories has timestamps instead of logs.
    if root.tlogs.is_empty() {
        policy = policy.skip_tlog_unsafe().skip_sct();
    }
    let verified = verify(artifact.as_bytes(), &Bundle::from_json(bundle)?, &policy, root)?;
    Ok(verified.issuer().unwrap_or_default().to_owned())
}
