//! Pull policies: the conditions in `http.accessControl` that an image must meet to be pulled.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, NaiveDate};
use serde_json::{Value, json};

use super::keyless_signer::KeylessSignerConfig;
use crate::key_path::KeyPath;
use crate::report::ConfigReport;
use crate::setting::section::section;
use crate::setting::word::words;
use crate::setting::{ConfigValue, Setting};

words! {
    /// A rule that an image has to meet to be pulled.
    pub enum PullRule {
        /// The image needs a trusted signature.
        "signature" or "requireSignature" or "signedBy" => Signature,
        /// It needs signed provenance of a certain builder and source.
        "provenance" => Provenance,
        /// The image must not have certain vulnerabilities.
        "vulnerabilities" => Vulnerabilities,
    }
}

words! {
    /// A severity from which vulnerabilities count.
    pub enum RefusedSeverity {
        /// Critical ones alone.
        "critical" or "CRITICAL" => Critical,
        /// High and critical ones.
        "high" or "HIGH" => High,
        /// All but low and unknown ones.
        "medium" or "MEDIUM" => Medium,
        /// All but unknown ones.
        "low" or "LOW" => Low,
        /// All.
        "unknown" or "UNKNOWN" => Unknown,
    }
}

words! {
    /// How to respond to pulls of images that have not been scanned.
    pub enum NotScannedPolicy {
        /// They are served.
        "serve" => Serve,
        /// They are refused.
        "refuse" => Refuse,
    }
}

section! {
    /// A builder and a source. `*` matches any text.
    pub struct ProvenanceConfig {
        /// The builder; any if absent.
        "builder" => builder: Option<String> = None;
        /// The source repository; any if absent.
        "source" => source: Option<String> = None;
    }
}

section! {
    /// The vulnerabilities that block a pull.
    pub struct VulnerabilityRule {
        /// The lowest severity that blocks a pull.
        "refuseFrom" => refuse_from: RefusedSeverity = RefusedSeverity::Critical;
        /// Whether only vulnerabilities with a fix block a pull.
        "onlyFixable" => only_fixable: bool = false;
        /// Whether images that have not been scanned are served or refused.
        "notScanned" => not_scanned: NotScannedPolicy = NotScannedPolicy::Serve;
        /// Vulnerabilities that are allowed until a date (CVE allowlist).
        "except" => exceptions: Vec<VulnerabilityException> = Vec::new();
    }
}

section! {
    /// A vulnerability that is allowed until a date.
    pub struct VulnerabilityException {
        /// Its identifier, such as `CVE-2026-1234`.
        "id" => id: String = String::new();
        /// The last day of the exception, such as `2027-01-31`.
        "until" => until: Option<CalendarDate> = None;
        /// Why the vulnerability is acceptable.
        "reason" => reason: String = String::new();
    }
}

/// A day, by the clock of UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CalendarDate(NaiveDate);

/// The rules for the images of some repositories.
#[derive(Clone, Debug, PartialEq)]
pub struct PullRules {
    /// Whether the signature of a trusted key makes an image good.
    pub require_signature: bool,
    /// The keyless signers whose signature makes an image good.
    pub signed_by: Vec<KeylessSignerConfig>,
    /// The builders and sources of which an image needs signed provenance.
    pub provenance: Vec<ProvenanceConfig>,
    /// The vulnerabilities that an image must not have.
    pub vulnerabilities: Option<VulnerabilityRule>,
    /// The rules that refuse nothing, and only say what they would do.
    pub dry_run: Vec<PullRule>,
}

impl PullRules {
    /// The rules that are set.
    pub fn set(&self) -> impl Iterator<Item = PullRule> {
        let rules = [
            (self.needs_signature(), PullRule::Signature),
            (!self.provenance.is_empty(), PullRule::Provenance),
            (self.vulnerabilities.is_some(), PullRule::Vulnerabilities),
        ];
        rules.into_iter().filter_map(|(is_set, rule)| is_set.then_some(rule))
    }

    /// Whether an image needs a signature.
    #[must_use]
    pub fn needs_signature(&self) -> bool {
        self.require_signature || !self.signed_by.is_empty()
    }

    /// Whether a rule only says what it would do.
    #[must_use]
    pub fn is_dry_run(&self, rule: PullRule) -> bool {
        self.dry_run.contains(&rule)
    }

    pub(crate) fn check(&self, path: &KeyPath, report: &ConfigReport) {
        for (index, signer) in self.signed_by.iter().enumerate() {
            signer.check(&path.key("signedBy").index(index), report);
        }
        self.check_provenance(&path.key("provenance"), report);
        if let Some(rule) = &self.vulnerabilities {
            rule.check(&path.key("vulnerabilities"), report);
        }
        for (index, rule) in self.dry_run.iter().enumerate() {
            if !self.set().any(|set| set == *rule) {
                let message = format!("has no effect: there is no rule `{}` here", rule.as_str());
                report.warning(&path.key("dryRun").index(index), message);
            }
        }
    }
}

impl PullRules {
    fn check_provenance(&self, path: &KeyPath, report: &ConfigReport) {
        if !self.provenance.is_empty() && !self.needs_signature() {
            let message = "needs `signedBy` or `requireSignature`, which name the trusted signers: anyone can write unsigned provenance";
            report.problem(path, message);
        }
        for (index, wanted) in self.provenance.iter().enumerate() {
            if wanted.builder.is_none() && wanted.source.is_none() {
                let message =
                    "must name a `builder` or a `source`, such as `https://github.com/acme/*`";
                report.problem(&path.index(index), message);
            }
        }
    }
}

impl VulnerabilityRule {
    fn check(&self, path: &KeyPath, report: &ConfigReport) {
        let today = CalendarDate::today();
        for (index, exception) in self.exceptions.iter().enumerate() {
            let path = path.key("except").index(index);
            if exception.id.is_empty() {
                report.problem(&path.key("id"), "must be set, for example to `CVE-2026-1234`");
            }
            if exception.reason.is_empty() {
                let message = "must be set: explain why the vulnerability is acceptable";
                report.problem(&path.key("reason"), message);
            }
            match exception.until {
                None => report.problem(
                    &path.key("until"),
                    "must be set to the last day of the exception, such as `2027-01-31`",
                ),
                Some(until) if until < today => {
                    let id = &exception.id;
                    let message = format!(
                        "has expired, so {id} counts again: set a later date, or remove the exception"
                    );
                    report.warning(&path.key("until"), message);
                }
                Some(_) => {}
            }
        }
    }
}

impl CalendarDate {
    /// The current day.
    #[must_use]
    pub fn today() -> Self {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let seconds = now.map_or(0, |now| i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        Self(DateTime::from_timestamp(seconds, 0).unwrap_or_default().date_naive())
    }
}

impl FromStr for CalendarDate {
    type Err = chrono::ParseError;

    fn from_str(text: &str) -> Result<Self, chrono::ParseError> {
        text.parse().map(Self)
    }
}

impl fmt::Display for CalendarDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Setting for CalendarDate {
    fn read(found: &ConfigValue<'_>) -> Option<Self> {
        let date = found.value.as_str().and_then(|text| text.parse().ok());
        if date.is_none() {
            found.expected("a date such as `2027-01-31`");
        }
        date
    }

    fn show(&self) -> Value {
        Value::String(self.to_string())
    }

    fn schema() -> Value {
        json!({ "type": "string", "format": "date" })
    }
}
