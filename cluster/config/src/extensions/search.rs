//! `extensions.search`: search, and scans for known vulnerabilities.

use std::path::PathBuf;
use std::time::Duration;

use crate::setting::section::section;
use crate::setting::word::words;

section! {
    /// Searching.
    pub struct SearchConfig {
        /// Whether it is served.
        "enable" => enable: bool = true;
        /// Scans for known vulnerabilities.
        "cve" => cve: Option<CveConfig> = None;
    }
}

section! {
    /// Scans for known vulnerabilities.
    pub struct CveConfig {
        /// Pause between two updates of the database, at least two hours.
        "updateInterval" => update_interval: Duration = Duration::from_secs(2 * 60 * 60);
        /// The program that scans, which has to be installed on every node.
        "scanner" => scanner: ScannerName = ScannerName::Trivy;
        /// The file of this program; by default it is looked for in `PATH`.
        "program" => program: Option<PathBuf> = None;
        /// The settings of Trivy.
        "trivy" => trivy: TrivyConfig = TrivyConfig::default();
    }
}

section! {
    /// The settings of the scanner Trivy.
    pub struct TrivyConfig {
        /// Repository of the database of vulnerabilities; `TRIVY_DB_REPOSITORY` or Trivy's own ones
        /// if absent.
        "dbRepository" => db_repository: Option<String> = None;
        /// Repository of the database of Java archives; `TRIVY_JAVA_DB_REPOSITORY` or Trivy's own
        /// ones if absent.
        "javaDBRepository" => java_db_repository: Option<String> = None;
        /// Sources of severities; the first one that knows a severity counts. Trivy chooses if
        /// there are none.
        "vulnSeveritySources" => severity_sources: Vec<String> = Vec::new();
        /// File with the findings that are not reported.
        "ignoreFile" => ignore_file: Option<PathBuf> = None;
        /// Whether Trivy avoids false positives or false negatives.
        "detectionPriority" => detection_priority: Option<DetectionPriority> = None;
        /// Whether packages that a later layer removed are scanned too (Alpine only).
        "scanRemovedPkgs" => scan_removed_packages: bool = false;
        /// Has no effect: Trivy finds no development dependencies in images.
        "includeDevDeps" => include_dev_dependencies: bool = false;
        /// Whether a bill of materials is kept with an image.
        "sbom" => sbom: SbomConfig = SbomConfig::default();
    }
}

words! {
    /// The errors that Trivy tries to avoid.
    pub enum DetectionPriority {
        /// Fewer false positives.
        "precise" => Precise,
        /// Fewer false negatives.
        "comprehensive" => Comprehensive,
    }
}

words! {
    /// A program that finds known vulnerabilities.
    pub enum ScannerName {
        /// Aqua Security's Trivy.
        "trivy" => Trivy,
        /// Anchore's Grype.
        "grype" => Grype,
    }
}

section! {
    /// A bill of materials kept with an image.
    pub struct SbomConfig {
        /// Whether it is made.
        "enable" => enable: bool = false;
        /// Its format.
        "format" => format: SbomFormat = SbomFormat::SpdxJson;
    }
}

words! {
    /// The format of a bill of materials.
    pub enum SbomFormat {
        /// SPDX in JSON.
        "spdx-json" => SpdxJson,
        /// CycloneDX.
        "cyclonedx" => CycloneDx,
    }
}
