//! Verdicts on images, cached for a few seconds.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use zot_config::http::pull_rules::{PullRule, PullRules};
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_timing::ExpiringCache;

use super::{RuleVerdict, RuledRepository, keys};

/// How long an image counts as allowed. New findings and deleted signatures have an effect after
/// this time.
pub(super) const ALLOWED_FOR: Duration = Duration::from_secs(3);

/// How long it counts as refused. The search for a tag that is allowed costs more than a pull.
pub(super) const REFUSED_FOR: Duration = Duration::from_secs(10);

/// How long pulls of an image that has passed skip checking the verdicts and the trusted keys.
const UNCHECKED_FOR: Duration = Duration::from_millis(100);

/// The verdicts that are kept: about 8 MiB.
const VERDICTS_MAX: usize = 20_000;

/// A rule, and the image of a repository that it judges.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct VerdictKey {
    pub(super) repository: RepositoryName,
    pub(super) image: Digest,
    pub(super) rule: PullRule,
}

#[derive(Debug)]
struct CachedVerdict {
    /// The rules and the trusted keys that it depends on.
    rules: Arc<PullRules>,
    keys: u64,
    verdict: Arc<RuleVerdict>,
}

/// A manifest that every client could pull, and what that depended on.
#[derive(Debug)]
struct PassedPull {
    manifest: Digest,
    rules: Arc<PullRules>,
    keys: u64,
}

/// When the manifest of a tag or digest has passed the rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastPass {
    /// This one has just now, and needs no check.
    JustNow(Digest),
    /// A moment ago, so it will probably pass again.
    Recently,
    /// Not lately.
    Unknown,
}

/// The verdicts that were used last.
#[derive(Debug)]
pub(super) struct VerdictCache {
    verdicts: Mutex<ExpiringCache<VerdictKey, CachedVerdict>>,
    /// Tags and digests whose manifests were allowed.
    passed: Mutex<ExpiringCache<(RepositoryName, ManifestReference), PassedPull>>,
}

impl Default for VerdictCache {
    fn default() -> Self {
        Self {
            verdicts: Mutex::new(ExpiringCache::new(VERDICTS_MAX)),
            passed: Mutex::new(ExpiringCache::new(VERDICTS_MAX)),
        }
    }
}

impl VerdictCache {
    pub(super) fn recall(
        &self,
        key: &VerdictKey,
        rules: &Arc<PullRules>,
        keys: u64,
    ) -> Option<Arc<RuleVerdict>> {
        let mut verdicts = self.verdicts.lock();
        let known = verdicts.get(key)?;
        let holds = Arc::ptr_eq(&known.rules, rules) && known.keys == keys;
        holds.then(|| Arc::clone(&known.verdict))
    }

    pub(super) fn note(
        &self,
        key: VerdictKey,
        rules: Arc<PullRules>,
        keys: u64,
        verdict: Arc<RuleVerdict>,
    ) {
        let life = if verdict.is_refused { REFUSED_FOR } else { ALLOWED_FOR };
        self.verdicts.lock().insert(key, CachedVerdict { rules, keys, verdict }, life);
    }
}

impl super::PullRuleJudge {
    /// Returns when clients could last pull the manifest of a tag or digest.
    pub(crate) fn last_pass(
        &self,
        repository: &RuledRepository<'_>,
        reference: &ManifestReference,
    ) -> LastPass {
        let (pull, keys) = ((repository.name.clone(), reference.clone()), keys(repository));
        let mut passed = self.verdicts.passed.lock();
        let Some((last, age)) = passed.get_with_age(&pull) else { return LastPass::Unknown };
        let is_unchanged = Arc::ptr_eq(&last.rules, repository.rules) && last.keys == keys;
        if age < UNCHECKED_FOR && is_unchanged {
            return LastPass::JustNow(last.manifest);
        }
        LastPass::Recently
    }

    /// Notes that every client may pull the manifest of a tag or digest.
    pub(crate) fn note_passed(
        &self,
        repository: &RuledRepository<'_>,
        reference: &ManifestReference,
        manifest: Digest,
    ) {
        let (rules, keys) = (Arc::clone(repository.rules), keys(repository));
        let key = (repository.name.clone(), reference.clone());
        let pull = PassedPull { manifest, rules, keys };
        self.verdicts.passed.lock().insert(key, pull, ALLOWED_FOR);
    }
}
