//! Routes calls by the scope and effect that the contract's table of calls states for them.
//!
//! All these calls can be retried. Their arguments are in memory, and members make a change once,
//! however often they receive it. If a user record is saved again after the response was lost, the
//! save finds a changed record, and its caller reads it again.

// The table's signatures may name any type of these crates.
use bytes::Bytes;
use zot_contract::*;
use zot_oci::*;

use super::ClusterRegistry;

/// Implements a role for [`ClusterRegistry`].
macro_rules! route_role {
    // Streams need failover of their own: see `blobs.rs` and `uploads.rs`.
    (Blobs $calls:tt) => {};
    (Uploads $calls:tt) => {};
    ($role:ident {$(
        $method:ident($($argument:ident: $type:ty),*) -> $result:ty,
        $effect:ident, $scope:ident $(($key:ident))?;
    )*}) => {
        #[zot_macros::boxed]
        impl $role for ClusterRegistry {$(
            async fn $method(&self, cx: &CallContext, $($argument: $type),*) -> $result {
                let cluster = self;
                route_call!(cluster.$method(cx, $($argument),*), $effect, $scope $(($key))?)
            }
        )*}
    };
}

/// The body of one method.
macro_rules! route_call {
    // A list of the whole registry may need a result page from every member.
    ($cluster:ident.$method:ident($cx:ident, $page:ident), Read, Registry) => {
        $cluster.list($cx, $page, |node, cx| async move { node.$method(&cx, $page).await }).await
    };
    ($cluster:ident.$method:ident($cx:ident, $id:ident, $page:ident), Read, Registry) => {
        $cluster
            .list($cx, $page, |node, cx| async move { node.$method(&cx, $id, $page).await })
            .await
    };
    // So may the usage of a quota.
    ($cluster:ident.get_quotas($cx:ident, $repository:ident), Read, Repository($key:ident)) => {
        $cluster.quotas($cx, $repository).await
    };
    // Every store has the sources of images in use.
    ($cluster:ident.report_use($cx:ident, $report:ident), Change, Registry) => {
        $cluster.send_report($cx, $report).await
    };
    ($cluster:ident.list_use_sources($cx:ident,), Read, Registry) => {
        $cluster.use_sources($cx).await
    };
    // Any other call goes to the owner of `$key`. Each attempt gets a copy of the arguments.
    (
        $cluster:ident.$method:ident($cx:ident, $($argument:ident),*),
        $effect:ident, $scope:ident($key:ident)
    ) => {{
        let key = $key;
        $(let $argument = &$argument;)*
        $cluster
            .call_owner($cx, key, CallEffect::$effect, |node, cx| async move {
                node.$method(&cx, $(Clone::clone($argument)),*).await
            })
            .await
    }};
}

for_each_role!(route_role);
