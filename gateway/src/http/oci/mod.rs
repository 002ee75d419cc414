//! The distribution specification, one resource per file.

pub(super) mod base;
pub(super) mod blob_body;
pub(super) mod blobs;
pub(super) mod cache_control;
pub(super) mod catalog;
pub(super) mod last_modified;
mod layer_urls;
pub(super) mod manifests;
pub(super) mod ollama;
pub(super) mod outage;
mod paging;
mod parts;
pub(super) mod pulls;
pub(super) mod referrers;
mod runtimes;
pub(super) mod sites;
pub(super) mod tags;
pub(super) mod uploads;
