//! `extensions.search`: search and vulnerability scanning.

use std::path::PathBuf;
use std::time::Duration;

use crate::setting::section::section;
use crate::setting::word::words;

section! {
    /// Search and vulnerability scanning.
    pub struct SearchConfig {
        /// Whether search is enabled.
        "enable" => enable: bool = true;
        /// Vulnerability (CVE) scanning.
        "cve" => cve: Option<CveConfig> = None;
    }
}

section! {
    /// Vulnerability (CVE) scanning.
    pub struct CveConfig {
        /// Interval between updates of the vulnerability database, at least two hours.
        "updateInterval" => update_interval: Duration = Duration::from_secs(2 * 60 * 60);
        /// The scanner, which must be installed on every node.
        "scanner" => scanner: ScannerName = ScannerName::Trivy;
        /// Path of the scanner's binary; by default it is found in `PATH`.
        "program" => program: Option<PathBuf> = None;
        /// Trivy settings.
        "trivy" => trivy: TrivyConfig = TrivyConfig::default();
    }
}

section! {
    /// Settings of the Trivy scanner.
    pub struct TrivyConfig {
        /// Repository of the vulnerability database; `TRIVY_DB_REPOSITORY` or Trivy's defaults if
        /// absent.
        "dbRepository" => db_repository: Option<String> = None;
        /// Repository of the Java database; `TRIVY_JAVA_DB_REPOSITORY` or Trivy's defaults if
        /// absent.
        "javaDBRepository" => java_db_repository: Option<String> = None;
        /// Severity sources; the first one that has a severity is used. Trivy chooses if there are
        /// none.
        "vulnSeveritySources" => severity_sources: Vec<String> = Vec::new();
        /// File that lists the findings to ignore.
        "ignoreFile" => ignore_file: Option<PathBuf> = None;
        /// Whether Trivy avoids false positives or false negatives.
        "detectionPriority" => detection_priority: Option<DetectionPriority> = None;
        /// Whether packages that a later layer removed are scanned too (Alpine only).
        "scanRemovedPkgs" => scan_removed_packages: bool = false;
        /// Has no effect: Trivy finds no development dependencies in images.
        "includeDevDeps" => include_dev_dependencies: bool = false;
        /// Whether an SBOM is stored with an image.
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
    /// A vulnerability scanner.
    pub enum ScannerName {
        /// Aqua Security's Trivy.
        "trivy" => Trivy,
        /// Anchore's Grype.
        "grype" => Grype,
    }
}

section! {
    /// An SBOM stored with an image.
    pub struct SbomConfig {
        /// Whether the SBOM is generated.
        "enable" => enable: bool = false;
        /// The SBOM format.
        "format" => format: SbomFormat = SbomFormat::SpdxJson;
    }
}

words! {
    /// The format of an SBOM.
    pub enum SbomFormat {
        /// SPDX in JSON.
        "spdx-json" => SpdxJson,
        /// CycloneDX.
        "cyclonedx" => CycloneDx,
    }
}
