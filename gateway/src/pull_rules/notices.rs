//! Logs and counts what pull policies refuse, or would refuse if they were not a dry run.

use std::time::Duration;

use parking_lot::Mutex;
use zot_config::http::pull_rules::PullRule;
use zot_metrics::Counters;
use zot_oci::{Digest, RepositoryName};
use zot_timing::ExpiringCache;

/// How long nothing more is logged about an image and a rule. Clusters retry again and again.
const QUIET_FOR: Duration = Duration::from_secs(60 * 60);

/// The notices that are remembered. Further ones are repeated sooner.
const NOTICES_MAX: usize = 10_000;

static REFUSED: Counters<2> = Counters::new(
    "zot_pull_rule_refused_images_total",
    "Images that a pull policy refused, or would refuse if it were not a dry run. Each counts once an hour.",
    ["rule", "dry_run"],
);

/// The images and rules that were logged recently.
#[derive(Debug)]
pub(super) struct RuleNotices(Mutex<ExpiringCache<(RepositoryName, Digest, PullRule), ()>>);

impl Default for RuleNotices {
    fn default() -> Self {
        Self(Mutex::new(ExpiringCache::new(NOTICES_MAX)))
    }
}

impl RuleNotices {
    pub(super) fn report_refusal(
        &self,
        repository: &RepositoryName,
        image: Digest,
        rule: PullRule,
        is_dry_run: bool,
        reason: &str,
    ) {
        let key = (repository.clone(), image, rule);
        let mut reported = self.0.lock();
        if reported.get(&key).is_some() {
            return;
        }
        reported.insert(key, (), QUIET_FOR);
        drop(reported);
        let rule = rule.as_str();
        REFUSED.of([rule, if is_dry_run { "true" } else { "false" }]).add(1);
        if is_dry_run {
            tracing::info!(%repository, %image, rule, reason, "a pull policy would refuse an image (dry run)");
        } else {
            tracing::info!(%repository, %image, rule, reason, "a pull policy refuses an image");
        }
    }
}
