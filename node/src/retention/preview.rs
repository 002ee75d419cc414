//! Previews retention for one repository, with the stored policies or with proposed ones.

use std::{collections::BTreeMap, sync::Arc};

use zot_config::storage::RetentionPolicyConfig;
use zot_contract::{
    CallContext, PREVIEWED_REMOVALS_MAX, Registry, RegistryCall, RegistryError, RegistryGate,
    Result, RetentionPreview, RetentionRemoval,
};
use zot_macros::boxed;
use zot_maintenance::{Retention, RetentionRules as _, TagDecision};
use zot_oci::RepositoryName;
use zot_projects::ProjectDirectory;
use zot_runtime::{
    fairness::{FairLimits, FairSemaphore},
    schedule::JobJournal,
};

use super::{GarbageSettings, RetentionPlan, held_until};
use crate::gates::route_of;

/// The most previews that run at a time. Each reads a whole repository.
const PREVIEWS_AT_A_TIME: usize = 4;

/// Follows the reason of a removal that waits for a confirmation.
const HELD_NOTE: &str = " (held until confirmed, because a rule is faulty)";

/// The retention and the settings of a store; nothing if it collects no garbage.
pub(crate) type CollectingStore = Option<(Retention, Arc<GarbageSettings>)>;

/// A registry that serves previews of retention.
#[derive(Debug)]
pub(crate) struct RetentionPreviews {
    registry: Arc<dyn Registry>,
    /// By route. The default store has none.
    stores: BTreeMap<Option<String>, CollectingStore>,
    projects: ProjectDirectory,
    journal: JobJournal,
    turns: FairSemaphore,
}

impl RetentionPreviews {
    /// Wraps `registry`. `routes` has the numbers of their stores, and the `journal` the runs of
    /// garbage collection.
    pub(crate) fn around(
        registry: Arc<dyn Registry>,
        stores: &[CollectingStore],
        routes: &BTreeMap<String, usize>,
        projects: &ProjectDirectory,
        journal: &JobJournal,
    ) -> Arc<dyn Registry> {
        let collecting = |number: usize| stores.get(number).cloned().flatten();
        let routes = routes.iter().map(|(route, number)| (Some(route.clone()), *number));
        let stores =
            routes.chain([(None, 0)]).map(|(route, number)| (route, collecting(number))).collect();
        let (projects, journal) = (projects.clone(), journal.clone());
        let turns = FairSemaphore::new("retention_previews", FairLimits::new(PREVIEWS_AT_A_TIME));
        Arc::new(Self { registry, stores, projects, journal, turns })
    }

    #[boxed]
    async fn preview(
        &self,
        name: &RepositoryName,
        proposed: Option<Vec<RetentionPolicyConfig>>,
    ) -> Result<RetentionPreview> {
        let store = self.stores.get(&route_of(name)).or_else(|| self.stores.get(&None));
        let Some(Some((retention, settings))) = store else {
            return Ok(RetentionPreview::default());
        };
        // A dispute only postpones removals. An owner who saw none would take a policy for harmless.
        let rules = settings.undisputed_rules(&self.projects).await?;
        if let Some(policies) = &proposed {
            rules.propose(name, policies);
        }
        let of_file = rules.file.description_for(name);
        let mut preview = RetentionPreview {
            next_run_unix_ms: settings.next_run(&self.journal),
            is_enabled: !rules.is_dry_run(),
            file_rules: of_file.map(|policy| policy.rules.clone()).unwrap_or_default(),
            project_rules: rules.project_rules(name),
            ..RetentionPreview::default()
        };
        if proposed.is_none() && preview.file_rules.is_empty() && preview.project_rules.is_empty() {
            return Ok(preview);
        }
        let _turn = self.turns.acquire().await.map_err(RegistryError::overloaded)?;
        let RetentionPlan { decisions, freed, hold } =
            RetentionPlan::compute(retention, &rules, name).await?;
        preview.held_until_unix_ms = held_until(hold, &decisions);
        for (decision, bytes) in decisions.into_iter().zip(freed) {
            let is_tag = decision.tag.is_some();
            preview.kept_in_use += u64::from(decision.is_in_use());
            if decision.is_in_use() && preview.in_use.len() < PREVIEWED_REMOVALS_MAX {
                let TagDecision { tag, digest, reason, pushed_unix_ms, .. } = decision.clone();
                preview.in_use.push(RetentionRemoval {
                    tag,
                    digest,
                    reason,
                    pushed_unix_ms,
                    bytes,
                });
            }
            if decision.keeps {
                preview.kept_tags += u64::from(is_tag);
                continue;
            }
            preview.removed_tags += u64::from(is_tag);
            preview.removed_untagged += u64::from(!is_tag);
            preview.bytes += bytes;
            let note = if decision.needs_confirmation { HELD_NOTE } else { "" };
            preview.removals.push(RetentionRemoval {
                tag: decision.tag,
                digest: decision.digest,
                reason: decision.reason + note,
                pushed_unix_ms: decision.pushed_unix_ms,
                bytes,
            });
        }
        preview.removals.sort_by_key(|removal| removal.tag.is_none());
        preview.removals.truncate(PREVIEWED_REMOVALS_MAX);
        Ok(preview)
    }
}

impl RegistryGate for RetentionPreviews {
    fn admit(&self, _: &CallContext, _: RegistryCall<'_>) -> Result<&dyn Registry> {
        Ok(&*self.registry)
    }

    async fn preview_retention(
        &self,
        _: &CallContext,
        repository: &RepositoryName,
        proposed: Option<&str>,
    ) -> Result<RetentionPreview> {
        let proposed = proposed.map(serde_json::from_str).transpose();
        self.preview(repository, proposed.map_err(RegistryError::internal)?).await
    }
}
