//! A request to a registry, before a host is chosen.

use std::fmt;

use http::{
    Method,
    header::{ACCEPT, RANGE},
};
use reqwest::RequestBuilder;
use url::Url;

use crate::{
    cache_chain::{CacheChain, HostMark},
    deadlines::RequestDeadlines,
    error::PeerError,
};

/// The manifests that this registry understands.
pub(crate) const MANIFESTS: &str = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json";
/// Registries log this header. Caches use it to notice that they request from each other in a
/// circle.
const REQUEST_ID: &str = "x-request-id";
/// Tells an upstream that runs this software that a `HEAD` is use of the image.
const USE: &str = "zot-use";

/// The kinds of requests. Registries limit some and serve others: Docker Hub counts GETs of
/// manifests only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum RequestKind {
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
pub(crate) struct RegistryRequest<'a> {
    pub(crate) kind: RequestKind,
    /// The registry's name for the repository; empty for [`RequestKind::Repositories`].
    pub(crate) repository: &'a str,
    /// The path below the repository, such as `manifests/latest`.
    pub(crate) what: String,
    /// The first byte of the blob to send.
    pub(crate) from: u64,
    /// The last one, unless that is the end of the blob.
    pub(crate) last: Option<u64>,
    pub(crate) deadlines: RequestDeadlines,
    pub(crate) cache_chain: &'a CacheChain,
}

impl RegistryRequest<'_> {
    pub(crate) fn method(&self) -> Method {
        if self.kind == RequestKind::Digest { Method::HEAD } else { Method::GET }
    }

    /// Returns the URL at a host. `ns` tells a mirror which registry is meant.
    pub(crate) fn url(&self, host: &Url, mirrored: Option<&str>) -> Result<Url, PeerError> {
        let slash = if self.repository.is_empty() { "" } else { "/" };
        let mut url = host
            .join(&format!("/v2/{}{slash}{}", self.repository, self.what))
            .map_err(PeerError::failed)?;
        if let Some(mirrored) = mirrored {
            url.query_pairs_mut().append_pair("ns", mirrored);
        }
        Ok(url)
    }

    /// Adds the headers of a request to a host.
    pub(crate) fn describe(&self, mut request: RequestBuilder, host: &HostMark) -> RequestBuilder {
        request = request.header(REQUEST_ID, self.cache_chain.towards(host));
        if matches!(self.kind, RequestKind::Digest | RequestKind::Manifest) {
            request = request.header(ACCEPT, MANIFESTS);
        }
        if self.kind == RequestKind::Digest && self.cache_chain.is_use() {
            request = request.header(USE, "true");
        }
        if self.from > 0 || self.last.is_some() {
            let last = self.last.map(|last| last.to_string()).unwrap_or_default();
            request = request.header(RANGE, format!("bytes={}-{last}", self.from));
        }
        request
    }
}

impl RequestKind {
    /// Returns a phrase like `manifests of app`.
    pub(crate) fn describe(self, repository: &str) -> String {
        if repository.is_empty() { self.to_string() } else { format!("{self} of {repository}") }
    }
}

impl fmt::Display for RequestKind {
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
