//! Settings without an effect cause a warning.

use crate::{extensions, good, http, storage};

#[test]
fn what_asks_for_nothing_is_accepted() {
    for text in [
        http(
            r#"{"auth": {}, "realm": "zot", "allowOrigin": "https://a.example,https://b.example", "compat": ["docker2s2"]}"#,
        ),
        http(r#"{"auth": {"failDelay": 0, "apikey": false, "htpasswd": null}}"#),
        storage(
            r#""remoteCache": false, "redirectBlobURL": false, "maxRepos": 0, "retention": {"dryRun": false, "policies": []}"#,
        ),
        extensions(
            r#"{"search": {"enable": false}, "metrics": {"enable": "false"}, "sync": {"enable": false}, "events": {}}"#,
        ),
    ] {
        assert_eq!(good(&text).warnings, [], "{text}");
    }
}

/// The settings with a warning.
fn warned(text: &str) -> Vec<String> {
    good(text).warnings.iter().map(|warning| warning.path.to_string()).collect()
}

#[test]
fn settings_of_garbage_collection_are_warned_of_where_it_is_off() {
    let everywhere = r#"{"storage": {"rootDirectory": "/d", "gc": true, "gcDelay": "2h", "gcInterval": "24h", "gcTimeWindow": "22:00-04:00",
                         "subPaths": {"/a": {"rootDirectory": "/tmp/a", "gc": true}}}}"#;
    assert_eq!(warned(everywhere), Vec::<String>::new());
    assert_eq!(warned(&everywhere.replace("2h", "2s")), ["storage.gcDelay"]);
    let off = storage(
        r#""gcDelay": "2h", "gcInterval": "24h", "subPaths": {"/a": {"rootDirectory": "/tmp/a", "gcTimeWindow": "22:00-04:00"}}"#,
    );
    assert_eq!(
        warned(&off),
        ["storage.gcDelay", "storage.gcInterval", r#"storage.subPaths["/a"].gcTimeWindow"#]
    );
}

#[test]
fn keys_without_an_effect_are_warned_of() {
    assert_eq!(warned(&storage(r#""fastRestart": true"#)), ["storage.fastRestart"]);
    assert_eq!(
        warned(&extensions(r#"{"mgmt": {"enable": true}, "apikey": {}}"#)),
        ["extensions.mgmt", "extensions.apikey"]
    );
    assert_eq!(warned(&http(r#"{"compat": ["docker2s2", "docker2s1"]}"#)), ["http.compat[1]"]);
    let sync = r#"{"sync": {"registries": [{"urls": ["h"], "onDemand": true, "syncTimeout": "1h", "pollInterval": "1h"}]}}"#;
    let registry = "extensions.sync.registries[0]";
    assert_eq!(
        warned(&extensions(sync)),
        [format!("{registry}.pollInterval"), format!("{registry}.syncTimeout")]
    );
    let streaming = |keys: &str| {
        extensions(&format!(
            r#"{{"sync": {{"registries": [{{"urls": ["h"], "onDemand": true, {keys}}}]}}}}"#
        ))
    };
    assert_eq!(
        warned(&streaming(r#""stream": true, "maxConcurrentStreams": 20"#)),
        Vec::<String>::new()
    );
    assert_eq!(warned(&streaming(r#""stream": false"#)), [format!("{registry}.stream")]);
    assert_eq!(
        warned(&streaming(r#""onDemandInBackground": true"#)),
        [format!("{registry}.onDemandInBackground")]
    );
}

#[test]
fn retention_that_removes_nothing_is_warned_of() {
    let retention = |store: &str| format!(r#"{{"storage": {{"rootDirectory": "/d", {store}}}}}"#);
    let policies = r#""policies": [{"repositories": ["infra/*", "*/b", "a/**"]}]"#;
    assert_eq!(
        warned(&retention(&format!(r#""gc": true, "retention": {{"delay": "24h", {policies}}}"#))),
        Vec::<String>::new()
    );
    assert_eq!(
        warned(&retention(r#""gc": true, "retention": {"dryRun": true}"#)),
        ["storage.retention.dryRun"]
    );
    assert_eq!(
        warned(&retention(r#""gc": false, "retention": {"dryRun": true, "delay": "24h"}"#)),
        ["storage.retention"]
    );
    let beside = retention(&format!(
        r#""gc": false, "subPaths": {{"/a": {{"rootDirectory": "/e", "retention": {{{policies}}}}}}}"#
    ));
    let path = r#"storage.subPaths["/a"].retention"#;
    assert_eq!(warned(&beside), [path.to_owned(), format!("{path}.policies[0].repositories[0]")]);
}

#[test]
fn keys_of_drivers_without_an_effect_are_warned_of() {
    let driver = |keys: &str| {
        let driver = format!(r#"{{"name": "s3", "bucket": "b"{keys}}}"#);
        storage(&format!(
            r#""remoteCache": false, "storageDriver": {driver},
               "subPaths": {{"/a": {{"rootDirectory": "/tmp/a", "storageDriver": {{"name": "s3", "bucket": "c"{keys}}}}}}}"#
        ))
    };
    let inert = [
        ("v4auth", r#", "V4Auth": false"#),
        ("loglevel", r#", "loglevel": "debug""#),
        ("multipartcopychunksize", r#", "multipartcopychunksize": 33554432"#),
        ("multipartcopymaxconcurrency", r#", "multipartcopymaxconcurrency": "100""#),
        ("multipartcopythresholdsize", r#", "multipartcopythresholdsize": 33554432"#),
        ("redirectendpoint", r#", "redirectendpoint": "https://blobs.example""#),
    ];
    for (key, keys) in inert {
        let expected = [
            format!("storage.storageDriver.{key}"),
            format!(r#"storage.subPaths["/a"].storageDriver.{key}"#),
        ];
        assert_eq!(warned(&driver(keys)), expected);
    }
    assert_eq!(
        warned(&driver(
            r#", "v4auth": true, "loglevel": "off", "multipartcopychunksize": 0, "chunksize": 5242880"#
        )),
        Vec::<String>::new()
    );
    assert_eq!(warned(&storage(r#""remoteCache": true"#)), ["storage.remoteCache"]);
    assert_eq!(warned(&storage(r#""remoteCache": false"#)), Vec::<String>::new());
}

#[test]
fn tables_that_nothing_is_kept_in_are_warned_of() {
    let tables = |more: &str| {
        let names = r#""cacheTablename": "a", "repoMetaTablename": "b", "imageMetaTablename": "c", "versionTablename": "d""#;
        storage(&format!(
            r#""storageDriver": {{"name": "s3", "bucket": "b"}}, "cacheDriver": {{"name": "dynamodb", {names}, "apiKeyTablename": "k"{more}}}"#
        ))
    };
    assert_eq!(warned(&tables("")), ["storage.cacheDriver.apiKeyTablename"]);
    // Files for zot name both tables. API keys are stored with the users.
    assert_eq!(warned(&tables(r#", "userDataTablename": "u""#)), Vec::<String>::new());
}

#[test]
fn keys_of_redis_without_an_effect_are_warned_of() {
    let cluster = |redis: &str| {
        let cluster =
            format!(r#"{{"nodes": ["a:1"], "hashKey": "0123456789abcdef", "redis": {redis}}}"#);
        format!(r#"{{"storage": {{"rootDirectory": "/d", "gc": false}}, "cluster": {cluster}}}"#)
    };
    let pool = r#"{"addr": "h", "pool_fifo": true, "pool_size": 3, "pool_timeout": "5s", "min_idle_conns": 1, "max_idle_conns": 3,
        "max_active_conns": 3, "conn_max_idle_time": "5s", "conn_max_lifetime": "5s", "read_only": true, "route_by_latency": true,
        "route_randomly": true, "context_timeout_enabled": true, "unstable_resp3": true}"#;
    assert_eq!(warned(&cluster(pool)).len(), 13);
    assert!(warned(&cluster(pool)).contains(&"cluster.redis.pool_size".to_owned()));
    let nothing = r#"{"addr": "h", "db": 1, "client_name": "c", "pool_fifo": false, "pool_size": 0, "read_only": "false", "read_timeout": "1s"}"#;
    assert_eq!(warned(&cluster(nothing)), Vec::<String>::new());
    assert_eq!(
        warned(&cluster(r#"{"addr": ["h:1", "i:1"], "db": 1, "client_name": "c"}"#)),
        ["cluster.redis.db", "cluster.redis.client_name"]
    );

    let in_url =
        good(&http(r#"{"auth": {"sessionDriver": {"name": "redis", "url": "redis://h?pool_size=3", "pool_fifo": true}}}"#)).warnings;
    let said: Vec<String> = in_url.iter().map(ToString::to_string).collect();
    assert_eq!(said.len(), 2, "{said:?}");
    assert!(said[0].starts_with("http.auth.sessionDriver.pool_fifo: has no effect: "), "{said:?}");
    assert!(
        said[1].starts_with("http.auth.sessionDriver.url: `pool_size` has no effect: "),
        "{said:?}"
    );
}
