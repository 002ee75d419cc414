//! Reads records from JSON, changes some of their keys, and writes them without their defaults.

use serde::Deserialize;
use serde_json::{Map, Value, json};
use zot_config::{JsonForm, KeyPath, join_problems};
use zot_projects::{Project, ProjectMember, ProjectRole, ProjectWebhook, RobotAccount};

use crate::error::ProjectError;

/// The keys of a JSON object.
pub(crate) type JsonKeys = Map<String, Value>;

/// Reads a record. Unknown keys are errors.
fn read<T: JsonForm>(value: &Value) -> Result<T, ProjectError> {
    T::from_json(value).map_err(|problems| ProjectError::Invalid(join_problems(&problems)))
}

pub(crate) fn read_member(value: &Value) -> Result<ProjectMember, ProjectError> {
    refuse_ambiguous(value, &ProjectMember::json_schema(), &KeyPath::root())?;
    read(value)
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
    check_changes(changes, &Project::json_schema())?;
    read(&merge(old.to_json_with_secrets(), changes))
}

pub(crate) fn merged_role(
    old: &ProjectRole,
    changes: &JsonKeys,
) -> Result<ProjectRole, ProjectError> {
    check_changes(changes, &ProjectRole::json_schema())?;
    read(&merge(old.to_json(), changes))
}

/// Unchanged secrets are masks in the result, which the plan resolves.
pub(crate) fn merged_webhook(
    old: &ProjectWebhook,
    changes: &JsonKeys,
) -> Result<ProjectWebhook, ProjectError> {
    check_changes(changes, &ProjectWebhook::json_schema())?;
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

/// Checks the keys of a change, each of which may be null.
fn check_changes(changes: &JsonKeys, schema: &Value) -> Result<(), ProjectError> {
    for (key, value) in changes {
        match (property(schema, key), value.is_null()) {
            // The file's parser skips every key that is null, but a misspelled reset must fail.
            (None, true) => return Err(ProjectError::Invalid(format!("{key}: unknown key"))),
            (Some(schema), false) => refuse_ambiguous(value, schema, &KeyPath::of(key))?,
            (None, false) | (Some(_), true) => {}
        }
    }
    Ok(())
}

fn property<'a>(schema: &'a Value, key: &str) -> Option<&'a Value> {
    let mut properties = schema["properties"].as_object()?.iter();
    properties.find(|(name, _)| name.eq_ignore_ascii_case(key)).map(|(_, schema)| schema)
}

/// Refuses what the file's parser would silently take for something else: YAML turns the tag `1.10`
/// into the number 1.1, and a list whose only pattern is commented out into no restriction.
fn refuse_ambiguous(value: &Value, schema: &Value, path: &KeyPath) -> Result<(), ProjectError> {
    // The `type` of `keepTags` is not just `array`, because it also takes a word.
    let is_list = schema["items"].is_object();
    let invalid = |path: &KeyPath, reason: &str| ProjectError::Invalid(format!("{path}: {reason}"));
    match value {
        Value::Null if is_list => Err(invalid(path, "has no entry: add one, or remove the key")),
        Value::Array(items) => items.iter().enumerate().try_for_each(|(index, item)| match item {
            Value::Null => Err(invalid(&path.index(index), "is empty: fill it in, or remove it")),
            item => refuse_ambiguous(item, &schema["items"], &path.index(index)),
        }),
        _ if is_list => refuse_ambiguous(value, &schema["items"], path),
        Value::Object(keys) => keys.iter().try_for_each(|(key, value)| {
            let schema = property(schema, key).unwrap_or(&Value::Null);
            refuse_ambiguous(value, schema, &path.key(key))
        }),
        Value::Number(_) | Value::Bool(_) if schema["type"] == "string" => {
            Err(invalid(path, "must be a string: put it in quotes"))
        }
        _ => Ok(()),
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
