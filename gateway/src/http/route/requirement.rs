//! The permissions that each method of each endpoint requires. The match has no wildcard arm, so a
//! new endpoint does not compile until its requirement is decided here.
//!
//! Handlers check what a query needs beyond this: permission to read the source of a mount, and to
//! create or move each tag of a push.

use std::fmt;

use axum::http::Method;
use zot_auth::authz::RepositoryAction;
use zot_oci::{ManifestReference, RepositoryName};
use zot_project_service::api::{ApiAccess, ApiOperation};

use super::{ExtensionEndpoint, PageRoute, Route};

/// The condition for running an endpoint's handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AccessRequirement<'r> {
    /// Nothing. Credentials are ignored.
    Nothing,
    /// A login, or anonymous access to any repository.
    Guest,
    /// The same, but docker and Harbor get a 401 if a login could allow more: they send credentials
    /// only after one.
    Ping,
    /// A login, if the registry has any users.
    Known,
    /// The same as a guest, unless `disableAnonymousCatalog` is set. The results depend on the
    /// client's permissions.
    Search,
    /// The same as a search, and a token needs the catalog's scope.
    Listing,
    /// Permission to read the metrics.
    Metrics,
    /// The permissions of an administrator.
    Administrator,
    /// The permissions of an administrator, with the action `update` in `adminPolicy`.
    AdministrativeChange,
    /// A user whom `adminPolicy` names, and to whom it grants all of these actions. Without
    /// `accessControl`, nobody meets it.
    AdminPolicy(&'static [RepositoryAction]),
    /// Any of these actions on a repository.
    Repository {
        /// The repository.
        repository: &'r RepositoryName,
        /// The manifest, if the request is about one.
        reference: Option<&'r ManifestReference>,
        /// The actions.
        any_of: &'static [RepositoryAction],
    },
    /// The endpoint has no such method.
    NoSuchMethod,
}

/// The methods that matter here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HttpVerb {
    Read,
    Post,
    Put,
    Patch,
    Delete,
    Options,
    Other,
}

impl HttpVerb {
    fn of(method: &Method) -> Self {
        match *method {
            Method::GET | Method::HEAD => Self::Read,
            Method::POST => Self::Post,
            Method::PUT => Self::Put,
            Method::PATCH => Self::Patch,
            Method::DELETE => Self::Delete,
            Method::OPTIONS => Self::Options,
            _ => Self::Other,
        }
    }
}

const READ: &[RepositoryAction] = &[RepositoryAction::Read];
const CREATE: &[RepositoryAction] = &[RepositoryAction::Create];
const PUSH: &[RepositoryAction] = &[RepositoryAction::Create, RepositoryAction::Update];
const DELETE: &[RepositoryAction] = &[RepositoryAction::Delete];

impl<'r> AccessRequirement<'r> {
    /// The requirement of a method of an endpoint.
    pub(crate) fn of(route: &'r Route, method: &Method) -> Self {
        let verb = HttpVerb::of(method);
        // A preflight has no credentials (Fetch standard section 3.3.5), and its response is the
        // same for every registry.
        if verb == HttpVerb::Options {
            return Self::Nothing;
        }
        match route {
            Route::Base => only(verb == HttpVerb::Read, Self::Ping),
            Route::Discover => only(verb == HttpVerb::Read, Self::Guest),
            Route::Catalog => only(verb == HttpVerb::Read, Self::Listing),
            Route::Tags { repository } => only(verb == HttpVerb::Read, on(repository, None, READ)),
            Route::Referrers { repository, subject: _ } => {
                only(verb == HttpVerb::Read, on(repository, None, READ))
            }
            Route::Replication { repository } => {
                only(verb == HttpVerb::Post, on(repository, None, READ))
            }
            Route::Manifest { repository, reference } => match verb {
                HttpVerb::Read => on(repository, Some(reference), READ),
                HttpVerb::Put => on(repository, Some(reference), PUSH),
                HttpVerb::Delete => on(repository, Some(reference), DELETE),
                HttpVerb::Post | HttpVerb::Patch | HttpVerb::Options | HttpVerb::Other => {
                    Self::NoSuchMethod
                }
            },
            Route::Blob { repository, digest: _ } => match verb {
                HttpVerb::Read => on(repository, None, READ),
                HttpVerb::Delete => on(repository, None, DELETE),
                HttpVerb::Post
                | HttpVerb::Put
                | HttpVerb::Patch
                | HttpVerb::Options
                | HttpVerb::Other => Self::NoSuchMethod,
            },
            Route::Uploads { repository } => {
                only(verb == HttpVerb::Post, on(repository, None, CREATE))
            }
            // An upload belongs to the client that opened it, which may also ask for its offset and
            // cancel it.
            Route::Upload { repository, upload: _ } => match verb {
                HttpVerb::Read | HttpVerb::Put | HttpVerb::Patch | HttpVerb::Delete => {
                    on(repository, None, CREATE)
                }
                HttpVerb::Post | HttpVerb::Options | HttpVerb::Other => Self::NoSuchMethod,
            },
            Route::Home | Route::Login | Route::Callback { provider: _ } => {
                only(*method == Method::GET, Self::Nothing)
            }
            Route::Logout => only(verb == HttpVerb::Post, Self::Nothing),
            Route::Token => only(matches!(verb, HttpVerb::Read | HttpVerb::Post), Self::Nothing),
            Route::ApiKeys => only(
                matches!(verb, HttpVerb::Read | HttpVerb::Post | HttpVerb::Delete),
                Self::Known,
            ),
            Route::Sessions => only(matches!(verb, HttpVerb::Read | HttpVerb::Delete), Self::Known),
            Route::Api(api) => api.operation(method).map_or(Self::NoSuchMethod, Self::of_operation),
            // The search decides about each repository.
            Route::Extension(ExtensionEndpoint::Search) => {
                only(matches!(verb, HttpVerb::Read | HttpVerb::Post), Self::Search)
            }
            Route::Extension(ExtensionEndpoint::Management) => {
                only(verb == HttpVerb::Read, Self::Nothing)
            }
            Route::Extension(ExtensionEndpoint::Preferences) => {
                only(verb == HttpVerb::Put, Self::Guest)
            }
            Route::Page(page) => only(verb == HttpVerb::Read, Self::of_page(page)),
            Route::RestoredTag { repository, reference } => {
                only(verb == HttpVerb::Put, on(repository, Some(reference), PUSH))
            }
            Route::AcceptedImage { .. } => only(verb == HttpVerb::Put, Self::AdministrativeChange),
            Route::Metrics => only(verb == HttpVerb::Read, Self::Metrics),
            Route::TrustedKeys(_) if verb == HttpVerb::Read => Self::Administrator,
            Route::TrustedKeys(_) => {
                only(matches!(verb, HttpVerb::Post | HttpVerb::Delete), Self::AdministrativeChange)
            }
            Route::Live | Route::Ready | Route::Started => {
                only(verb == HttpVerb::Read, Self::Nothing)
            }
        }
    }

    /// The requirement of an operation of the management API.
    fn of_operation(operation: &ApiOperation) -> Self {
        match operation.access {
            ApiAccess::Public => Self::Nothing,
            ApiAccess::Login => Self::Known,
            ApiAccess::AdminPolicy(actions) => Self::AdminPolicy(actions),
        }
    }

    /// The requirement of a page of the web UI. Those of repositories, images, projects and the account
    /// check more themselves.
    fn of_page(page: &PageRoute) -> Self {
        match page {
            PageRoute::Login | PageRoute::Asset(_) | PageRoute::Logo | PageRoute::File(_) => {
                Self::Nothing
            }
            PageRoute::InUse => Self::Known,
            PageRoute::Home | PageRoute::Explore | PageRoute::Projects => Self::Search,
            PageRoute::Project(..) | PageRoute::Roles | PageRoute::AuditLog => Self::Guest,
            PageRoute::Repository(_) | PageRoute::Image(..) | PageRoute::Account => Self::Guest,
            PageRoute::Operations => Self::Administrator,
        }
    }

    /// The scope that a token needs, in the form of docker's token protocol; empty if any token is
    /// enough.
    pub(crate) fn scope(&self) -> String {
        match self {
            Self::Listing => "registry:catalog:*".to_owned(),
            Self::Repository { repository, any_of, .. } => {
                format!("repository:{repository}:{}", TokenActions(any_of))
            }
            Self::Nothing
            | Self::Guest
            | Self::Ping
            | Self::Known
            | Self::Metrics
            | Self::Search
            | Self::Administrator
            | Self::AdministrativeChange
            | Self::AdminPolicy(_)
            | Self::NoSuchMethod => String::new(),
        }
    }
}

fn only(has: bool, requirement: AccessRequirement<'_>) -> AccessRequirement<'_> {
    if has { requirement } else { AccessRequirement::NoSuchMethod }
}

fn on<'r>(
    repository: &'r RepositoryName,
    reference: Option<&'r ManifestReference>,
    any_of: &'static [RepositoryAction],
) -> AccessRequirement<'r> {
    AccessRequirement::Repository { repository, reference, any_of }
}

/// Actions by their names in tokens. For a push, the scope includes pulling, because clients do
/// both.
struct TokenActions(&'static [RepositoryAction]);

impl fmt::Display for TokenActions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: &[&str] = match self.0.first() {
            Some(RepositoryAction::Create | RepositoryAction::Update) => &["pull", "push"],
            Some(RepositoryAction::Delete) => &["delete"],
            Some(
                RepositoryAction::Read
                | RepositoryAction::ReadUnsigned
                | RepositoryAction::ReadVulnerable
                | RepositoryAction::ReportUse
                | RepositoryAction::ViewWorkloads
                | RepositoryAction::DetectManifestCollision,
            )
            | None => &["pull"],
        };
        f.write_str(&names.join(","))
    }
}
