//! Trivy.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use zot_config::extensions::{CveConfig, DetectionPriority, SbomFormat};
use zot_findings::{Severity, Vulnerability, VulnerablePackage};
use zot_macros::boxed;

use crate::{
    Scanner, add,
    program::{ProgramError, run},
};

const PROGRAM: &str = "trivy";

/// The size from which its cache of layers is thrown away. Trivy itself removes nothing from it,
/// and the next scans fill it again.
const CACHE_BYTES_MAX: u64 = 2 << 30;

/// Its own limit on a run. A longer run is ended by [`run`].
const TIMEOUT: &str = "15m";

/// The oldest release that has all flags which are always used.
const OLDEST: &str = "0.37";
/// Flags for settings that few people need, with the first release that has them.
const JAVA_DATABASE: &str = "--java-db-repository";
const SEVERITY_SOURCES: &str = "--vuln-severity-source";
const DETECTION_PRIORITY: &str = "--detection-priority";
const LATER: [(&str, &str); 3] =
    [(JAVA_DATABASE, "0.38"), (DETECTION_PRIORITY, "0.55"), (SEVERITY_SOURCES, "0.60")];

#[derive(Debug)]
pub(crate) struct TrivyScanner {
    program: PathBuf,
    directory: PathBuf,
    database: Option<String>,
    java_database: Option<String>,
    severity_sources: Vec<String>,
    ignore_file: Option<PathBuf>,
    is_comprehensive: bool,
    scans_removed_packages: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TrivyReport {
    results: Option<Vec<TrivyResult>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TrivyResult {
    vulnerabilities: Option<Vec<TrivyVulnerability>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TrivyVulnerability {
    #[serde(rename = "VulnerabilityID")]
    id: String,
    pkg_name: String,
    pkg_path: String,
    installed_version: String,
    fixed_version: String,
    title: String,
    description: String,
    severity: String,
    #[serde(rename = "PrimaryURL")]
    primary_url: String,
    references: Option<Vec<String>>,
    layer: TrivyLayer,
}

/// The layer in which a package is.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TrivyLayer {
    #[serde(rename = "DiffID")]
    diff_id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TrivyDatabaseMetadata {
    updated_at: String,
}

impl TrivyScanner {
    pub(crate) fn new(settings: &CveConfig, directory: &Path) -> Self {
        let trivy = &settings.trivy;
        Self {
            program: settings.program.clone().unwrap_or_else(|| PROGRAM.into()),
            directory: directory.to_owned(),
            database: trivy.db_repository.clone(),
            java_database: trivy.java_db_repository.clone(),
            severity_sources: trivy.severity_sources.clone(),
            ignore_file: trivy.ignore_file.clone(),
            is_comprehensive: trivy.detection_priority == Some(DetectionPriority::Comprehensive),
            scans_removed_packages: trivy.scan_removed_packages,
        }
    }

    /// Runs `trivy image` with these arguments.
    async fn run(&self, arguments: &[&OsStr]) -> Result<Vec<u8>, ProgramError> {
        let common = ["image", "--no-progress", "--cache-dir"].map(OsStr::new);
        let arguments: Vec<&OsStr> = common
            .into_iter()
            .chain([self.directory.as_os_str()])
            .chain(arguments.iter().copied())
            .collect();
        // Variables, because older releases refuse flags that they do not know.
        let environment = [
            ("TRIVY_DISABLE_TELEMETRY", "true"),
            ("TRIVY_SKIP_VERSION_CHECK", "true"),
            ("TRIVY_TIMEOUT", TIMEOUT),
        ];
        let output = run(
            &self.program,
            &arguments,
            &environment.map(|(name, value)| (name, value.into())),
            &self.directory,
        )
        .await;
        output.map_err(explained)
    }

    /// Runs a report on the image in a directory, without asking anybody for anything.
    async fn report(&self, image: &Path, format: &str) -> Result<Vec<u8>, ProgramError> {
        let arguments = [
            "--offline-scan",
            "--skip-db-update",
            "--skip-java-db-update",
            "--format",
            format,
            "--input",
        ]
        .map(OsStr::new);
        let sources = self.severity_sources.join(",");
        let mut arguments: Vec<&OsStr> = arguments.into_iter().chain([image.as_os_str()]).collect();
        if self.is_comprehensive {
            arguments.extend([DETECTION_PRIORITY, "comprehensive"].map(OsStr::new));
        }
        if self.scans_removed_packages {
            arguments.push(OsStr::new("--removed-pkgs"));
        }
        if format == "json" {
            arguments.extend(["--scanners", "vuln"].map(OsStr::new));
            if !sources.is_empty() {
                arguments.extend([SEVERITY_SOURCES, &sources].map(OsStr::new));
            }
            arguments.extend(
                self.ignore_file
                    .iter()
                    .flat_map(|file| [OsStr::new("--ignorefile"), file.as_os_str()]),
            );
        }
        self.run(&arguments).await
    }
}

#[boxed]
impl Scanner for TrivyScanner {
    fn name(&self) -> &'static str {
        PROGRAM
    }

    async fn update(&self) -> Result<(), ProgramError> {
        let cache = self.directory.join("fanal/fanal.db");
        if tokio::fs::metadata(&cache).await.is_ok_and(|file| file.len() > CACHE_BYTES_MAX) {
            // If this fails, the next update tries again.
            tokio::fs::remove_file(&cache).await.ok();
        }
        // Without a setting, Trivy follows its own variables, and has several sources of which one
        // may fail.
        let databases = [
            ("--download-db-only", "--db-repository", &self.database),
            ("--download-java-db-only", JAVA_DATABASE, &self.java_database),
        ];
        for (update, flag, source) in databases {
            let source = source.iter().flat_map(|source| [flag, source.as_str()]);
            self.run(&[update].into_iter().chain(source).map(OsStr::new).collect::<Vec<_>>())
                .await?;
        }
        Ok(())
    }

    async fn database(&self) -> Option<String> {
        let text = tokio::fs::read(self.directory.join("db/metadata.json")).await.ok()?;
        serde_json::from_slice(&text).ok().map(|TrivyDatabaseMetadata { updated_at }| updated_at)
    }

    async fn scan(&self, image: &Path) -> Result<Vec<Vulnerability>, ProgramError> {
        read(&self.report(image, "json").await?)
    }

    async fn list(&self, image: &Path, format: SbomFormat) -> Result<Vec<u8>, ProgramError> {
        let format = match format {
            SbomFormat::SpdxJson => "spdx-json",
            SbomFormat::CycloneDx => "cyclonedx",
        };
        self.report(image, format).await
    }
}

/// Says which release is needed if Trivy does not know a flag.
fn explained(error: ProgramError) -> ProgramError {
    match error {
        ProgramError::Failed { program, message, .. } if message.contains("unknown flag") => {
            let later = LATER.iter().find(|(flag, _)| message.contains(flag));
            ProgramError::TooOld { program, oldest: later.map_or(OLDEST, |(_, release)| release) }
        }
        error => error,
    }
}

/// Reads a report, by zot's rules for the fields of its search.
pub(crate) fn read(output: &[u8]) -> Result<Vec<Vulnerability>, ProgramError> {
    let output: TrivyReport = serde_json::from_slice(output)
        .map_err(|source| ProgramError::Unreadable { program: PROGRAM.to_owned(), source })?;
    let mut vulnerabilities = Vec::new();
    let targets = output.results.into_iter().flatten();
    for found in targets
        .flat_map(|target| target.vulnerabilities.unwrap_or_default())
        .filter(|found| !found.id.is_empty())
    {
        let package = VulnerablePackage {
            name: found.pkg_name.clone(),
            path: found.pkg_path.clone(),
            installed: found.installed_version.clone(),
            fixed: found.fixed_version.clone(),
            layer: found.layer.diff_id.clone(),
        };
        let id = found.id.clone();
        add(&mut vulnerabilities, &id, package, || Vulnerability {
            reference: reference(&found),
            severity: Severity::named(&found.severity),
            id: found.id,
            title: found.title,
            description: found.description,
            packages: Vec::new(),
        });
    }
    Ok(vulnerabilities)
}

fn reference(found: &TrivyVulnerability) -> String {
    if found.id.starts_with("CVE-") && found.primary_url.contains("avd.aquasec.com/nvd/cve-") {
        return format!("https://www.cve.org/CVERecord?id={}", found.id);
    }
    if !found.primary_url.is_empty() {
        return found.primary_url.clone();
    }
    let references = found.references.as_deref().unwrap_or_default();
    references
        .iter()
        .find(|reference| reference.contains("nvd.nist.gov"))
        .or(references.first())
        .cloned()
        .unwrap_or_default()
}
