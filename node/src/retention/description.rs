//! Describes in words what a retention policy keeps and removes, for administrators.

use std::time::Duration;

use zot_cluster::AppliedPolicy;
use zot_config::storage::RetentionPolicyConfig;

use super::rules::KeepRules;

/// The units of time, each in seconds.
const UNITS: [(u64, &str); 4] = [(86_400, "day"), (3600, "hour"), (60, "minute"), (1, "second")];

/// Describes a policy. The numbers are those of no repository yet.
pub(super) fn described(policy: &RetentionPolicyConfig) -> AppliedPolicy {
    let mut rules = Vec::new();
    for entry in &policy.keep_tags {
        let tags = match entry.patterns.join(" or ") {
            patterns if patterns.is_empty() => "all tags".to_owned(),
            patterns => format!("tags like {patterns}"),
        };
        rules.push(KeepRules::from(entry).in_words(&tags));
    }
    if rules.is_empty() {
        rules.push("keeps all tags".to_owned());
    } else if policy.keep_tags.iter().all(|entry| !entry.patterns.is_empty()) {
        rules.push("removes all other tags".to_owned());
    }
    let untagged = policy.keep_untagged.as_ref().map(KeepRules::from).unwrap_or_default();
    rules.push(match policy.delete_untagged {
        true if untagged.is_empty() => "removes untagged images".to_owned(),
        true => untagged.in_words("untagged images"),
        false => "keeps untagged images".to_owned(),
    });
    AppliedPolicy {
        repositories: policy.repositories.join(", "),
        rules,
        ..AppliedPolicy::default()
    }
}

impl KeepRules {
    /// Says which ones of some images stay.
    fn in_words(&self, images: &str) -> String {
        let Self { pulled_count, pushed_count, pulled_within, pushed_within } = *self;
        let counts = [(pushed_count, "pushed"), (pulled_count, "pulled")];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let times = [(pushed_within, "pushed"), (pulled_within, "pushed or pulled")];
        let times = times.into_iter().filter_map(|(within, done)| Some((within?, done)));
        let kept: Vec<String> = counts
            .map(|(count, done)| format!("the {count} {done} last"))
            .chain(times.map(|(within, done)| format!("those {done} in the last {}", span(within))))
            .collect();
        if kept.is_empty() {
            return format!("keeps {images}");
        }
        format!("of {images}, keeps {}", kept.join(" and "))
    }
}

/// A time in the largest unit that fits into it without a rest.
fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    let fitting = UNITS.iter().find(|(unit, _)| seconds.is_multiple_of(*unit) && seconds >= *unit);
    let (unit, name) = fitting.copied().unwrap_or((1, "second"));
    match seconds / unit {
        1 => name.to_owned(),
        count => format!("{count} {name}s"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use zot_config::Config;

    use super::*;

    #[test]
    fn rules_are_sentences() {
        let policies = json!([
            { "repositories": ["prod/**", "infra/**"], "keepTags": [
                { "patterns": ["^v\\d+$", "^latest$"] },
                { "patterns": ["^pr-"], "mostRecentlyPushedCount": 20, "pulledWithin": "2160h" },
            ] },
            { "repositories": ["**"], "deleteUntagged": true, "keepUntagged": { "pushedWithin": "90m" } },
        ]);
        let written =
            json!({ "storage": { "rootDirectory": "/", "retention": { "policies": policies } } });
        let config = Config::parse("c.json".as_ref(), &written.to_string()).unwrap().config;
        let said: Vec<_> =
            config.storage.default.retention.policies.iter().map(described).collect();
        assert_eq!(said[0].repositories, "prod/**, infra/**");
        assert_eq!(
            said[0].rules,
            [
                "keeps tags like ^v\\d+$ or ^latest$",
                "of tags like ^pr-, keeps the 20 pushed last and those pushed or pulled in the last 90 days",
                "removes all other tags",
                "removes untagged images",
            ]
        );
        assert_eq!(
            said[1].rules,
            ["keeps all tags", "of untagged images, keeps those pushed in the last 90 minutes"]
        );
    }
}
