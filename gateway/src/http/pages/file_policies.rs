//! Selects the policies in the configuration file that concern a project.

use serde_json::{Value, json};
use zot_config::JsonForm as _;
use zot_projects::Project;

/// The keys of a pull policy among those of a repository's access rules.
const PULL_KEYS: [&str; 5] =
    ["requireSignature", "signedBy", "provenance", "vulnerabilities", "dryRun"];

/// The policies whose patterns can match a repository of the project, with only those patterns.
pub(super) fn of_project(file: &Value, project: &str) -> Project {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let storage = &file["storage"];
    let routed = storage["subPaths"].as_object().into_iter().flatten();
    let mut routed =
        routed.filter(|(route, _)| project.split('/').next() == route.strip_prefix('/'));
    let store = routed.next().map_or(storage, |(_, store)| store);
    let rules = file["http"]["accessControl"]["repositories"].as_object().into_iter().flatten();
    let pull_policies = rules.filter_map(|(pattern, rules)| {
        let is_set = |value: &Value| !(value.is_null() || *value == false || *value == json!([]));
        let set = PULL_KEYS.into_iter().filter(|key| is_set(&rules[*key]));
        let mut policy: serde_json::Map<String, Value> =
            set.map(|key| (key.to_owned(), rules[key].clone())).collect();
        let is_policy = !policy.is_empty();
        policy.insert("repositories".to_owned(), json!([pattern]));
        is_policy.then_some(Value::Object(policy))
    });
    let policies = json!({
        "retention": narrowed(list(&store["retention"]["policies"]), project),
        "immutableTags": narrowed(list(&storage["immutableTags"]), project),
        "pullPolicies": narrowed(pull_policies.collect(), project),
    });
    // The file and a project have the same syntax for them, and the file has been read before.
    Project::from_json(&policies).unwrap_or_default()
}

fn narrowed(mut policies: Vec<Value>, project: &str) -> Vec<Value> {
    policies.retain_mut(|policy| {
        match policy.get_mut("repositories").and_then(Value::as_array_mut) {
            Some(patterns) if !patterns.is_empty() => {
                patterns
                    .retain(|pattern| pattern.as_str().is_some_and(|it| can_match(it, project)));
                !patterns.is_empty()
            }
            _ => true,
        }
    });
    policies
}

/// Whether the text before the first wildcard agrees with the project's name.
fn can_match(pattern: &str, project: &str) -> bool {
    let fixed = pattern.split(['*', '?', '[', '{', '$', '\\']).next().unwrap_or(pattern);
    let prefix = format!("{project}/");
    fixed == project || fixed.starts_with(&prefix) || fixed != pattern && prefix.starts_with(fixed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_sees_neither_the_patterns_of_others_nor_who_has_access() {
        let file = json!({
            "storage": { "immutableTags": [{ "repositories": ["shop/web", "shopping/**"] }, { "repositories": ["bank/**"] }] },
            "http": { "accessControl": { "repositories": {
                "**": { "requireSignature": true, "defaultPolicy": ["read"] },
                "shop/**": { "requireSignature": false, "signedBy": [] },
            } } },
        });
        let expected = json!({
            "immutableTags": [{ "repositories": ["shop/web"] }],
            "pullPolicies": [{ "requireSignature": true, "repositories": ["**"] }],
        });
        assert_eq!(of_project(&file, "shop"), Project::from_json(&expected).unwrap());
    }
}
