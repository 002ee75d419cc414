//! The page of an image, with what is attached to it, its files, and its comparison with another
//! tag.

use std::collections::HashMap;

use axum::{
    http::{StatusCode, header},
    response::Response,
};
use tokio::time::timeout;
use zot_admin::CheckedRule;
use zot_auth::authz::RepositoryAction;
use zot_contract::{BlobBody, DigestCheck};
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_pages::{
    ComparisonPage, ImagePage, ImageScanState, TagHistory, TagPolicies, VulnerabilityChanges,
    VulnerabilityFilter,
};
use zot_search::{ArtifactFile, ImageAround, ImageComparison, ManifestDetails};

use super::{page, policy_effects::POLICIES_WITHIN, show::BrowserRequest};
use crate::{
    http::{
        error::HttpRefusal,
        header::{OCTET_STREAM, value},
        oci::{blob_body::RequestedBlob, pulls},
        response::render::response,
        uri::percent::encode_query,
    },
    pull_rules::RuledRepository,
};

/// The maximum number of earlier values of a tag on its page.
const PAST_VALUES: usize = 10;

impl BrowserRequest<'_> {
    pub(super) async fn image(&self, name: &str, tag: &str) -> Result<Response, HttpRefusal> {
        let shown = self.parameters.get("platform").parse().unwrap_or_default();
        let with = self.parameters.get("with").trim().to_owned();
        let (named, tagged, other) = (name.to_owned(), tag.to_owned(), with.clone());
        let found = self
            .with_index(move |index| {
                let other = (!other.is_empty()).then(|| index.image(&named, &other, 0));
                (index.image(&named, &tagged, shown), other.flatten())
            })
            .await;
        let (image, other) = match found {
            Ok((image, other)) => (
                image.and_then(|image| self.pullable(image)),
                other.and_then(|other| self.pullable(other)),
            ),
            Err(response) => return Ok(response),
        };
        let Some(image) = image.filter(|_| other.is_some() || with.is_empty()) else {
            return Ok(self.absent("image"));
        };
        let (repository, search) = (&image.image.repository, &self.finder.search);
        if let Some(other) = other {
            return self.compared(&image, &other).await;
        }
        if self.parameters.has("attached") {
            return self.attached(&image).await;
        }
        let shown = if shown < image.manifests.len() { shown } else { 0 };
        // An index may list thousands of manifests, so only the shown one is read.
        let details = match image.manifests.get(shown) {
            Some(manifest) => search.details(repository, *manifest).await?,
            None => None,
        };
        if self.parameters.has("file") {
            return self.download(&image, details).await;
        }
        self.details(&image, details.as_ref(), shown).await
    }

    /// Reduces an image to what the client could pull. The index assumes that conditions hold, but
    /// this page shows manifests and blobs.
    fn pullable(&self, mut image: ImageAround) -> Option<ImageAround> {
        let (repository, own) = (&image.image.repository, image.image.digest);
        if !self.may_pull_tag(repository, &image.image.tag) {
            return None;
        }
        let may_pull = |digest| self.may_pull(repository, &ManifestReference::Digest(digest));
        image.manifests.retain(|digest| *digest == own || may_pull(*digest));
        image.referrers.retain(|referrer| may_pull(referrer.digest));
        Some(image)
    }

    pub(super) fn may_pull_tag(&self, repository: &RepositoryName, tag: &str) -> bool {
        tag.parse().is_ok_and(|tag: Tag| self.may_pull(repository, &ManifestReference::Tag(tag)))
    }

    /// Whether the client may get a manifest and its blobs. Requests for blobs have no reference.
    pub(super) fn may_pull(
        &self,
        repository: &RepositoryName,
        reference: &ManifestReference,
    ) -> bool {
        let permit = self.call.permit;
        permit.may(RepositoryAction::Read, repository, Some(reference))
            && permit.may_read(repository)
    }

    async fn details(
        &self,
        image: &ImageAround,
        manifest: Option<&ManifestDetails>,
        shown: usize,
    ) -> Result<Response, HttpRefusal> {
        let (repository, search) = (&image.image.repository, &self.finder.search);
        let mut history = TagHistory::default();
        if let Ok(tag) = image.image.tag.parse() {
            history.replaced = search.past_tags(repository, Some(&tag)).await?;
            history.replaced.truncate(PAST_VALUES);
            history.restorable = self.restorable(repository, &history).await;
        }
        let scan = self.scan(repository, manifest.and_then(|shown| shown.digest)).await?;
        let has_readme =
            manifest.is_some_and(|manifest| manifest.files.iter().any(ArtifactFile::is_markdown));
        let readme = match manifest.and_then(|shown| shown.digest).filter(|_| has_readme) {
            Some(manifest) => search.readme(repository, manifest).await?,
            None => None,
        };
        let checked = match manifest.and_then(|shown| shown.digest) {
            Some(manifest) => self.pull_rules(repository, manifest).await,
            None => Some(Vec::new()),
        };
        let rules = match &checked {
            Some(checked) => checked.iter().map(verdict).collect(),
            None => vec![("all".to_owned(), "unknown: they could not be evaluated".to_owned())],
        };
        let refusing = checked.into_iter().flatten().filter(|rule| rule.refused && !rule.dry_run);
        let refusals = refusing.map(|rule| rule.reason).collect();
        let protected = self.protected_tags(repository, std::slice::from_ref(&image.image)).await;
        let filter = VulnerabilityFilter {
            text: self.parameters.get("cve").to_owned(),
            severity: self.parameters.get("severity").to_owned(),
            is_fixable: self.parameters.has("fixable"),
            platform: shown,
        };
        let shown = ImagePage {
            around: image,
            details: manifest,
            shown,
            history,
            scan,
            rules,
            refusals,
            policies: TagPolicies { protected, retention: None },
            filter,
            readme,
            used: self.workloads_of(&image.image).await,
        };
        Ok(page(StatusCode::OK, zot_pages::image(&self.frame(), &shown)))
    }

    /// Shows what is attached to an image, or one of its files.
    async fn attached(&self, image: &ImageAround) -> Result<Response, HttpRefusal> {
        let wanted = self.parameters.get("attached").parse::<Digest>().ok();
        let referrer = image.referrers.iter().find(|referrer| Some(referrer.digest) == wanted);
        let Some(referrer) = referrer else { return Ok(self.absent("attachment")) };
        let repository = &image.image.repository;
        if self.parameters.has("file") {
            let details = self.finder.search.details(repository, referrer.digest).await?;
            return self.download(image, details).await;
        }
        let found = self.finder.search.attachment(repository, referrer.digest).await?;
        let Some(attachment) = found else { return Ok(self.absent("attachment")) };
        let name = (repository.as_str(), image.image.tag.as_str());
        let html = zot_pages::attachment(&self.frame(), name, referrer, &attachment);
        Ok(page(StatusCode::OK, html))
    }

    /// Sends a file of an artifact that the client could pull. Browsers save it, whatever it is: a file that they open could
    /// run on the registry's origin.
    async fn download(
        &self,
        image: &ImageAround,
        details: Option<ManifestDetails>,
    ) -> Result<Response, HttpRefusal> {
        let number = self.parameters.get("file").parse::<usize>().ok();
        let found = details.as_ref().and_then(|found| found.digest.zip(found.files.get(number?)));
        let Some((manifest, file)) = found else { return Ok(self.absent("file")) };
        let repository = &image.image.repository;
        let reference = image.image.tag.parse().unwrap_or(ManifestReference::Digest(manifest));
        let cx = self.finder.search.reading(repository);
        let refused =
            pulls::refusal_reason(self.call, &cx, repository, &reference, manifest).await?;
        if let Some(reason) = refused {
            let text = format!("A pull policy refuses this download: {reason}.");
            let html = zot_pages::trouble(&self.frame(), "Download refused", &text);
            return Ok(page(StatusCode::FORBIDDEN, html));
        }
        let digest = &file.digest;
        let (blob, check) =
            DigestCheck::observe(digest, self.finder.search.open_file(repository, digest)).await;
        let blob @ BlobBody { size, .. } = blob?;
        let body = RequestedBlob { call: self.call, cx: &cx, repository, digest }
            .full_body(blob, check)?;
        let mut response = response(StatusCode::OK, body);
        let name = file.name.rsplit('/').next().unwrap_or(&file.name);
        let saved = format!("attachment; filename*=UTF-8''{}", encode_query(name));
        response.headers_mut().insert(header::CONTENT_TYPE, OCTET_STREAM);
        response.headers_mut().insert(header::CONTENT_DISPOSITION, value(saved));
        response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
        Ok(response)
    }

    /// The known vulnerabilities of a manifest.
    async fn scan(
        &self,
        repository: &RepositoryName,
        manifest: Option<Digest>,
    ) -> Result<ImageScanState, HttpRefusal> {
        let search = &self.finder.search;
        let Some(manifest) = manifest.filter(|_| search.are_scanned()) else {
            return Ok(ImageScanState::Off);
        };
        Ok(search
            .vulnerabilities(repository, &[manifest])
            .await?
            .map_or(ImageScanState::Waiting, ImageScanState::Done))
    }

    /// The pull policies, with what they say about a manifest. Returns nothing if they cannot be
    /// evaluated in time.
    async fn pull_rules(
        &self,
        repository: &RepositoryName,
        manifest: Digest,
    ) -> Option<Vec<CheckedRule>> {
        let call = self.call;
        let layers = call.permit.access.policy().pull_policies(repository.as_str());
        let cx = self.finder.search.reading(repository);
        let checked = async {
            let mut checked = Vec::new();
            for layer in &layers {
                let ruled = RuledRepository {
                    registry: &**call.registry,
                    cx: &cx,
                    name: repository,
                    rules: &layer.rules,
                    signatures: call.signatures,
                };
                if let Some(image) = ruled.stored(manifest).await?.filter(|it| !it.is_attached()) {
                    checked.extend(ruled.check(&image).await?);
                }
            }
            zot_contract::Result::Ok(checked)
        };
        timeout(POLICIES_WITHIN, checked).await.ok()?.ok()
    }

    /// Compares two tags for the first platform that both have.
    async fn compared(
        &self,
        image: &ImageAround,
        other: &ImageAround,
    ) -> Result<Response, HttpRefusal> {
        let Some((old, new)) = of_one_platform(other, image) else {
            return Ok(self.absent("image"));
        };
        let (repository, search) = (&image.image.repository, &self.finder.search);
        let (old, new) =
            (search.details(repository, old).await?, search.details(repository, new).await?);
        let (Some(old), Some(new)) = (&old, &new) else { return Ok(self.absent("image")) };
        let files = match self.parameters.get("files") {
            "" => None,
            _ => {
                let compared = self.finder.search.compare_files(repository, old, new).await;
                Some(compared.map_err(|reason| reason.to_string()))
            }
        };
        let scans =
            (self.scan(repository, old.digest).await?, self.scan(repository, new.digest).await?);
        let vulnerabilities = match &scans {
            (ImageScanState::Done(old), ImageScanState::Done(new)) => {
                Some(VulnerabilityChanges::between(old, new))
            }
            _ => None,
        };
        let compared = ComparisonPage {
            repository: repository.as_str(),
            before: &other.image.tag,
            after: &image.image.tag,
            platform: &new.platform,
            others: &image.others,
            vulnerabilities,
            files,
        };
        let comparison = ImageComparison::of(old, new);
        Ok(page(StatusCode::OK, zot_pages::compare(&self.frame(), &compared, &comparison)))
    }
}

/// The name of a rule, and what it says.
fn verdict(rule: &CheckedRule) -> (String, String) {
    let verdict = match (rule.refused, rule.dry_run) {
        (false, _) => "allowed",
        (true, false) => "refused",
        (true, true) => "allowed in a dry run",
    };
    (rule.rule.clone(), format!("{verdict}: {}", rule.reason))
}

/// Returns the first two images that are for the same platform, or else the first ones.
fn of_one_platform(old: &ImageAround, new: &ImageAround) -> Option<(Digest, Digest)> {
    let by_platform: HashMap<&str, Digest> =
        old.manifests.iter().rev().map(|manifest| (old.platform(manifest), *manifest)).collect();
    let pair = |manifest: &Digest| Some((*by_platform.get(new.platform(manifest))?, *manifest));
    let first = || old.manifests.first().copied().zip(new.manifests.first().copied());
    new.manifests.iter().find_map(pair).or_else(first)
}
