//! A request to an upstream, before a host is chosen.

use std::fmt;

use http::{
    Method,
    header::{ACCEPT, RANGE},
};
use reqwest::RequestBuilder;
use url::Url;

use super::{CacheChain, UpstreamDeadlines, cache_chain::HostMark};
use crate::failure::UpstreamFailure;

/// The manifests that this registry understands.
pub(super) const MANIFESTS: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";
/// Registries log this header. Caches use it to notice that they request from each other in a
/// circle.
const REQUEST_ID: &str = "x-request-id";
/// Tells an upstream that runs this software that a `HEAD` is use of the image.
const USE: &str = "zot-use";

/// The kinds of requests. Registries limit some and serve others: Docker Hub counts GETs of
/// manifests only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum UpstreamRequestKind {
    /// HEAD of a manifest, which returns its digest.
    Digest,
    Manifest,
    Blob,
    Referrers,
    Tags,
    /// The repositories of the registry.
    Repositories,
}

/// A request for something of one repository.
#[derive(Debug, Clone)]
pub(super) struct UpstreamRequest<'a> {
    pub(super) kind: UpstreamRequestKind,
    /// The upstream's name for the repository; empty for [`UpstreamRequestKind::Repositories`].
    pub(super) repository: &'a str,
    /// The path below the repository, such as `manifests/latest`.
    pub(super) what: String,
    /// The first byte of the blob to send.
    pub(super) from: u64,
    pub(super) patience: UpstreamDeadlines,
    pub(super) trail: &'a CacheChain,
}

impl UpstreamRequest<'_> {
    pub(super) fn method(&self) -> Method {
        if self.kind == UpstreamRequestKind::Digest { Method::HEAD } else { Method::GET }
    }

    /// Returns the URL at a host. `ns` tells a mirror which registry is meant.
    pub(super) fn url(&self, host: &Url, mirrored: Option<&str>) -> Result<Url, UpstreamFailure> {
        let slash = if self.repository.is_empty() { "" } else { "/" };
        let mut url = host
            .join(&format!("/v2/{}{slash}{}", self.repository, self.what))
            .map_err(UpstreamFailure::unavailable)?;
        if let Some(mirrored) = mirrored {
            url.query_pairs_mut().append_pair("ns", mirrored);
        }
        Ok(url)
    }

    /// Adds the headers of a request to a host.
    pub(super) fn describe(&self, mut request: RequestBuilder, host: &HostMark) -> RequestBuilder {
        request = request.header(REQUEST_ID, self.trail.towards(host));
        if matches!(self.kind, UpstreamRequestKind::Digest | UpstreamRequestKind::Manifest) {
            request = request.header(ACCEPT, MANIFESTS);
        }
        if self.kind == UpstreamRequestKind::Digest && self.trail.is_use() {
            request = request.header(USE, "true");
        }
        if self.from > 0 {
            request = request.header(RANGE, format!("bytes={}-", self.from));
        }
        request
    }
}

impl UpstreamRequestKind {
    /// Returns a phrase like `manifests of app`.
    pub(super) fn of(self, repository: &str) -> String {
        if repository.is_empty() { self.to_string() } else { format!("{self} of {repository}") }
    }
}

impl fmt::Display for UpstreamRequestKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Digest => "manifest digests",
            Self::Manifest => "manifests",
            Self::Blob => "blobs",
            Self::Referrers => "referrers",
            Self::Tags => "tags",
            Self::Repositories => "its repositories",
        })
    }
}
