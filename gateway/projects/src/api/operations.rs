//! The table of operations. It defines both the routes and the OpenAPI description.

/// The parameters that filter the audit log.
const AUDIT_FILTERS: &[&str] = &["actor", "action", "target", "since", "until", "limit", "cursor"];
const WHOLE_AUDIT_FILTERS: &[&str] =
    &["project", "actor", "action", "target", "since", "until", "limit", "cursor"];

/// The use that an operation makes of the header `If-Match`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RevisionUse {
    Refused,
    Optional,
    Required,
}

/// One method of one path.
#[derive(Debug)]
pub(super) struct ApiOperation {
    pub(super) id: OperationId,
    pub(super) method: &'static str,
    /// The path below the prefix, with names in braces.
    pub(super) path: &'static str,
    pub(super) query: &'static [&'static str],
    /// The schema of the request's body; empty if there is none. With `?`, the body is optional.
    pub(super) request: &'static str,
    pub(super) status: u16,
    /// The schema of the response's body; empty if there is none.
    pub(super) response: &'static str,
    pub(super) summary: &'static str,
}

macro_rules! operations {
    ($($id:ident: $method:literal $path:literal $query:expr, $request:literal => $status:literal $response:literal, $summary:literal;)*) => {
        /// The name of an operation.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum OperationId {
            $($id,)*
        }

        pub(super) const OPERATIONS: &[ApiOperation] = &[$(ApiOperation {
            id: OperationId::$id,
            method: $method,
            path: $path,
            query: $query,
            request: $request,
            status: $status,
            response: $response,
            summary: $summary,
        },)*];
    };
}

operations! {
    GetDescription: "GET" "/openapi.json" &[], "" => 200 "Description",
        "Returns this description. It needs no login.";
    GetOverview: "GET" "/overview" &[], "" => 200 "Overview",
        "Returns the caller's permissions outside projects, and the limits of the configuration file.";

    ListProjects: "GET" "/projects" &["limit", "cursor"], "" => 200 "ProjectList",
        "Lists the projects that the caller can see.";
    CreateProject: "POST" "/projects" &["adopt"], "Project" => 201 "ProjectView",
        "Creates a project. A caller who is no administrator becomes an owner.";
    GetProject: "GET" "/projects/{project}" &[], "" => 200 "ProjectView",
        "Returns a project. Its members, policies and webhooks need `viewSettings`.";
    UpdateProject: "PATCH" "/projects/{project}" &[], "ProjectPatch" => 200 "ProjectView",
        "Replaces some keys of a project. Each changed key needs its own action. Retention also needs `delete`, and a webhook `read`.";
    DeleteProject: "DELETE" "/projects/{project}" &["keepImages"], "" => 204 "",
        "Deletes a project and its robots, but never an image. Needs `manageProject`.";
    GetUsage: "GET" "/projects/{project}/usage" &[], "" => 200 "Usage",
        "Returns the storage that a project uses, and its quotas. Needs `read`.";
    PreviewRetention: "POST" "/projects/{project}/retention/preview" &["cursor"], "RetentionProposal?" => 200 "RetentionPreview",
        "Lists what retention would remove. Needs `read` and `viewSettings`, and with proposed policies `manageRetention`.";
    ListProjectAudit: "GET" "/projects/{project}/audit" AUDIT_FILTERS, "" => 200 "AuditPage",
        "Lists the changes to a project, the newest first; with `action=image`, its pushes and deletions instead. Needs `viewAuditLog`.";

    SetMember: "POST" "/projects/{project}/members" &[], "Member" => 200 "ProjectView",
        "Adds a member, or changes the role of the entry with the same name and patterns. Needs `manageMembers`.";
    RemoveMember: "DELETE" "/projects/{project}/members" &["user", "group"], "" => 204 "",
        "Removes a user or a group. Needs `manageMembers`, unless users remove themselves.";

    ListRobots: "GET" "/projects/{project}/robots" &[], "" => 200 "RobotList",
        "Lists the robots of a project. Needs `viewSettings`.";
    CreateRobot: "POST" "/projects/{project}/robots" &[], "Robot" => 201 "RobotView",
        "Creates a robot. Only this response has its secret; a robot with subjects gets none. Needs `manageRobots`.";
    GetRobot: "GET" "/projects/{project}/robots/{robot}" &[], "" => 200 "RobotView",
        "Returns a robot. Needs `viewSettings`.";
    UpdateRobot: "PATCH" "/projects/{project}/robots/{robot}" &[], "RobotPatch" => 200 "RobotView",
        "Replaces some keys of a robot, such as `disabled`. Its secrets stay. Needs `manageRobots`, and the robot's actions.";
    DeleteRobot: "DELETE" "/projects/{project}/robots/{robot}" &[], "" => 204 "",
        "Deletes a robot. Needs `manageRobots`, and the robot's actions.";
    RotateSecret: "POST" "/projects/{project}/robots/{robot}/secrets" &[], "Rotation?" => 200 "RobotView",
        "Creates a new secret, which only this response has. The previous one stays valid for a while. Needs `manageRobots`, and the robot's actions.";
    RetireSecret: "DELETE" "/projects/{project}/robots/{robot}/secrets/previous" &[], "" => 200 "RobotView",
        "Invalidates the previous secret now. Needs `manageRobots`, and the robot's actions.";

    CreateWebhook: "POST" "/projects/{project}/webhooks" &[], "Webhook" => 200 "ProjectView",
        "Adds a webhook to a project. Needs `manageWebhooks`, and `read` on its repositories.";
    UpdateWebhook: "PATCH" "/projects/{project}/webhooks/{webhook}" &[], "WebhookPatch" => 200 "ProjectView",
        "Replaces some keys of a webhook. The revision is that of the project. Needs `manageWebhooks`, and unless it only disables the webhook, `read` on its repositories.";
    DeleteWebhook: "DELETE" "/projects/{project}/webhooks/{webhook}" &[], "" => 204 "",
        "Removes a webhook. Needs `manageWebhooks`.";
    TestWebhook: "POST" "/projects/{project}/webhooks/{webhook}/test" &[], "" => 200 "Delivery",
        "Sends a test event. Needs `manageWebhooks`.";
    ListWebhookDeliveries: "GET" "/projects/{project}/webhooks/{webhook}/deliveries" &[], "" => 200 "DeliveryList",
        "Lists the recent deliveries, the newest first. Needs `viewSettings`.";

    ListRoles: "GET" "/roles" &[], "" => 200 "RoleList",
        "Lists all roles.";
    CreateRole: "POST" "/roles" &[], "Role" => 201 "RoleView",
        "Creates a role. For administrators.";
    GetRole: "GET" "/roles/{role}" &[], "" => 200 "RoleView",
        "Returns a role.";
    UpdateRole: "PATCH" "/roles/{role}" &[], "RolePatch" => 200 "RoleView",
        "Replaces some keys of a role. For administrators.";
    DeleteRole: "DELETE" "/roles/{role}" &[], "" => 204 "",
        "Deletes a role that no member has. For administrators.";

    ListSinks: "GET" "/sinks" &[], "" => 200 "SinkList",
        "Lists the event sinks of the configuration file. For administrators.";
    TestSink: "POST" "/sinks/{sink}/test" &[], "" => 200 "Delivery",
        "Sends a test event to a sink. For administrators.";
    ListSinkDeliveries: "GET" "/sinks/{sink}/deliveries" &[], "" => 200 "DeliveryList",
        "Lists the recent deliveries to a sink, the newest first. For administrators.";

    ListAudit: "GET" "/audit" WHOLE_AUDIT_FILTERS, "" => 200 "AuditPage",
        "Lists the changes to all projects and roles, the newest first. For administrators and auditors.";
    Apply: "POST" "/apply" &["dryRun", "prune", "adopt"], "Document" => 200 "ApplyResult",
        "Makes roles, projects and robots match a document. Each change needs its own action.";
    Export: "GET" "/export" &["project"], "" => 200 "Document",
        "Returns the document for one project, or for all whose settings the caller sees.";
}

impl ApiOperation {
    pub(super) fn revision_use(&self) -> RevisionUse {
        use OperationId as O;
        match self.id {
            _ if self.method == "PATCH" => RevisionUse::Required,
            O::DeleteProject | O::DeleteRobot | O::DeleteRole | O::DeleteWebhook => {
                RevisionUse::Optional
            }
            _ => RevisionUse::Refused,
        }
    }

    /// The names in the path, such as `project`.
    pub(super) fn path_parameters(&self) -> impl Iterator<Item = &'static str> {
        self.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }
}
