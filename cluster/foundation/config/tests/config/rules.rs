//! Rules between keys, in sections that are built and in those that are not yet.

use crate::{extensions, good, http, problems, storage};

/// Asserts that there is exactly one problem, and that it is at `path` and holds `fragment`.
#[track_caller]
pub(crate) fn only_problem(text: &str, path: &str, fragment: &str) {
    let said = problems(text);
    assert_eq!(said.len(), 1, "{said:?} in {text}");
    assert!(said[0].starts_with(&format!("{path}: ")) && said[0].contains(fragment), "{said:?}");
}

pub(crate) fn auth(section: &str) -> String {
    http(&format!(r#"{{"auth": {section}}}"#))
}

#[test]
fn roots_of_different_stores_must_not_overlap() {
    let sub_paths = |entries: &str| storage(&format!(r#""subPaths": {{{entries}}}"#));
    only_problem(
        &sub_paths(r#""/a": {"rootDirectory": "/tmp/x/../ZOT/"}"#),
        r#"storage.subPaths["/a"].rootDirectory"#,
        "invalid storage config, default storage and substore (route: /a) cannot use the same root directory",
    );
    only_problem(
        &sub_paths(r#""/a": {"rootDirectory": "/tmp/zot/a"}"#),
        r#"storage.subPaths["/a"].rootDirectory"#,
        "invalid storage config, substore (route: /a) root directory cannot be inside default storage root directory",
    );
    only_problem(
        &sub_paths(r#""/a": {"rootDirectory": "/"}"#),
        r#"storage.subPaths["/a"].rootDirectory"#,
        "default storage root directory cannot be inside substore (route: /a) root directory",
    );
    only_problem(
        &sub_paths(
            r#""/a": {"rootDirectory": "/tmp/s"}, "/b": {"rootDirectory": "/tmp/s", "dedupe": true}"#,
        ),
        r#"storage.subPaths["/b"].rootDirectory"#,
        "substore (route: /a) and substore (route: /b) cannot use the same root directory",
    );
    let loaded = good(&sub_paths(
        r#""/a": {"rootDirectory": "/tmp/s"}, "/b": {"rootDirectory": "/tmp//./s/"}, "/c": {"rootDirectory": "/tmp/zot2"}"#,
    ));
    let root = |route: &str| loaded.config.storage.sub_paths[route].root_directory.as_os_str();
    assert_eq!(root("/a"), root("/b"));
}

#[test]
fn a_root_directory_is_needed() {
    only_problem(
        r#"{"http": {"port": 8080}}"#,
        "storage.rootDirectory",
        "no storage config provided",
    );
    only_problem(
        &storage(r#""subPaths": {"/a": {}}"#),
        r#"storage.subPaths["/a"].rootDirectory"#,
        "set a directory to keep images in",
    );
}

#[test]
fn a_route_that_can_match_nothing_is_warned_of() {
    for route in ["a", "/b/c", "/Team"] {
        let loaded =
            good(&storage(&format!(r#""subPaths": {{"{route}": {{"rootDirectory": "/tmp/a"}}}}"#)));
        assert_eq!(loaded.warnings.len(), 1, "{route}");
    }
}

#[test]
fn half_a_pair_for_tls_is_refused() {
    only_problem(&http(r#"{"tls": {"cert": "/c"}}"#), "http.tls.key", "TLS needs both");
    only_problem(
        &http(r#"{"tls": {"key": "/k", "cacert": "/ca"}}"#),
        "http.tls.cert",
        "TLS needs both",
    );
    assert!(
        good(&http(r#"{"tls": {"cert": "/c", "key": "/k", "cacert": ""}}"#))
            .config
            .http
            .tls
            .unwrap()
            .cacert
            .is_none()
    );
}

#[test]
fn limits_of_nothing_are_refused() {
    only_problem(
        &http(r#"{"limits": {"connectionsMax": 0}}"#),
        "http.limits.connectionsMax",
        "greater than zero",
    );
    only_problem(
        &http(r#"{"limits": {"pageEntriesMax": 20000}}"#),
        "http.limits.pageEntriesMax",
        "must be at most 10000, is 20000",
    );
    only_problem(&storage(r#""uploadExpiry": "0s""#), "storage.uploadExpiry", "greater than zero");
    only_problem(
        &storage(r#""gcDelay": "-1h""#),
        "storage.gcDelay",
        "must not be negative, is -1h",
    );
}

#[test]
fn a_cache_of_blobs_needs_a_place_and_room() {
    let cache = |section: &str| storage(&format!(r#""blobCache": {section}"#));
    only_problem(&cache(r#"{"size": "1GiB"}"#), "storage.blobCache.directory", "is required");
    only_problem(
        &cache(r#"{"directory": "/c", "size": "1MiB"}"#),
        "storage.blobCache.size",
        "at least 64MiB",
    );
    only_problem(
        &cache(r#"{"directory": "/c", "size": "much"}"#),
        "storage.blobCache.size",
        "expected a size such as `50GiB`",
    );
    let loaded = good(&cache(r#"{"directory": "/c", "size": "50GiB"}"#));
    let cache = loaded.config.storage.all.blob_cache.unwrap();
    assert_eq!((cache.directory.to_str(), cache.size.bytes()), (Some("/c"), 50 << 30));
    assert!(
        loaded.warnings.iter().any(|warning| warning.to_string().contains("no store is remote"))
    );
}

#[test]
fn an_address_is_no_url() {
    only_problem(
        &http(r#"{"address": "http://0.0.0.0"}"#),
        "http.address",
        "expected a host name or an IP address",
    );
    for (address, listened) in [
        ("[::1]", "[::1]:8080"),
        ("::1", "[::1]:8080"),
        ("", "0.0.0.0:8080"),
        ("localhost", "localhost:8080"),
    ] {
        assert_eq!(
            good(&http(&format!(r#"{{"address": "{address}"}}"#))).config.http.listen_address(),
            listened
        );
    }
}

#[test]
fn who_listens_everywhere_is_reached_on_the_loopback_interface() {
    for (address, reached) in [
        ("", "127.0.0.1"),
        ("0.0.0.0", "127.0.0.1"),
        ("::", "[::1]"),
        ("192.0.2.1", "192.0.2.1"),
        ("localhost", "localhost"),
    ] {
        assert_eq!(
            good(&http(&format!(r#"{{"address": "{address}"}}"#))).config.http.local_address(),
            format!("{reached}:8080")
        );
    }
}

#[test]
fn remote_storage_has_its_rules() {
    let remote = r#""storageDriver": {"name": "s3", "bucket": "b"}"#;
    only_problem(&storage(remote), "storage.cacheDriver", "no remote database configured");
    only_problem(
        &storage(r#""storageDriver": {"name": "swift"}"#),
        "storage.storageDriver.name",
        "unsupported storage driver",
    );
    only_problem(
        &storage(r#""remoteCache": true, "cacheDriver": {"name": "dynamodb"}"#),
        "storage.cacheDriver",
        "cannot have local storage driver",
    );
    only_problem(
        &storage(r#""remoteCache": true, "cacheDriver": {"name": "etcd"}"#),
        "storage.cacheDriver.name",
        "unsupported database driver",
    );
    let local = "is supported only for s3/gcs/azure storage";
    only_problem(&storage(r#""redirectBlobURL": true"#), "storage.redirectBlobURL", local);
    let beside = |store: &str| {
        storage(&format!(
            r#""subPaths": {{"/a": {{"rootDirectory": "/tmp/a", "redirectBlobURL": true{store}}}}}"#
        ))
    };
    only_problem(&beside(""), r#"storage.subPaths["/a"].redirectBlobURL"#, local);
    assert_eq!(problems(&beside(&format!(", {remote}"))), Vec::<String>::new());
    assert_eq!(
        problems(&storage(&format!(r#"{remote}, "remoteCache": false, "redirectBlobURL": true"#))),
        Vec::<String>::new()
    );
    let redis = r#""cacheDriver": {"name": "redis", "url": "redis://localhost:6379"}"#;
    assert_eq!(problems(&storage(&format!("{remote}, {redis}"))), Vec::<String>::new());
    let beside = format!(
        r#""subPaths": {{"/a": {{"rootDirectory": "/tmp/a", "dedupe": true, {remote}, {redis}}}}}"#
    );
    only_problem(
        &storage(&beside),
        r#"storage.subPaths["/a"].cacheDriver.name"#,
        "unsupported database driver",
    );
}

#[test]
fn the_table_of_blobs_needs_a_name() {
    let remote = r#""storageDriver": {"name": "s3", "bucket": "b"}"#;
    let tables = |names: &str| {
        storage(&format!(r#"{remote}, "cacheDriver": {{"name": "dynamodb"{names}}}"#))
    };
    only_problem(
        &tables(r#", "cacheTablename": """#),
        "storage.cacheDriver.cacheTablename",
        "names the DynamoDB table",
    );
    only_problem(
        &tables(r#", "repoMetaTablename": "b""#),
        "storage.cacheDriver.cacheTablename",
        "names the DynamoDB table",
    );
    let older = r#", "cacheTablename": "a", "repoMetaTablename": "b", "manifestDataTablename": "c", "versionTablename": "d""#;
    assert_eq!(problems(&tables(older)), Vec::<String>::new());
}

#[test]
fn retention_is_read_in_the_words_of_every_release() {
    let retention = |policy: &str| {
        storage(&format!(r#""retention": {{"delay": "24h", "policies": [{policy}]}}"#))
    };
    let old = retention(
        r#"{"repoNames": ["infra/*"], "KeepTags": [{"patterns": ["v2.*"], "pulledWithin": "168h"}]}"#,
    );
    let new = retention(
        r#"{"repositories": ["infra/*"], "keepUntagged": {"mostRecentlyPushedCount": 3}}"#,
    );
    assert_eq!(problems(&old), Vec::<String>::new());
    assert_eq!(problems(&new), Vec::<String>::new());
    only_problem(
        &retention(r#"{"repoNames": ["a"], "repositories": ["b"]}"#),
        "storage.retention.policies[0].repositories",
        "given more than once",
    );
    only_problem(
        &retention(r#"{"repositories": ["**"], "keepTags": [{"patterns": ["(v"]}]}"#),
        "storage.retention.policies[0].keepTags[0].patterns[0]",
        "invalid regular expression",
    );
}

#[test]
fn quotas_need_repositories_and_a_size() {
    let quotas = |quotas: &str| {
        storage(&format!(r#""quotas": [{{"repositories": "a/**", "size": "1GB"}}, {quotas}]"#))
    };
    assert_eq!(problems(&quotas(r#"{"repositories": ["**"], "size": 7}"#)), Vec::<String>::new());
    only_problem(&quotas(r#"{"size": "1GB"}"#), "storage.quotas[1].repositories", "is required");
    only_problem(&quotas(r#"{"repositories": ["b"]}"#), "storage.quotas[1].size", "is required");
    only_problem(
        &quotas(r#"{"repositories": ["b", "a{"], "size": 1}"#),
        "storage.quotas[1].repositories[1]",
        "syntax error",
    );
    let beside = storage(
        r#""subPaths": {"/a": {"rootDirectory": "/tmp/a", "quotas": [{"repositories": ["a/b"], "size": 0}]}}"#,
    );
    only_problem(&beside, r#"storage.subPaths["/a"].quotas[0].size"#, "greater than zero");
}

#[test]
fn extensions_have_their_rules() {
    only_problem(
        &extensions(r#"{"ui": {}}"#),
        "extensions.ui",
        "failed to enable ui, search extension must be enabled",
    );
    for (path, fragment) in [
        ("metrics", "must start with /"),
        ("/v2", "is disallowed"),
        ("/a/../b", "invalid metrics path"),
    ] {
        let text = extensions(&format!(
            r#"{{"metrics": {{"enable": "true", "prometheus": {{"path": "{path}"}}}}}}"#
        ));
        only_problem(&text, "extensions.metrics.prometheus.path", fragment);
    }
    only_problem(
        &extensions(r#"{"metrics": {"prometheus": {"listen": "9090"}}}"#),
        "extensions.metrics.prometheus.listen",
        "`host:port`",
    );
    only_problem(
        &extensions(
            r#"{"events": {"enable": true, "sinks": [{"type": "generic", "address": "x"}]}}"#,
        ),
        "extensions.events.sinks[0].type",
        "event sink is not supported",
    );
    let sinks = |sinks: &str| {
        extensions(&format!(r#"{{"events": {{"enable": true, "sinks": [{sinks}]}}}}"#))
    };
    only_problem(
        &sinks(r#"{"type": "http", "address": "hooks"}"#),
        "extensions.events.sinks[0].address",
        "is not a URL",
    );
    only_problem(
        &sinks(r#"{"type": "nats", "address": "n.example"}"#),
        "extensions.events.sinks[0].channel",
        "must be set",
    );
    let nine = [r#"{"type": "http", "address": "http://h.example"}"#; 9].join(",");
    only_problem(&sinks(&nine), "extensions.events.sinks", "at most 8");
}

#[test]
fn copying_has_its_rules() {
    let registry = |section: &str| {
        extensions(&format!(
            r#"{{"sync": {{"registries": [{{"urls": ["https://r"], {section}}}]}}}}"#
        ))
    };
    let at = "extensions.sync.registries[0]";
    only_problem(
        &registry(r#""manifestCheckInterval": "1h""#),
        &format!("{at}.manifestCheckInterval"),
        "needs `onDemand`",
    );
    only_problem(
        &registry(r#""maxRetries": 3"#),
        &format!("{at}.maxRetries"),
        "needs `retryDelay`",
    );
    only_problem(
        &registry(r#""retryDelay": "2m", "maxRetryDelay": "1m""#),
        &format!("{at}.maxRetryDelay"),
        "must not be less",
    );
    only_problem(
        &registry(r#""reqConcurrent": 0"#),
        &format!("{at}.reqConcurrent"),
        "greater than zero",
    );
    only_problem(
        &registry(r#""reqPerSec": "NaN""#),
        &format!("{at}.reqPerSec"),
        "expected a finite number",
    );
    for wrong in
        ["https://tokens.example.com", "tokens.example.com/path", "tokens.example.com:https", ""]
    {
        let section = registry(&format!(r#""trustedTokenHosts": ["a.example", "{wrong}"]"#));
        only_problem(&section, &format!("{at}.trustedTokenHosts[1]"), "is not a host");
    }
    let hosts =
        r#""trustedTokenHosts": ["tokens.example.com", "10.0.0.1:5000", "[::1]", "[::1]:5000"]"#;
    assert_eq!(problems(&registry(hosts)), Vec::<String>::new());
    let without_docker =
        registry(r#""preserveDigest": true"#).replacen('{', r#"{"http": {"compat": []}, "#, 1);
    only_problem(&without_docker, &format!("{at}.preserveDigest"), "needs `http.compat`");
    only_problem(
        &registry(r#""content": [{"prefix": "a", "destination": "/", "stripPrefix": true}]"#),
        &format!("{at}.content[0].stripPrefix"),
        "nothing would be left",
    );
    only_problem(
        &registry(
            r#""credentialHelper": "oauth2", "oauth2CredentialHelper": {"tokenURL": "https://t"}"#,
        ),
        &format!("{at}.oauth2CredentialHelper"),
        "exactly one of",
    );
    only_problem(
        &registry(r#""platforms": ["", "linux/arm/v7", "linux/"]"#),
        &format!("{at}.platforms[2]"),
        "is not a platform",
    );
    only_problem(
        &registry(r#""content": [{"prefix": "a", "platforms": ["linux amd64"]}]"#),
        &format!("{at}.content[0].platforms[0]"),
        "is not",
    );
    assert_eq!(
        problems(&registry(
            r#""onDemand": true, "maxRetries": 3, "retryDelay": "10m", "reqPerSec": 2"#
        )),
        Vec::<String>::new()
    );
}

#[test]
fn registries_with_the_same_names_here_are_a_warning() {
    let warnings = |second: &str| {
        let registries = format!(
            r#"{{"urls": ["https://docker.io"], "onDemand": true}}, {{"urls": ["https://quay.io"], {second}}}"#
        );
        let text = extensions(&format!(r#"{{"sync": {{"registries": [{registries}]}}}}"#));
        let warnings = good(&text).warnings;
        warnings
            .iter()
            .map(ToString::to_string)
            .filter(|warning| warning.contains("same names"))
            .collect::<Vec<_>>()
    };
    let [warning] = &warnings(r#""onDemand": true"#)[..] else { panic!("one registry is named") };
    assert!(
        warning.starts_with("extensions.sync.registries[1]: repositories of quay.io and docker.io")
            && warning.contains("`app`"),
        "{warning}"
    );
    for other in [
        r#""onDemand": false"#,
        r#""onDemand": true, "content": [{"prefix": "**", "destination": "/quay.io"}]"#,
    ] {
        assert_eq!(warnings(other), Vec::<String>::new(), "{other}");
    }
}

#[test]
fn a_cooldown_needs_a_time_and_names_of_its_own() {
    let sync = |content: &str| {
        let registry = format!(r#"{{"urls": ["h"], "onDemand": true, "content": [{content}]}}"#);
        extensions(&format!(
            r#"{{"sync": {{"registries": [{registry}, {{"urls": ["g"], "onDemand": true}}]}}}}"#
        ))
    };
    let content = "extensions.sync.registries[0].content[0]";
    let own = r#""prefix": "**", "destination": "/h""#;
    good(&sync(&format!(r#"{{{own}, "cooldown": "72h", "cooldownExcept": ["a:1.*"]}}"#)));
    only_problem(
        &sync(&format!(r#"{{{own}, "cooldownNewTags": "wait"}}"#)),
        &format!("{content}.cooldownNewTags"),
        "needs `cooldown`",
    );
    only_problem(
        &sync(&format!(r#"{{{own}, "cooldown": "72h", "cooldownExcept": ["a/[b:1"]}}"#)),
        &format!("{content}.cooldownExcept[0]"),
        "`[` is not closed",
    );
    let signer = r#""signedBy": [{"issuer": "https://a.example", "identity": "a@a.example"}]"#;
    for (trusted, key, message) in [
        (r#""only": true"#.to_owned(), "", "needs `requireSignature` or `signedBy`"),
        (r#""only": true, "requireSignature": true"#.to_owned(), ".requireSignature", "needs `ext"),
        (format!(r#""only": true, {signer}"#), ".signedBy", "`trustedRoot`"),
    ] {
        let entry = format!(r#"{{{own}, "cooldown": "72h", "cooldownTrusted": {{{trusted}}}}}"#);
        only_problem(&sync(&entry), &format!("{content}.cooldownTrusted{key}"), message);
    }
    only_problem(
        &sync(r#"{"prefix": "**", "cooldown": "72h"}"#),
        "extensions.sync.registries[1]",
        "Give each a `destination` of its own",
    );
}
