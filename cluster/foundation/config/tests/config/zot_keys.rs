//! Keys that zot added in 2.1.21 and later.

use std::time::Duration;

use zot_config::CheckInterval;

use crate::{extensions, good, http, storage};

#[test]
fn hydrating_blobs_is_accepted_and_warned_of() {
    let loaded = good(&storage(
        r#""hydrateBlobOnRead": false, "GCMaxSchedulerDelay": 0, "subPaths": {"/a": {"rootDirectory": "/tmp/a", "hydrateBlobOnRead": true}}"#,
    ));
    let warned: Vec<_> = loaded.warnings.iter().map(|warning| warning.path.to_string()).collect();
    assert_eq!(warned, [r#"storage.subPaths["/a"].hydrateBlobOnRead"#]);
}

#[test]
fn sub_paths_do_not_inherit_the_limit_of_repositories() {
    let text = storage(r#""maxRepoBytes": 1024, "subPaths": {"/a": {"rootDirectory": "/tmp/a"}}"#);
    let storage = good(&text).config.storage;
    let limits: Vec<_> = storage.stores().map(|(_, store)| store.max_repo_bytes.bytes()).collect();
    assert_eq!(limits, [1024, 0]);
}

#[test]
fn a_negative_check_interval_means_never() {
    let registry =
        r#"{"urls": ["https://a.example"], "onDemand": true, "manifestCheckInterval": "-1s"}"#;
    let config =
        good(&extensions(&format!(r#"{{"sync": {{"registries": [{registry}]}}}}"#))).config;
    let sync = config.extensions.sync.unwrap();
    assert_eq!(sync.registries[0].manifest_check_interval, CheckInterval::NEVER);
}

#[test]
fn the_shutdown_timeout_is_the_drain_timeout() {
    let of = |section: &str| {
        let loaded = good(&http(section));
        (loaded.config.http.limits.drain_timeout, loaded.warnings.len())
    };
    assert_eq!(of(r#"{"shutdownTimeout": "45s"}"#), (Duration::from_secs(45), 0));
    assert!(of(r#"{"shutdownTimeout": "-1s"}"#).0 > Duration::from_secs(24 * 3600));
    let both = r#"{"shutdownTimeout": "45s", "limits": {"drainTimeout": "5s"}}"#;
    assert_eq!(of(both), (Duration::from_secs(5), 1));
}
