//! Finds the repositories for which another live process has other retention settings.
//!
//! Nothing is removed from them until the two agree. Removing what both would remove is not enough:
//! such a run would count as the first one of new rules, which then escape their hold.

use zot_config::{shared_sections::StoreRetention, storage::StoreConfig};
use zot_maintenance::RetentionRules as _;
use zot_oci::RepositoryName;
use zot_ports::writers::ProcessAddress;

use super::RetentionPolicies;
use crate::shared_rules::PeerRetention;

/// The retention settings of another process, which differ from those of this one.
#[derive(Debug)]
pub(super) struct RetentionDispute {
    pub(super) other: ProcessAddress,
    /// Its policies; nothing if the difference concerns all repositories, or is unknown.
    policies: Option<RetentionPolicies>,
    has_other_minimum: bool,
}

impl RetentionDispute {
    /// Returns the dispute with another process, if there is one. A dry run has none, so that it shows
    /// what its own policies would remove.
    pub(super) fn find(own: &StoreRetention, peer: PeerRetention) -> Option<Self> {
        let PeerRetention { address, settings } = peer;
        if own.retention.dry_run || settings.as_ref() == Some(own) {
            return None;
        }
        let has_other_minimum =
            settings.as_ref().is_some_and(|theirs| theirs.min_retention != own.min_retention);
        let delays = |it: &StoreRetention| (it.gc_delay, it.retention.delay.unwrap_or(it.gc_delay));
        let comparable = settings.filter(|it| !it.retention.dry_run && delays(it) == delays(own));
        let policies = comparable.and_then(|StoreRetention { retention, gc_delay, .. }| {
            RetentionPolicies::of(&StoreConfig { retention, gc_delay, ..StoreConfig::default() })
                .ok()
        });
        Some(Self { other: address, policies, has_other_minimum })
    }

    /// Whether the other process would treat a repository differently than the `own` policies do.
    pub(super) fn concerns(
        &self,
        own: &RetentionPolicies,
        repository: &RepositoryName,
        has_project_policy: bool,
    ) -> bool {
        let terms = |policies: &RetentionPolicies| {
            let held_for = policies.find(repository).held_for.unwrap_or(policies.held_for);
            // The number covers the rules that apply, and those that only a fault keeps from applying.
            (policies.faults_id(repository), policies.place_for(repository).is_some(), held_for)
        };
        (self.has_other_minimum && has_project_policy)
            || self.policies.as_ref().is_none_or(|theirs| terms(theirs) != terms(own))
    }
}
