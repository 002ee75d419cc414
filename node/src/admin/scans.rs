//! Known vulnerabilities of an image.

use zot_admin::{AdminProgress, AdminResponses, FoundVulnerability, ImageName};
use zot_contract::{BoxError, CallContext, Images as _, Manifests as _};
use zot_findings::ScanReport;
use zot_oci::{Digest, ManifestReference, RepositoryName, Tag};
use zot_storage::Engine;

use super::execute::NodeAdministration;
use crate::scans::scan_all;

impl NodeAdministration {
    /// Scans an image if nobody has done it yet, and names its vulnerabilities. Fails if it finds
    /// none, and could not scan everything.
    pub(super) async fn scan_image(
        &self,
        image: &ImageName,
        responses: &AdminResponses,
    ) -> Result<(), BoxError> {
        let scans = self
            .node
            .scans()
            .ok_or("images are not scanned: add `\"cve\": {}` to `extensions.search`")?;
        let repository = &image.repository;
        let engine = &self.node.store_of(&image.repository).engine;
        let latest = || "latest".parse::<Tag>();
        let tag = image.tag.as_ref().map_or_else(latest, |tag| Ok(tag.clone()))?;
        let info = engine
            .stat_manifest(
                &CallContext::internal(),
                repository,
                &ManifestReference::Tag(tag.clone()),
            )
            .await?;
        let on_progress = |doing: &str| {
            responses
                .progress(AdminProgress { doing: doing.to_owned(), ..AdminProgress::default() })
        };
        let database = match scans.scanner.database().await {
            Some(database) => database,
            None => {
                on_progress("downloading the vulnerability database");
                scans.update().await?;
                scans.scanner.database().await.ok_or("the scanner has no vulnerability database")?
            }
        };
        on_progress("scanning");
        let digests =
            scan_all(scans, engine, repository, info.digest, tag.as_str(), &database).await?;
        if digests.is_empty() {
            return Err(format!("{image} has no layers that can be scanned").into());
        }
        let (reports, missing) =
            read_reports(engine, repository, &digests, &database, responses).await?;
        let found = ScanReport::of_all(reports).vulnerabilities;
        let incomplete = !missing.is_empty();
        if found.is_empty() && incomplete {
            return Err(missing.join("; ").into());
        }
        for reason in missing {
            responses.remark(reason).await?;
        }
        for found in found {
            for package in found.packages {
                let item = FoundVulnerability {
                    severity: found.severity.name().to_owned(),
                    id: found.id.clone(),
                    package: package.name,
                    installed: package.installed,
                    fixed: package.fixed,
                    title: found.title.clone(),
                    reference: found.reference.clone(),
                    incomplete,
                };
                responses.item(&item).await?;
            }
        }
        Ok(())
    }
}

/// Reads the findings in some images. Also returns a sentence on each image that has none.
async fn read_reports(
    engine: &Engine,
    repository: &RepositoryName,
    digests: &[Digest],
    database: &str,
    responses: &AdminResponses,
) -> Result<(Vec<ScanReport>, Vec<String>), BoxError> {
    let (mut reports, mut missing) = (Vec::new(), Vec::new());
    for digest in digests {
        let found = engine
            .find_scans(&CallContext::internal(), repository, &[*digest], true)
            .await?
            .pop()
            .flatten();
        match found.as_deref().and_then(ScanReport::unpack) {
            None => missing.push(format!(
                "another process is scanning {digest}: try again in a moment, or in half an hour if that process was stopped"
            )),
            Some(report) if !report.error.is_empty() => missing.push(format!("{digest} could not be scanned: {}", report.error)),
            Some(report) => {
                if report.database.as_str() < database {
                    let remark = format!("{digest} has no scan with the current database yet: these findings are from {}", report.database);
                    responses.remark(remark).await?;
                }
                if report.left_out > 0 {
                    responses.remark(format!("{digest} has {} more vulnerabilities", report.left_out)).await?;
                }
                reports.push(report);
            }
        }
    }
    Ok((reports, missing))
}
