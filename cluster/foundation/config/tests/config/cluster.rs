//! Rules of clusters: members, shared stores and secrets.

use zot_config::cluster::ClusterConfig;

use crate::{good, rules::only_problem};

#[test]
fn a_cluster_needs_members_and_a_key() {
    let cluster = |section: &str| {
        format!(r#"{{"storage": {{"rootDirectory": "/d"}}, "cluster": {section}}}"#)
    };
    only_problem(
        &cluster(r#"{"members": [], "hashKey": "loremipsumdolors"}"#),
        "cluster.members",
        "cannot have 0 members in a scale out cluster",
    );
    only_problem(
        &cluster(r#"{"members": ["a:1"], "hashKey": "short"}"#),
        "cluster.hashKey",
        "must have 16 characters",
    );
    only_problem(
        &cluster(r#"{"members": ["a"], "hashKey": "loremipsumdolors"}"#),
        "cluster.members[0]",
        "expected `host:port`",
    );
    let url = r#"{"nodes": ["a:1"], "advertise": "http://a:1", "hashKey": "loremipsumdolors"}"#;
    only_problem(&cluster(url), "cluster.advertise", "expected `host:port`");
    only_problem(
        &cluster(r#"{"nodes": ["a:1", "a:1"], "hashKey": "loremipsumdolors"}"#),
        "cluster.nodes[1]",
        "listed twice",
    );
    only_problem(
        &cluster(r#"{"nodes": ["a:1"], "members": ["b:1"], "hashKey": "loremipsumdolors"}"#),
        "cluster.nodes",
        "either",
    );
    let large = r#"{"storage": {"rootDirectory": "/d"}, "http": {"limits": {"manifestBytesMax": 16000000}}, "cluster": {"members": ["a:1"], "hashKey": "loremipsumdolors"}}"#;
    only_problem(large, "http.limits.manifestBytesMax", "must be at most 15728640 in a cluster");
}

#[test]
fn the_stores_of_several_nodes_are_all_shared_or_all_local() {
    let cluster = |storage: &str| {
        let cluster = r#""cluster": {"nodes": ["a:1", "b:1"], "hashKey": "loremipsumdolors"}"#;
        format!(r#"{{"storage": {{"rootDirectory": "/d"{storage}}}, {cluster}}}"#)
    };
    let s3 = r#", "storageDriver": {"name": "s3", "bucket": "b", "region": "r"}"#;
    only_problem(
        &cluster(&format!(r#"{s3}, "remoteCache": false"#)),
        "storage.cacheDriver",
        "all nodes must reach the same metadata",
    );
    let beside =
        format!(r#", "subPaths": {{"/a": {{"rootDirectory": "/e"{s3}, "remoteCache": false}}}}"#);
    only_problem(
        &cluster(&beside),
        r#"storage.subPaths["/a"].storageDriver"#,
        "either all remote or all local",
    );
    assert!(
        good(&cluster(""))
            .warnings
            .iter()
            .any(|warning| warning.message.contains("not available while that node is down"))
    );
}

#[test]
fn stores_are_shared_if_other_nodes_reach_their_metadata_too() {
    let is_shared = |storage: &str| {
        good(&format!(r#"{{"storage": {{"rootDirectory": "/d"{storage}}}}}"#))
            .config
            .storage
            .is_shared()
    };
    let s3 = r#", "storageDriver": {"name": "s3", "bucket": "b", "region": "r"}"#;
    let tables = r#""cacheDriver": {"name": "dynamodb", "region": "r", "cacheTablename": "a"}"#;
    assert!(is_shared(&format!("{s3}, {tables}")));
    assert!(!is_shared(&format!(r#"{s3}, "remoteCache": false"#)));
    assert!(!is_shared(""));
}

#[test]
fn several_nodes_without_redis_are_warned_of_what_they_do_without() {
    let tables = r#""cacheTablename": "a", "repoMetaTablename": "b", "imageMetaTablename": "c", "versionTablename": "d""#;
    let dynamodb = format!(r#"{{"name": "dynamodb", "region": "r", {tables}}}"#);
    let warned_with = |database: &str, cluster: &str| {
        let stores = format!(
            r#""storageDriver": {{"name": "s3", "bucket": "b", "region": "r"}}, "cacheDriver": {database}"#
        );
        let cluster = format!(r#"{{"hashKey": "0123456789abcdef", {cluster}}}"#);
        let text = format!(
            r#"{{"storage": {{"rootDirectory": "/d", "gc": false, {stores}}}, "cluster": {cluster}}}"#
        );
        good(&text).warnings.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let warned = |cluster: &str| warned_with(&dynamodb, cluster);
    let [warning] = &warned(r#""nodes": ["a:1", "b:1"]"#)[..] else {
        panic!("no warning, or several")
    };
    assert!(
        warning.starts_with("cluster.redis: is not set: an upload is lost when its node stops"),
        "{warning}"
    );
    assert_eq!(
        warned(r#""nodes": ["a:1", "b:1"], "redis": {"url": "redis://r"}"#),
        Vec::<String>::new()
    );
    assert_eq!(warned(r#""nodes": ["a:1"]"#), Vec::<String>::new());
    let postgresql = r#"{"name": "postgresql", "url": "postgresql://zot@db/zot"}"#;
    assert_eq!(warned_with(postgresql, r#""nodes": ["a:1", "b:1"]"#), Vec::<String>::new());
}

#[test]
fn the_secret_of_claims_is_one() {
    let cluster = |keys: &str| {
        format!(
            r#"{{"storage": {{"rootDirectory": "/d", "gc": false}}, "cluster": {{"nodes": ["a:1"], {keys}}}}}"#
        )
    };
    only_problem(
        &cluster(r#""hashKey": "0123456789abcdef", "claimKey": "fifteen letters""#),
        "cluster.claimKey",
        "at least 16 characters",
    );
    let both =
        r#""hashKey": "0123456789abcdef", "claimKey": "sixteen letters!!", "claimKeyFile": "/f""#;
    only_problem(&cluster(both), "cluster.claimKeyFile", "cannot be used with `claimKey`");
    let elsewhere = r#""hashKey": "0123456789abcdef", "oldClaimKey": "sixteen letters!!", "claimKeyFile": "/f""#;
    only_problem(
        &cluster(elsewhere),
        "cluster.oldClaimKey",
        "a second line that begins with `old:`",
    );

    let warned = |keys: &str| {
        good(&cluster(keys))
            .warnings
            .iter()
            .map(|warning| warning.path.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(warned(r#""hashKey": "loremipsumdolors""#), ["cluster.hashKey"], "anybody knows it");
    assert_eq!(warned(r#""hashKey": "sixteen-letters!""#), ["cluster.hashKey"]);
    let replaced =
        r#""hashKey": "sixteen-letters!", "claimKey": "replace this by a secret of your own""#;
    assert_eq!(warned(replaced), ["cluster.claimKey"]);
    for own in [
        r#""hashKey": "0123456789abcdef""#,
        r#""hashKey": "loremipsumdolors", "claimKey": "a secret of one's own""#,
        r#""hashKey": "loremipsumdolors", "claimKeyFile": "/f""#,
    ] {
        assert_eq!(warned(own), Vec::<String>::new(), "{own}");
    }
    assert!(
        !format!("{:?}", good(&cluster(replaced))).contains("replace this by"),
        "it is not shown"
    );
}

#[test]
fn the_secret_of_claims_may_be_in_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("claim.key");
    let of = |keys: &str| {
        let text = format!(
            r#"{{"storage": {{"rootDirectory": "/d"}}, "cluster": {{"nodes": ["a:1"], "hashKey": "0123456789abcdef"{keys}}}}}"#
        );
        good(&text).config.cluster.unwrap()
    };
    let in_file = of(&format!(r#", "claimKeyFile": {file:?}"#));
    let secrets = |cluster: &ClusterConfig| {
        cluster
            .claim_secrets()
            .unwrap()
            .iter()
            .map(|secret| secret.reveal().to_owned())
            .collect::<Vec<_>>()
    };
    assert!(
        in_file.claim_secrets().unwrap_err().to_string().contains("claim.key"),
        "it is not there"
    );
    for wrong in [" short \n", "", "a secret of one's own\nold: short"] {
        std::fs::write(&file, wrong).unwrap();
        assert!(
            in_file.claim_secrets().unwrap_err().to_string().contains("at least 16 characters")
        );
    }
    std::fs::write(&file, "a secret of one's own\n").unwrap();
    assert_eq!(secrets(&in_file), ["a secret of one's own"]);
    std::fs::write(&file, "a secret of one's own\nold: the one before that\n").unwrap();
    assert_eq!(secrets(&in_file), ["a secret of one's own", "the one before that"]);
    let inline = r#", "claimKey": "another secret of ours", "oldClaimKey": "0123456789abcdef""#;
    assert_eq!(secrets(&of(inline)), ["another secret of ours", "0123456789abcdef"]);
    assert_eq!(secrets(&of("")), ["0123456789abcdef"]);
}
