//! Distribution's `config.yml` and variables.

use std::path::Path;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};
use zot_config::distribution::{DistributionVariables, TranslatedConfig, translate_text};
use zot_config::{Config, ConfigError};

const DEFAULT: &str = include_str!("../../../../../deploy/distribution/default2.yml");
const DEFAULT_3: &str = include_str!("../../../../../deploy/distribution/default3.yml");

/// Reads `NAME=value` pairs whose names lack `REGISTRY_`.
fn variables(pairs: &[&str]) -> DistributionVariables {
    let pairs = pairs.iter().map(|pair| pair.split_once('=').unwrap());
    DistributionVariables::new(
        pairs.map(|(name, value)| (format!("REGISTRY_{name}"), value.into())),
    )
}

fn translate(text: &str, pairs: &[&str]) -> Result<TranslatedConfig, ConfigError> {
    translate_text(Path::new("config.yml"), text, &variables(pairs)).map(Option::unwrap)
}

fn file(pairs: &[&str]) -> Value {
    translate(DEFAULT, pairs).unwrap_or_else(|error| panic!("{error}")).printable
}

fn warnings(text: &str, pairs: &[&str]) -> Vec<String> {
    let warnings = translate(text, pairs).unwrap().loaded.warnings;
    warnings.iter().map(|warning| warning.path.to_string()).collect()
}

#[test]
fn the_default_file_keeps_untagged_images_and_deletes_nothing() {
    let expected = json!({
        "storage": {"rootDirectory": "/var/lib/registry", "handoverTimeout": "2m", "retention": {"policies": [{"repositories": ["**"], "deleteUntagged": false}]}},
        "http": {"address": "0.0.0.0", "port": 5000, "allowDelete": false, "compat": ["docker2s2", "distribution"], "headers": {"X-Content-Type-Options": ["nosniff"]}},
        "log": {"level": "info", "format": "text"},
    });
    let translated = translate(DEFAULT, &[]).unwrap();
    assert_eq!(translated.printable, expected);
    let printed = Config::parse(Path::new("c.json"), &expected.to_string()).unwrap();
    assert_eq!(printed.config, translated.loaded.config);
}

#[test]
fn the_default_file_of_release_3_deletes_and_has_a_metrics_port_unless_the_registry_takes_it() {
    let TranslatedConfig { loaded, printable } = translate(DEFAULT_3, &[]).unwrap();
    assert!(loaded.config.http.allow_delete);
    assert_eq!(warnings(DEFAULT_3, &[]), ["http.auth"]);
    assert_eq!(printable["extensions"]["metrics"]["prometheus"]["listen"], "0.0.0.0:5001");
    let moved = ["HTTP_ADDR=0.0.0.0:5001"];
    assert_eq!(translate(DEFAULT_3, &moved).unwrap().loaded.config.extensions.metrics, None);
    assert_eq!(warnings(DEFAULT_3, &moved), ["http.debug.addr", "http.auth"]);
}

#[test]
fn the_variables_of_kubernetes_and_of_clients_change_nothing() {
    let foreign = [
        "PORT=tcp://10.0.0.1:5000",
        "PORT_5000_TCP_ADDR=10.0.0.1",
        "AUTH_SERVICE_HOST=10.0.0.2",
        "AUTH_TOKEN_SERVICE_PORT_HTTP=80",
        "PROXY_PORT=tcp://10.0.0.3:80",
        "STORAGE_PORT_9000_TCP=tcp://10.0.0.4:9000",
        "AUTH_FILE=/run/auth.json",
    ];
    assert_eq!(translate(DEFAULT, &foreign).unwrap(), translate(DEFAULT, &[]).unwrap());
}

#[test]
fn the_default_file_of_our_image_gives_way_to_variables_and_no_other_file_does() {
    let dockerfile = include_str!("../../../../../deploy/Dockerfile");
    let of_image = dockerfile.split('\'').find(|quoted| quoted.starts_with('{')).unwrap();
    let load = |text: &str, pairs: &[&str]| {
        Config::parse_with(Path::new("config.json"), text, &variables(pairs)).unwrap()
    };
    let auth = ["AUTH=htpasswd", "AUTH_HTPASSWD_PATH=/auth/htpasswd"];
    assert_eq!(load(of_image, &auth), translate(DEFAULT, &auth).unwrap().loaded);
    assert_eq!(load(of_image, &["PORT=tcp://h:1", "URL=h"]), load(of_image, &[]));
    let own = of_image.replace("5000", "5001");
    let loaded = load(&own, &auth);
    assert_eq!(loaded.config, load(&own, &[]).config);
    let named = loaded.warnings.last().unwrap().path.as_str();
    assert_eq!(named, "REGISTRY_AUTH, REGISTRY_AUTH_HTPASSWD_PATH");
}

#[test]
fn a_variable_replaces_the_driver_and_its_secrets_stay_secret() {
    let s3 = [
        "STORAGE=s3",
        "STORAGE_S3_BUCKET=2024",
        "STORAGE_S3_ROOTDIRECTORY=/images",
        "STORAGE_S3_ACCESSKEY=007",
        "STORAGE_S3_SECRETKEY=1e5",
        "STORAGE_S3_ENCRYPT=yes",
        "STORAGE_S3_STORAGECLASS=NONE",
        "STORAGE_REDIRECT_DISABLE=true",
        "PROXY_REMOTEURL=https://registry-1.docker.io",
        "PROXY_USERNAME=",
        "PROXY_PASSWORD=",
    ];
    let TranslatedConfig { loaded, printable } = translate(DEFAULT, &s3).unwrap();
    let driver = json!({"name": "s3", "bucket": "2024", "rootdirectory": "/images", "accesskey": "******", "secretkey": "******", "encrypt": true});
    assert_eq!(printable["storage"]["storageDriver"], driver);
    let store = &loaded.config.storage.default;
    assert!(!store.redirect_blob_url && store.root_directory == Path::new("/var/lib/registry"));
    let Some(zot_config::storage::StorageDriver::S3(bucket)) = &store.storage_driver else {
        panic!("{store:?}")
    };
    let keys = [&bucket.access_key, &bucket.secret_key].map(|key| key.as_ref().unwrap().reveal());
    assert_eq!(keys, ["007", "1e5"]);
}

#[test]
fn the_section_zot_adds_a_database_and_policies_before_the_translated_one() {
    let own = "ZOT={storage: {cacheDriver: {name: dynamodb, cacheTablename: t}, retention: {policies: [{repositories: [ci]}]}}}";
    let azure = ["STORAGE=azure", "STORAGE_AZURE_ACCOUNTNAME=a", "STORAGE_AZURE_CONTAINER=c", own];
    let store = translate(DEFAULT, &azure).unwrap().loaded.config.storage.default;
    assert!(store.database().is_some() && store.redirect_blob_url);
    let deletes: Vec<bool> = store.retention.policies.iter().map(|it| it.delete_untagged).collect();
    assert_eq!(deletes, [true, false]);
}

#[test]
fn a_cache_expires_images_only_if_distribution_would_or_a_ttl_is_set() {
    let lifetime = |more: &[&str]| {
        let file = file(&[&["PROXY_REMOTEURL=https://h.example"], more].concat());
        assert_eq!(file["http"]["readOnly"], true);
        file["storage"]["retention"]["policies"][0]["keepTags"][0]["pulledWithin"].clone()
    };
    let deletes = "STORAGE_DELETE_ENABLED=true";
    assert_eq!(lifetime(&[deletes]), "168h");
    assert_eq!(lifetime(&["PROXY_TTL=48h"]), "48h");
    assert_eq!([lifetime(&[]), lifetime(&[deletes, "PROXY_TTL=0"])], [Value::Null, Value::Null]);
}

#[test]
fn odd_values_mean_what_they_mean_in_distribution() {
    for (value, deletes) in
        [("true", true), ("True", true), ("on", true), ("\"true\"", false), ("maybe", false)]
    {
        let http = &file(&[&format!("STORAGE_DELETE_ENABLED={value}")])["http"];
        assert_eq!(http["allowDelete"], deletes, "{value}");
    }
    assert_eq!(file(&["HTTP_DRAINTIMEOUT=60"])["http"]["limits"]["drainTimeout"], 60);
}

#[test]
fn what_cannot_be_honoured_is_refused_by_name() {
    let tls = ["HTTP_TLS_CERTIFICATE=/c", "HTTP_TLS_KEY=/k"];
    for (variable, setting) in [
        ("AUTH=silly", "auth.silly"),
        ("AUTH=htpasswd", "auth.htpasswd.path"),
        ("AUTH_HTPASWD_PATH=/auth", "auth.htpaswd"),
        ("AUTH={none: {}, htpasswd: {path: /a}}", "auth"),
        ("AUTH=[htpasswd]", "auth"),
        ("AUTH_TOKEN={realm: r, service: s, rootcertbundle: /b}", "auth.token.issuer"),
        ("STORAGE_S3_BUCKET=b", "storage"),
        ("STORAGE={gcs: {bucket: b, credentials: {private_key: k}}}", "storage.gcs.credentials"),
        ("STORAGE_MAINTENANCE_READONLY=true", "storage.maintenance.readonly"),
        ("HTTP_ADDR=5000", "http.addr"),
        ("HTTP_NET=unix", "http.net"),
        ("HTTP_PREFIX=/registry/", "http.prefix"),
        ("HTTP_HEADERS_Content-Length=[1]", "http.headers[\"content-length\"]"),
        ("HTTP_TLS_CLIENTCAS=[/a, /b]", "http.tls.clientcas"),
        ("HTTP_TLS_MINIMUMTLS=ssl3", "http.tls.minimumtls"),
        ("MIDDLEWARE_STORAGE_0_NAME=custom", "middleware.storage.0"),
        ("MIDDLEWARE_REPOSITORY_0_NAME=custom", "middleware.repository.0"),
        ("POLICY_REPOSITORY_CLASSES=[image]", "policy"),
        ("VALIDATION_MANIFESTS_URLS_DENY=['(']", "http.layerUrls.deny[0]"),
        ("VALIDATION_MANIFESTS_INDEXES_PLATFORMS=all", "validation.manifests.indexes.platforms"),
        ("DATABASE_ENABLED=true", "database.enabled"),
        ("NOTIFICATIONS_ENDPOINTS_1_URL=http://h", "REGISTRY_NOTIFICATIONS_ENDPOINTS_1_URL"),
    ] {
        let error = translate(DEFAULT, &[tls[0], tls[1], variable]).unwrap_err();
        assert_eq!(error.problems()[0].path.as_str(), setting, "{error}");
        let name = variable.split('=').next().unwrap();
        assert!(error.to_string().contains(&format!("REGISTRY_{name}")), "{error}");
    }
}

#[test]
fn what_distribution_starts_with_causes_a_warning_and_loses_no_protection() {
    let base = [
        "HTTP_ADDR=localhost:1",
        "HTTP_TLS={certificate: /c, key: /k, clientcas: [/ca]}",
        "HTTP_DEBUG_ADDR=localhost:2",
        "PROXY_REMOTEURL=https://h.example",
        "PROXY_TTL=1h",
    ];
    let (tls_1_3, none) = (Some(("/http/tls/minVersion", json!("tls1.3"))), None);
    for (variable, setting, effect) in [
        ("COMPATIBILITY_SCHEMA1_ENABLED=true", "compatibility.schema1.enabled", none.clone()),
        ("PROXY_USERNAME=u", "proxy.password", none.clone()),
        ("PROXY_PASSWORD=p", "proxy.username", none.clone()),
        ("HTTP_TLS_MINIMUMTLS=tls1.0", "http.tls.minimumtls", none.clone()),
        ("HTTP_TLS_CLIENTAUTH=require-any-client-cert", "http.tls.clientauth", none.clone()),
        ("HEALTH_TCPCHECKERS_0_ADDR=redis:6379", "health.tcp", none.clone()),
        ("REPORTING_BUGSNAG_APIKEY=k", "reporting", none.clone()),
        ("LOG_HOOKS_0_TYPE=mail", "log.hooks.0", none),
        (
            "HTTP_TLS_CIPHERSUITES=[TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]",
            "http.tls.ciphersuites",
            tls_1_3,
        ),
        ("HTTP_DEBUG_TLS_KEY=/k", "http.debug.tls", Some(("/extensions/metrics", Value::Null))),
        ("STORAGE=inmemory", "storage.inmemory", Some(("/storage/temporary", json!(true)))),
        (
            "MIDDLEWARE_STORAGE_0_NAME=cloudfront",
            "middleware.storage.0",
            Some(("/storage/redirectBlobURL", json!(false))),
        ),
    ] {
        let pairs = [&base[..], &[variable]].concat();
        assert_eq!(warnings(DEFAULT, &pairs), [setting]);
        let translated = file(&pairs);
        match effect {
            Some((key, value)) => {
                assert_eq!(*translated.pointer(key).unwrap_or(&Value::Null), value, "{variable}");
            }
            None => assert_eq!(translated, file(&base), "{variable}"),
        }
    }
}

#[test]
fn a_duplicate_key_means_what_it_means_in_distribution_and_only_in_its_files() {
    let text = "version: 0.1
storage: {filesystem: {rootdirectory: /old}, delete: {enabled: true}}
http: {addr: 'localhost:1', host: 'https://a.example', headers: {A: [1], B: [1]}}
auth: {token: {realm: r}}
storage: {filesystem: {rootdirectory: /older, rootdirectory: /new}}
http: {addr: 'localhost:2', headers: {B: [2]}}
auth: {htpasswd: {path: /users}}
";
    let once = "version: 0.1
storage: {filesystem: {rootdirectory: /new}}
http: {addr: 'localhost:2', host: 'https://a.example', headers: {A: [1], B: [2]}}
auth: {htpasswd: {path: /users}}
";
    assert_eq!(translate(text, &[]).unwrap().printable, translate(once, &[]).unwrap().printable);
    let duplicates = ["storage.filesystem.rootdirectory", "storage", "http", "auth"];
    assert_eq!(warnings(text, &[]), duplicates);
    let in_own_section = format!("{once}zot: {{log: {{}}, log: {{}}}}\n");
    for ours in ["storage: {rootDirectory: /a, rootDirectory: /b}", &in_own_section] {
        let error = Config::parse(Path::new("config.yml"), ours).unwrap_err();
        assert!(error.to_string().contains("duplicate"), "{error}");
    }
}

#[test]
fn a_cache_trusts_the_named_token_hosts_and_only_its_expiry_is_never_held() {
    let file = file(&[
        "PROXY={remoteurl: 'https://h.example', ttl: 1h}",
        "PROXY_TRUSTEDTOKENHOSTS=tokens.example",
        "ZOT={storage: {retention: {policies: [{repositories: [ci]}]}}}",
    ]);
    let upstream = &file["extensions"]["sync"]["registries"][0];
    assert_eq!(upstream["trustedTokenHosts"], json!(["tokens.example"]));
    let retention = &file["storage"]["retention"];
    let holds = [retention, &retention["policies"][0], &retention["policies"][1]];
    assert_eq!(holds.map(|section| section["holdFor"].as_str()), [None, None, Some("0s")]);
}

#[test]
fn allowing_sparse_indexes_changes_nothing() {
    assert_eq!(file(&["VALIDATION_MANIFESTS_INDEXES_PLATFORMS=none"]), file(&[]));
}

#[test]
fn what_distribution_ignores_is_ignored_with_a_warning() {
    let text = "version: 0.1\nstorage: {filesystem: {rootDirectory: /d}}\nhttp: {addr: 'localhost:1'}\n\
                middleware: {storage: [{name: cloudfront, disabled: true}]}\nredis: {addr: 'h:1'}";
    assert_eq!(
        warnings(text, &["TITLE=t"]),
        ["REGISTRY_TITLE", "storage.filesystem.rootDirectory"]
    );
    let root = |pairs: &[&str]| {
        translate(text, pairs).unwrap().printable["storage"]["rootDirectory"].take()
    };
    assert_eq!(root(&[]), "/var/lib/registry");
    assert_eq!(root(&["STORAGE_FILESYSTEM_ROOTDIRECTORY=/e"]), "/e");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_other_variable_opens_a_registry_with_passwords(
        pairs in prop::collection::vec(
            "(HTTP|STORAGE|PROXY|LOG|NOTIFICATIONS|MIDDLEWARE|AUTH_HTPASSWD|AUTH_TOKEN)(_(TLS|HEADERS|ADDR|S3|ENDPOINTS|URL|PATH|TTL|0|1||a\\.b|~/)){0,3}\
             =(|true|-1|~|\\[\\]|\\{\\}|\\[\\[a\\]\\]|\\{a: \\[1\\]\\}|\\PC{0,6})",
            0..5,
        ),
    ) {
        let text = format!("{DEFAULT}auth: {{htpasswd: {{path: /auth}}}}\n");
        let pairs: Vec<&str> = pairs.iter().map(String::as_str).collect();
        if let Ok(translated) = translate(&text, &pairs) {
            prop_assert!(translated.loaded.config.http.auth.htpasswd.is_some());
        }
    }
}
