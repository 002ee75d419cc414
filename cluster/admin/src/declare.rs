//! The macro behind the table of operations, and the meaning of its columns.

use serde_json::Value;
use zot_oci::RepositoryName;

/// The actions in `adminPolicy` that an operation needs when it is called over HTTP.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdminPermission {
    /// `read`: it changes nothing that clients can see.
    Read,
    /// `update`.
    Update,
    /// `update` and `delete`.
    Delete,
}

/// The processes that execute an operation in a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationTarget<'a> {
    /// The owner of a repository.
    Repository(&'a RepositoryName),
    /// One node for each store: any node with shared storage, otherwise all of them.
    Stores,
    /// Every node that owns repositories, each for its own.
    Owners,
    /// The gateway that receives it, or a command that acts as one.
    Gateway,
}

impl<'a> OperationTarget<'a> {
    /// The owner of a repository, if there is one. Otherwise `all`.
    pub(crate) fn repository_or(repository: Option<&'a RepositoryName>, all: Self) -> Self {
        repository.map_or(all, Self::Repository)
    }
}

/// An operation in the management API.
#[derive(Debug)]
pub struct AdminRoute {
    /// The name of the operation, such as `PlanCollection`.
    pub name: &'static str,
    /// `GET` takes the parameters from the query, and `POST` from a JSON body.
    pub method: &'static str,
    /// The path below the prefix of the API.
    pub path: &'static str,
    /// The permission that it needs.
    pub permission: AdminPermission,
    /// What it does.
    pub summary: &'static str,
    /// Returns the schema of its parameters.
    pub parameters: fn() -> Value,
    /// Returns the schema of each item of its result.
    pub item: fn() -> Value,
}

/// Declares [`AdminOperation`](crate::AdminOperation) and its routes. A `local` operation has no
/// route, and no node accepts it from another host unless it is internal.
macro_rules! operations {
    (
        remote {$(
            $(#[doc = $doc:tt])*
            $name:ident $({$(
                $(#[doc = $field_doc:tt])*
                $(#[serde($($option:tt)*)])?
                $field:ident: $type:ty,
            )*})?
            => $item:ty, $method:ident $path:literal, $permission:ident, $target:expr;
        )*}
        local { $($local:tt)* }
    ) => {
        /// An administrative operation with its parameters. Commands and processes of different
        /// releases exchange its JSON form, so names must stay.
        #[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "kebab-case", deny_unknown_fields)]
        pub enum AdminOperation {
            $(
                $(#[doc = $doc])*
                $name $({$(
                    $(#[doc = $field_doc])*
                    $(#[serde($($option)*)])?
                    $field: $type,
                )*})?,
            )*
            $($local)*
        }

        /// The operations of the management API.
        pub static ADMIN_ROUTES: &[AdminRoute] = &[$(AdminRoute {
            name: stringify!($name),
            method: stringify!($method),
            path: $path,
            permission: AdminPermission::$permission,
            summary: concat!($($doc),*),
            parameters: || {
                $crate::schema::object("The parameters.", "", &[
                    $($(field!($field: $type, [$($field_doc)*], [$($($option)*)?])),*)?
                ])
            },
            item: <$item as $crate::schema::JsonSchema>::schema,
        }),*];

        impl AdminOperation {
            /// Returns its route and the processes that execute it; nothing for a local operation.
            pub fn remote(&self) -> Option<(&'static AdminRoute, OperationTarget<'_>)> {
                let (name, target) = match self {
                    $(Self::$name $({ $($field),* })? => {
                        $($(let _ = $field;)*)?
                        (stringify!($name), $target)
                    })*
                    _ => return None,
                };
                Some((ADMIN_ROUTES.iter().find(|route| route.name == name)?, target))
            }
        }
    };
}
