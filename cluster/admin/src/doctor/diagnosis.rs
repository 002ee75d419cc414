//! Compares the reports of processes, and merges all findings.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use zot_timing::readable;

use super::checks::HealthCheck;
use crate::records::{HealthDiagnosis, HealthFinding, ProcessReport};

/// The age from which the report of a gateway no longer counts. It has missed three by then.
const REPORT_AGE_MAX_MS: u64 = 35_000;
/// The silence after which a gateway counts as scaled away, if others serve clients.
const GATEWAY_GONE_AFTER_MS: u64 = 120_000;
/// How far a clock may be from the others. A report takes a part of that to arrive.
const CLOCK_SKEW_MAX_MS: u64 = 5_000;

impl HealthDiagnosis {
    /// Judges the reports of all processes, and adds that to other `findings`.
    pub fn new(processes: Vec<ProcessReport>, mut findings: Vec<HealthFinding>) -> Self {
        let (mut processes, silent): (Vec<_>, Vec<_>) =
            processes.into_iter().partition(|process| process.age_ms <= REPORT_AGE_MAX_MS);
        judge_gateways(&processes, &silent, &mut findings);
        processes.sort_by(|one, other| one.name.cmp(&other.name));
        compare_settings(&processes, &mut findings);
        compare_clocks(&processes, &mut findings);
        for process in &mut processes {
            for finding in std::mem::take(&mut process.findings) {
                findings.push(HealthFinding { processes: vec![process.name.clone()], ..finding });
            }
        }
        let mut diagnosis = Self { processes, ..Self::default() };
        diagnosis.add_findings(findings);
        diagnosis
    }

    /// Returns the diagnosis of a registry that could not be examined.
    pub fn unchecked(cause: &str) -> Self {
        Self::new(Vec::new(), vec![HealthCheck::UNCHECKED.problem("", cause)])
    }

    /// Adds findings. Equal ones of several processes become one.
    pub fn add_findings(&mut self, findings: Vec<HealthFinding>) {
        for finding in findings {
            let is_same = |known: &HealthFinding| {
                known.severity == finding.severity
                    && known.check == finding.check
                    && known.cause == finding.cause
            };
            match self.findings.iter().position(is_same) {
                Some(place) => self.findings[place].processes.extend(finding.processes),
                None => self.findings.push(finding),
            }
        }
        self.findings.sort_by_key(|finding| finding.severity);
    }
}

/// A `silent` gateway may have been scaled away, so it is a problem only if no other serves clients.
fn judge_gateways(
    reporting: &[ProcessReport],
    silent: &[ProcessReport],
    findings: &mut Vec<HealthFinding>,
) {
    let has_only_nodes = !reporting.is_empty() && reporting.iter().all(|it| it.role == "node");
    let named = silent.iter().filter(|it| has_only_nodes || it.age_ms <= GATEWAY_GONE_AFTER_MS);
    for ProcessReport { name, age_ms, .. } in named {
        let age = readable::duration(Duration::from_millis(*age_ms));
        let cause = format!("`{name}` has sent no report for {age}");
        findings.push(HealthCheck::GATEWAY.finding(has_only_nodes, name, &cause));
    }
    if has_only_nodes && silent.is_empty() {
        let cause = "no gateway has sent a report yet: none runs, or all run an earlier release";
        findings.push(HealthCheck::GATEWAY.warning("", cause));
    }
}

fn compare_settings(processes: &[ProcessReport], findings: &mut Vec<HealthFinding>) {
    let versions = describe_differences(processes, &|process| Some(process.version.clone()));
    let keys: BTreeSet<&String> = processes.iter().flat_map(|it| it.sections.keys()).collect();
    for key in keys {
        let digests = describe_differences(processes, &|it| it.sections.get(key).cloned());
        if let Some(digests) = digests {
            let cause = format!("`{key}` is not the same in all processes: {digests}");
            // Another release may have another digest for the same section.
            findings.push(HealthCheck::DIFFERENT_CONFIG.finding(versions.is_none(), key, &cause));
        }
    }
    if let Some(versions) = versions {
        findings
            .push(HealthCheck::VERSION.warning("", &format!("the versions differ: {versions}")));
    }
}

/// Names each value with its processes, if there are several values.
fn describe_differences(
    processes: &[ProcessReport],
    value_of: &dyn Fn(&ProcessReport) -> Option<String>,
) -> Option<String> {
    let mut groups = BTreeMap::<String, Vec<&str>>::new();
    for process in processes {
        if let Some(value) = value_of(process) {
            groups.entry(value).or_default().push(&process.name);
        }
    }
    let described: Vec<String> =
        groups.iter().map(|(value, names)| format!("{value} on {}", names.join(", "))).collect();
    (described.len() > 1).then(|| described.join("; "))
}

/// Compares each clock with the median, because that of the examining host may be the wrong one.
fn compare_clocks(processes: &[ProcessReport], findings: &mut Vec<HealthFinding>) {
    let mut clocks: Vec<i64> = processes.iter().map(|process| process.clock_ahead_ms).collect();
    clocks.sort_unstable();
    let Some(&median) = clocks.get(clocks.len() / 2) else { return };
    for ProcessReport { name, clock_ahead_ms, .. } in processes {
        let skew_ms = clock_ahead_ms.abs_diff(median);
        if skew_ms > CLOCK_SKEW_MAX_MS {
            let skew = readable::precise_duration(skew_ms);
            let side = if *clock_ahead_ms > median { "ahead of" } else { "behind" };
            let cause = format!("the clock of `{name}` is {skew} {side} the others");
            findings.push(HealthCheck::CLOCK.warning(name, &cause));
        }
    }
}
