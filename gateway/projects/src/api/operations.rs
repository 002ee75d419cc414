//! The table of operations. It defines both the routes and the OpenAPI description.

use super::{
    handlers::{audit, documents, projects, robots, roles, webhooks},
    openapi,
    operation::{ApiAccess, ApiMethod, ApiOperation, RevisionUse},
    section::ApiSection,
};

/// The largest document of `zot apply`.
const DOCUMENT_BYTES_MAX: u64 = 4 << 20;

/// The parameters that filter the audit log.
const AUDIT_FILTERS: &[&str] = &["actor", "action", "target", "since", "until", "limit", "cursor"];
const WHOLE_AUDIT_FILTERS: &[&str] =
    &["project", "actor", "action", "target", "since", "until", "limit", "cursor"];

/// Each row ends with the fields in which it differs from [`ApiOperation::new`], if there are more.
macro_rules! operations {
    ($(
        $id:ident($handler:path): $method:ident $path:literal $query:expr,
        $request:literal => $status:literal $response:literal,
        $summary:literal $(, $field:ident: $value:expr)*;
    )*) => {
        /// The operations on projects, roles, robots and webhooks, and the description of the API.
        pub fn project_section() -> ApiSection {
            ApiSection::new(openapi::components())$(.route(
                ApiOperation {
                    query: $query,
                    request: $request,
                    status: $status,
                    response: $response,
                    $($field: $value,)*
                    ..ApiOperation::new(stringify!($id), ApiMethod::$method, $path, $summary)
                },
                $handler,
            ))*
        }
    };
}

operations! {
    GetDescription(documents::description): Get "/openapi.json" &[], "" => 200 "Description",
        "Returns this description. It needs no login.",
        access: ApiAccess::Public;
    GetOverview(projects::overview): Get "/overview" &[], "" => 200 "Overview",
        "Returns the caller's permissions outside projects, and the limits of the configuration file.";

    ListProjects(projects::list): Get "/projects" &["limit", "cursor"], "" => 200 "ProjectList",
        "Lists the projects that the caller can see.";
    CreateProject(projects::create): Post "/projects" &["adopt"], "Project" => 201 "ProjectView",
        "Creates a project. A caller who is no administrator becomes an owner.";
    GetProject(projects::get): Get "/projects/{project}" &[], "" => 200 "ProjectView",
        "Returns a project. Its members, policies and webhooks need `viewSettings`.";
    UpdateProject(projects::update): Patch "/projects/{project}" &[], "ProjectPatch" => 200 "ProjectView",
        "Replaces some keys of a project. Each changed key needs its own action. Retention also needs `delete`, and a webhook `read`.";
    DeleteProject(projects::delete): Delete "/projects/{project}" &["keepImages"], "" => 204 "",
        "Deletes a project and its robots, but never an image. Needs `manageProject`.",
        revision: RevisionUse::Optional;
    GetUsage(projects::usage): Get "/projects/{project}/usage" &[], "" => 200 "Usage",
        "Returns the storage that a project uses, and its quotas. Needs `read`.";
    PreviewRetention(projects::preview_retention): Post "/projects/{project}/retention/preview" &["cursor"], "RetentionProposal?" => 200 "RetentionPreview",
        "Lists what retention would remove. Needs `read` and `viewSettings`, and with proposed policies `manageRetention`.",
        is_read_only: true;
    ListProjectAudit(audit::list_of_project): Get "/projects/{project}/audit" AUDIT_FILTERS, "" => 200 "AuditPage",
        "Lists the changes to a project, the newest first; with `action=image`, its pushes and deletions instead. Needs `viewAuditLog`.";

    SetMember(projects::set_member): Post "/projects/{project}/members" &[], "Member" => 200 "ProjectView",
        "Adds a member, or changes the role of the entry with the same name and patterns. Needs `manageMembers`.";
    RemoveMember(projects::remove_member): Delete "/projects/{project}/members" &["user", "group"], "" => 204 "",
        "Removes a user or a group. Needs `manageMembers`, unless users remove themselves.";

    ListRobots(robots::list): Get "/projects/{project}/robots" &[], "" => 200 "RobotList",
        "Lists the robots of a project. Needs `viewSettings`.";
    CreateRobot(robots::create): Post "/projects/{project}/robots" &[], "Robot" => 201 "RobotView",
        "Creates a robot. Only this response has its secret; a robot with subjects gets none. Needs `manageRobots`.";
    GetRobot(robots::get): Get "/projects/{project}/robots/{robot}" &[], "" => 200 "RobotView",
        "Returns a robot. Needs `viewSettings`.";
    UpdateRobot(robots::update): Patch "/projects/{project}/robots/{robot}" &[], "RobotPatch" => 200 "RobotView",
        "Replaces some keys of a robot, such as `disabled`. Its secrets stay. Needs `manageRobots`, and the robot's actions.";
    DeleteRobot(robots::delete): Delete "/projects/{project}/robots/{robot}" &[], "" => 204 "",
        "Deletes a robot. Needs `manageRobots`, and the robot's actions.",
        revision: RevisionUse::Optional;
    RotateSecret(robots::rotate_secret): Post "/projects/{project}/robots/{robot}/secrets" &[], "Rotation?" => 200 "RobotView",
        "Creates a new secret, which only this response has. The previous one stays valid for a while. Needs `manageRobots`, and the robot's actions.";
    RetireSecret(robots::retire_secret): Delete "/projects/{project}/robots/{robot}/secrets/previous" &[], "" => 200 "RobotView",
        "Invalidates the previous secret now. Needs `manageRobots`, and the robot's actions.";

    CreateWebhook(webhooks::create): Post "/projects/{project}/webhooks" &[], "Webhook" => 200 "ProjectView",
        "Adds a webhook to a project. Needs `manageWebhooks`, and `read` on its repositories.";
    UpdateWebhook(webhooks::update): Patch "/projects/{project}/webhooks/{webhook}" &[], "WebhookPatch" => 200 "ProjectView",
        "Replaces some keys of a webhook. The revision is that of the project. Needs `manageWebhooks`, and unless it only disables the webhook, `read` on its repositories.";
    DeleteWebhook(webhooks::delete): Delete "/projects/{project}/webhooks/{webhook}" &[], "" => 204 "",
        "Removes a webhook. Needs `manageWebhooks`.",
        revision: RevisionUse::Optional;
    TestWebhook(webhooks::test): Post "/projects/{project}/webhooks/{webhook}/test" &[], "" => 200 "Delivery",
        "Sends a test event. Needs `manageWebhooks`.";
    ListWebhookDeliveries(webhooks::deliveries): Get "/projects/{project}/webhooks/{webhook}/deliveries" &[], "" => 200 "DeliveryList",
        "Lists the recent deliveries, the newest first. Needs `viewSettings`.";

    ListRoles(roles::list): Get "/roles" &[], "" => 200 "RoleList",
        "Lists all roles.";
    CreateRole(roles::create): Post "/roles" &[], "Role" => 201 "RoleView",
        "Creates a role. For administrators.";
    GetRole(roles::get): Get "/roles/{role}" &[], "" => 200 "RoleView",
        "Returns a role.";
    UpdateRole(roles::update): Patch "/roles/{role}" &[], "RolePatch" => 200 "RoleView",
        "Replaces some keys of a role. For administrators.";
    DeleteRole(roles::delete): Delete "/roles/{role}" &[], "" => 204 "",
        "Deletes a role that no member has. For administrators.",
        revision: RevisionUse::Optional;

    ListSinks(webhooks::list_sinks): Get "/sinks" &[], "" => 200 "SinkList",
        "Lists the event sinks of the configuration file. For administrators.";
    TestSink(webhooks::test_sink): Post "/sinks/{sink}/test" &[], "" => 200 "Delivery",
        "Sends a test event to a sink. For administrators.";
    ListSinkDeliveries(webhooks::sink_deliveries): Get "/sinks/{sink}/deliveries" &[], "" => 200 "DeliveryList",
        "Lists the recent deliveries to a sink, the newest first. For administrators.";

    ListAudit(audit::list): Get "/audit" WHOLE_AUDIT_FILTERS, "" => 200 "AuditPage",
        "Lists the changes to all projects and roles, the newest first. For administrators and auditors.";
    Apply(documents::apply): Post "/apply" &["dryRun", "prune", "adopt"], "Document" => 200 "ApplyResult",
        "Makes roles, projects and robots match a document. Each change needs its own action.",
        body_bytes_max: DOCUMENT_BYTES_MAX;
    Export(documents::export): Get "/export" &["project"], "" => 200 "Document",
        "Returns the document for one project, or for all whose settings the caller sees.";
}
