//! Serves clients: HTTP, TLS and the OCI distribution API over any `dyn Registry`. Nothing here
//! knows how content is stored, and a cluster is one registry among others.
//!
//! | file | has |
//! |---|---|
//! | `server/` | accepts connections |
//! | `transfers/` | bounds the buffers of downloads and uploads |
//! | `http/route/`, `http/access/` | parse paths, and check permissions |
//! | `http/oci/`, `http/auth/` | the handlers, with one file per resource |
//! | `http/context/` | the context that every handler receives |
//! | `http/request/`, `http/response/` | helpers that handlers share |
//! | `http/error/` | maps errors to statuses |
//! | `administration/` | executes the operations of `zot-admin`, or passes them to the nodes |
//! | `pull_rules/` | enforces pull policies |
//! | `cluster_registry/` | presents a cluster as one registry; start with its `routing.rs` |
//! | `cluster_registry/segments/` | reads large blobs from all nodes |
//! | `response_cache/` | the gateway's part of the metadata cache |
//! | `source_grants.rs` | applies changed grants to the sources of images in use |
//! | `audit_reports.rs` | reports clients' changes to the nodes, for the web UI of every gateway |

mod administration;
mod announcement;
mod audit_reports;
pub mod cluster_registry;
mod configuration;
mod followed_projects;
mod gateway_server;
mod guarded_bytes;
pub mod http;
mod internal_context;
mod named_nodes;
mod program;
pub mod pull_rules;
mod ready;
pub mod response_cache;
#[cfg(test)]
mod sandbox;
mod served_registry;
pub mod server;
mod signature_verifier;
mod source_grants;
mod transfers;
mod zero_copy_queue;

pub use administration::{ClusterMembership, check_rules};
pub use configuration::{InvalidOption, check, check_logins};
pub use gateway_server::{GatewayServer, cluster, served_cluster};
pub use named_nodes::{check_nodes, diagnose_cluster, reach_cluster};
pub use program::run_program;
pub use ready::ready;
pub use served_registry::{ServedRegistry, StorageOverviewSource};
pub use signature_verifier::ImageSignatureVerifier;
pub use zot_pages::StorageOverview;
