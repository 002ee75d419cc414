//! What the other live processes of a store have published, and where it differs from this one.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::RwLock;
use tokio::{sync::watch, time::Instant};
use zot_ports::writers::ProcessAddress;

use super::{
    FAST_PERIOD,
    heartbeat::{Heartbeat, PublishedSettings, StoreRoutes},
    observer::WriterObserver,
    routes::{RouteDispute, RouteDisputes, find_disputes},
};
use crate::metrics;

/// Another live process that publishes its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerProcess {
    /// The process.
    pub address: ProcessAddress,
    /// Its settings.
    pub settings: PublishedSettings,
}

/// For each section of the configuration that differs, the processes that have another one.
pub type SettingDifferences = BTreeMap<String, Vec<ProcessAddress>>;

/// The last reading of the other processes' rows. The heartbeat loop makes one in each period, and
/// callers that cannot wait for it make their own.
#[derive(Debug)]
pub(super) struct PeerDirectory {
    store: String,
    routes: Option<StoreRoutes>,
    /// The settings of this process, which the heartbeat loop follows.
    pub(super) settings: watch::Sender<Option<PublishedSettings>>,
    state: RwLock<PeerState>,
}

#[derive(Debug, Default)]
struct PeerState {
    /// When the reading began.
    read_at: Option<Instant>,
    /// The last heartbeat of each process that counts as stopped.
    silent: BTreeMap<String, u64>,
    has_joined: bool,
    peers: Arc<[PeerProcess]>,
    disputes: RouteDisputes,
    differences: SettingDifferences,
}

impl PeerDirectory {
    pub(super) fn new(store: String, routes: Option<StoreRoutes>) -> Self {
        Self { store, routes, settings: watch::Sender::new(None), state: RwLock::default() }
    }

    /// Takes the result of an observation that began at `read_at`.
    pub(super) fn note_observation(&self, read_at: Instant, observer: &WriterObserver) {
        let mut state = self.state.write();
        state.silent = observer.silent_rows().map(|it| (it.process.clone(), it.sequence)).collect();
        self.note(&mut state, read_at, &Vec::from_iter(observer.live_rows()));
        state.has_joined = observer.has_joined;
    }

    /// Takes the rows of the other processes from a reading that began at `read_at`.
    pub(super) fn note_rows(&self, read_at: Instant, rows: &BTreeMap<String, Heartbeat>) {
        let mut state = self.state.write();
        let may_be_alive =
            |row: &&Heartbeat| state.silent.get(&row.process).is_none_or(|it| row.sequence > *it);
        let live: Vec<&Heartbeat> = rows.values().filter(may_be_alive).collect();
        self.note(&mut state, read_at, &live);
    }

    /// Replaces the settings of this process. Returns whether they have changed.
    pub(super) fn replace_settings(&self, settings: &PublishedSettings) -> bool {
        if self.settings.borrow().as_ref() == Some(settings) {
            return false;
        }
        self.settings.send_replace(Some(settings.clone()));
        self.compare(&mut self.state.write());
        true
    }

    pub(super) fn peers(&self) -> Arc<[PeerProcess]> {
        Arc::clone(&self.state.read().peers)
    }

    pub(super) fn is_recent(&self) -> bool {
        self.state.read().read_at.is_some_and(|at| at.elapsed() < FAST_PERIOD)
    }

    pub(super) fn differences(&self) -> SettingDifferences {
        self.state.read().differences.clone()
    }

    pub(super) fn route_disputes(&self) -> Vec<RouteDispute> {
        self.state.read().disputes.values().cloned().collect()
    }

    pub(super) fn route_dispute(
        &self,
        route: impl FnOnce() -> Option<String>,
    ) -> Option<RouteDispute> {
        let state = self.state.read();
        if state.disputes.is_empty() { None } else { state.disputes.get(&route()?).cloned() }
    }

    fn note(&self, state: &mut PeerState, read_at: Instant, live: &[&Heartbeat]) {
        if state.read_at.is_some_and(|newest| newest > read_at) {
            return;
        }
        state.read_at = Some(read_at);
        let others = live.iter().copied();
        state.disputes =
            find_disputes(self.routes.as_ref(), others, &state.disputes, state.has_joined);
        let publishing = live.iter().filter_map(|row| {
            Some(PeerProcess { address: row.address.clone(), settings: row.settings.clone()? })
        });
        let peers: Arc<[PeerProcess]> = publishing.collect();
        // Users of the list notice a change by its address.
        if peers != state.peers {
            state.peers = peers;
            self.compare(state);
        }
    }

    /// Compares the digests of this process with those of its peers, and logs what has changed.
    fn compare(&self, state: &mut PeerState) {
        let settings = self.settings.borrow();
        let Some(own) = settings.as_ref() else { return };
        let store = self.store.as_str();
        let mut differences = SettingDifferences::new();
        for (section, digest) in &own.digests {
            let differing = state.peers.iter().filter(|peer| {
                peer.settings.digests.get(section).is_some_and(|theirs| theirs != digest)
            });
            let others: Vec<ProcessAddress> = differing.map(|peer| peer.address.clone()).collect();
            metrics::DIFFERING_PROCESSES.set([store, section.as_str()], others.len() as f64);
            let is_known = state.differences.contains_key(section);
            let Some(other) = others.first() else {
                if is_known {
                    tracing::info!(store, section, "all running nodes have the same `{section}`");
                }
                continue;
            };
            if !is_known {
                // A node without `gc` publishes no retention rules, and pauses nothing.
                let is_respected = own.rules.contains_key(section)
                    && state.peers.iter().all(|peer| peer.settings.rules.contains_key(section));
                let meanwhile = if is_respected {
                    ". Until then, whatever one of them keeps is kept"
                } else {
                    ""
                };
                tracing::warn!(
                    store,
                    section,
                    "`{section}` is not the same here as in {other}: give all nodes the same file{meanwhile}"
                );
            }
            differences.insert(section.clone(), others);
        }
        state.differences = differences;
    }
}
