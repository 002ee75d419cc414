//! Scans images for known vulnerabilities in the background (`extensions.search.cve`). `zot_scan`
//! runs the scanner.
//!
//! Each node scans the images of its repositories, one at a time. The result belongs to the digest,
//! so that no other node scans it again. When the scanner's database changes, all images are due
//! again.

mod database;
mod queue;
mod rounds;
mod waiting;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use tempfile::TempDir;
use tokio::time::sleep;
use zot_config::{
    Config,
    extensions::{CveConfig, SbomFormat},
};
use zot_contract::{
    CallContext, CallSubject, DescribedImage, Images as _, ManifestOrigin, ManifestPush,
    Manifests as _, RegistryError, RequestId, UploadChunk, Uploads as _,
};
use zot_findings::{ScanReport, Severity, Vulnerability};
use zot_local::DirectoryLock;
use zot_oci::{Digest, DigestAlgorithm, RepositoryName, media_types};
use zot_runtime::telemetry::chain;
use zot_scan::{ProgramError, Scanner, UnscannableImage};
use zot_storage::{Engine, SCANNER, ScanSummary, ScannedImage};
use zot_timing::now_unix_ms;

pub(crate) use self::rounds::{scan_all, start};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// How long after a process died in a scan another one may begin the same.
const SCAN_LEFT_AFTER: Duration = Duration::from_secs(30);

/// The shortest pause after a failed scan until it is repeated, if the database has not changed by
/// then.
const SCAN_AGAIN: Duration = Duration::from_secs(6 * 60 * 60);

/// How often a process checks whether another one has finished with the scanner's directory.
const LOCK_RETRY_EVERY: Duration = Duration::from_millis(100);

/// The scanner, and how it is used.
#[derive(Debug)]
pub(crate) struct ImageScanner {
    pub(crate) scanner: Arc<dyn Scanner>,
    directory: PathBuf,
    /// Removes the directory, if it is a temporary one.
    _temporary: Option<TempDir>,
    update_every: Duration,
    sbom: Option<SbomFormat>,
}

impl ImageScanner {
    /// The scanner of a configuration, if it has one.
    pub(crate) fn open(config: &Config) -> io::Result<Option<Arc<Self>>> {
        let search = config.extensions.search.as_ref().filter(|search| search.enable);
        let Some(cve) = search.and_then(|search| search.cve.as_ref()) else { return Ok(None) };
        let root = &config.storage.default.root_directory;
        let temporary = root.as_os_str().is_empty().then(TempDir::new).transpose()?;
        // zot's directory, so that a database is found that is there already.
        let directory = temporary
            .as_ref()
            .map_or_else(|| root.join("_trivy"), |temporary| temporary.path().to_owned());
        fs::create_dir_all(&directory)?;
        let CveConfig { update_interval, trivy, .. } = cve;
        Ok(Some(Arc::new(Self {
            scanner: zot_scan::open(cve, &directory),
            directory,
            _temporary: temporary,
            update_every: *update_interval,
            sbom: trivy.sbom.enable.then_some(trivy.sbom.format),
        })))
    }

    /// Waits until no other scan or update uses the scanner's directory, in this process or another
    /// one. Two scanners at a time make each other fail, and one is enough work for a machine.
    async fn turn(&self) -> Result<DirectoryLock, zot_storage::Error> {
        // Held while waiting, so that a process with many images does not take every turn.
        let _next = self.lock("next.lock").await?;
        let turn = self.lock("turn.lock").await?;
        // Whatever is there belongs to nobody: its scanner or registry was killed.
        let scratch = zot_scan::scratch(&self.directory);
        tokio::fs::remove_dir_all(&scratch).await.ok();
        tokio::fs::create_dir_all(&scratch).await.ok();
        Ok(turn)
    }

    async fn lock(&self, file: &str) -> Result<DirectoryLock, zot_storage::Error> {
        loop {
            match DirectoryLock::take(&self.directory.join(file), &self.directory) {
                Err(zot_storage::Error::InUse { .. }) => sleep(LOCK_RETRY_EVERY).await,
                taken => return taken,
            }
        }
    }

    /// Updates the vulnerability database.
    pub(crate) async fn update(&self) -> Result<(), BoxError> {
        let _turn = self.turn().await?;
        Ok(self.scanner.update().await?)
    }

    /// Scans an image, unless another process does or has done so with this version of the
    /// database.
    pub(crate) async fn scan(
        &self,
        engine: &Engine,
        image: &PendingScan<'_>,
        database: &str,
    ) -> Result<(), BoxError> {
        let _turn = self.turn().await?;
        let results = engine.scan_results();
        if !results.begin_scan(&image.digest, database, SCAN_LEFT_AFTER).await? {
            return Ok(());
        }
        let saved = tokio::select! {
            saved = self.scan_and_save(engine, image, database) => saved,
            () = results.keep_scan(&image.digest, SCAN_LEFT_AFTER) => return Ok(()),
        };
        if saved.is_err() {
            // If this fails too, the next attempt has to wait a little.
            engine.scan_results().release_scan(&image.digest).await.ok();
        }
        saved
    }

    /// Scans an image and saves the result. A failure is a result too, unless it has nothing to do
    /// with the image.
    async fn scan_and_save(
        &self,
        engine: &Engine,
        image: &PendingScan<'_>,
        database: &str,
    ) -> Result<(), BoxError> {
        let directory = tempfile::tempdir_in(zot_scan::scratch(&self.directory))?;
        let written = zot_scan::write(
            engine,
            &CallContext::internal(),
            image.repository,
            &image.digest,
            &image.described,
            directory.path(),
        )
        .await;
        let found = match written {
            Ok(()) => self.scanner.scan(directory.path()).await.map_err(BoxError::from),
            // These belong to the image: people should see them, and other images need not wait.
            Err(
                error @ (UnscannableImage::Type(_)
                | UnscannableImage::Space { .. }
                | UnscannableImage::Read(
                    RegistryError::Internal(_) | RegistryError::BlobUnknown { .. },
                )),
            ) => Err(error.into()),
            Err(error) => return Err(error.into()),
        };
        let vulnerabilities = match found {
            Ok(vulnerabilities) => vulnerabilities,
            Err(error) if error.downcast_ref().is_some_and(ProgramError::concerns_all_images) => {
                return Err(error);
            }
            Err(error) => return self.save_failure(engine, image, database, error).await,
        };
        tracing::info!(repository = %image.repository, digest = %image.digest, count = vulnerabilities.len(), "scanned an image");
        if let Some(format) = self.sbom
            && let Err(error) = self.attach_list(engine, image, directory.path(), format).await
        {
            tracing::warn!(repository = %image.repository, error = %chain(&*error), "could not attach the SBOM of an image");
        }
        let report = self.report(database, String::new(), vulnerabilities);
        let scanned = ScannedImage { summary: Some(summary(&report)), ..stored(image, &report) };
        Ok(engine.scan_results().end_scan(image.repository, &image.digest, scanned).await?)
    }

    /// Saves why an image could not be scanned, unless there are earlier findings. Most of those
    /// still hold.
    async fn save_failure(
        &self,
        engine: &Engine,
        image: &PendingScan<'_>,
        database: &str,
        error: BoxError,
    ) -> Result<(), BoxError> {
        let reason = chain(&*error).to_string();
        // Charts and other content without files are not a fault.
        let is_fault = !matches!(error.downcast_ref(), Some(UnscannableImage::Type(_)));
        if is_fault {
            tracing::warn!(repository = %image.repository, digest = %image.digest, error = reason, "could not scan an image");
        }
        let earlier = engine
            .find_scans(&CallContext::internal(), image.repository, &[image.digest], true)
            .await?
            .pop()
            .flatten();
        // A later release may have written findings that this one cannot read.
        if earlier.is_some_and(|earlier| {
            ScanReport::unpack(&earlier).is_none_or(|earlier| earlier.error.is_empty())
        }) {
            return Ok(engine
                .scan_results()
                .postpone_scan(&image.digest, database, SCAN_AGAIN)
                .await?);
        }
        let report = self.report(database, reason, Vec::new());
        let failed =
            ScannedImage { again_after: is_fault.then_some(SCAN_AGAIN), ..stored(image, &report) };
        Ok(engine.scan_results().end_scan(image.repository, &image.digest, failed).await?)
    }

    /// The report on a scan that has just ended.
    fn report(
        &self,
        database: &str,
        error: String,
        vulnerabilities: Vec<Vulnerability>,
    ) -> ScanReport {
        let report = ScanReport {
            scanner: self.scanner.name().to_owned(),
            database: database.to_owned(),
            scanned_unix_ms: now_unix_ms(),
            error,
            vulnerabilities,
            ..ScanReport::default()
        };
        report.sorted()
    }

    /// Pushes a bill of materials that refers to the image, unless it has one.
    async fn attach_list(
        &self,
        engine: &Engine,
        image: &PendingScan<'_>,
        directory: &Path,
        format: SbomFormat,
    ) -> Result<(), BoxError> {
        let kind = match format {
            SbomFormat::SpdxJson => "application/spdx+json",
            SbomFormat::CycloneDx => "application/vnd.cyclonedx+json",
        };
        if image
            .described
            .referrers
            .iter()
            .any(|referrer| referrer.artifact_type.as_deref() == Some(kind))
        {
            return Ok(());
        }
        let document = self.scanner.list(directory, format).await?;
        let cx = CallContext::new(CallSubject::of_name(SCANNER), RequestId::new(SCANNER));
        let empty = b"{}".to_vec();
        for content in [&empty, &document] {
            let upload =
                engine.open_upload(&cx, image.repository, DigestAlgorithm::default()).await?;
            engine
                .finish_upload(
                    &cx,
                    image.repository,
                    upload,
                    UploadChunk::of(content.clone()),
                    &Digest::sha256(content),
                )
                .await?;
        }
        let described = |media_type: &str, bytes: &[u8]| serde_json::json!({ "mediaType": media_type, "digest": Digest::sha256(bytes).to_string(), "size": bytes.len() });
        let subject = serde_json::json!({
            "mediaType": image.described.media_type.as_str(),
            "digest": image.digest.to_string(),
            "size": image.described.manifest.len(),
        });
        let manifest = serde_json::json!({
            "schemaVersion": 2,
            "mediaType": media_types::OCI_MANIFEST.as_str(),
            "artifactType": kind,
            "config": described("application/vnd.oci.empty.v1+json", &empty),
            "layers": [described(kind, &document)],
            "subject": subject,
        });
        let bytes = manifest.to_string().into_bytes();
        let push = ManifestPush {
            digest: Digest::sha256(&bytes),
            tags: Vec::new(),
            media_type: media_types::OCI_MANIFEST,
            bytes: bytes.into(),
            origin: ManifestOrigin::Client,
            original: None,
        };
        engine.put_manifest(&cx, image.repository, push).await?;
        Ok(())
    }
}

/// An image that has to be scanned.
#[derive(Debug)]
pub(crate) struct PendingScan<'a> {
    pub(crate) repository: &'a RepositoryName,
    /// The tag by which other systems know it, or its digest.
    pub(crate) reference: String,
    pub(crate) digest: Digest,
    pub(crate) described: DescribedImage,
}

/// Counts the vulnerabilities of a report.
fn summary(report: &ScanReport) -> ScanSummary {
    let counts = Severity::ALL.map(|severity| report.count(severity) as u64);
    let is_fixable =
        |found: &&Vulnerability| found.packages.iter().any(|package| !package.fixed.is_empty());
    ScanSummary { counts, fixable: report.vulnerabilities.iter().filter(is_fixable).count() as u64 }
}

/// Packs a report for the store.
fn stored(image: &PendingScan<'_>, report: &ScanReport) -> ScannedImage {
    let brief = ScanReport {
        vulnerabilities: report
            .vulnerabilities
            .iter()
            .map(|found| Vulnerability {
                id: found.id.clone(),
                severity: found.severity,
                ..Vulnerability::default()
            })
            .collect(),
        ..report.clone()
    };
    ScannedImage {
        database: report.database.clone(),
        brief: brief.pack().into(),
        full: report.pack().into(),
        reference: image.reference.clone(),
        media_type: image.described.media_type.to_string(),
        ..ScannedImage::default()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;
    use serde_json::json;
    use tokio::time::timeout;

    use super::*;

    /// The scans of a process with this root directory, whose scanner does nothing.
    pub(super) fn process(root: &Path) -> Arc<ImageScanner> {
        let extensions = json!({"search": {"cve": {"program": "true"}}});
        let text = json!({"storage": {"rootDirectory": root}, "http": {"port": "0"}, "extensions": extensions}).to_string();
        ImageScanner::open(&Config::parse(Path::new("c.json"), &text).unwrap().config)
            .unwrap()
            .unwrap()
    }

    #[tokio::test]
    async fn processes_with_one_directory_take_turns() {
        let root = tempfile::tempdir().unwrap();
        let (busy, other) = (process(root.path()), process(root.path()));
        let turn = busy.turn().await.unwrap();
        assert!(
            timeout(LOCK_RETRY_EVERY, other.update()).await.is_err(),
            "two scanners use the directory"
        );
        // A child that another test is starting may still have the lock of the abandoned update.
        drop(other.lock("next.lock").await.unwrap());
        let mut waiting = pin!(other.turn());
        let mut again = pin!(busy.turn());
        assert!(poll!(&mut waiting).is_pending());
        drop(turn);
        assert!(poll!(&mut again).is_pending(), "the other process has waited for longer");
        drop(waiting.await.unwrap());
        drop(again.await.unwrap());
        other.update().await.unwrap();
    }

    #[tokio::test]
    async fn what_a_killed_scanner_left_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let scans = process(root.path());
        let left = zot_scan::scratch(&scans.directory).join("trivy-1/layer");
        fs::create_dir_all(&left).unwrap();
        scans.update().await.unwrap();
        assert!(!left.exists());
    }
}
