//! Verdicts on images, cached for a few seconds.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};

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
    scope: RuleScope,
    image: Digest,
    rule: PullRule,
}

/// A repository with the rules of one source: it can have those of the file and of its project.
/// Rules that change get another address, which is not reused while this holds them.
#[derive(Debug, Clone)]
pub(super) struct RuleScope {
    repository: RepositoryName,
    rules: Arc<PullRules>,
}

impl VerdictKey {
    pub(super) fn of(repository: &RuledRepository<'_>, image: Digest, rule: PullRule) -> Self {
        Self { scope: RuleScope::of(repository), image, rule }
    }
}

impl RuleScope {
    pub(super) fn of(repository: &RuledRepository<'_>) -> Self {
        Self { repository: repository.name.clone(), rules: Arc::clone(repository.rules) }
    }
}

impl PartialEq for RuleScope {
    fn eq(&self, other: &Self) -> bool {
        self.repository == other.repository && Arc::ptr_eq(&self.rules, &other.rules)
    }
}

impl Eq for RuleScope {}

impl Hash for RuleScope {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.repository.hash(state);
    }
}

#[derive(Debug)]
struct CachedVerdict {
    /// The trusted keys that it depends on.
    keys: u64,
    verdict: Arc<RuleVerdict>,
}

/// A manifest that every client could pull, and what that depended on.
#[derive(Debug)]
struct PassedPull {
    manifest: Digest,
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
    passed: Mutex<ExpiringCache<(RuleScope, ManifestReference), PassedPull>>,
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
    pub(super) fn recall(&self, key: &VerdictKey, keys: u64) -> Option<Arc<RuleVerdict>> {
        let mut verdicts = self.verdicts.lock();
        let known = verdicts.get(key)?;
        (known.keys == keys).then(|| Arc::clone(&known.verdict))
    }

    pub(super) fn note(&self, key: VerdictKey, keys: u64, verdict: Arc<RuleVerdict>) {
        let life = if verdict.is_refused { REFUSED_FOR } else { ALLOWED_FOR };
        self.verdicts.lock().insert(key, CachedVerdict { keys, verdict }, life);
    }
}

impl super::PullRuleJudge {
    /// Returns when clients could last pull the manifest of a tag or digest.
    pub(crate) fn last_pass(
        &self,
        repository: &RuledRepository<'_>,
        reference: &ManifestReference,
    ) -> LastPass {
        let (pull, keys) = ((RuleScope::of(repository), reference.clone()), keys(repository));
        let mut passed = self.verdicts.passed.lock();
        let Some((last, age)) = passed.get_with_age(&pull) else { return LastPass::Unknown };
        if age < UNCHECKED_FOR && last.keys == keys {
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
        let key = (RuleScope::of(repository), reference.clone());
        let pull = PassedPull { manifest, keys: keys(repository) };
        self.verdicts.passed.lock().insert(key, pull, ALLOWED_FOR);
    }
}
