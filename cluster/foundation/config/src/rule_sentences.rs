//! Describes rules in plain English, for the web UI and for previews.

use std::time::Duration;

use crate::http::pull_rules::{NotScannedPolicy, PullRule, RefusedSeverity, VulnerabilityRule};
use crate::projects::{ImmutableTagRule, ProjectPullPolicy};
use crate::setting::duration;
pub use crate::storage::RuleOrigin;
use crate::storage::{KeepTags, KeepUntagged, NO_TAG, RetentionPolicyConfig};

/// The units of time, each in seconds.
const UNITS: [(u64, &str); 4] = [(86_400, "day"), (3600, "hour"), (60, "minute"), (1, "second")];

/// Describes a retention policy.
#[must_use]
pub fn retention_sentence(policy: &RetentionPolicyConfig, origin: RuleOrigin) -> String {
    let place = match origin {
        RuleOrigin::File if policy.repositories.is_empty() => "no repository".to_owned(),
        RuleOrigin::File | RuleOrigin::Project => repositories(&policy.repositories),
    };
    let mut clauses = retention_clauses(policy);
    clauses.extend(policy.delete_referrers.then(|| "removes orphaned referrers".to_owned()));
    format!("In {place}, {}.", clauses.join("; "))
}

/// Describes what a retention policy keeps and removes, with a clause for each of its rules.
#[must_use]
pub fn retention_clauses(policy: &RetentionPolicyConfig) -> Vec<String> {
    let mut clauses = Vec::new();
    for entry in policy.keep_tags.iter().filter(|entry| entry.patterns != [NO_TAG]) {
        let tags = match entry.patterns.join(" or ") {
            patterns if !patterns.is_empty() => format!("tags like {patterns}"),
            _ if clauses.is_empty() => "all tags".to_owned(),
            _ => "all other tags".to_owned(),
        };
        clauses.push(kept(&tags, &limits_of(entry)));
    }
    if policy.keep_tags.is_empty() {
        clauses.push("keeps all tags".to_owned());
    } else if clauses.is_empty() {
        clauses.push("removes all tags".to_owned());
    } else if policy.keep_tags.iter().all(|entry| !entry.patterns.is_empty()) {
        clauses.push("removes all other tags".to_owned());
    }
    let untagged = policy.keep_untagged.clone().unwrap_or_default();
    clauses.push(match policy.delete_untagged {
        true if untagged == KeepUntagged::default() => "removes untagged images".to_owned(),
        true => kept("untagged images", &untagged),
        false => "keeps untagged images".to_owned(),
    });
    clauses
}

/// Describes an immutable tag rule.
#[must_use]
pub fn immutable_tags_sentence(rule: &ImmutableTagRule) -> String {
    let mut tags = match rule.tags.join(" or ") {
        patterns if patterns.is_empty() => "tags".to_owned(),
        patterns => format!("tags like {patterns}"),
    };
    if !rule.except.is_empty() {
        tags += &format!(", except those like {},", rule.except.join(" or "));
    }
    let change = match (rule.prevent_move, rule.prevent_delete) {
        (true, true) => "cannot be moved or deleted",
        (true, false) => "cannot be moved, but can be deleted",
        (false, true) => "cannot be deleted, but can be moved",
        (false, false) => "can be moved and deleted",
    };
    format!("In {}, {tags} {change}.", repositories(&rule.repositories))
}

/// Describes a pull policy.
#[must_use]
pub fn pull_policy_sentence(policy: &ProjectPullPolicy) -> String {
    let needed = |rule: PullRule| {
        let condition = match rule {
            PullRule::Signature => signature(policy),
            PullRule::Provenance => provenance(policy),
            PullRule::Vulnerabilities => vulnerabilities(policy.vulnerabilities.as_ref()?),
        };
        Some(condition + if policy.dry_run.contains(&rule) { " (only logged)" } else { "" })
    };
    let conditions: Vec<String> = policy.rules().set().filter_map(needed).collect();
    let place = repositories(&policy.repositories);
    if conditions.is_empty() {
        return format!("In {place}, every image can be pulled.");
    }
    format!("In {place}, an image can be pulled only if it has {}.", conditions.join(", and "))
}

fn repositories(patterns: &[String]) -> String {
    if patterns.is_empty() || patterns.iter().any(|pattern| pattern == "**") {
        return "all repositories".to_owned();
    }
    format!("repositories like {}", patterns.join(" or "))
}

fn limits_of(entry: &KeepTags) -> KeepUntagged {
    KeepUntagged {
        pulled_within: entry.pulled_within,
        pushed_within: entry.pushed_within,
        most_recently_pushed_count: entry.most_recently_pushed_count,
        most_recently_pulled_count: entry.most_recently_pulled_count,
    }
}

/// Says which ones of some images stay.
fn kept(images: &str, limits: &KeepUntagged) -> String {
    if *limits == KeepUntagged::default() {
        return format!("keeps {images}");
    }
    let KeepUntagged {
        pulled_within,
        pushed_within,
        most_recently_pushed_count: pushed_count,
        most_recently_pulled_count: pulled_count,
    } = *limits;
    let counts = [(pushed_count, "pushed"), (pulled_count, "pulled")];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let times = [(pushed_within, "pushed"), (pulled_within, "pushed or pulled")];
    let times = times.into_iter().filter_map(|(within, done)| Some((within?.duration(), done)));
    let times = times.filter(|(within, _)| !within.is_zero());
    let kept: Vec<String> = counts
        .map(|(count, done)| format!("the {count} {done} last"))
        .chain(times.map(|(within, done)| format!("those {done} in the last {}", span(within))))
        .collect();
    if kept.is_empty() {
        return format!("removes {images}");
    }
    format!("of {images}, keeps {}", kept.join(" and "))
}

/// A time in the largest unit that fits into it without a rest.
fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    match UNITS.into_iter().find(|(unit, _)| seconds.is_multiple_of(*unit) && seconds >= *unit) {
        Some((unit, name)) if seconds == unit => name.to_owned(),
        Some((unit, name)) => format!("{} {name}s", seconds / unit),
        None => duration::write(time),
    }
}

fn signature(policy: &ProjectPullPolicy) -> String {
    let key = policy.require_signature.then_some("a trusted key");
    let signers = key.into_iter().chain(policy.signed_by.iter().map(|it| it.identity.as_str()));
    format!("a signature by {}", signers.collect::<Vec<_>>().join(" or "))
}

fn provenance(policy: &ProjectPullPolicy) -> String {
    let origins = policy.provenance.iter().map(|wanted| {
        let source = wanted.source.iter().map(|source| format!("from {source}"));
        let builder = wanted.builder.iter().map(|builder| format!("built by {builder}"));
        source.chain(builder).collect::<Vec<_>>().join(" and ")
    });
    format!("signed provenance ({})", origins.collect::<Vec<_>>().join(", or "))
}

fn vulnerabilities(rule: &VulnerabilityRule) -> String {
    let scanned = match rule.not_scanned {
        NotScannedPolicy::Serve => "no known",
        NotScannedPolicy::Refuse => "a scan result with no",
    };
    let fixable = if rule.only_fixable { " fixable" } else { "" };
    let severity = match rule.refuse_from {
        RefusedSeverity::Critical => " critical",
        RefusedSeverity::High => " high or critical",
        RefusedSeverity::Medium => " medium, high or critical",
        RefusedSeverity::Low => " low, medium, high or critical",
        RefusedSeverity::Unknown => "",
    };
    let mut text = format!("{scanned}{fixable}{severity} vulnerability");
    let exceptions: Vec<String> = (rule.exceptions.iter())
        .filter_map(|exception| Some(format!("{} until {}", exception.id, exception.until?)))
        .collect();
    if !exceptions.is_empty() {
        text += &format!(" except {}", exceptions.join(" and "));
    }
    text
}
