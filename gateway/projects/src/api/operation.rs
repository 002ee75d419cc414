//! The declaration of an operation: all that the router, the gateway and the OpenAPI description
//! know about it.

use axum::routing::MethodFilter;
use zot_auth::authz::RepositoryAction;

use super::query::ApiQuery;

/// The beginning of all paths of the API.
pub const API_PREFIX: &str = "/zot/api/v1";

/// The largest body, unless an operation says otherwise.
const BODY_BYTES_MAX: u64 = 256 << 10;

/// The method of an operation. `GET` includes `HEAD`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiMethod {
    /// `GET`.
    Get,
    /// `POST`.
    Post,
    /// `PUT`.
    Put,
    /// `PATCH`.
    Patch,
    /// `DELETE`.
    Delete,
}

impl ApiMethod {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }

    pub(super) fn filter(self) -> MethodFilter {
        match self {
            Self::Get => MethodFilter::GET,
            Self::Post => MethodFilter::POST,
            Self::Put => MethodFilter::PUT,
            Self::Patch => MethodFilter::PATCH,
            Self::Delete => MethodFilter::DELETE,
        }
    }
}

/// What the gateway requires of a client before the handler runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiAccess {
    /// Nothing. Credentials are ignored.
    Public,
    /// A login, if the registry has any users. The handler checks the permissions.
    Login,
    /// A user whom `adminPolicy` names, and to whom it grants all of these actions.
    AdminPolicy(&'static [RepositoryAction]),
}

/// The use that an operation makes of the header `If-Match`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevisionUse {
    /// Only `*` is accepted.
    Refused,
    /// Without the header, the change applies to any revision.
    Optional,
    /// A request without the header gets 428.
    Required,
}

/// One method of one path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ApiOperation {
    /// The `operationId` in the description.
    pub id: &'static str,
    /// The method.
    pub method: ApiMethod,
    /// The path below the prefix. For a name such as `{robot}`, the components must have the
    /// parameter `robotName`.
    pub path: &'static str,
    /// What the operation does, and the permissions that it needs.
    pub summary: &'static str,
    /// The clients that reach the handler.
    pub access: ApiAccess,
    /// The query parameters, which the components must have as `NAME` or `OPERATION_ID.NAME`.
    pub query: &'static [&'static str],
    /// The use of `If-Match`.
    pub revision: RevisionUse,
    /// The schema of the request's body; empty if there is none. With `?`, the body is optional.
    pub request: &'static str,
    /// The largest body of a request.
    pub body_bytes_max: u64,
    /// The status of a success.
    pub status: u16,
    /// The schema of the response's body; empty if there is none.
    pub response: &'static str,
    /// The media type of the response's body.
    pub response_type: &'static str,
    /// Whether the operation never changes anything, whatever its method.
    pub is_read_only: bool,
}

impl ApiOperation {
    /// An operation that needs a login, and has neither parameters nor bodies.
    pub fn new(
        id: &'static str,
        method: ApiMethod,
        path: &'static str,
        summary: &'static str,
    ) -> Self {
        let is_patch = method == ApiMethod::Patch;
        Self {
            id,
            method,
            path,
            summary,
            access: ApiAccess::Login,
            query: &[],
            revision: if is_patch { RevisionUse::Required } else { RevisionUse::Refused },
            request: "",
            body_bytes_max: BODY_BYTES_MAX,
            status: 200,
            response: "",
            response_type: "application/json",
            is_read_only: method == ApiMethod::Get,
        }
    }

    /// Whether a request with this query changes nothing: the operation is read-only, or has the
    /// parameter `dryRun` and the request sets it.
    pub fn changes_nothing(&self, query: &str) -> bool {
        self.is_read_only
            || ApiQuery::parse(query, self.query).and_then(|it| it.flag("dryRun")).unwrap_or(false)
    }

    /// The names in the path, such as `project`.
    pub(super) fn path_parameters(&self) -> impl Iterator<Item = &'static str> {
        self.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
    }
}
