//! Known vulnerabilities of images, as nodes found them. The index has their identifiers; their
//! texts are read on demand.

use std::{
    collections::HashSet,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;
use zot_contract::{DESCRIBED_MAX, Result};
use zot_findings::{ScanReport, Severity};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName};

use crate::{ImageSearch, RegistryCallScope};

/// The findings in a manifest, without texts.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct ManifestFindings {
    /// Whether the image could be scanned.
    pub(crate) is_known: bool,
    /// In order.
    found: Box<[VulnerabilityHash]>,
}

/// A vulnerability: the hash of its identifier, which is shorter, with its severity in the last
/// three bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct VulnerabilityHash(u64);

/// Findings that images have. Images on one base often have the same, which take memory once, and
/// are in the CPU cache while a search compares them.
#[derive(Debug, Default)]
pub(crate) struct SharedFindings(Mutex<HashSet<Arc<ManifestFindings>>>);

impl SharedFindings {
    /// Returns equal findings that are known already, or else these.
    pub(crate) fn share(&self, findings: ManifestFindings) -> Arc<ManifestFindings> {
        let mut known = self.0.lock();
        if let Some(found) = known.get(&findings) {
            return Arc::clone(found);
        }
        if known.len() == known.capacity() {
            // Only this set has those of images that are gone.
            known.retain(|found| Arc::strong_count(found) > 1);
        }
        let findings = Arc::new(findings);
        known.insert(Arc::clone(&findings));
        findings
    }
}

/// The numbers of an image's vulnerabilities.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SeverityCounts {
    /// By severity, as in [`Severity::ALL`].
    pub counts: [usize; 5],
}

impl VulnerabilityHash {
    fn new(id: &str, severity: Severity) -> Self {
        let mut hasher = DefaultHasher::new();
        id.hash(&mut hasher);
        Self(hasher.finish() << 3 | severity as u64)
    }

    /// A vulnerability that a user searches for, whatever its severity.
    pub(crate) fn of(id: &str) -> Self {
        Self::new(id, Severity::Unknown)
    }

    /// The vulnerability whatever its severity.
    fn id(self) -> u64 {
        self.0 >> 3
    }

    fn severity(self) -> usize {
        (self.0 & 7) as usize
    }
}

impl ManifestFindings {
    /// Reads findings as a node sends them.
    pub(crate) fn read(packed: &[u8]) -> Option<Self> {
        let report = ScanReport::unpack(packed)?;
        let mut found: Vec<VulnerabilityHash> = report
            .vulnerabilities
            .iter()
            .map(|found| VulnerabilityHash::new(&found.id, found.severity))
            .collect();
        found.sort_unstable();
        Some(Self { is_known: report.error.is_empty(), found: found.into() })
    }

    /// Whether the image has a vulnerability.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.has_hash(VulnerabilityHash::of(id))
    }

    /// The same by the hash of the identifier.
    pub(crate) fn has_hash(&self, wanted: VulnerabilityHash) -> bool {
        self.found.binary_search_by_key(&wanted.id(), |found| found.id()).is_ok()
    }

    /// Whether the image could be scanned, and does not have a vulnerability.
    pub(crate) fn lacks(&self, id: &str) -> bool {
        self.is_known && !self.has(id)
    }

    /// Counts the vulnerabilities of several manifests. One that several have counts once. Nothing
    /// is returned if none could be scanned.
    pub(crate) fn tally<'s>(scans: impl Iterator<Item = &'s Self>) -> Option<SeverityCounts> {
        let known: Vec<&Self> = scans.filter(|scan| scan.is_known).collect();
        let mut found: Vec<VulnerabilityHash> =
            known.iter().flat_map(|scan| scan.found.iter().copied()).collect();
        if known.len() > 1 {
            found.sort_unstable();
            found.dedup_by_key(|found| found.id());
        }
        let mut counts = [0; 5];
        for mark in found {
            counts.get_mut(mark.severity()).into_iter().for_each(|count| *count += 1);
        }
        (!known.is_empty()).then_some(SeverityCounts { counts })
    }
}

impl SeverityCounts {
    /// The vulnerabilities of a report.
    pub fn of(report: &ScanReport) -> Self {
        Self { counts: Severity::ALL.map(|severity| report.count(severity)) }
    }

    /// The number of all vulnerabilities.
    pub fn total(&self) -> usize {
        self.counts.iter().sum()
    }

    /// The highest severity with its number; nothing if there is no vulnerability.
    pub fn worst(&self) -> Option<(Severity, usize)> {
        Severity::ALL.into_iter().zip(self.counts).rev().find(|(_, count)| *count > 0)
    }
}

impl ImageSearch {
    /// Whether nodes scan images.
    pub fn are_scanned(&self) -> bool {
        self.source.are_scanned
    }

    /// Reads the known vulnerabilities of some manifests together; nothing until all were scanned.
    /// The caller has checked that the reader may see them.
    ///
    /// # Errors
    /// The registry cannot read them at the moment.
    #[boxed]
    pub async fn vulnerabilities(
        &self,
        repository: &RepositoryName,
        manifests: &[Digest],
    ) -> Result<Option<ScanReport>> {
        let found = self.find_scans(repository, manifests, true).await?;
        if found.len() < manifests.len() {
            return Ok(None);
        }
        self.workers
            .try_run(move || {
                let reports: Vec<ScanReport> = found
                    .into_iter()
                    .filter_map(|(_, packed)| ScanReport::unpack(&packed))
                    .collect();
                (!reports.is_empty()).then(|| ScanReport::of_all(reports))
            })
            .await
    }

    /// Reads the findings in those manifests that were scanned.
    pub(crate) async fn find_scans(
        &self,
        repository: &RepositoryName,
        manifests: &[Digest],
        whole: bool,
    ) -> Result<Vec<(Digest, Bytes)>> {
        let (mut scans, mut left) = (Vec::new(), manifests);
        while !left.is_empty() {
            let context = self.source.context(RegistryCallScope::Repository(repository));
            let some = left.get(..DESCRIBED_MAX).unwrap_or(left);
            let found = self.source.registry.find_scans(&context, repository, some, whole).await?;
            left = left.get(found.len().max(1)..).unwrap_or_default();
            scans.extend(
                some.iter().zip(found).filter_map(|(digest, packed)| Some((*digest, packed?))),
            );
        }
        Ok(scans)
    }
}

#[cfg(test)]
mod tests {
    use zot_findings::Vulnerability;

    use super::*;

    fn scan(found: &[(&str, Severity)], error: &str) -> ManifestFindings {
        let vulnerability = |(id, severity): &(&str, Severity)| Vulnerability {
            id: (*id).to_owned(),
            severity: *severity,
            ..Vulnerability::default()
        };
        let vulnerabilities = found.iter().map(vulnerability).collect();
        ManifestFindings::read(
            &ScanReport { vulnerabilities, error: error.to_owned(), ..ScanReport::default() }
                .pack(),
        )
        .unwrap()
    }

    #[test]
    fn equal_findings_take_memory_once_and_go_with_their_last_image() {
        let shared = SharedFindings::default();
        let find = |id: &str| shared.share(scan(&[(id, Severity::Low)], ""));
        let (first, second) = (find("CVE-1"), find("CVE-1"));
        assert!(Arc::ptr_eq(&first, &second));
        (0..1000).for_each(|number| drop(find(&format!("CVE-2-{number}"))));
        assert!(shared.0.lock().len() < 10);
        assert!(Arc::ptr_eq(&first, &find("CVE-1")));
    }

    #[test]
    fn a_vulnerability_of_several_manifests_counts_once() {
        let (high, low) = (Severity::High, Severity::Low);
        let scans = [
            scan(&[("CVE-1", high), ("CVE-2", low)], ""),
            scan(&[("CVE-2", low), ("CVE-3", low)], ""),
            scan(&[], "no image"),
        ];
        let tally = ManifestFindings::tally(scans.iter()).unwrap();
        assert_eq!(
            (tally.counts, tally.total(), tally.worst()),
            ([0, 2, 0, 1, 0], 3, Some((high, 1)))
        );
        assert_eq!(ManifestFindings::tally(scans[2..].iter()), None);
        assert!(scans[0].has("CVE-1") && scans[1].lacks("CVE-1"));
        assert!(!scans[2].lacks("CVE-1"), "nobody knows what an image has that cannot be scanned");
    }
}
