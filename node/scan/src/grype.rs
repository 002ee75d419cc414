//! Grype.

use std::{
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
};

use serde::Deserialize;
use zot_config::extensions::{CveConfig, SbomFormat};
use zot_findings::{Severity, Vulnerability, VulnerablePackage};
use zot_macros::boxed;

use crate::{
    Scanner, add,
    program::{ProgramError, run},
};

const PROGRAM: &str = "grype";

/// The SBOM generator from Grype's makers.
const LISTER: &str = "syft";

/// The format of the databases that are published, and the first release that reads it. Earlier
/// ones find no new database, and call that a success.
const SCHEMA: u32 = 6;
const OLDEST: &str = "0.88";

#[derive(Debug)]
pub(crate) struct GrypeScanner {
    program: PathBuf,
    directory: PathBuf,
}

#[derive(Deserialize)]
struct GrypeReport {
    matches: Vec<GrypeMatch>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GrypeMatch {
    vulnerability: GrypeVulnerability,
    #[serde(default)]
    related_vulnerabilities: Vec<GrypeVulnerability>,
    artifact: GrypeArtifact,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct GrypeVulnerability {
    id: String,
    severity: String,
    description: String,
    data_source: String,
    fix: Option<GrypeFix>,
}

#[derive(Deserialize)]
struct GrypeFix {
    versions: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct GrypeArtifact {
    name: String,
    version: String,
    #[serde(rename = "type", default)]
    kind: String,
    #[serde(default)]
    locations: Vec<GrypeLocation>,
}

#[derive(Deserialize)]
struct GrypeLocation {
    path: String,
    #[serde(rename = "layerID", default)]
    layer: String,
}

#[derive(Deserialize)]
struct GrypeDatabaseStatus {
    built: String,
}

/// Packages that the system's package manager installed. Their location is the list of all
/// packages.
const SYSTEM: [&str; 4] = ["deb", "rpm", "apk", "alpm"];

impl GrypeScanner {
    pub(crate) fn new(settings: &CveConfig, directory: &Path) -> Self {
        let program = settings.program.clone().unwrap_or_else(|| PROGRAM.into());
        Self { program, directory: directory.to_owned() }
    }

    async fn run(&self, arguments: &[&OsStr]) -> Result<Vec<u8>, ProgramError> {
        let no = || OsString::from("false");
        let environment = [
            ("GRYPE_DB_CACHE_DIR", self.directory.join("db").into_os_string()),
            ("GRYPE_DB_AUTO_UPDATE", no()),
            ("GRYPE_DB_VALIDATE_AGE", no()),
            ("GRYPE_CHECK_FOR_APP_UPDATE", no()),
        ];
        run(&self.program, arguments, &environment, &self.directory).await
    }
}

#[boxed]
impl Scanner for GrypeScanner {
    fn name(&self) -> &'static str {
        PROGRAM
    }

    async fn update(&self) -> Result<(), ProgramError> {
        if schema(&self.run(&[OsStr::new("version")]).await?).is_some_and(|schema| schema < SCHEMA)
        {
            return Err(ProgramError::TooOld {
                program: self.program.display().to_string(),
                oldest: OLDEST,
            });
        }
        self.run(&["db", "update"].map(OsStr::new)).await.map(drop)
    }

    async fn database(&self) -> Option<String> {
        let status = self.run(&["db", "status", "-o", "json"].map(OsStr::new)).await.ok()?;
        serde_json::from_slice(&status).ok().map(|GrypeDatabaseStatus { built }| built)
    }

    async fn scan(&self, image: &Path) -> Result<Vec<Vulnerability>, ProgramError> {
        let mut source = OsString::from("oci-dir:");
        source.push(image);
        read(
            &self
                .run(&[&source, OsStr::new("-o"), OsStr::new("json"), OsStr::new("--quiet")])
                .await?,
        )
    }

    async fn list(&self, image: &Path, format: SbomFormat) -> Result<Vec<u8>, ProgramError> {
        let format = match format {
            SbomFormat::SpdxJson => "spdx-json",
            SbomFormat::CycloneDx => "cyclonedx-json",
        };
        let mut source = OsString::from("oci-dir:");
        source.push(image);
        let arguments = [
            OsStr::new("scan"),
            &source,
            OsStr::new("-o"),
            OsStr::new(format),
            OsStr::new("--quiet"),
        ];
        run(
            LISTER.as_ref(),
            &arguments,
            &[("SYFT_CHECK_FOR_APP_UPDATE", "false".into())],
            &self.directory,
        )
        .await
    }
}

/// The format of the databases that Grype reads, from what it says about its version.
fn schema(version: &[u8]) -> Option<u32> {
    let version = String::from_utf8_lossy(version);
    version.lines().find_map(|line| line.strip_prefix("Supported DB Schema:")?.trim().parse().ok())
}

/// Reads a report.
pub(crate) fn read(output: &[u8]) -> Result<Vec<Vulnerability>, ProgramError> {
    let output: GrypeReport = serde_json::from_slice(output)
        .map_err(|source| ProgramError::Unreadable { program: PROGRAM.to_owned(), source })?;
    let mut vulnerabilities = Vec::new();
    for GrypeMatch { vulnerability: known, related_vulnerabilities: related, artifact } in
        output.matches
    {
        let is_of_system = SYSTEM.contains(&artifact.kind.as_str());
        let ids = identifiers(&known.id, &related);
        let place = artifact.locations.into_iter().next();
        let (path, layer) = place.map(|place| (place.path, place.layer)).unwrap_or_default();
        let package = VulnerablePackage {
            path: if is_of_system { String::new() } else { path },
            layer,
            name: artifact.name,
            installed: artifact.version,
            fixed: known.fix.and_then(|fix| fix.versions).unwrap_or_default().join(", "),
        };
        // Distributions only refer to the description of others.
        let described = related
            .into_iter()
            .map(|related| related.description)
            .find(|text| !text.is_empty())
            .unwrap_or_default();
        let description = if known.description.is_empty() { described } else { known.description };
        let severity = Severity::named(&known.severity);
        let found = Vulnerability {
            severity,
            description,
            reference: known.data_source,
            ..Vulnerability::default()
        };
        for id in ids {
            add(&mut vulnerabilities, &id, package.clone(), || Vulnerability {
                id: id.clone(),
                ..found.clone()
            });
        }
    }
    Ok(vulnerabilities)
}

/// The identifiers by which people look for a vulnerability. Grype names many by an advisory, such
/// as one of GitHub, which is about one CVE or several.
fn identifiers(id: &str, related: &[GrypeVulnerability]) -> Vec<String> {
    let cves: Vec<String> = related
        .iter()
        .map(|related| related.id.clone())
        .filter(|id| id.starts_with("CVE-"))
        .collect();
    if id.starts_with("CVE-") || cves.is_empty() { vec![id.to_owned()] } else { cves }
}
