//! Measures how much a run of retention would remove from a repository, and judges whether a
//! mistake in the rules may be the cause.

use std::{collections::HashMap, time::Duration};

use zot_storage::{
    RESTORED_FOR,
    tables::rows::{RetentionRow, RulesRow},
};

use crate::{
    garbage::after,
    rules::{RulesInForce, TagDecision},
};

/// A run of retention that leaves a repository alone for a while.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionHold {
    /// The tags that it would remove, and all tags.
    pub tags: (usize, usize),
    /// The untagged images that it would remove, and all of them.
    pub untagged: (usize, usize),
    /// The reason for most of these removals, in zot's words.
    pub reason: String,
    /// When the time is over, in milliseconds since the Unix epoch.
    pub until_unix_ms: u64,
}

/// How much a run would remove from a repository. Signatures and other attachments do not count.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct RemovalExtent {
    pub(super) tags: (usize, usize),
    pub(super) untagged: (usize, usize),
    reason: String,
    /// When the oldest image was pushed.
    oldest_unix_ms: u64,
}

/// Whether a run may begin.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HoldDecision {
    Passes,
    /// It waits since this time, for so long.
    Waits(u64, Duration),
}

impl RemovalExtent {
    pub(super) fn measure(decisions: &[TagDecision], counts_untagged: bool) -> Self {
        let mut removal = Self { oldest_unix_ms: u64::MAX, ..Self::default() };
        let mut reasons = HashMap::<&str, usize>::new();
        let is_counted = |decision: &&TagDecision| {
            !decision.is_attached && (decision.tag.is_some() || counts_untagged)
        };
        for decision in decisions.iter().filter(is_counted) {
            let (going, all) =
                if decision.tag.is_some() { &mut removal.tags } else { &mut removal.untagged };
            *all += 1;
            removal.oldest_unix_ms = removal.oldest_unix_ms.min(decision.pushed_unix_ms);
            if !decision.keeps {
                *going += 1;
                *reasons.entry(&decision.reason).or_default() += 1;
            }
        }
        let most = reasons.into_iter().max_by_key(|(reason, count)| (*count, *reason));
        removal.reason = most.map(|(reason, _)| reason.to_owned()).unwrap_or_default();
        removal
    }

    fn is_nothing(&self) -> bool {
        self.tags.0 + self.untagged.0 == 0
    }

    fn is_most(&self) -> bool {
        [self.tags, self.untagged].iter().any(|(going, all)| going * 2 > *all)
    }

    pub(super) fn empties(&self) -> bool {
        self.tags.0 > 0 && self.tags.0 == self.tags.1
    }

    /// Whether the run may begin, by what is `known` of the repository and of the rules.
    pub(super) fn judge(
        &self,
        rules: &RulesInForce,
        known: &RetentionRow,
        of_rules: &RulesRow,
        now_unix_ms: u64,
    ) -> HoldDecision {
        if self.is_nothing() {
            return HoldDecision::Passes;
        }
        if now_unix_ms < after(known.restored_unix_ms, RESTORED_FOR) {
            return HoldDecision::Waits(known.restored_unix_ms, RESTORED_FOR);
        }
        let are_known = match known.passed {
            // The rules were there before the repository was.
            0 => self.oldest_unix_ms >= of_rules.since_unix_ms,
            passed => passed == rules.id,
        };
        let is_normal =
            are_known && (known.is_confirmed || !self.empties() || of_rules.has_emptied);
        if is_normal || !self.is_most() {
            return HoldDecision::Passes;
        }
        HoldDecision::Waits(
            if known.held == rules.id { known.held_since_unix_ms } else { now_unix_ms },
            rules.held_for,
        )
    }

    pub(super) fn hold(self, until_unix_ms: u64) -> RetentionHold {
        RetentionHold {
            tags: self.tags,
            untagged: self.untagged,
            reason: self.reason,
            until_unix_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::hold::confirmed, *};

    const HOUR: u64 = 60 * 60 * 1000;
    const NOW: u64 = 500_000 * HOUR;
    const RULES: u64 = 7;

    fn in_force() -> RulesInForce {
        let held_for = Duration::from_millis(72 * HOUR);
        RulesInForce {
            id: RULES,
            since_unix_ms: NOW - HOUR,
            held_for,
            config_path: "policies[0]".to_owned(),
        }
    }

    /// A run that removes so many of ten tags, which were pushed so many hours ago.
    fn removal(tags: usize, age: u64) -> RemovalExtent {
        RemovalExtent {
            tags: (tags, 10),
            oldest_unix_ms: NOW - age * HOUR,
            ..RemovalExtent::default()
        }
    }

    fn waits(removal: &RemovalExtent, known: &RetentionRow, has_emptied: bool) -> bool {
        let of_rules = RulesRow { since_unix_ms: in_force().since_unix_ms, has_emptied };
        removal.judge(&in_force(), known, &of_rules, NOW) != HoldDecision::Passes
    }

    #[test]
    fn rules_that_are_new_to_a_repository_may_not_remove_most_of_it() {
        let passed = |passed| RetentionRow { passed, ..RetentionRow::default() };
        for (known, removed, waits_for) in [
            (passed(1), 5, false),
            (passed(1), 6, true),
            (passed(RULES), 9, false),
            (passed(0), 6, true),
        ] {
            assert_eq!(waits(&removal(removed, 9), &known, true), waits_for, "{known:?} {removed}");
        }
        assert!(
            !waits(&removal(6, 0), &passed(0), false),
            "the repository is newer than the rules"
        );
        let untagged = RemovalExtent { untagged: (2, 3), ..removal(0, 9) };
        assert!(waits(&untagged, &passed(1), true) && !waits(&untagged, &passed(RULES), true));
    }

    #[test]
    fn a_repository_is_emptied_by_rules_that_did_so_before_or_that_a_person_confirmed() {
        let passed = RetentionRow { passed: RULES, ..RetentionRow::default() };
        let confirmed = confirmed(&in_force(), false);
        assert!(
            waits(&removal(10, 0), &passed, false)
                && waits(&removal(10, 0), &RetentionRow::default(), false)
        );
        assert!(
            !waits(&removal(10, 0), &passed, true) && !waits(&removal(10, 9), &confirmed, false)
        );
        let restored = RetentionRow { restored_unix_ms: NOW - HOUR, ..confirmed };
        assert!(waits(&removal(1, 9), &restored, true) && !waits(&removal(0, 9), &restored, true));
    }

    #[test]
    fn a_hold_goes_on_from_its_first_run() {
        let held = RetentionRow {
            held: RULES,
            held_since_unix_ms: NOW - 9 * HOUR,
            ..RetentionRow::default()
        };
        let of_rules = RulesRow { since_unix_ms: 0, has_emptied: false };
        let judge = |held: &RetentionRow| removal(10, 9).judge(&in_force(), held, &of_rules, NOW);
        assert_eq!(judge(&held), HoldDecision::Waits(NOW - 9 * HOUR, in_force().held_for));
        assert_eq!(
            judge(&RetentionRow { held: 1, ..held }),
            HoldDecision::Waits(NOW, in_force().held_for)
        );
    }
}
