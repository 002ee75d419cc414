//! `/zot/api/v1/admin/…`: the operations of `zot-admin` as a section of the management API. Each
//! responds with its messages as JSON Lines.

use std::{convert::Infallible, sync::Arc};

use axum::{
    Extension,
    body::Body,
    http::{HeaderName, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use futures::StreamExt as _;
use serde_json::{Map, Value, json};
use zot_admin::{
    ADMIN_ROUTES, AdminCall, AdminEvent, AdminExecutor, AdminMessage, AdminOperation,
    AdminPermission, AdminProgress, AdminRoute, AdminStream, JsonSchema as _, OperationTarget,
    repository_of,
};
use zot_auth::{AuthService, authz::RepositoryAction};
use zot_oci::ErrorCode;
use zot_project_service::{
    ProjectError,
    api::{ApiAccess, ApiMethod, ApiOperation, ApiQuery, ApiSection, JsonBody},
};

use super::operation_audit::OperationAudit;
use crate::http::{context::HandlerContext, error::HttpRefusal};

const JSON_LINES: &str = "application/jsonl";
/// Makes nginx pass each line on at once.
const PROXY_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");
const PRIVATE_OMITTED: &str = "the repositories of private upstreams are left out: run the command with the configuration file to see them";

/// What the handler needs of the gateway and of the client.
#[derive(Clone)]
pub(super) struct AdminContext {
    administration: Arc<dyn AdminExecutor>,
    access: Arc<AuthService>,
    user: Option<String>,
    request: String,
}

impl AdminContext {
    pub(super) fn new(call: &HandlerContext<'_>) -> Self {
        Self {
            administration: Arc::clone(call.administration),
            access: Arc::clone(call.access),
            user: call.permit.who.user().map(str::to_owned),
            request: call.cx.request.to_string(),
        }
    }
}

/// Returns the section. It is built once, so its names may live as long as the process.
pub(super) fn section() -> ApiSection {
    let mut components = json!({ "schemas": {}, "parameters": {} });
    let operations: Vec<ApiOperation> =
        ADMIN_ROUTES.iter().map(|route| describe(route, &mut components)).collect();
    let mut section = ApiSection::new(components);
    for (route, operation) in ADMIN_ROUTES.iter().zip(operations) {
        let handler =
            move |Extension(context): Extension<AdminContext>, query: ApiQuery, body: JsonBody| {
                let mut parameters = body.0.as_object().cloned().unwrap_or_default();
                for name in operation.query {
                    if let Some(text) = query.text(name) {
                        parameters.insert((*name).to_owned(), Value::from(text));
                    }
                }
                std::future::ready(execute(context, route, parameters))
            };
        section = section.route(operation, handler);
    }
    section
}

/// Declares the operation of a route, and adds its schemas to `components`.
fn describe(route: &AdminRoute, components: &mut Value) -> ApiOperation {
    use RepositoryAction::{Delete, Read, Update};
    let name = route.name;
    let method = if route.method == "GET" { ApiMethod::Get } else { ApiMethod::Post };
    let (actions, needs): (&'static [RepositoryAction], _) = match route.permission {
        AdminPermission::Read => (&[Read], "`read`"),
        AdminPermission::Update => (&[Update], "`update`"),
        AdminPermission::Delete => (&[Update, Delete], "`update` and `delete`"),
    };
    let summary = format!("{} Needs {needs} in `adminPolicy`.", route.summary.trim());
    let line = format!("{name}Line");
    components["schemas"][&line] = line_schema(route);
    let mut operation = ApiOperation {
        access: ApiAccess::AdminPolicy(actions),
        response: line.leak(),
        response_type: JSON_LINES,
        is_read_only: route.permission == AdminPermission::Read,
        ..ApiOperation::new(name, method, route.path, summary.leak())
    };

    let parameters = (route.parameters)();
    let required = parameters["required"].as_array().cloned().unwrap_or_default();
    let fields = parameters["properties"].as_object().cloned().unwrap_or_default();
    if method == ApiMethod::Get {
        let mut query = Vec::new();
        for (field, schema) in fields {
            components["parameters"][format!("{name}.{field}")] = json!({
                "name": field,
                "in": "query",
                "required": required.contains(&json!(field)),
                "description": schema["description"],
                "schema": { "type": "string" },
            });
            query.push(&*field.leak());
        }
        operation.query = query.leak();
    } else if !fields.is_empty() {
        components["schemas"][format!("{name}Parameters")] = parameters;
        let optional = if required.is_empty() { "?" } else { "" };
        operation.request = format!("{name}Parameters{optional}").leak();
    }
    operation
}

/// The schema of each line of a response.
fn line_schema(route: &AdminRoute) -> Value {
    let text = |about: &str| json!({ "type": "string", "description": about });
    let signal = |about: &str| json!({ "type": "object", "description": about });
    json!({
        "type": "object",
        "description": "One line of the response. It has one of these keys.",
        "minProperties": 1,
        "maxProperties": 1,
        "properties": {
            "item": (route.item)(),
            "progress": AdminProgress::schema(),
            "remark": text("A remark on the result, for people."),
            "heartbeat": signal("The operation is still running."),
            "done": signal("The last line of a success."),
            "failed": text("The last line of a failure, with its reason."),
        },
    })
}

fn execute(
    context: AdminContext,
    route: &'static AdminRoute,
    parameters: Map<String, Value>,
) -> Result<Response, HttpRefusal> {
    let AdminContext { administration, access, user, request } = context;
    let operation = AdminOperation::from_parameters(route, parameters);
    let operation = operation.map_err(ProjectError::Invalid)?;
    refuse_private(&access, &operation)?;
    let is_change = operation.is_change();
    let mut audit =
        is_change.then(|| OperationAudit::start(route, &operation, user.clone(), request));
    let call = AdminCall { operation, user, node: None };
    let mut messages = administration.execute(call);
    if !is_change {
        messages = hide_private(messages, move |name| access.policy().is_private_upstream(name));
    }
    let lines = messages.map(move |message| {
        if let Some(audit) = &mut audit {
            audit.observe(&message);
        }
        Ok::<_, Infallible>(format!("{}\n", json!(message)))
    });
    let headers = [(header::CONTENT_TYPE, JSON_LINES), (PROXY_BUFFERING, "no")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

/// Refuses to read the images of a private upstream: only that upstream knows who may.
fn refuse_private(access: &AuthService, operation: &AdminOperation) -> Result<(), HttpRefusal> {
    match operation.remote() {
        Some((_, OperationTarget::Repository(name)))
            if !operation.is_change() && access.policy().is_private_upstream(name.as_str()) =>
        {
            let reason = format!(
                "{name} belongs to a private upstream, which decides who may read it: run the command with the configuration file"
            );
            Err(HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason))
        }
        _ => Ok(()),
    }
}

/// Leaves these images out of a list of the whole registry too, and says so once.
fn hide_private(
    messages: AdminStream,
    is_private: impl Fn(&str) -> bool + Send + 'static,
) -> AdminStream {
    let mut remark = Some(AdminMessage::Event(AdminEvent::Remark(PRIVATE_OMITTED.to_owned())));
    let shown = messages.map(move |message| match &message {
        AdminMessage::Event(AdminEvent::Item(item))
            if repository_of(item).is_some_and(&is_private) =>
        {
            // Without any line, the caller would give up.
            remark.take().unwrap_or(AdminMessage::Heartbeat {})
        }
        _ => message,
    });
    shown.boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_list_of_the_whole_registry_has_no_private_images() {
        let lines = json!([
            { "item": { "repository": "private" } },
            { "item": { "repository": "public" } },
            { "item": { "imageName": "private" } },
            { "done": {} },
        ]);
        let messages: Vec<AdminMessage> = serde_json::from_value(lines.clone()).unwrap();
        let shown = hide_private(futures::stream::iter(messages).boxed(), |name| name == "private");
        let shown: Vec<AdminMessage> = shown.collect().await;
        let expected =
            json!([{ "remark": PRIVATE_OMITTED }, lines[1], { "heartbeat": {} }, lines[3]]);
        assert_eq!(json!(shown), expected);
    }
}
