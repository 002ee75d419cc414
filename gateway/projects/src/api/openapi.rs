//! The OpenAPI description. The paths come from the table of operations, the schemas of records from
//! their parsers, and all other schemas from `schemas.json`.

use axum::body::Bytes;
use serde_json::{Value, json};
use zot_config::{JsonForm as _, storage::RetentionPolicyConfig};
use zot_projects::{
    Project, ProjectAction, ProjectLimits, ProjectMember, ProjectRole, ProjectVisibility,
    ProjectWebhook,
};

use super::operation::{API_PREFIX, ApiAccess, ApiMethod, ApiOperation, RevisionUse};

/// The parts of `components` that are written by hand.
const COMPONENTS: &str = include_str!("schemas.json");

const ABOUT: &str = "Manages projects, members, roles, robot accounts and webhooks. Requests and responses are JSON, and unknown keys and parameters are errors. `PATCH` replaces the keys that it has, and `null` resets one. The operations below `/admin` are for the users of `adminPolicy`. They respond with JSON Lines, and have succeeded only if the last line is `done`.";

/// The reasons for errors, by status.
const ERRORS: [(&str, &str); 11] = [
    ("400", "The request is malformed, or exceeds a limit of the configuration file."),
    ("401", "The credentials are missing or wrong."),
    ("403", "The caller lacks a permission."),
    ("404", "The record does not exist, the caller cannot see it, or projects are off."),
    ("409", "The change conflicts with other records, or needs a confirmation."),
    ("412", "The record has changed since the revision in `If-Match`."),
    ("413", "The body is too large."),
    ("415", "The body is not `application/json`."),
    ("428", "`If-Match` is missing."),
    ("429", "A rate limit is exceeded."),
    ("503", "The metadata is unavailable. A change may have been stored all the same."),
];

/// The text of `openapi.json`.
#[derive(Clone)]
pub(crate) struct ApiDescription(pub(super) Bytes);

impl ApiDescription {
    pub(super) fn new(operations: &[ApiOperation], components: &Value) -> Self {
        let mut paths = json!({});
        for operation in operations {
            paths[operation.path][operation.method.as_str().to_lowercase()] =
                describe(operation, components);
        }
        let description = json!({
            "openapi": "3.1.0",
            "info": { "title": "zot management API", "version": "1", "description": ABOUT },
            "servers": [{ "url": API_PREFIX }],
            "security": [{ "basic": [] }, { "bearer": [] }],
            "paths": paths,
            "components": components,
        });
        Self(Bytes::from(description.to_string()))
    }
}

fn describe(operation: &ApiOperation, components: &Value) -> Value {
    let in_path = operation.path_parameters().map(|name| format!("{name}Name"));
    let precondition = match operation.revision {
        RevisionUse::Refused => None,
        RevisionUse::Optional => Some("ifMatch"),
        RevisionUse::Required => Some("requiredIfMatch"),
    };
    let others = operation.query.iter().copied().chain(precondition).map(|name| {
        let own = format!("{}.{name}", operation.id);
        if components["parameters"][&own].is_object() { own } else { name.to_owned() }
    });
    let parameters = in_path.chain(others).map(|name| reference("parameters", &name));
    let mut success = json!({ "description": "Success." });
    if !operation.response.is_empty() {
        success["content"][operation.response_type]["schema"] =
            reference("schemas", operation.response);
    }
    if operation.response.ends_with("View") {
        success["headers"]["ETag"] = reference("headers", "ETag");
    }
    if operation.status == 201 {
        success["headers"]["Location"] = reference("headers", "Location");
    }
    let mut responses = json!({});
    responses[operation.status.to_string()] = success;
    for (status, _) in ERRORS {
        let applies = match status {
            "409" | "413" | "415" => operation.method != ApiMethod::Get,
            "412" => precondition.is_some(),
            "428" => operation.revision == RevisionUse::Required,
            _ => true,
        };
        if applies {
            responses[status] = reference("responses", &format!("Error{status}"));
        }
    }
    let mut described = json!({
        "operationId": operation.id,
        "summary": operation.summary,
        "parameters": parameters.collect::<Value>(),
        "responses": responses,
    });
    if !operation.request.is_empty() {
        described["requestBody"] = json!({
            "required": !operation.request.ends_with('?'),
            "content": content(operation.request.trim_end_matches('?')),
        });
    }
    if operation.access == ApiAccess::Public {
        described["security"] = json!([]);
    }
    described
}

pub(super) fn components() -> Value {
    // A test parses the text; the fallback only keeps this free of a panic.
    let mut components: Value = serde_json::from_str(COMPONENTS).unwrap_or_default();
    for (status, reason) in ERRORS {
        components["responses"][format!("Error{status}")] =
            json!({ "description": reason, "content": content("Error") });
    }
    let schemas = &mut components["schemas"];
    for (name, schema) in [
        ("Action", ProjectAction::json_schema()),
        ("Visibility", ProjectVisibility::json_schema()),
        ("Limits", ProjectLimits::json_schema()),
        ("RetentionPolicy", RetentionPolicyConfig::json_schema()),
        ("Member", required(ProjectMember::json_schema(), &["role"])),
        ("Webhook", required(ProjectWebhook::json_schema(), &["name", "url"])),
        ("Role", required(ProjectRole::json_schema(), &["name", "actions"])),
        ("Project", required(Project::json_schema(), &["name"])),
    ] {
        schemas[name] = schema;
    }
    for (key, name) in
        [("members", "Member"), ("webhooks", "Webhook"), ("retention", "RetentionPolicy")]
    {
        schemas["Project"]["properties"][key]["items"] = reference("schemas", name);
    }
    for name in ["Project", "Robot", "Role", "Webhook"] {
        schemas[format!("{name}Patch")] = patch(&schemas[name]);
        schemas[format!("Applied{name}")] = required(patch(&schemas[name]), &["name"]);
    }
    schemas["AppliedProject"]["properties"]["webhooks"]["anyOf"][0]["items"] =
        reference("schemas", "AppliedWebhook");
    schemas["AppliedProject"]["properties"]["robots"] =
        json!({ "type": "array", "items": reference("schemas", "AppliedRobot") });
    components
}

fn required(mut schema: Value, keys: &[&str]) -> Value {
    schema["required"] = json!(keys);
    schema
}

/// The schema of some of a record's keys, each of which may be null.
fn patch(record: &Value) -> Value {
    let mut keys = record["properties"].clone();
    for schema in keys.as_object_mut().into_iter().flat_map(|keys| keys.values_mut()) {
        // An absent key stays as it is.
        if let Some(words) = schema.as_object_mut() {
            words.remove("default");
        }
        *schema = json!({ "anyOf": [schema.take(), { "type": "null" }] });
    }
    json!({ "type": "object", "properties": keys, "additionalProperties": false })
}

fn reference(kind: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{kind}/{name}") })
}

fn content(schema: &str) -> Value {
    json!({ "application/json": { "schema": reference("schemas", schema) } })
}
