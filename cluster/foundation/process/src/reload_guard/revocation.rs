//! Recognises a change that only removes one login method or grant.

use std::collections::BTreeSet;

use serde_json::Value;
use zot_config::{
    Config,
    http::access_control::{AccessPolicyConfig, RepositoryPolicies},
};

/// Stands for any element of a list in a path.
const ELEMENT: &str = "[]";

/// Whether `new` is `old` without one login method or grant, so that it lets nobody do more.
pub(super) fn is_one_revocation(old: &Config, new: &Config) -> bool {
    let (Ok(old_tree), Ok(new_tree)) = (serde_json::to_value(old), serde_json::to_value(new))
    else {
        return false;
    };
    let (path, before, after) = difference(&old_tree, &new_tree);
    match path[..] {
        ["http", "auth", "htpasswd" | "ldap" | "bearer" | "openid"]
        | ["http", "auth", "openid", "providers", _]
        | ["http", "accessControl", "groups", _] => after.is_null(),
        ["http", "auth", "apikey"] | ["projects", "creators" | "auditors", "everyone"] => {
            *after == false
        }
        ["http", "accessControl", "adminPolicy"] => {
            let rules = new.http.access_control.as_ref();
            rules.is_some_and(|rules| rules.admin_policy == AccessPolicyConfig::default())
        }
        ["http", "accessControl", "repositories", pattern] => {
            after.is_null() && uncovers_nothing(old, pattern)
        }
        ["http", "auth", "bearer", "oidc"]
        | ["http", "accessControl", "repositories", _, "policies"]
        | ["projects", "robotIssuers"]
        | ["projects", "static", ELEMENT, "members"] => {
            lost_elements(before, after).is_some_and(|lost| lost.len() == 1)
        }
        ["http", "accessControl", .., "users" | "groups"]
        | ["projects", "creators" | "auditors", "users" | "groups"] => {
            lost_elements(before, after).is_some()
        }
        ["http", "accessControl", .., "actions" | "defaultPolicy" | "anonymousPolicy"] => {
            // This action restricts those that stay.
            let restricts = |action: &Value| *action == "detectManifestCollision";
            lost_elements(before, after)
                .is_some_and(|lost| after[0].is_null() || !lost.iter().any(restricts))
        }
        _ => false,
    }
}

/// Returns the deepest path that has all differences of two trees, and their values there.
fn difference<'a>(mut old: &'a Value, mut new: &'a Value) -> (Vec<&'a str>, &'a Value, &'a Value) {
    let mut path = Vec::new();
    loop {
        let mut children: Vec<(&str, &Value, &Value)> = match (old, new) {
            (Value::Object(before), Value::Object(after)) => {
                let keys: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
                keys.into_iter().map(|key| (key.as_str(), &old[key], &new[key])).collect()
            }
            (Value::Array(before), Value::Array(after)) if before.len() == after.len() => {
                before.iter().zip(after).map(|(before, after)| (ELEMENT, before, after)).collect()
            }
            _ => Vec::new(),
        };
        children.retain(|(_, before, after)| before != after);
        let [(key, before, after)] = children[..] else { return (path, old, new) };
        path.push(key);
        (old, new) = (before, after);
    }
}

/// Returns the last elements of a list, if `after` is the list without them.
fn lost_elements<'a>(before: &'a Value, after: &Value) -> Option<&'a [Value]> {
    before.as_array()?.strip_prefix(after.as_array()?.as_slice())
}

/// Whether a pattern can go without opening its repositories: it has no pull policy, and no other
/// pattern that grants anything can match them instead.
fn uncovers_nothing(config: &Config, removed: &str) -> bool {
    let Some(rules) = &config.http.access_control else { return false };
    let prefix = literal_prefix(removed);
    rules.repositories.iter().all(|(pattern, policies)| {
        if pattern == removed {
            return policies.pull_rules().is_none();
        }
        let other = literal_prefix(pattern);
        let may_overlap = prefix.starts_with(&other) || other.starts_with(&prefix);
        !may_overlap || *policies == RepositoryPolicies::default()
    })
}

/// The text with which all names begin that a pattern matches. `a/**` also matches `a`.
fn literal_prefix(pattern: &str) -> String {
    let is_special = |letter: char| !letter.is_ascii_alphanumeric() && !"._-/".contains(letter);
    pattern.split(is_special).next().unwrap_or_default().trim_end_matches('/').to_lowercase()
}
