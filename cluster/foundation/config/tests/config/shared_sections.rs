//! The sections that processes compare.

use serde_json::{Value, json};
use zot_config::{
    Config,
    shared_sections::{SharedSection, StoreRetention, read_immutable_tags},
};

use super::good;

fn config(mut storage: Value) -> Config {
    storage["rootDirectory"] = "/d".into();
    good(&json!({ "storage": storage }).to_string()).config
}

fn differing(one: &Config, other: &Config) -> Vec<SharedSection> {
    let all = SharedSection::ALL.into_iter();
    all.filter(|section| section.content(one) != section.content(other)).collect()
}

#[test]
fn a_change_shows_in_its_own_section_only() {
    let plain = config(json!({}));
    for (storage, section) in [
        (json!({"retention": {"dryRun": true}}), SharedSection::Retention),
        (json!({"gcDelay": "2h"}), SharedSection::Retention),
        (json!({"immutableTags": [{"tags": ["v*"]}]}), SharedSection::ImmutableTags),
        (json!({"maxRepoBytes": "1GB"}), SharedSection::Quotas),
        (json!({"subPaths": {"/a": {"rootDirectory": "/a"}}}), SharedSection::Routes),
    ] {
        assert_eq!(differing(&plain, &config(storage)), [section]);
    }
    assert!(differing(&plain, &config(json!({"gcDelay": "60m"}))).is_empty());
}

#[test]
fn credentials_and_addresses_of_a_route_are_not_compared() {
    let routed = |secret: &str, endpoint: &str| {
        let driver = json!({
            "name": "s3", "bucket": "b", "region": "r", "regionendpoint": endpoint,
            "accesskey": "key", "secretkey": secret,
        });
        config(json!({"subPaths": {"/a": {"rootDirectory": "/a", "storageDriver": driver}}}))
    };
    let one = routed("canary", "https://one.example");
    assert!(differing(&one, &routed("other", "https://two.example")).is_empty());
    assert!(!SharedSection::Routes.content(&one).to_string().contains("canary"));
    let driver = one.storage.sub_paths["/a"].storage_driver.as_ref().unwrap();
    assert_eq!(driver.address().as_deref(), Some("one.example:443"));
}

#[test]
fn rules_are_read_back_and_unknown_keys_never_weaken_them() {
    let policy = json!({"repositories": ["ci/**"], "keepTags": [{"pushedWithin": "36h"}]});
    let config = config(json!({
        "retention": {"delay": "90m", "policies": [policy]},
        "immutableTags": [{"tags": ["v*"], "preventDelete": false}],
    }));
    let retention = StoreRetention::of(&config, &config.storage.default).unwrap();
    let mut written = retention.to_json();
    assert_eq!(StoreRetention::from_json(&written), Some(retention));
    written["retention"]["policies"][0]["keepSigned"] = true.into();
    assert_eq!(StoreRetention::from_json(&written), None);

    let mut written = SharedSection::ImmutableTags.content(&config);
    written[0]["expiresAfter"] = "1h".into();
    assert_eq!(read_immutable_tags(&written), config.storage.all.immutable_tags);
}
