//! Evaluates the known vulnerabilities of an image against a pull policy.

use std::fmt;

use zot_config::http::pull_rules::{CalendarDate, RefusedSeverity, VulnerabilityRule};
use zot_findings::{ScanReport, Severity, Vulnerability};

/// The maximum number of vulnerabilities that a refusal describes, and the maximum number of
/// packages of each.
const SHOWN_MAX: usize = 5;
const PACKAGES_MAX: usize = 3;

/// The result of a scan, as far as it is known.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ScanFindings<T> {
    /// The vulnerabilities are known.
    Known(T),
    /// They are not, for this reason.
    Unknown(String),
}

impl<T> ScanFindings<T> {
    pub(super) fn of(report: Option<&ScanReport>, weigh: impl FnOnce(&ScanReport) -> T) -> Self {
        match report {
            None => {
                Self::Unknown("the image has not been scanned for vulnerabilities yet".to_owned())
            }
            Some(report) if !report.error.is_empty() => Self::Unknown(format!(
                "the image could not be scanned for vulnerabilities: {}",
                report.error
            )),
            Some(report) => Self::Known(weigh(report)),
        }
    }
}

/// The vulnerabilities that forbid a pull.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RefusingVulnerabilities {
    found: Vec<Vulnerability>,
    /// Further ones for which the report had no room.
    left_out: usize,
    /// Exceptions that are over.
    expired: Vec<(String, CalendarDate)>,
}

impl RefusingVulnerabilities {
    /// Finds those that forbid a pull. Returns nothing if there are none.
    pub(super) fn find(
        rule: &VulnerabilityRule,
        report: &ScanReport,
        today: CalendarDate,
    ) -> Option<Self> {
        Self::weigh(rule, report, today, |found| !rule.only_fixable || is_fixable(found))
    }

    /// Does the same with a report that does not say which vulnerabilities have a fix. Those of
    /// them that have none are left.
    pub(super) fn possible(
        rule: &VulnerabilityRule,
        report: &ScanReport,
        today: CalendarDate,
    ) -> Option<Self> {
        Self::weigh(rule, report, today, |_| true)
    }

    fn weigh(
        rule: &VulnerabilityRule,
        report: &ScanReport,
        today: CalendarDate,
        counts: impl Fn(&Vulnerability) -> bool,
    ) -> Option<Self> {
        let from = severity(rule.refuse_from);
        let exception = |id: &str| {
            let exceptions = rule.exceptions.iter();
            let of_id = exceptions.filter(|exception| exception.id.eq_ignore_ascii_case(id));
            of_id.filter_map(|exception| exception.until).max()
        };
        let severe = report.vulnerabilities.iter().filter(|found| found.severity >= from);
        let (mut found, mut expired) = (Vec::new(), Vec::new());
        for vulnerability in severe.filter(|found| counts(found)) {
            match exception(&vulnerability.id) {
                Some(until) if until >= today => continue,
                Some(until) => expired.push((vulnerability.id.clone(), until)),
                None => {}
            }
            found.push(vulnerability.clone());
        }
        // A report without room for all has the worst ones. If even the last of them counts, more
        // may be missing.
        let is_cut = report.left_out > 0
            && report.vulnerabilities.last().is_none_or(|last| last.severity >= from);
        let left_out = if is_cut { report.left_out } else { 0 };
        (!found.is_empty() || left_out > 0).then_some(Self { found, left_out, expired })
    }

    /// The identifiers.
    pub(super) fn ids(&self) -> Vec<String> {
        let more = (self.left_out > 0).then(|| format!("{} more", self.left_out));
        self.found.iter().map(|found| found.id.clone()).chain(more).collect()
    }
}

impl fmt::Display for RefusingVulnerabilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("known vulnerabilities forbid this pull: ")?;
        for (index, found) in self.found.iter().take(SHOWN_MAX).enumerate() {
            let separator = if index > 0 { ", " } else { "" };
            write!(f, "{separator}{} ({}", found.id, found.severity.name().to_lowercase())?;
            for package in found.packages.iter().take(PACKAGES_MAX) {
                write!(f, "; {} {}", package.name, package.installed)?;
                match package.fixed.as_str() {
                    "" => f.write_str(", no fix yet")?,
                    fixed => write!(f, ", fixed in {fixed}")?,
                }
            }
            f.write_str(")")?;
        }
        let more = self.found.len().saturating_sub(SHOWN_MAX) + self.left_out;
        match more {
            0 => {}
            more if self.found.is_empty() => write!(f, "{more} omitted from the report")?,
            more => write!(f, " and {more} more")?,
        }
        for (id, until) in self.expired.iter().take(SHOWN_MAX) {
            write!(f, "; the exception for {id} expired on {until}")?;
        }
        Ok(())
    }
}

fn is_fixable(found: &Vulnerability) -> bool {
    found.packages.iter().any(|package| !package.fixed.is_empty())
}

fn severity(from: RefusedSeverity) -> Severity {
    match from {
        RefusedSeverity::Critical => Severity::Critical,
        RefusedSeverity::High => Severity::High,
        RefusedSeverity::Medium => Severity::Medium,
        RefusedSeverity::Low => Severity::Low,
        RefusedSeverity::Unknown => Severity::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use zot_config::http::pull_rules::VulnerabilityException;
    use zot_findings::VulnerablePackage;

    use super::*;

    fn found(id: &str, severity: Severity, fixed: &str) -> Vulnerability {
        let package = VulnerablePackage {
            name: "openssl".to_owned(),
            installed: "3.0.1".to_owned(),
            fixed: fixed.to_owned(),
            ..VulnerablePackage::default()
        };
        let packages = vec![package];
        Vulnerability { id: id.to_owned(), severity, packages, ..Vulnerability::default() }
    }

    fn day(text: &str) -> CalendarDate {
        text.parse().unwrap()
    }

    fn refusal(rule: &VulnerabilityRule, report: &ScanReport) -> Option<String> {
        RefusingVulnerabilities::find(rule, report, day("2026-12-23"))
            .map(|found| found.to_string())
    }

    #[test]
    fn severity_fixes_and_exceptions_decide() {
        let report = ScanReport {
            vulnerabilities: vec![
                found("CVE-1", Severity::Critical, "3.0.2"),
                found("CVE-2", Severity::High, ""),
                found("CVE-3", Severity::Medium, "3.0.2"),
            ],
            ..ScanReport::default()
        };
        let rule = VulnerabilityRule::default();
        let only = "known vulnerabilities forbid this pull: CVE-1 (critical; openssl 3.0.1, fixed in 3.0.2)";
        assert_eq!(refusal(&rule, &report).as_deref(), Some(only));
        let high = VulnerabilityRule { refuse_from: RefusedSeverity::High, ..rule.clone() };
        let both = format!("{only}, CVE-2 (high; openssl 3.0.1, no fix yet)");
        assert_eq!(refusal(&high, &report), Some(both));
        let fixable = VulnerabilityRule { only_fixable: true, ..high };
        assert_eq!(refusal(&fixable, &report).as_deref(), Some(only));
        let until = |until: &str| VulnerabilityRule {
            exceptions: vec![VulnerabilityException {
                id: "cve-1".to_owned(),
                until: Some(day(until)),
                reason: "not reachable".to_owned(),
            }],
            ..rule.clone()
        };
        assert_eq!(refusal(&until("2026-12-23"), &report), None, "the last day counts");
        let over = format!("{only}; the exception for CVE-1 expired on 2026-12-22");
        assert_eq!(refusal(&until("2026-12-22"), &report), Some(over));
    }

    #[test]
    fn a_report_without_room_for_all_is_not_taken_for_a_whole_one() {
        let report = |severity| ScanReport {
            vulnerabilities: vec![found("CVE-1", severity, "")],
            left_out: 7,
            ..ScanReport::default()
        };
        let rule = VulnerabilityRule { only_fixable: true, ..VulnerabilityRule::default() };
        assert_eq!(
            refusal(&rule, &report(Severity::Critical)).as_deref(),
            Some("known vulnerabilities forbid this pull: 7 omitted from the report")
        );
        assert_eq!(refusal(&rule, &report(Severity::High)), None);
    }
}
