//! The result of a vulnerability scan. Nodes store it in a packed form, and gateways display it.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    io::{Read as _, Write as _},
};

use flate2::{Compression, read::DeflateDecoder, write::DeflateEncoder};
use serde::{Deserialize, Serialize};

/// The most bytes of a packed report. Every store has room for such a row.
pub const PACKED_BYTES_MAX: usize = 256 << 10;

/// The most bytes of an unpacked report.
const UNPACKED_BYTES_MAX: u64 = 64 << 20;

/// The result of a scan.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanReport {
    /// The scanner with its version.
    pub scanner: String,
    /// The version of its database.
    pub database: String,
    /// When the scan ended, in milliseconds since the Unix epoch.
    pub scanned_unix_ms: u64,
    /// Why the image could not be scanned; empty if it was.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// The vulnerabilities, the worst first.
    pub vulnerabilities: Vec<Vulnerability>,
    /// The number of further ones for which the report had no room.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub left_out: usize,
}

/// A known vulnerability.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vulnerability {
    /// Its identifier, such as `CVE-2024-3094`.
    pub id: String,
    /// Its severity.
    pub severity: Severity,
    /// Its title.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// Its description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// A result page about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reference: String,
    /// The packages of the image that have it.
    pub packages: Vec<VulnerablePackage>,
}

/// A package with a vulnerability.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VulnerablePackage {
    /// Its name.
    pub name: String,
    /// Its file in the image; empty if the system's package manager installed it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    /// The version in the image.
    pub installed: String,
    /// The version in which the vulnerability is fixed; empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub fixed: String,
    /// The layer that introduced it, by the digest of its uncompressed files; empty if unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub layer: String,
}

/// How bad a vulnerability is.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "UPPERCASE")]
pub enum Severity {
    /// No source of the scanner knows it.
    #[default]
    Unknown,
    /// Low.
    Low,
    /// Medium.
    Medium,
    /// High.
    High,
    /// Critical.
    Critical,
}

impl Severity {
    /// All severities, the lowest first.
    pub const ALL: [Self; 5] = [Self::Unknown, Self::Low, Self::Medium, Self::High, Self::Critical];

    /// The name as zot writes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "UNKNOWN",
            Self::Low => "LOW",
            Self::Medium => "MEDIUM",
            Self::High => "HIGH",
            Self::Critical => "CRITICAL",
        }
    }

    /// The severity with a name, in any case. Scanners have further names for harmless ones.
    pub fn named(name: &str) -> Self {
        let known =
            Self::ALL.into_iter().find(|severity| severity.name().eq_ignore_ascii_case(name));
        known.unwrap_or(if name.eq_ignore_ascii_case("negligible") {
            Self::Low
        } else {
            Self::Unknown
        })
    }
}

impl Vulnerability {
    /// Adds packages that it does not have yet, in whichever layer.
    pub fn add(&mut self, packages: impl IntoIterator<Item = VulnerablePackage>) {
        for package in packages {
            if !self.packages.iter().any(|known| known.is_same(&package)) {
                self.packages.push(package);
            }
        }
    }
}

impl VulnerablePackage {
    /// Whether both are the same package. Images for several platforms have it in layers of their
    /// own.
    fn is_same(&self, other: &Self) -> bool {
        let identity = |package: &Self| {
            let Self { name, path, installed, fixed, layer: _ } = package;
            [name, path, installed, fixed].map(String::clone)
        };
        identity(self) == identity(other)
    }
}

impl ScanReport {
    /// Puts the worst vulnerabilities first, and equally bad ones in the order of their
    /// identifiers.
    #[must_use]
    pub fn sorted(mut self) -> Self {
        self.vulnerabilities
            .sort_by(|one, other| (other.severity, &one.id).cmp(&(one.severity, &other.id)));
        self
    }

    /// The findings in several images together, such as those of an index for several platforms. An
    /// image that could not be scanned counts only if none could be.
    pub fn of_all(reports: impl IntoIterator<Item = Self>) -> Self {
        let (good, bad): (Vec<_>, Vec<_>) =
            reports.into_iter().partition(|report| report.error.is_empty());
        let (mut all, mut found) = (Self::default(), BTreeMap::<String, Vulnerability>::new());
        for report in if good.is_empty() { bad } else { good } {
            for vulnerability in report.vulnerabilities {
                match found.entry(vulnerability.id.clone()) {
                    Entry::Vacant(entry) => drop(entry.insert(vulnerability)),
                    Entry::Occupied(mut entry) => entry.get_mut().add(vulnerability.packages),
                }
            }
            all = Self {
                vulnerabilities: Vec::new(),
                left_out: all.left_out + report.left_out,
                ..report
            };
        }
        Self { vulnerabilities: found.into_values().collect(), ..all }.sorted()
    }

    /// The number of vulnerabilities of a severity.
    pub fn count(&self, severity: Severity) -> usize {
        self.vulnerabilities.iter().filter(|found| found.severity == severity).count()
    }

    /// Packs the report for a store. If it is too large, it loses its descriptions first, and then
    /// the least bad vulnerabilities.
    pub fn pack(&self) -> Vec<u8> {
        let mut packed = compressed(self);
        if packed.len() <= PACKED_BYTES_MAX {
            return packed;
        }
        let mut smaller = self.clone();
        smaller.vulnerabilities.iter_mut().for_each(|found| found.description.clear());
        loop {
            packed = compressed(&smaller);
            if packed.len() <= PACKED_BYTES_MAX || smaller.vulnerabilities.is_empty() {
                return packed;
            }
            let kept = smaller.vulnerabilities.len() / 2;
            smaller.left_out += smaller.vulnerabilities.len() - kept;
            smaller.vulnerabilities.truncate(kept);
        }
    }

    /// Reads a packed report; nothing if it is damaged, or if a later release has another form.
    pub fn unpack(packed: &[u8]) -> Option<Self> {
        let mut text = Vec::new();
        DeflateDecoder::new(packed).take(UNPACKED_BYTES_MAX).read_to_end(&mut text).ok()?;
        serde_json::from_slice(&text).ok()
    }
}

fn compressed(report: &ScanReport) -> Vec<u8> {
    // Neither texts nor memory can fail; the fallback only keeps this free of a panic.
    let text = serde_json::to_vec(report).unwrap_or_default();
    let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(&text).and_then(|()| encoder.finish()).unwrap_or_default()
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it")]
fn is_zero(number: &usize) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A vulnerability with texts that do not compress well.
    fn vulnerability(number: usize, description: usize) -> Vulnerability {
        let mut state = number as u64 + 1;
        let mut letter = || {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            char::from(b'a' + (state >> 33) as u8 % 26)
        };
        Vulnerability {
            id: format!("CVE-2026-{number}"),
            severity: Severity::ALL[number % 5],
            description: (0..description).map(|_| letter()).collect(),
            ..Vulnerability::default()
        }
    }

    fn report(count: usize, description: usize) -> ScanReport {
        ScanReport {
            vulnerabilities: (0..count).map(|number| vulnerability(number, description)).collect(),
            ..ScanReport::default()
        }
        .sorted()
    }

    #[test]
    fn a_report_comes_back_whole_and_a_huge_one_keeps_the_worst() {
        let small = report(200, 100);
        assert_eq!(ScanReport::unpack(&small.pack()).unwrap(), small);
        let without_texts = ScanReport::unpack(&report(2000, 300).pack()).unwrap();
        assert_eq!((without_texts.vulnerabilities.len(), without_texts.left_out), (2000, 0));
        let huge = report(60_000, 0).pack();
        let kept = ScanReport::unpack(&huge).unwrap();
        assert!(
            huge.len() <= PACKED_BYTES_MAX && kept.left_out + kept.vulnerabilities.len() == 60_000
        );
        assert_eq!(kept.vulnerabilities[0].severity, Severity::Critical);
    }

    #[test]
    fn images_for_several_platforms_have_a_vulnerability_once() {
        let package = |name: &str| VulnerablePackage {
            name: name.to_owned(),
            ..VulnerablePackage::default()
        };
        let image = |packages: &[&str]| {
            let packages = packages.iter().map(|name| package(name)).collect();
            ScanReport {
                vulnerabilities: vec![Vulnerability { packages, ..vulnerability(1, 0) }],
                ..ScanReport::default()
            }
        };
        let failed = || ScanReport { error: "no image".to_owned(), ..ScanReport::default() };
        let all = ScanReport::of_all([image(&["a"]), failed(), image(&["a", "b"])]);
        assert_eq!((all.error.as_str(), all.vulnerabilities.len()), ("", 1));
        assert_eq!(all.vulnerabilities[0].packages, [package("a"), package("b")]);
        assert_eq!(ScanReport::of_all([failed(), failed()]).error, "no image");
    }

    proptest! {
        #[test]
        fn no_bytes_make_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            ScanReport::unpack(&bytes);
        }
    }
}
