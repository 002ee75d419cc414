//! Reads records from JSON, changes some of their keys, and writes them without their defaults.

use serde::Deserialize;
use serde_json::{Map, Value, json};
use zot_config::{JsonForm, join_problems};
use zot_projects::{Project, ProjectRole, ProjectWebhook, RobotAccount};

use crate::error::ProjectError;

/// The keys of a JSON object.
pub(crate) type JsonKeys = Map<String, Value>;

/// Reads a record. Unknown keys are errors.
pub(crate) fn read<T: JsonForm>(value: &Value) -> Result<T, ProjectError> {
    T::from_json(value).map_err(|problems| ProjectError::Invalid(join_problems(&problems)))
}

/// The keys of a value that has to be an object.
pub(crate) fn keys_of(value: &Value) -> Result<&JsonKeys, ProjectError> {
    value.as_object().ok_or_else(|| ProjectError::Invalid("expected an object".to_owned()))
}

/// Replaces the keys that `changes` has. `null` resets a key to its default.
fn merge(mut record: Value, changes: &JsonKeys) -> Value {
    if let Value::Object(keys) = &mut record {
        keys.retain(|key, _| !changes.keys().any(|changed| changed.eq_ignore_ascii_case(key)));
        // An unknown key stays even if it is null, so that reading it fails.
        keys.extend(changes.clone());
    }
    record
}

pub(crate) fn merged_project(old: &Project, changes: &JsonKeys) -> Result<Project, ProjectError> {
    refuse_unknown_nulls(changes, &Project::json_schema())?;
    read(&merge(old.to_json_with_secrets(), changes))
}

pub(crate) fn merged_role(
    old: &ProjectRole,
    changes: &JsonKeys,
) -> Result<ProjectRole, ProjectError> {
    refuse_unknown_nulls(changes, &ProjectRole::json_schema())?;
    read(&merge(old.to_json(), changes))
}

/// Unchanged secrets are masks in the result, which the plan resolves.
pub(crate) fn merged_webhook(
    old: &ProjectWebhook,
    changes: &JsonKeys,
) -> Result<ProjectWebhook, ProjectError> {
    refuse_unknown_nulls(changes, &ProjectWebhook::json_schema())?;
    read(&merge(old.to_json(), changes))
}

/// The result has no secrets, which the plan keeps.
pub(crate) fn merged_robot(
    old: &RobotAccount,
    changes: &JsonKeys,
) -> Result<RobotAccount, ProjectError> {
    let defaults = json!(RobotAccount::default());
    let mut changes = changes.clone();
    for (key, value) in changes.iter_mut().filter(|(_, value)| value.is_null()) {
        *value = defaults[key].clone();
    }
    let invalid =
        |key: &str, error: serde_json::Error| ProjectError::Invalid(format!("{key}: {error}"));
    // The errors of serde do not name their key.
    for (key, value) in &changes {
        RobotAccount::deserialize(&json!({ key: value })).map_err(|error| invalid(key, error))?;
    }
    RobotAccount::deserialize(&merge(json!(old), &changes)).map_err(|error| invalid("robot", error))
}

/// The file's parser skips every key that is null, but a misspelled reset must not succeed.
fn refuse_unknown_nulls(changes: &JsonKeys, schema: &Value) -> Result<(), ProjectError> {
    let is_unknown = |key: &String| schema["properties"].get(key).is_none();
    match changes.iter().find(|(key, value)| value.is_null() && is_unknown(key)) {
        Some((key, _)) => Err(ProjectError::Invalid(format!("{key}: unknown key"))),
        None => Ok(()),
    }
}

/// The JSON form of a record without the keys that have their defaults.
pub(crate) fn compact<T: JsonForm>(record: &T) -> Value {
    without_defaults(record.to_json(), &T::json_schema())
}

/// Removes the keys that have the default of their schema, or are empty and have none.
pub(crate) fn without_defaults(mut value: Value, schema: &Value) -> Value {
    match &mut value {
        Value::Array(items) => {
            for item in items {
                *item = without_defaults(item.take(), &schema["items"]);
            }
        }
        Value::Object(keys) => keys.retain(|key, value| {
            let Some(schema) = schema["properties"].get(key) else { return true };
            let is_default = match schema.get("default") {
                Some(default) => default == value,
                None => *value == json!("") || *value == json!([]),
            };
            *value = without_defaults(value.take(), schema);
            !is_default
        }),
        _ => {}
    }
    value
}
