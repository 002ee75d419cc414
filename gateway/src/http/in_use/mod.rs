//! Images in use: the reports of sources, and the queries of the management API and the web UI.

mod api;
mod images;
pub(super) mod references;
mod reports;
mod sources;

pub(super) use self::{
    api::{InUseRequest, read_body, section},
    images::{find_used, search_images, sees_workloads, used_digests},
    sources::list_sources,
};
