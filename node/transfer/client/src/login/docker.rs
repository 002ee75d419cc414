//! Finds Docker credentials that zot would use. They are not used here: with them, all clients of
//! this registry could pull the private images of the user who runs it.

use std::{fs, path::Path};

use serde_json::Value;
use zot_config::{docker_logins, extensions::DOCKER_HUB};

/// Logs a warning if the user of this process has logged in to `host` with Docker.
pub(crate) fn warn_of_unused_login(host: &str) {
    if let Some(file) = docker_logins().filter(|file| has_login(file, host)) {
        let file = file.display();
        tracing::warn!(host, %file, "the login for {host} in {file} is not used; copy it to `credentialsFile` to pull private images");
    }
}

/// Whether Docker's file has a login for a host, or names a helper that has it.
fn has_login(file: &Path, host: &str) -> bool {
    let settings: Value =
        fs::read(file).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default();
    let logins =
        ["auths", "credHelpers"].into_iter().filter_map(|key| settings.get(key)?.as_object());
    logins.flat_map(|logins| logins.keys()).any(|name| host_of(name) == host_of(host))
}

/// Returns the host in the name of a login: `https://index.docker.io/v1/` stands for Docker Hub.
fn host_of(name: &str) -> &str {
    let address = name.split_once("://").map_or(name, |(_, address)| address);
    let host = address.split('/').next().unwrap_or_default();
    if DOCKER_HUB.contains(&host) { DOCKER_HUB[0] } else { host }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_found_by_its_host() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let found = |host: &str| has_login(file.path(), host);
        assert!(!found("ghcr.io"), "an empty file has none");
        let settings = r#"{"auths": {"https://index.docker.io/v1/": {"auth": "YTpi"}, "ghcr.io": {}}, "credHelpers": {"r.example:5000": "pass"}}"#;
        fs::write(file.path(), settings).unwrap();
        assert!(found("docker.io") && found("ghcr.io") && found("r.example:5000"));
        assert!(!found("r.example") && !found("quay.io"));
    }
}
