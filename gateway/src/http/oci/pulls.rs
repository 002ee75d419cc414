//! Pulls from repositories that have pull policies.

use std::sync::Arc;

use axum::http::StatusCode;
use zot_auth::authz::{PullPolicyLayer, RepositoryAction};
use zot_config::http::pull_rules::PullRule;
use zot_contract::{CallContext, StoredManifest};
use zot_oci::{Digest, ErrorCode, Manifest, ManifestKind, ManifestReference, RepositoryName};

use crate::{
    http::{context::HandlerContext, error::HttpRefusal},
    pull_rules::{LastPass, RuleVerdict, RuledRepository, WantedImage},
};

/// The maximum number of images of an index that are judged before the index passes.
const LISTED_MAX: usize = 20;

/// Reads a manifest for a client, if the rules of its repository allow that.
///
/// An index passes if one of its images does, because the client pulls one of them next. Signatures
/// and other artifacts without layers of an image pass too.
pub(super) async fn get_manifest(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> Result<StoredManifest, HttpRefusal> {
    let layers = call.permit.access.policy().pull_policies(repository.as_str());
    if layers.is_empty() {
        return Ok(call.registry.get_manifest(call.cx, repository, reference).await?);
    }
    // A policy is never decided by stale signatures.
    let current = CallContext { allows_stale: false, ..call.cx.clone() };
    let mut pulls = Vec::with_capacity(layers.len());
    let mut may_be_refused = false;
    for layer in &layers {
        let pull = RuledPull::new(call, &current, repository, reference, layer);
        let last_pass = call.pull_rules.last_pass(&pull.repository, reference);
        let refuses = layer.rules.set().any(|rule| !layer.rules.is_dry_run(rule));
        may_be_refused |= refuses && last_pass == LastPass::Unknown;
        pulls.push((pull, last_pass));
    }
    if !may_be_refused {
        let manifest = call.registry.get_manifest(call.cx, repository, reference).await?;
        for (pull, last_pass) in &pulls {
            // The rules are about images. An index is checked now and then, to refuse the client
            // early.
            if *last_pass != LastPass::JustNow(manifest.info.digest) && !is_index(&manifest) {
                pull.check(&manifest).await?;
            }
        }
        return Ok(manifest);
    }
    // A refused pull must not count as one: retention keeps images that are pulled, and people want
    // to know who has one.
    let looking = CallContext { is_internal: true, ..call.cx.clone() };
    let manifest = call.registry.get_manifest(&looking, repository, reference).await?;
    for (pull, _) in &pulls {
        pull.check(&manifest).await?;
    }
    let digest = manifest.info.digest.into();
    // Statistics are worth no failure.
    call.registry.get_manifest(call.cx, repository, &digest).await.ok();
    Ok(manifest)
}

/// Returns why the client may not pull a stored manifest that it reached by `reference`, if a policy
/// refuses it. `cx` must allow reading the repository.
pub(crate) async fn refusal_reason(
    call: &HandlerContext<'_>,
    cx: &CallContext,
    name: &RepositoryName,
    reference: &ManifestReference,
    manifest: Digest,
) -> Result<Option<String>, HttpRefusal> {
    for layer in &call.permit.access.policy().pull_policies(name.as_str()) {
        let pull = RuledPull::new(call, cx, name, reference, layer);
        let Some(image) = pull.repository.stored(manifest).await? else {
            return Err(HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::ManifestUnknown));
        };
        if let PullDecision::Refused(refused) = pull.decide(&image.wanted()).await? {
            let RefusedPull { image, rule, verdict } = refused;
            call.pull_rules.report_refusal(&pull.repository, rule, image, &verdict);
            return Ok(Some(verdict.reason.clone()));
        }
    }
    Ok(None)
}

/// A pull, and the rules of one source: the file or the project.
#[derive(Clone, Copy)]
struct RuledPull<'a> {
    call: &'a HandlerContext<'a>,
    repository: RuledRepository<'a>,
    reference: &'a ManifestReference,
    is_of_project: bool,
}

/// For whom the rules allow an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PassedFor {
    Everyone,
    /// For clients with permission to pull what others may not.
    ThisClient,
}

/// Whether the client may pull an image.
enum PullDecision {
    Allowed(PassedFor),
    Refused(RefusedPull),
}

/// The image that is refused, and the rule that refuses it.
struct RefusedPull {
    image: Digest,
    rule: PullRule,
    verdict: Arc<RuleVerdict>,
}

impl<'a> RuledPull<'a> {
    fn new(
        call: &'a HandlerContext<'a>,
        cx: &'a CallContext,
        name: &'a RepositoryName,
        reference: &'a ManifestReference,
        PullPolicyLayer { rules, is_of_project }: &'a PullPolicyLayer,
    ) -> Self {
        let (registry, signatures) = (&**call.registry, call.signatures);
        let repository = RuledRepository { registry, cx, name, rules, signatures };
        Self { call, repository, reference, is_of_project: *is_of_project }
    }

    /// Fails if the client may not pull a manifest.
    async fn check(&self, manifest: &StoredManifest) -> Result<(), HttpRefusal> {
        let decision = match is_index(manifest) {
            true => self.decide_on_index(manifest).await?,
            false => self.decide(&manifest.into()).await?,
        };
        match decision {
            PullDecision::Allowed(PassedFor::Everyone) => {
                let digest = manifest.info.digest;
                self.call.pull_rules.note_passed(&self.repository, self.reference, digest);
                Ok(())
            }
            PullDecision::Allowed(PassedFor::ThisClient) => Ok(()),
            PullDecision::Refused(RefusedPull { image, rule, verdict }) => {
                self.call.pull_rules.report_refusal(&self.repository, rule, image, &verdict);
                Err(self.call.permit.challenge_if_login_helps(refusal(&verdict)))
            }
        }
    }

    /// Refuses an index only if all of its images are refused.
    async fn decide_on_index(&self, index: &StoredManifest) -> Result<PullDecision, HttpRefusal> {
        let parsed = Manifest::parse_served(&index.info.media_type, &index.bytes);
        let listed = parsed.map(|index| index.children).unwrap_or_default();
        let mut refused = None;
        for entry in listed.iter().take(LISTED_MAX) {
            let Some(image) = self.repository.stored(entry.digest).await? else {
                // The image comes from an upstream when the client wants it.
                return Ok(PullDecision::Allowed(PassedFor::Everyone));
            };
            if image.is_attached() {
                continue;
            }
            match self.decide(&image.wanted()).await? {
                PullDecision::Refused(pull) => refused = refused.or(Some(pull)),
                allowed @ PullDecision::Allowed(_) => return Ok(allowed),
            }
        }
        Ok(refused.map_or(PullDecision::Allowed(PassedFor::Everyone), PullDecision::Refused))
    }

    async fn decide(&self, image: &WantedImage<'_>) -> Result<PullDecision, HttpRefusal> {
        let Self { call, repository, reference, is_of_project } = self;
        let mut passed = PassedFor::Everyone;
        for rule in repository.rules.set() {
            let is_exempt = || {
                call.permit.is_exempt(exemption(rule), repository.name, reference, *is_of_project)
            };
            let verdict = match call.pull_rules.recall(repository, rule, image.digest).await? {
                Some(known) => known,
                // Looking for signatures takes long, and says nothing that matters to this client.
                None if is_exempt() => {
                    passed = PassedFor::ThisClient;
                    continue;
                }
                None => call.pull_rules.judge(repository, rule, image).await?,
            };
            if !verdict.is_refused {
                continue;
            }
            if is_exempt() {
                passed = PassedFor::ThisClient;
            } else if repository.rules.is_dry_run(rule) {
                call.pull_rules.report_refusal(repository, rule, image.digest, &verdict);
            } else {
                let image = image.digest;
                return Ok(PullDecision::Refused(RefusedPull { image, rule, verdict }));
            }
        }
        Ok(PullDecision::Allowed(passed))
    }
}

fn is_index(manifest: &StoredManifest) -> bool {
    ManifestKind::of(&manifest.info.media_type) == Some(ManifestKind::Index)
}

/// The right that exempts a client from a rule.
fn exemption(rule: PullRule) -> RepositoryAction {
    match rule {
        PullRule::Signature | PullRule::Provenance => RepositoryAction::ReadUnsigned,
        PullRule::Vulnerabilities => RepositoryAction::ReadVulnerable,
    }
}

fn refusal(verdict: &RuleVerdict) -> HttpRefusal {
    let mut refusal = HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied)
        .detail("reason", &verdict.reason);
    if !verdict.vulnerabilities.is_empty() {
        refusal = refusal.detail("vulnerabilities", verdict.vulnerabilities.join(", "));
    }
    match &verdict.allowed_tag {
        Some(tag) => refusal.detail("allowedTag", tag),
        None => refusal,
    }
}
