//! Applies the configured pull policies to the images of a registry, for `zot rules`.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use anyhow::Context as _;
use futures::TryStreamExt as _;
use serde_json::Value;
use zot_admin::{CheckedRule, RefusedImage};
use zot_auth::{accounts::UserRecordStore, authz::AccessPolicy};
use zot_cluster::{ClaimSealer, GrantedActions, GrantedRights};
use zot_config::{Config, extensions::TrustConfig, http::pull_rules::PullRules};
use zot_contract::{
    CallContext, PAGE_ENTRIES_MAX, PageRequest, Registry, RegistryError, TaggedImage, list_pages,
};
use zot_macros::boxed;
use zot_oci::{Digest, ManifestReference, RepositoryName};
use zot_process::claim_keys;
use zot_projects::ProjectDirectory;

use super::{RuledRepository, images::StoredImage};
use crate::{
    internal_context::{internal, internal_for},
    signature_verifier::{ImageSignatureVerifier, trust},
};

/// The rules of a configuration, with the registry to whose images they apply.
pub(crate) struct PullRuleReport {
    registry: Arc<dyn Registry>,
    claims: Option<Arc<ClaimSealer>>,
    policy: AccessPolicy,
    projects: ProjectDirectory,
    signatures: Option<ImageSignatureVerifier>,
}

impl PullRuleReport {
    /// The rules of `config`, and those of the registry's projects.
    ///
    /// # Errors
    /// The rules, or the files that they need, cannot be used.
    pub(crate) fn new(config: &Config, registry: Arc<dyn Registry>) -> anyhow::Result<Self> {
        let rules = config.http.access_control.clone().unwrap_or_default();
        let policy = AccessPolicy::compile(&rules).map_err(|problems| {
            let problems: Vec<String> = problems.iter().map(ToString::to_string).collect();
            anyhow::anyhow!(problems.join("; "))
        })?;
        let keys = config.cluster.as_ref().map(claim_keys).transpose()?;
        let claims = keys.map(|keys| Arc::new(ClaimSealer::new(keys)));
        let is_on = config.extensions.trust.as_ref().is_some_and(TrustConfig::is_on);
        let trust = Arc::new(trust(config)?);
        let asking = claims.clone();
        let accounts = UserRecordStore::new(Arc::clone(&registry))
            .with_internal_context(Arc::new(move || internal(asking.as_deref())));
        let signatures = is_on.then(|| ImageSignatureVerifier { trust, accounts });
        let (projects, asking) = (ProjectDirectory::new(&config.projects), claims.clone());
        projects.connect(registry.clone(), Arc::new(move || internal(asking.as_deref())));
        let policy = policy.with_projects(projects.clone());
        Ok(Self { registry, claims, policy, projects, signatures })
    }

    /// Says which rules hold for an image, or for each image of an index, and why.
    ///
    /// # Errors
    /// The image does not exist, or the registry does not respond.
    #[boxed]
    pub(crate) async fn of_image(
        &self,
        name: &RepositoryName,
        reference: &ManifestReference,
    ) -> anyhow::Result<Vec<CheckedRule>> {
        let cx = self.reading(name);
        let found = self.registry.stat_manifest(&cx, name, reference).await?.digest;
        self.projects.fresh().await.context("read the projects")?;
        let mut checked = Vec::new();
        for layer in &self.policy.pull_policies(name.as_str()) {
            let repository = self.ruled(&cx, name, &layer.rules);
            let images = repository.images(found).await?;
            if images.is_empty() {
                anyhow::bail!(
                    "{name} has no image to which a pull policy applies: an upstream image is checked after its first pull"
                );
            }
            for image in &images {
                checked.extend(repository.check(image).await?);
            }
        }
        Ok(checked)
    }

    /// Lists the tagged images that were pulled and are refused by now, the last pull first.
    ///
    /// # Errors
    /// The registry does not respond.
    #[boxed]
    pub(crate) async fn refused(&self) -> anyhow::Result<Vec<RefusedImage>> {
        self.projects.fresh().await.context("read the projects")?;
        let catalog = &internal_for(self.claims.as_deref(), || GrantedRights::Catalog);
        let mut pages = list_pages(PageRequest::first(PAGE_ENTRIES_MAX), |page| async move {
            self.registry.list_repositories(catalog, &page).await
        });
        let mut refused = Vec::new();
        while let Some(names) = pages.try_next().await? {
            for name in &names {
                for layer in &self.policy.pull_policies(name.as_str()) {
                    let found = self.refused_in(name, &layer.rules).await;
                    refused.extend(found.with_context(|| format!("read {name}"))?);
                }
            }
        }
        refused.sort_by_key(|image| std::cmp::Reverse(image.pulled_unix_ms));
        Ok(refused)
    }

    async fn refused_in(
        &self,
        name: &RepositoryName,
        rules: &Arc<PullRules>,
    ) -> anyhow::Result<Vec<RefusedImage>> {
        let cx = &self.reading(name);
        let repository = self.ruled(cx, name, rules);
        let (mut refused, mut known) = (Vec::new(), BTreeMap::new());
        let mut pages = list_pages(PageRequest::first(PAGE_ENTRIES_MAX), |page| async move {
            self.registry.list_images(cx, name, &page).await
        });
        loop {
            let page = match pages.try_next().await {
                Ok(Some(page)) => page,
                // An unknown repository was deleted a moment ago.
                Ok(None) | Err(RegistryError::NameUnknown { .. }) => return Ok(refused),
                Err(error) => return Err(error.into()),
            };
            for image in page.iter().filter(|image| image.pulled_unix_ms > 0) {
                let refusal = match known.entry(image.digest) {
                    Entry::Occupied(entry) => entry.into_mut(),
                    Entry::Vacant(entry) => entry.insert(repository.refusal(image.digest).await?),
                };
                refused.extend(refusal.iter().map(|rule| refused_image(name, image, rule)));
            }
        }
    }

    fn ruled<'a>(
        &'a self,
        cx: &'a CallContext,
        name: &'a RepositoryName,
        rules: &'a Arc<PullRules>,
    ) -> RuledRepository<'a> {
        let signatures = self.signatures.as_ref();
        RuledRepository { registry: &*self.registry, cx, name, rules, signatures }
    }

    /// The context for reading a repository.
    fn reading(&self, name: &RepositoryName) -> CallContext {
        internal_for(self.claims.as_deref(), || GrantedRights::Repository {
            name: name.to_string(),
            acts: GrantedActions { read: true, ..GrantedActions::default() },
            from: None,
        })
    }
}

fn refused_image(name: &RepositoryName, image: &TaggedImage, rule: &CheckedRule) -> RefusedImage {
    RefusedImage {
        image: format!("{name}:{}", image.tag),
        digest: image.digest.to_string(),
        rule: rule.rule.clone(),
        reason: rule.reason.clone(),
        pulled_unix_ms: image.pulled_unix_ms,
        pulled_by: image.pulled_by.clone(),
    }
}

impl RuledRepository<'_> {
    /// Asks each rule about an image.
    pub(crate) async fn check(
        &self,
        image: &StoredImage,
    ) -> zot_contract::Result<Vec<CheckedRule>> {
        if let Some(signatures) = self.signatures {
            signatures.refresh(None).await?;
        }
        let mut checked = Vec::new();
        for rule in self.rules.set() {
            let verdict = self.judge(rule, &image.wanted()).await?;
            checked.push(CheckedRule {
                image: image.digest.to_string(),
                platform: platform(&image.described.config),
                rule: rule.as_str().to_owned(),
                refused: verdict.is_refused,
                dry_run: self.rules.is_dry_run(rule),
                reason: verdict.reason,
            });
        }
        Ok(checked)
    }

    /// Returns the rule that refuses an image, or all images of an index.
    #[boxed]
    pub(crate) async fn refusal(
        &self,
        digest: Digest,
    ) -> zot_contract::Result<Option<CheckedRule>> {
        let mut refusal = None;
        for image in self.images(digest).await? {
            let checked = self.check(&image).await?;
            match checked.into_iter().find(|rule| rule.refused && !rule.dry_run) {
                Some(found) => refusal = refusal.or(Some(found)),
                None => return Ok(None),
            }
        }
        Ok(refusal)
    }
}

/// The platform in an image's config.
fn platform(config: &[u8]) -> String {
    let config: Value = serde_json::from_slice(config).unwrap_or_default();
    let parts = ["os", "architecture", "variant"];
    let parts = parts.iter().filter_map(|part| config.get(part)?.as_str());
    parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
}
