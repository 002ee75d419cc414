//! Decides whether an image meets its repository's pull policies: `requireSignature`,
//! `vulnerabilities` and others in `http.accessControl` and in projects.
//!
//! [`PullRuleJudge`] reads what a policy needs from the registry, and caches the verdicts for a few
//! seconds: a repeated pull of an image costs one map lookup. `images` decides which manifests are
//! images, and `vulnerabilities` evaluates the findings of a scan.

mod allowed_tag;
mod images;
mod notices;
mod report;
mod verdicts;
mod vulnerabilities;

use std::{sync::Arc, time::Duration};

use tokio::sync::Mutex;
use zot_config::http::pull_rules::{
    CalendarDate, NotScannedPolicy, PullRule, PullRules, VulnerabilityRule,
};
use zot_contract::{CallContext, Registry, RegistryError, Result, StoredManifest};
use zot_findings::ScanReport;
use zot_macros::boxed;
use zot_oci::{Digest, MediaType, RepositoryName, Tag};
use zot_timing::ExpiringCache;
use zot_trust::{
    SignatureRejection, SignedRepository, SignerVerdict, TrustedSigner, WantedSigner, key_label,
};

use self::{
    notices::RuleNotices,
    verdicts::{RuleScope, VerdictCache, VerdictKey},
    vulnerabilities::{RefusingVulnerabilities, ScanFindings},
};
use crate::signature_verifier::ImageSignatureVerifier;

pub(crate) use self::report::PullRuleReport;
pub(crate) use self::verdicts::LastPass;

/// A repository with pull policies, and how to read from it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RuledRepository<'a> {
    pub(crate) registry: &'a dyn Registry,
    pub(crate) cx: &'a CallContext,
    pub(crate) name: &'a RepositoryName,
    pub(crate) rules: &'a Arc<PullRules>,
    /// Verifies signatures, if that is configured.
    pub(crate) signatures: Option<&'a ImageSignatureVerifier>,
}

/// The manifest of an image that a client wants.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WantedImage<'a> {
    pub(crate) digest: Digest,
    pub(crate) media_type: &'a MediaType,
    pub(crate) manifest: &'a [u8],
    /// An index that lists it, if it is not stored yet.
    pub(crate) listed_by: Option<Digest>,
}

impl<'a> From<&'a StoredManifest> for WantedImage<'a> {
    fn from(StoredManifest { info, bytes }: &'a StoredManifest) -> Self {
        let (digest, listed_by) = (info.digest, info.listed_by);
        Self { digest, media_type: &info.media_type, manifest: bytes, listed_by }
    }
}

/// The verdict of a rule on an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RuleVerdict {
    pub(crate) is_refused: bool,
    /// Why, in a sentence without a full stop.
    pub(crate) reason: String,
    /// The identifiers of the vulnerabilities that forbid the pull.
    pub(crate) vulnerabilities: Vec<String>,
    /// The newest tag that can be pulled instead.
    pub(crate) allowed_tag: Option<Tag>,
}

impl RuleVerdict {
    fn allowed(reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { is_refused: false, reason, vulnerabilities: Vec::new(), allowed_tag: None }
    }

    fn refused(reason: impl Into<String>) -> Self {
        Self { is_refused: true, ..Self::allowed(reason) }
    }

    /// Refuses an image for a `missing` signature. The `advice` is for one that has none at all.
    fn unsigned(missing: &str, rejection: &SignatureRejection, advice: &str) -> Self {
        let detail = rejection.detail().unwrap_or_else(|| {
            format!("{advice}, or ask for permission to pull unsigned images (`readUnsigned`)")
        });
        Self::refused(format!("{missing}: {detail}"))
    }
}

/// Judges images, and remembers the verdicts.
#[derive(Debug)]
pub struct PullRuleJudge {
    verdicts: VerdictCache,
    notices: RuleNotices,
    /// The newest allowed tag of repositories.
    allowed_tags: Mutex<ExpiringCache<RuleScope, Option<Tag>>>,
}

/// How long the search for a tag that is allowed may take. Without one, the refusal names none.
const TAG_FOUND_WITHIN: Duration = Duration::from_secs(2);

/// The most repositories whose newest allowed tag is remembered.
const ALLOWED_TAGS_MAX: usize = 10_000;

impl Default for PullRuleJudge {
    fn default() -> Self {
        Self {
            verdicts: VerdictCache::default(),
            notices: RuleNotices::default(),
            allowed_tags: Mutex::new(ExpiringCache::new(ALLOWED_TAGS_MAX)),
        }
    }
}

impl PullRuleJudge {
    /// Returns what a rule says about an image, if that is known from a moment ago.
    ///
    /// # Errors
    /// The registry cannot report which keys are trusted.
    pub(crate) async fn recall(
        &self,
        repository: &RuledRepository<'_>,
        rule: PullRule,
        image: Digest,
    ) -> Result<Option<Arc<RuleVerdict>>> {
        if let Some(signatures) =
            repository.signatures.filter(|_| rule != PullRule::Vulnerabilities)
        {
            signatures.refresh(None).await?;
        }
        Ok(self.verdicts.recall(&VerdictKey::of(repository, image, rule), keys(repository)))
    }

    /// Finds out what a rule says about an image. A refusal names another tag.
    ///
    /// # Errors
    /// The registry does not respond.
    #[boxed]
    pub(crate) async fn judge(
        &self,
        repository: &RuledRepository<'_>,
        rule: PullRule,
        image: &WantedImage<'_>,
    ) -> Result<Arc<RuleVerdict>> {
        if let Some(known) = self.recall(repository, rule, image.digest).await? {
            return Ok(known);
        }
        let keys = keys(repository);
        let mut verdict = repository.judge(rule, image).await?;
        if !verdict.vulnerabilities.is_empty() {
            verdict.allowed_tag = self.allowed_tag(repository).await;
            verdict.reason += &match &verdict.allowed_tag {
                Some(tag) => format!("; the newest tag that can be pulled is {tag}"),
                None => "; no tag that can be pulled is known".to_owned(),
            };
        }
        let verdict = Arc::new(verdict);
        // An image that was just signed can be pulled at once.
        if !verdict.is_refused || rule == PullRule::Vulnerabilities {
            let key = VerdictKey::of(repository, image.digest, rule);
            self.verdicts.note(key, keys, Arc::clone(&verdict));
        }
        Ok(verdict)
    }

    /// Logs and counts a refusal, or what would be one without a dry run: once an hour for each
    /// image and rule.
    pub(crate) fn report_refusal(
        &self,
        repository: &RuledRepository<'_>,
        rule: PullRule,
        image: Digest,
        verdict: &RuleVerdict,
    ) {
        let is_dry_run = repository.rules.is_dry_run(rule);
        self.notices.report_refusal(repository.name, image, rule, is_dry_run, &verdict.reason);
    }

    /// Returns the newest tag that can be pulled. One request at a time looks for it.
    async fn allowed_tag(&self, repository: &RuledRepository<'_>) -> Option<Tag> {
        let looking = async {
            let (mut known, scope) = (self.allowed_tags.lock().await, RuleScope::of(repository));
            if let Some(tag) = known.get(&scope) {
                return tag.clone();
            }
            let found = repository.newest_allowed_tag().await.unwrap_or_else(|error| {
                tracing::debug!(repository = %repository.name, %error, "could not search for a tag that can be pulled");
                None
            });
            known.insert(scope, found.clone(), verdicts::REFUSED_FOR);
            found
        };
        tokio::time::timeout(TAG_FOUND_WITHIN, looking).await.unwrap_or_default()
    }
}

/// The identifier of the keys that are trusted.
fn keys(repository: &RuledRepository<'_>) -> u64 {
    repository.signatures.map_or(0, |signatures| signatures.trust.keys())
}

impl RuledRepository<'_> {
    async fn judge(&self, rule: PullRule, image: &WantedImage<'_>) -> Result<RuleVerdict> {
        if !images::is_image(image.media_type, image.manifest) {
            return Ok(RuleVerdict::allowed("it is not a runnable image"));
        }
        match rule {
            PullRule::Signature => self.judge_signature(image).await,
            PullRule::Provenance => self.judge_provenance(image).await,
            PullRule::Vulnerabilities => match &self.rules.vulnerabilities {
                Some(rule) => self.judge_vulnerabilities(rule, image.digest).await,
                None => Ok(RuleVerdict::allowed("there is no such rule")),
            },
        }
    }

    async fn judge_signature(&self, image: &WantedImage<'_>) -> Result<RuleVerdict> {
        let wanted = WantedSigner::from(&**self.rules).without_provenance();
        let signer = self.find_signer(image, &wanted).await?;
        Ok(match signer {
            Ok(signer) => RuleVerdict::allowed(format!("signed by {}", key_label(&signer.name))),
            Err(rejection) => RuleVerdict::unsigned(
                "the image has no signature that this registry trusts",
                &rejection,
                "sign it",
            ),
        })
    }

    async fn judge_provenance(&self, image: &WantedImage<'_>) -> Result<RuleVerdict> {
        let signer = self.find_signer(image, &WantedSigner::from(&**self.rules)).await?;
        Ok(match signer {
            Ok(TrustedSigner { name, provenance: Some(found), .. }) => {
                let (builder, sources) = (&found.builder, found.sources.join(", "));
                let signer = key_label(&name);
                RuleVerdict::allowed(format!(
                    "built by {builder} from {sources}, attested by {signer}"
                ))
            }
            other => RuleVerdict::unsigned(
                "no trusted signer attests that the image comes from a builder and source that this repository's pull policy allows",
                &other.err().unwrap_or_default(),
                "attach provenance to it",
            ),
        })
    }

    async fn find_signer(
        &self,
        image: &WantedImage<'_>,
        wanted: &WantedSigner,
    ) -> Result<SignerVerdict> {
        let Some(signatures) = self.signatures else {
            return Ok(Err(SignatureRejection::Untrusted));
        };
        let repository = SignedRepository { registry: self.registry, cx: self.cx, name: self.name };
        signatures.trust.find_signer(repository, image.digest, image.listed_by, wanted).await
    }

    async fn judge_vulnerabilities(
        &self,
        rule: &VulnerabilityRule,
        image: Digest,
    ) -> Result<RuleVerdict> {
        let today = CalendarDate::today();
        // Most images have no severe vulnerability, which the short form of the report says too.
        let brief = ScanFindings::of(self.read_scan(image, false).await?.as_ref(), |report| {
            RefusingVulnerabilities::possible(rule, report, today)
        });
        let found = match brief {
            ScanFindings::Known(Some(_)) => {
                ScanFindings::of(self.read_scan(image, true).await?.as_ref(), |report| {
                    RefusingVulnerabilities::find(rule, report, today)
                })
            }
            found => found,
        };
        Ok(match (found, rule.not_scanned) {
            (ScanFindings::Known(None), _) => RuleVerdict::allowed(format!(
                "no vulnerability of severity {} or worse counts",
                rule.refuse_from.as_str()
            )),
            (ScanFindings::Known(Some(found)), _) => RuleVerdict {
                vulnerabilities: found.ids(),
                ..RuleVerdict::refused(found.to_string())
            },
            (ScanFindings::Unknown(reason), NotScannedPolicy::Serve) => {
                RuleVerdict::allowed(reason)
            }
            (ScanFindings::Unknown(reason), NotScannedPolicy::Refuse) => {
                RuleVerdict::refused(format!("{reason}, and such images cannot be pulled"))
            }
        })
    }

    /// Reads the last scan of a manifest, `whole` or without texts.
    async fn read_scan(&self, image: Digest, whole: bool) -> Result<Option<ScanReport>> {
        let found = match self.registry.find_scans(self.cx, self.name, &[image], whole).await {
            Ok(found) => found,
            // An upstream has it, and nothing of it is here yet.
            Err(RegistryError::NameUnknown { .. }) => return Ok(None),
            Err(error) => return Err(error),
        };
        Ok(found.into_iter().next().flatten().and_then(|packed| ScanReport::unpack(&packed)))
    }
}
