//! Exchanges the settings that protect or delete with the other processes of a store in a database,
//! through their heartbeats. So a node with an old file cannot undo what the others protect.
//!
//! Only processes that serve clients have a say, and only while they are alive. A command respects
//! their rules and publishes none, and a process of an older release does neither.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::Value;
use zot_config::{
    Config,
    shared_sections::{SharedSection, StoreRetention, read_immutable_tags},
};
use zot_contract::TagProtection;
use zot_macros::boxed;
use zot_ports::writers::ProcessAddress;
use zot_process::section_digest;
use zot_projects::ImmutableTagMatcher;
use zot_storage::{Error, Result};
use zot_store_guard::{PeerProcess, PublishedSettings, WriterGuard};

/// The largest section that is published in full, in bytes of JSON. A row in DynamoDB has 400 KB at
/// most.
const RULES_BYTES_MAX: usize = 128 << 10;

/// When a client may try again while the rules of another process are unknown.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The rules of this process and of the others that use a store.
#[derive(Debug)]
pub(crate) struct SharedRules {
    guard: Arc<WriterGuard>,
    /// The place of the store.
    place: String,
    /// Whether the others get the rules of this process.
    is_published: bool,
    own: Mutex<PublishedSettings>,
    tag_rules: Mutex<PeerTagRules>,
}

/// The different immutable tag rules of some peers.
#[derive(Debug, Default)]
struct PeerTagRules {
    peers: Arc<[PeerProcess]>,
    matchers: Arc<[ImmutableTagMatcher]>,
}

/// The retention settings of another process.
#[derive(Debug)]
pub(crate) struct PeerRetention {
    pub(crate) address: ProcessAddress,
    /// Nothing if they differ from those of this process, and cannot be read.
    pub(crate) settings: Option<StoreRetention>,
}

impl SharedRules {
    /// Begins with all sections of a configuration, for the store at `place`.
    #[boxed]
    pub(crate) async fn start(
        guard: Arc<WriterGuard>,
        place: String,
        is_published: bool,
        config: &Config,
    ) -> Arc<Self> {
        let rules =
            Self { guard, place, is_published, own: Mutex::default(), tag_rules: Mutex::default() };
        rules.apply(&SharedSection::ALL, config).await;
        Arc::new(rules)
    }

    /// Notes that this process has applied some sections of a configuration, and tells the others.
    #[boxed]
    pub(crate) async fn apply(&self, sections: &[SharedSection], config: &Config) {
        let settings = self.replace(sections, config);
        if self.is_published {
            self.guard.publish(&settings).await;
        }
    }

    /// Returns the retention settings that other processes have at this moment, each of them once.
    #[boxed]
    pub(crate) async fn retention_of_peers(&self) -> Result<Vec<PeerRetention>> {
        self.guard.refresh_peers().await?;
        let key = SharedSection::Retention.key();
        let peers = self.guard.peers();
        let own = self.own.lock();
        let mut found = Vec::new();
        for (address, rules) in distinct_rules(&peers, key) {
            let settings = StoreRetention::from_json(rules);
            if settings.is_some() || own.rules.get(key) != Some(rules) {
                found.push(PeerRetention { address: address.clone(), settings });
            }
        }
        Ok(found)
    }

    /// Reads the immutable tag rules of other processes again, unless they were the same as those of
    /// this one a moment ago. So a rule ends as soon as the last process has dropped it.
    ///
    /// Fails while a process has other rules that cannot be read.
    #[boxed]
    pub(crate) async fn refresh_tag_rules(&self) -> Result<()> {
        if self.guard.are_peers_recent() && self.find_other_tag_rules(|_| true).is_none() {
            return Ok(());
        }
        self.guard.refresh_peers().await?;
        let Some(other) = self.find_other_tag_rules(|rules| !rules.is_array()) else {
            return Ok(());
        };
        let reason = format!(
            "{other} has another `storage.immutableTags`, which this process cannot read: give all nodes the same file"
        );
        Err(Error::unavailable("the list of immutable tag rules", RETRY_AFTER, reason))
    }

    /// Adds what other processes forbid for a tag to the protection that it has `here`.
    pub(crate) fn protect(
        &self,
        repository: &str,
        tag: &str,
        here: TagProtection,
    ) -> TagProtection {
        self.tag_matchers().iter().fold(here, |sum, rules| rules.protect(repository, tag, sum))
    }

    /// Returns a process with other immutable tag rules than this one, for which `matches` holds.
    fn find_other_tag_rules(&self, matches: fn(&Value) -> bool) -> Option<ProcessAddress> {
        let key = SharedSection::ImmutableTags.key();
        let peers = self.guard.peers();
        let own = self.own.lock();
        let found = peers.iter().find(|peer| {
            let theirs = peer.settings.rules.get(key);
            theirs != own.rules.get(key) && theirs.is_some_and(matches)
        });
        found.map(|peer| peer.address.clone())
    }

    fn tag_matchers(&self) -> Arc<[ImmutableTagMatcher]> {
        let peers = self.guard.peers();
        let mut known = self.tag_rules.lock();
        if !Arc::ptr_eq(&known.peers, &peers) {
            known.matchers = distinct_rules(&peers, SharedSection::ImmutableTags.key())
                .into_iter()
                .map(|(_, rules)| ImmutableTagMatcher::new(&read_immutable_tags(rules)))
                .collect();
            known.peers = peers;
        }
        Arc::clone(&known.matchers)
    }

    /// Replaces some sections of this process, and returns all.
    fn replace(&self, sections: &[SharedSection], config: &Config) -> PublishedSettings {
        let mut own = self.own.lock();
        for section in sections {
            let key = section.key();
            let digest = section_digest(*section, config);
            if own.digests.insert(key.to_owned(), digest.clone()).as_ref() == Some(&digest) {
                continue;
            }
            let Some(mut rules) = self.in_full(*section, config) else { continue };
            if rules.to_string().len() > RULES_BYTES_MAX {
                tracing::warn!(
                    store = self.place,
                    "`{key}` has more than {RULES_BYTES_MAX} bytes, so other nodes get only its digest and cannot apply it: shorten it"
                );
                rules = Value::String(digest);
            }
            own.rules.insert(key.to_owned(), rules);
        }
        own.clone()
    }

    /// Returns what other processes need of a section to respect it in this store.
    fn in_full(&self, section: SharedSection, config: &Config) -> Option<Value> {
        match section {
            SharedSection::Retention => {
                let (_, store) =
                    config.storage.stores().find(|(_, it)| it.location() == self.place)?;
                StoreRetention::of(config, store).as_ref().map(StoreRetention::to_json)
            }
            SharedSection::ImmutableTags => Some(section.content(config)),
            SharedSection::Quotas | SharedSection::AccessControl | SharedSection::Routes => None,
        }
    }
}

/// Returns each version of a section among `peers`, with one process that has it.
fn distinct_rules<'p>(peers: &'p [PeerProcess], key: &str) -> Vec<(&'p ProcessAddress, &'p Value)> {
    let mut distinct: Vec<(&ProcessAddress, &Value)> = Vec::new();
    for peer in peers {
        if let Some(rules) = peer.settings.rules.get(key)
            && distinct.iter().all(|(_, known)| *known != rules)
        {
            distinct.push((&peer.address, rules));
        }
    }
    distinct
}
