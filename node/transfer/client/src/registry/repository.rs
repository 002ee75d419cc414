//! A repository of another registry: its manifests and blobs.

use std::{str::FromStr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http::{
    HeaderMap, HeaderName, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, LAST_MODIFIED},
};
use reqwest::Response;
use tokio::time::timeout_at;
use zot_contract::{ManifestInfo, StoredManifest, UpstreamLogin};
use zot_oci::{
    Digest, DigestAlgorithm, DigestHasher, ManifestKind, ManifestReference, MediaType,
    RepositoryName, Tag, media_types::OCTET_STREAM,
};
use zot_runtime::{fairness::FairPermit, progress::MinimumPace};
use zot_timing::unix_ms;

use super::RegistryClient;
use crate::{
    cache_chain::CacheChain,
    connection::read_body,
    deadlines::RequestDeadlines,
    error::PeerError,
    host::{DIGEST, RegistryHost},
    request::{RegistryRequest, RequestKind},
    traffic::UpstreamTraffic,
};

/// The largest manifest that registries must accept, in bytes (distribution-spec, "Pushing
/// Manifests").
pub(crate) const MANIFEST_BYTES_MAX: usize = 4 << 20;
/// The beginning of the media types of Docker's first format of images, schema 1. This registry
/// cannot store them: their digests are not those of their bytes.
pub(crate) const SCHEMA_1: &str = "application/vnd.docker.distribution.manifest.v1+";
/// Whether a client pushed the tag or the manifest to the registry that responds.
const PUSHED: HeaderName = HeaderName::from_static("zot-pushed");
/// The slowest download: at least so many bytes in this time. A slower one fails.
const PACE: (u64, Duration) = (64 * 1024, Duration::from_secs(30));

/// A repository of another registry.
#[derive(Debug, Clone)]
pub struct RemoteRepository {
    pub(crate) registry: Arc<RegistryClient>,
    /// The registry's name for it.
    pub(crate) name: RepositoryName,
    pub(crate) cache_chain: CacheChain,
}

/// A download of a blob.
pub(crate) struct RemoteBlobStream<'a> {
    /// The size of the whole blob, if the registry sends it.
    pub(crate) size: Option<u64>,
    pub(crate) bytes: BoxStream<'static, Result<Bytes, PeerError>>,
    pub(crate) sender: BlobSender<'a>,
    /// Counts towards `reqConcurrent` until it is dropped or given up.
    turn: Option<FairPermit>,
}

/// The host that sends a blob.
pub(crate) struct BlobSender<'a> {
    host: &'a RegistryHost,
    request: RegistryRequest<'a>,
}

impl BlobSender<'_> {
    /// Notes that the host sent nothing of the blob, or bytes with another digest.
    pub(crate) fn blame(&self, failure: &PeerError) {
        self.host.sent_damaged(&self.request, failure.clone());
    }
}

impl RemoteBlobStream<'_> {
    /// Lets another download begin although this one goes on.
    pub(crate) fn give_up_turn(&mut self) {
        drop(self.turn.take());
    }
}

impl RemoteRepository {
    /// The registry's name for it.
    pub fn name(&self) -> &RepositoryName {
        &self.name
    }

    /// Whether no client waits for what is fetched from it.
    pub fn is_for_copies(&self) -> bool {
        self.cache_chain.is_for_copies()
    }

    /// Sends a client's credentials instead of the configured ones.
    pub fn with_login(self, login: &UpstreamLogin) -> Self {
        Self { cache_chain: self.cache_chain.with_login(login), ..self }
    }

    /// Whether it sends a client's credentials.
    pub fn has_login(&self) -> bool {
        self.cache_chain.login().is_some()
    }

    /// Lists the tags, including those that are not valid here.
    pub(crate) async fn tag_names(&self) -> Result<Vec<String>, PeerError> {
        self.registry
            .list(RequestKind::Tags, self.name.as_str(), "tags/list", true, &self.cache_chain)
            .await
    }

    /// Lists the tags that are valid here.
    pub async fn tags(&self) -> Result<Vec<Tag>, PeerError> {
        Ok(self.tag_names().await?.iter().filter_map(|tag| tag.parse().ok()).collect())
    }

    /// The counters for the bytes that come from it; none for another site.
    fn traffic(&self) -> Option<Arc<UpstreamTraffic>> {
        (!self.cache_chain.is_for_sites()).then(|| Arc::clone(&self.registry.traffic))
    }

    /// Returns the digest of the manifest that a reference leads to. Returns `None` if only GET can
    /// tell: some registries refuse HEAD with a status that looks as if there were no manifest.
    pub async fn digest(
        &self,
        reference: &ManifestReference,
        deadlines: RequestDeadlines,
    ) -> Result<Option<Digest>, PeerError> {
        match self
            .registry
            .request(&self.request(
                RequestKind::Digest,
                format!("manifests/{reference}"),
                deadlines,
            ))
            .await
        {
            Ok((response, _)) => Ok(header(response.headers(), &DIGEST)),
            Err(error) if error.is_absent_or_denied() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Whether the registry says that no client pushed a tag or a manifest to it. Only registries
    /// that run this software say so.
    pub async fn has_copied(
        &self,
        reference: &ManifestReference,
        deadlines: RequestDeadlines,
    ) -> Result<bool, PeerError> {
        let what = format!("manifests/{reference}");
        let request = self.request(RequestKind::Digest, what, deadlines);
        match self.registry.request(&request).await {
            Ok((response, _)) => Ok(header(response.headers(), &PUSHED) == Some(false)),
            Err(error) if error.is_absent_or_denied() => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    /// Returns a manifest.
    pub async fn manifest(
        &self,
        reference: &ManifestReference,
        deadlines: RequestDeadlines,
    ) -> Result<StoredManifest, PeerError> {
        let request =
            self.request(RequestKind::Manifest, format!("manifests/{reference}"), deadlines);
        let (response, host) = self.registry.request(&request).await?;
        let read =
            timeout_at(self.cache_chain.deadline(deadlines), read_manifest(response, reference))
                .await;
        let read =
            read.unwrap_or_else(|_| Err(PeerError::failed("a manifest did not arrive in time")));
        if let (Ok(manifest), Some(traffic)) = (&read, self.traffic()) {
            traffic.count_upstream_bytes(manifest.info.size);
        }
        read.map_err(|failure| host.failed(&request, failure.into()))
    }

    /// Downloads a blob from byte `from` on, at least up to `last` or else to its end. Waits while
    /// `reqConcurrent` downloads are running.
    pub(crate) async fn blob(
        &self,
        digest: &Digest,
        from: u64,
        last: Option<u64>,
    ) -> Result<RemoteBlobStream<'_>, PeerError> {
        let turn = self.registry.downloads.acquire().await.map_err(PeerError::failed)?;
        let deadlines = RequestDeadlines::new(self.registry.blob_timeout, true);
        let request = RegistryRequest {
            from,
            last,
            ..self.request(RequestKind::Blob, format!("blobs/{digest}"), deadlines)
        };
        let (response, host) = self.registry.request(&request).await?;
        let (first, size) = extent(&response);
        let skipped = from.checked_sub(first).ok_or_else(|| {
            PeerError::failed("it sends a different range of the blob than requested")
        })?;
        let (bytes_min, window) = PACE;
        let traffic = self.traffic();
        let bytes = response
            .bytes_stream()
            .inspect_ok(move |piece| {
                traffic.iter().for_each(|traffic| traffic.count_upstream_bytes(piece.len() as u64));
            })
            .map_err(|error| PeerError::failed(error.without_url()));
        let bytes = MinimumPace::new(skip(skipped, bytes.boxed()), bytes_min, window);
        Ok(RemoteBlobStream {
            size,
            bytes: bytes.boxed(),
            sender: BlobSender { host, request },
            turn: Some(turn),
        })
    }

    pub(crate) fn request(
        &self,
        kind: RequestKind,
        what: String,
        deadlines: RequestDeadlines,
    ) -> RegistryRequest<'_> {
        RegistryRequest {
            kind,
            repository: self.name.as_str(),
            what,
            from: 0,
            last: None,
            deadlines,
            cache_chain: &self.cache_chain,
        }
    }
}

/// Reads the manifest in a response and checks its digest.
pub(crate) async fn read_manifest(
    response: Response,
    reference: &ManifestReference,
) -> Result<StoredManifest, PeerError> {
    let media_type = header::<MediaType>(response.headers(), &CONTENT_TYPE).unwrap_or(OCTET_STREAM);
    if media_type.as_str().starts_with("text/html") {
        return Err(PeerError::failed("it responds with a web page instead of a manifest"));
    }
    if media_type.as_str().starts_with(SCHEMA_1) {
        tracing::debug!(%reference, "{reference} counts as missing, because it is a Docker schema 1 manifest");
        return Err(PeerError::Absent);
    }
    let promised = match reference {
        ManifestReference::Digest(digest) => Some(*digest),
        ManifestReference::Tag(_) => header(response.headers(), &DIGEST),
    };
    let modified_unix_ms = header::<httpdate::HttpDate>(response.headers(), &LAST_MODIFIED)
        .map(|date| unix_ms(date.into()));
    let bytes = read_body(response, MANIFEST_BYTES_MAX).await?;
    let mut hasher =
        DigestHasher::new(promised.map_or(DigestAlgorithm::Sha256, |digest| digest.algorithm()));
    hasher.update(&bytes);
    let digest = hasher.finish();
    if promised.is_some_and(|promised| promised != digest) {
        return Err(PeerError::failed(
            "the manifest does not match the digest that the upstream announced",
        ));
    }
    Ok(StoredManifest {
        info: ManifestInfo {
            digest,
            media_type: manifest_type(media_type, &bytes),
            size: bytes.len() as u64,
            modified_unix_ms,
            is_pushed: false,
            listed_by: None,
            warning: None,
        },
        bytes,
    })
}

/// Returns the media type of a manifest that was served as `announced`. Some registries announce
/// plain text, and only the manifest itself names its type.
fn manifest_type(announced: MediaType, bytes: &[u8]) -> MediaType {
    if ManifestKind::of(&announced).is_some() {
        return announced;
    }
    let named = serde_json::from_slice::<serde_json::Value>(bytes).ok();
    let named =
        named.and_then(|manifest| manifest.get("mediaType")?.as_str()?.parse::<MediaType>().ok());
    named.filter(|named| ManifestKind::of(named).is_some()).unwrap_or(announced)
}

fn header<T: FromStr>(headers: &HeaderMap, name: &HeaderName) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Returns the offset of the first byte in a response, and the size of the whole blob.
pub(crate) fn extent(response: &Response) -> (u64, Option<u64>) {
    if response.status() != StatusCode::PARTIAL_CONTENT {
        return (0, header(response.headers(), &CONTENT_LENGTH));
    }
    // `bytes 100-199/200` (RFC 9110 section 14.4)
    let range: String = header(response.headers(), &CONTENT_RANGE).unwrap_or_default();
    let (part, size) = range.trim_start_matches("bytes ").split_once('/').unwrap_or_default();
    (
        part.split('-').next().and_then(|first| first.parse().ok()).unwrap_or(u64::MAX),
        size.parse().ok(),
    )
}

/// Drops the first `count` bytes.
fn skip(
    count: u64,
    bytes: BoxStream<'static, Result<Bytes, PeerError>>,
) -> BoxStream<'static, Result<Bytes, PeerError>> {
    let mut left = count;
    let rest = bytes.map_ok(move |mut piece| {
        let skipped = usize::try_from(left).map_or(piece.len(), |left| left.min(piece.len()));
        left -= skipped as u64;
        piece.split_off(skipped)
    });
    rest.boxed()
}
