//! Forecasts what garbage collection and retention will remove.
//!
//! This may read every repository, so it is computed in the background on request, and then cached.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use tokio::time::Instant;
use zot_cluster::{AppliedPolicy, RemovalForecast, RepositoryRemovals};
use zot_contract::BoxError;
use zot_maintenance::{GarbageCollectionPlan, RetentionRules};
use zot_oci::RepositoryName;
use zot_timing::unix_ms;

use super::{RetentionPlan, held_until, next_run};
use crate::StorageNode;

/// The tags of a repository that are named.
const NAMED_TAGS: usize = 5;

/// How long repositories may be examined for one forecast.
const FORECAST_MAX: Duration = Duration::from_secs(10);

/// Returns the newest forecast; nothing if the first one takes a while, and if nothing is ever
/// removed.
pub(crate) async fn latest_forecast(node: &Arc<StorageNode>) -> Option<RemovalForecast> {
    if node.stores().iter().all(|store| store.garbage.is_none()) {
        return None;
    }
    let examined = Arc::clone(node);
    let renewal = async move { examined.forecasts().store(foresee(&examined).await) };
    node.forecasts().latest(Box::pin(renewal)).await
}

/// Gathers what the next runs will remove from the repositories of this node.
struct ForecastInProgress<'n> {
    node: &'n StorageNode,
    forecast: RemovalForecast,
    removals: BTreeMap<RepositoryName, RepositoryRemovals>,
}

/// Examines everything that may go from the repositories of this node.
async fn foresee(node: &StorageNode) -> Result<RemovalForecast, BoxError> {
    let begun = Instant::now();
    let mut forecast = RemovalForecast {
        made_unix_ms: unix_ms(SystemTime::now()),
        is_whole: true,
        is_dry_run: true,
        next_run_unix_ms: next_run(node),
        ..RemovalForecast::default()
    };
    for settings in node.stores().iter().filter_map(|store| store.garbage.as_ref()) {
        settings.policies().descriptions().cloned().for_each(|policy| forecast.apply(policy));
    }
    let mut gathered = ForecastInProgress { node, forecast, removals: BTreeMap::new() };
    gathered.add_garbage().await?;
    gathered.add_retention(begun).await?;
    let ForecastInProgress { mut forecast, removals, .. } = gathered;
    for (name, removals) in removals {
        forecast.add(RepositoryRemovals { repository: name.to_string(), ..removals });
    }
    Ok(forecast)
}

impl ForecastInProgress<'_> {
    /// Adds what no tag needs any more.
    async fn add_garbage(&mut self) -> Result<(), BoxError> {
        let node = self.node;
        for store in node.stores() {
            let Some(settings) = &store.garbage else { continue };
            self.forecast.is_dry_run &= settings.policies().is_dry_run();
            let rules = settings.rules(node.projects()).await?;
            let plan =
                store.retention.collector.plan_collection(&rules, &|name| node.owns(name)).await?;
            let Some(GarbageCollectionPlan { removals, has_more }) = plan else {
                self.forecast.is_whole = false;
                continue;
            };
            self.forecast.is_whole &= !has_more;
            for removal in removals {
                let removals = self.removals.entry(removal.repository).or_default();
                removals.content += 1;
                removals.bytes += removal.bytes;
            }
        }
        Ok(())
    }

    /// Counts the effect of a policy on a repository, if one matches.
    fn apply(&mut self, policy: AppliedPolicy) {
        if !policy.rules.is_empty() {
            self.forecast.apply(policy);
        }
    }

    /// Adds what the policies of repositories do not keep. Stops when the forecast has taken too
    /// long.
    async fn add_retention(&mut self, begun: Instant) -> Result<(), BoxError> {
        let mut all_rules = Vec::new();
        for store in self.node.stores() {
            let Some(settings) = &store.garbage else { continue };
            all_rules.push((store.location(), settings.rules(self.node.projects()).await?));
        }
        for name in self.node.repositories().await? {
            let store = self.node.store_of(&name);
            let Some((_, rules)) = all_rules.iter().find(|(place, _)| *place == store.location())
            else {
                continue;
            };
            let mut policy = rules.file.description_for(&name).cloned().unwrap_or_default();
            policy.matching = 1;
            if !(rules.limits_tags(&name) || rules.limits_untagged(&name)) {
                self.apply(policy);
                continue;
            }
            if begun.elapsed() > FORECAST_MAX {
                self.forecast.is_whole = false;
                return Ok(());
            }
            let RetentionPlan { decisions, freed, hold } =
                RetentionPlan::compute(&store.retention, rules, &name).await?;
            let going = || decisions.iter().filter(|decision| !decision.keeps);
            let gone_tags = || going().filter_map(|decision| decision.tag.as_ref());
            let tags = gone_tags().count() as u64;
            policy.removed = tags;
            let all = decisions.iter().filter(|decision| decision.tag.is_some()).count() as u64;
            policy.kept = all - tags;
            self.apply(policy);
            if going().next().is_none() {
                continue;
            }
            let removals = self.removals.entry(name).or_default();
            removals.named = gone_tags().take(NAMED_TAGS).map(ToString::to_string).collect();
            removals.held_until_unix_ms = held_until(hold, &decisions).unwrap_or_default();
            removals.tags += tags;
            removals.content += going().count() as u64 - tags;
            removals.bytes += freed.into_iter().sum::<u64>();
        }
        Ok(())
    }
}
