//! Retention holds: pauses runs that a mistake in the rules may have caused.
//!
//! A rule with a typo usually removes much more than the rule before it. So a run waits if it would
//! remove
//!
//! - more than half of a repository's tags, or of its untagged images, by rules that are new to the
//!   repository
//! - all of its tags, by rules that have never emptied a repository
//!
//! Until the time is over, people can correct the rules, or confirm them. Rules that were held for
//! long enough may remove anything from then on, so a repository that is emptied every night is
//! held once.
//!
//! Holds are stored in rows of their own. A release that does not know them removes tags at once,
//! and does them no harm.

use zot_contract::HELD_UNTIL_CONFIRMED_UNIX_MS;
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};
use zot_ports::{
    Result,
    metadata::{RowCondition, TableKey},
};
use zot_storage::tables::{
    KeptUntaggedTable, RetentionRulesTable, RetentionTable,
    rows::{RetentionRow, RulesRow},
};

use super::{
    Retention,
    removal_extent::{HoldDecision, RemovalExtent, RetentionHold},
};
use crate::{
    garbage::after,
    rules::{RetentionRules, RulesInForce, TagDecision},
};

impl Retention {
    /// Returns the hold under which the next run leaves a repository alone for a while, if it would
    /// decide like this. Changes nothing.
    #[boxed]
    pub async fn retention_hold(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
        decisions: &[TagDecision],
    ) -> Result<Option<RetentionHold>> {
        let Some(in_force) = rules.in_force(name).filter(|_| !rules.is_dry_run()) else {
            return Ok(None);
        };
        let (known, _) = self.retention_row(name).await?;
        let removal = RemovalExtent::measure(decisions, decides_untagged(rules, name, &known));
        let now = self.content.wall.unix_ms();
        Ok(match removal.judge(&in_force, &known, &self.rules_row(&in_force).await?.0, now) {
            HoldDecision::Waits(since, held_for) if now < after(since, held_for) => {
                Some(removal.hold(after(since, held_for)))
            }
            _ => None,
        })
    }

    /// Lets the next run remove what it is held for. Returns the hold that ends, if there is one.
    #[boxed]
    pub async fn confirm_retention(
        &self,
        rules: &dyn RetentionRules,
        name: &RepositoryName,
    ) -> Result<Option<RetentionHold>> {
        let decisions = self.plan_retention(rules, name).await?;
        let has_faults = !rules.is_dry_run() && decisions.iter().any(|it| it.needs_confirmation);
        let hold = self.retention_hold(rules, name, &decisions).await?.or_else(|| {
            has_faults.then(|| {
                RemovalExtent::measure(&decisions, true).hold(HELD_UNTIL_CONFIRMED_UNIX_MS)
            })
        });
        let (Some(hold), Some(in_force)) = (hold, rules.in_force(name)) else { return Ok(None) };
        let faulty = rules.faults_id(name);
        let confirm = |known: RetentionRow| RetentionRow {
            faulty,
            is_fault_confirmed: has_faults || known.is_fault_confirmed && known.faulty == faulty,
            ..confirmed(&in_force, known.keeps_untagged)
        };
        self.change_retention_row(name, confirm).await?;
        Ok(Some(hold))
    }

    /// Decides whether a run may remove something from a repository now, and remembers that.
    /// Returns the hold if it may not.
    pub(super) async fn hold_back(
        &self,
        rules: &dyn RetentionRules,
        in_force: &RulesInForce,
        name: &RepositoryName,
        decisions: &[TagDecision],
    ) -> Result<Option<RetentionHold>> {
        let (known, unchanged) = self.retention_row(name).await?;
        let removal = RemovalExtent::measure(decisions, decides_untagged(rules, name, &known));
        if removal.tags.1 + removal.untagged.1 == 0 {
            return Ok(None);
        }
        let (of_rules, rules_unchanged) = self.rules_row(in_force).await?;
        let now = self.content.wall.unix_ms();
        let keeps_untagged = keeps_untagged(rules, name);
        let is_held = known.held == in_force.id;
        let (next, until) = match removal.judge(in_force, &known, &of_rules, now) {
            HoldDecision::Waits(since, held_for) if now < after(since, held_for) => {
                let held_since_unix_ms = if is_held { known.held_since_unix_ms } else { now };
                (
                    RetentionRow { held: in_force.id, held_since_unix_ms, ..known.clone() },
                    Some(after(since, held_for)),
                )
            }
            HoldDecision::Waits(..) => {
                let RetentionRow { faulty, is_fault_confirmed, .. } = known;
                let next = confirmed(in_force, keeps_untagged);
                (RetentionRow { faulty, is_fault_confirmed, ..next }, None)
            }
            HoldDecision::Passes => {
                let is_confirmed = known.is_confirmed && known.passed == in_force.id;
                let next = RetentionRow {
                    passed: in_force.id,
                    is_confirmed,
                    keeps_untagged,
                    ..known.clone()
                };
                // A hold by the same rules goes on where it was, so that pushes in between do not
                // renew it for ever.
                (
                    if is_held {
                        next
                    } else {
                        RetentionRow { held: 0, held_since_unix_ms: 0, ..next }
                    },
                    None,
                )
            }
        };
        let has_emptied = of_rules.has_emptied || until.is_none() && removal.empties();
        let mut changes = Vec::new();
        if next != known {
            changes.push(RetentionTable::key(name).put_if(unchanged, &next));
        }
        if rules_unchanged == RowCondition::Absent || has_emptied != of_rules.has_emptied {
            changes.push(
                rules_key(in_force).put_if(rules_unchanged, &RulesRow { has_emptied, ..of_rules }),
            );
        }
        if !changes.is_empty() && !self.content.metadata.apply(changes).await? {
            // Another process decides about the same rules. The next run sees how.
            return Ok(Some(removal.hold(until.unwrap_or(now))));
        }
        let hold = until.map(|until| removal.hold(until));
        if let Some(hold) = hold.as_ref().filter(|_| !is_held) {
            warn_of(hold, in_force, name);
        }
        Ok(hold)
    }

    /// Remembers that the rules for a repository keep untagged images, so that other rules cannot
    /// remove them at once.
    pub(super) async fn note_kept_untagged(&self, name: &RepositoryName) -> Result<()> {
        if !self.retention_row(name).await?.0.keeps_untagged {
            self.change_retention_row(name, |known| RetentionRow { keeps_untagged: true, ..known })
                .await?;
        }
        if !self.collector.has_kept_untagged().await? {
            self.content.metadata.apply([KeptUntaggedTable::key().put(&())]).await?;
        }
        Ok(())
    }

    async fn rules_row(&self, in_force: &RulesInForce) -> Result<(RulesRow, RowCondition)> {
        Ok(match self.content.metadata.read(rules_key(in_force)).await? {
            Some(row) => (row.value, RowCondition::Version(row.version)),
            None => (
                RulesRow { since_unix_ms: in_force.since_unix_ms, has_emptied: false },
                RowCondition::Absent,
            ),
        })
    }

    /// Returns what is remembered of a repository, and the condition that it is unchanged.
    pub(super) async fn retention_row(
        &self,
        name: &RepositoryName,
    ) -> Result<(RetentionRow, RowCondition)> {
        self.content.metadata.read_or_default(RetentionTable::key(name)).await
    }

    pub(super) async fn change_retention_row(
        &self,
        name: &RepositoryName,
        change: impl Fn(RetentionRow) -> RetentionRow + Send + Sync,
    ) -> Result<()> {
        self.content
            .metadata
            .update(RetentionTable::key(name), |row| Some(change(row.unwrap_or_default())))
            .await
    }
}

/// The row of a repository after rules may remove anything from it.
pub(super) fn confirmed(in_force: &RulesInForce, keeps_untagged: bool) -> RetentionRow {
    RetentionRow {
        passed: in_force.id,
        is_confirmed: true,
        keeps_untagged,
        ..RetentionRow::default()
    }
}

/// Whether the rules for a repository keep all untagged images.
pub(super) fn keeps_untagged(rules: &dyn RetentionRules, name: &RepositoryName) -> bool {
    !rules.untagged(name).are_removed && !rules.limits_untagged(name)
}

/// Whether a run decides about untagged images. Otherwise garbage collection does, which removed
/// them before too.
pub(super) fn decides_untagged(
    rules: &dyn RetentionRules,
    name: &RepositoryName,
    known: &RetentionRow,
) -> bool {
    rules.limits_untagged(name)
        || (known.keeps_untagged || rules.doubts_untagged(name)) && rules.untagged(name).are_removed
}

fn rules_key(in_force: &RulesInForce) -> TableKey<RetentionRulesTable> {
    RetentionRulesTable::key(&format!("{:016x}", in_force.id))
}

/// Returns the number that identifies rules by a text which has all of them.
pub fn rules_id(rules: &str) -> u64 {
    let digest = Digest::sha256(rules.as_bytes());
    let first = digest.value().first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
    // Zero stands for no rules.
    first.max(1)
}

fn warn_of(hold: &RetentionHold, in_force: &RulesInForce, name: &RepositoryName) {
    let RetentionHold { tags, untagged, reason, until_unix_ms } = hold;
    let until = zot_timing::rfc3339(*until_unix_ms);
    tracing::warn!(
        module = "retention", repository = %name, tags = tags.0, allTags = tags.1, untagged = untagged.0, allUntagged = untagged.1, reason,
        rules = in_force.config_path, %until,
        "retention would remove most of a repository and waits, because the rules may have a mistake: correct them, or run \
         `zot retention confirm CONFIG {name}`"
    );
}
