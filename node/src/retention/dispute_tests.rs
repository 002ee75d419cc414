//! Processes on one database whose files differ, with a paused clock.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::time::sleep;
use zot_config::{Config, shared_sections::SharedSection};
use zot_contract::TagProtection;
use zot_maintenance::RetentionRules as _;
use zot_oci::RepositoryName;
use zot_ports::metadata::MemoryMetadata;
use zot_projects::ProjectDirectory;
use zot_store_guard::{HeartbeatStores, MemoryHeartbeats, PublishedSettings, WriterGuard};

use super::GarbageSettings;
use crate::shared_rules::SharedRules;

const PLACE: &str = "/d";
const REPOSITORIES: [&str; 3] = ["ci/app", "tmp/app", "other"];

/// Longer than a process takes to count as stopped.
const SILENCE: Duration = Duration::from_secs(30);

struct Process {
    guard: Arc<WriterGuard>,
    shared: Arc<SharedRules>,
    garbage: Option<Arc<GarbageSettings>>,
}

fn stores() -> HeartbeatStores {
    HeartbeatStores {
        bucket: Arc::new(MemoryHeartbeats::default()),
        metadata: Some(Arc::new(MemoryMetadata::default())),
    }
}

/// A file that keeps `count` tags below `ci/`, and has some `changes`.
fn config(count: u32, changes: &[(&str, Value)]) -> Config {
    let policies = json!([
        {"repositories": ["ci/**"], "keepTags": [{"mostRecentlyPushedCount": count}]},
        {"repositories": ["tmp/**"], "keepTags": [{"pushedWithin": "24h"}]},
    ]);
    let mut storage = json!({"rootDirectory": PLACE, "retention": {"policies": policies}});
    for (key, value) in changes {
        storage[*key] = value.clone();
    }
    Config::parse("c.json".as_ref(), &json!({ "storage": storage }).to_string()).unwrap().config
}

async fn start(stores: &HeartbeatStores, config: &Config, is_server: bool) -> Process {
    let guard = Arc::new(WriterGuard::start(PLACE.to_owned(), stores.clone(), None).await.unwrap());
    let shared = SharedRules::start(Arc::clone(&guard), PLACE.to_owned(), is_server, config).await;
    let garbage = GarbageSettings::of(&config.storage.default, Some(Arc::clone(&shared))).unwrap();
    Process { guard, shared, garbage }
}

impl Process {
    /// Returns the repositories from which it would remove nothing.
    async fn spared(&self) -> Vec<&'static str> {
        let projects = ProjectDirectory::off();
        let rules = self.garbage.as_ref().unwrap().rules(&projects).await.unwrap();
        let is_spared = |name: &&str| {
            let name: RepositoryName = name.parse().unwrap();
            !rules.limits_tags(&name) && !rules.untagged(&name).are_removed
        };
        REPOSITORIES.into_iter().filter(is_spared).collect()
    }

    async fn protects(&self, tag: &str) -> bool {
        self.shared.refresh_tag_rules().await.unwrap();
        self.shared.protect("app", tag, TagProtection::default()).prevents_move
    }
}

#[tokio::test(start_paused = true)]
async fn a_disputed_policy_pauses_its_repositories_until_the_files_agree() {
    let stores = stores();
    let old = start(&stores, &config(2, &[]), true).await;
    let new = start(&stores, &config(100, &[]), true).await;
    let command = start(&stores, &config(1, &[]), false).await;
    for process in [&old, &new, &command] {
        assert_eq!(process.spared().await, ["ci/app"]);
    }
    assert_eq!(Vec::from_iter(old.guard.differences().into_keys()), ["storage.retention"]);
    let projects = ProjectDirectory::off();
    let previewed = old.garbage.as_ref().unwrap().undisputed_rules(&projects).await.unwrap();
    assert!(previewed.limits_tags(&"ci/app".parse().unwrap()));

    let corrected = config(100, &[]);
    old.garbage.as_ref().unwrap().replace_policies(&corrected.storage.default).unwrap();
    old.shared.apply(&[SharedSection::Retention], &corrected).await;
    for process in [&old, &new] {
        assert!(process.spared().await.is_empty(), "a command has no say");
        assert!(process.guard.differences().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_delay_or_a_dry_run_pauses_all_repositories_and_other_sections_pause_none() {
    for (change, spared) in [
        (("gcDelay", json!("72h")), &REPOSITORIES[..]),
        (("retention", json!({"dryRun": true})), &REPOSITORIES[..]),
        (("gc", json!(false)), &[][..]),
        (("maxRepoBytes", json!("1GB")), &[][..]),
    ] {
        let stores = stores();
        let own = start(&stores, &config(2, &[]), true).await;
        let other = start(&stores, &config(2, &[change]), true).await;
        assert_eq!(own.spared().await, spared);
        assert_eq!(own.guard.differences().len(), 1);
        drop(other);
        sleep(SILENCE).await;
        assert!(own.spared().await.is_empty(), "a process that was killed has no say");
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_release_disputes_nothing_and_unknown_settings_dispute_everything() {
    let stores = stores();
    let own = start(&stores, &config(2, &[]), true).await;
    let other = WriterGuard::start(PLACE.to_owned(), stores.clone(), None).await.unwrap();
    assert!(own.spared().await.is_empty());
    let mut settings = PublishedSettings::default();
    settings.rules.insert(SharedSection::Retention.key().to_owned(), json!({"keepSigned": true}));
    settings.rules.insert(SharedSection::ImmutableTags.key().to_owned(), json!("a digest"));
    other.publish(&settings).await;
    assert_eq!(own.spared().await, REPOSITORIES);
    assert!(own.shared.refresh_tag_rules().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_tag_is_immutable_while_any_live_process_says_so() {
    let stores = stores();
    let without = config(2, &[]);
    let with = config(2, &[("immutableTags", json!([{"tags": ["v*"]}]))]);
    let old = start(&stores, &without, true).await;
    sleep(SILENCE).await;
    let new = start(&stores, &with, true).await;
    // Less than the pause between two heartbeats.
    sleep(Duration::from_secs(1)).await;
    let command = start(&stores, &without, false).await;
    for process in [&old, &command] {
        assert!(process.protects("v1").await && !process.protects("latest").await);
    }
    new.shared.apply(&[SharedSection::ImmutableTags], &without).await;
    assert!(!old.protects("v1").await, "it ends with the last process's reload");
}
