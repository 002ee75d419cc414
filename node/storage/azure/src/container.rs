//! The port [`ObjectStore`] over a container. Parts are blocks, and a completed upload is a list of
//! blocks.
//!
//! Each block has a random identifier, so no process can replace a block of another one. Azure lets
//! a second list of blocks replace the first one; the condition `If-None-Match` prevents that.

use std::{
    ops::ControlFlow,
    time::{Duration, SystemTime},
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::{
    HeaderMap, Method,
    header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG},
};
use percent_encoding::utf8_percent_encode;
use uuid::Uuid;
use zot_bucket::{
    BucketListEntry, ListingProgress, MultipartCompletion, MultipartUpload, MultipartsPage,
    ObjectResponse, ObjectStore, RequestCounts, RequestKind, ResendableBody,
};
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::{Error, Result};

use crate::{
    client::{AzureClient, AzureFailure, AzureRequest, AzureResult},
    escaping::ESCAPED_IN_PATHS,
    link::{self, LENT_FOR, LentKey},
    login::AzureLogin,
    responses::{BlobsPage, DelegationKey, blobs_page, delegation_key, iso},
    signature::AccountKey,
};

/// The most blobs that Azure lists at a time.
const PAGE_BLOBS_MAX: usize = 5000;

/// The version of the service that can begin a list at a name.
const LIST_VERSION: &str = "2026-02-06";

/// The condition that a blob does not exist yet. Blocks alone are no blob.
const IF_NONE_MATCH: &str = "if-none-match";

/// How long before its request a delegation key becomes valid: the clocks of Azure's servers differ.
const CLOCK_SKEW: Duration = Duration::from_secs(15 * 60);

/// The error text for an account that has a hierarchical namespace.
pub(crate) const HIERARCHICAL: &str = "has a hierarchical namespace (Data Lake Storage), which lists blobs in another order: use an account without one";

/// A container.
#[derive(Debug)]
pub(crate) struct AzureContainer {
    pub(crate) client: AzureClient,
    pub(crate) name: String,
    pub(crate) lent_key: LentKey,
}

impl AzureContainer {
    fn request(&self, kind: RequestKind, method: Method, key: &str) -> AzureRequest {
        AzureRequest::new(kind, method, format!("/{}/{key}", self.name))
    }

    async fn put_blob(&self, key: &str, body: ResendableBody) -> AzureResult<()> {
        let request = self.request(RequestKind::Put, Method::PUT, key);
        let request = request.header("x-ms-blob-type", "BlockBlob").body(body);
        self.client.send(&request).await.map(drop)
    }

    async fn delete_blob(&self, key: &str) -> AzureResult<()> {
        let request = self.request(RequestKind::Delete, Method::DELETE, key);
        match self.client.send(&request).await {
            Err(failure) if !failure.is("BlobNotFound") => Err(failure),
            _ => Ok(()),
        }
    }

    /// Lists blobs, from a name or from where another page ended.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        from: Option<&str>,
        marker: Option<&str>,
        limit: usize,
    ) -> AzureResult<BlobsPage> {
        let request = AzureRequest::new(RequestKind::List, Method::GET, format!("/{}", self.name));
        let mut request = request
            .query("restype", "container")
            .query("comp", "list")
            .query("prefix", prefix)
            .query("maxresults", limit.clamp(1, PAGE_BLOBS_MAX).to_string());
        if let Some(from) = from {
            request = request.query("startFrom", from).header("x-ms-version", LIST_VERSION);
        }
        if let Some(marker) = marker {
            request = request.query("marker", marker);
        }
        let response = self.client.read(&request).await?;
        blobs_page(&response)
            .map_err(|source| AzureFailure::Unanswered { source, is_temporary: false })
    }

    /// Passes the blobs to `take`, page by page, until that breaks or the listing ends. Callers
    /// continue after a name, so a listing in another order than that of bytes fails.
    async fn list_all(
        &self,
        prefix: &str,
        from: Option<&str>,
        page_blobs: usize,
        mut take: impl FnMut(Vec<BucketListEntry<String>>) -> ControlFlow<()> + Send,
    ) -> Result<()> {
        let act = || format!("list blobs {prefix}");
        let (mut marker, mut last) = (None, String::new());
        let mut progress = ListingProgress::default();
        loop {
            let page = self.list(prefix, from, marker.as_deref(), page_blobs).await;
            let page = page.map_err(failed("list blobs", prefix))?;
            // The registry's own names are ASCII.
            let names = page.blobs.iter().map(|blob| blob.what.as_str()).filter(|it| it.is_ascii());
            if page.has_directories || !std::iter::once(&*last).chain(names.clone()).is_sorted() {
                let account = &self.client.account;
                return Err(Error::remote(act(), format!("account `{account}` {HIERARCHICAL}")));
            }
            if let Some(name) = names.max() {
                last = name.to_owned();
            }
            let entries = page.blobs.len();
            let is_enough = take(page.blobs).is_break();
            let Some(next) = page.marker.filter(|_| !is_enough) else { return Ok(()) };
            progress.advance(entries, &next).map_err(|error| Error::remote(act(), error))?;
            marker = Some(next);
        }
    }

    /// Returns whether the account has a hierarchical namespace, or `None` if the login may not know
    /// that.
    pub(crate) async fn is_hierarchical(&self) -> AzureResult<Option<bool>> {
        let request = AzureRequest::new(RequestKind::Other, Method::GET, format!("/{}", self.name));
        let request = request.query("restype", "account").query("comp", "properties");
        match self.client.send(&request).await {
            Ok(response) => {
                let reported = response.headers().get("x-ms-is-hns-enabled");
                Ok(reported.map(|value| value.as_bytes().eq_ignore_ascii_case(b"true")))
            }
            Err(AzureFailure::Refused { status, .. }) if status.is_client_error() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Asks for a key that signs presigned URLs, for a login without one.
    async fn lend_key(&self, now: SystemTime) -> AzureResult<DelegationKey> {
        let times = format!(
            "<KeyInfo><Start>{}</Start><Expiry>{}</Expiry></KeyInfo>",
            iso(now - CLOCK_SKEW),
            iso(now + LENT_FOR)
        );
        let request = AzureRequest::new(RequestKind::Other, Method::POST, "/".to_owned());
        let request = request
            .query("restype", "service")
            .query("comp", "userdelegationkey")
            .body(bytes::Bytes::from(times));
        let response = self.client.read(&request).await?;
        delegation_key(&response)
            .map_err(|source| AzureFailure::Unanswered { source, is_temporary: false })
    }
}

fn number(headers: &HeaderMap, name: http::HeaderName) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.rsplit('/').next()?.parse().ok()
}

/// Wraps the failure of an action on a blob; for `map_err`.
fn failed(act: &str, key: &str) -> impl FnOnce(AzureFailure) -> Error {
    let act = format!("{act} {key}");
    move |failure| failure.into_error(act)
}

#[boxed]
impl ObjectStore for AzureContainer {
    async fn put(&self, key: &str, body: ResendableBody) -> Result<()> {
        match self.put_blob(key, body.clone()).await {
            // zot writes some files as append blobs, which cannot be replaced.
            Err(failure) if failure.is("InvalidBlobType") => {
                self.delete_blob(key).await.map_err(failed("replace blob", key))?;
                self.put_blob(key, body).await
            }
            put => put,
        }
        .map_err(failed("put blob", key))
    }

    async fn size(&self, key: &str) -> Result<Option<u64>> {
        let request = self.request(RequestKind::Head, Method::HEAD, key);
        match self.client.send(&request).await {
            Ok(response) => number(response.headers(), CONTENT_LENGTH).map(Some).ok_or_else(|| {
                Error::remote(format!("head blob {key}"), "the response has no size")
            }),
            Err(failure) if failure.is("BlobNotFound") => Ok(None),
            Err(failure) => Err(failed("head blob", key)(failure)),
        }
    }

    async fn get(&self, key: &str, range: Option<ByteRange>) -> Result<Option<ObjectResponse>> {
        let mut request = self.request(RequestKind::Get, Method::GET, key);
        if let Some(range) = range {
            request = request.header("range", &format!("bytes={}-{}", range.first(), range.last()));
        }
        let response = match self.client.send(&request).await {
            Ok(response) => response,
            Err(failure) if failure.is("BlobNotFound") || failure.is("InvalidRange") => {
                return Ok(None);
            }
            Err(failure) => return Err(failed("get blob", key)(failure)),
        };
        // A response without a range has the whole blob.
        let size = number(response.headers(), CONTENT_RANGE).or_else(|| {
            number(response.headers(), CONTENT_LENGTH)
                .filter(|_| range.is_none_or(|range| range.first() == 0))
        });
        let size = size.ok_or_else(|| {
            Error::remote(format!("get blob {key}"), "the response has no valid Content-Range")
        })?;
        Ok(Some(ObjectResponse { size, body: Box::pin(response.into_body()) }))
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.delete_blob(key).await.map_err(failed("delete blob", key))
    }

    async fn signed_url(&self, key: &str, valid_for: Duration) -> Result<Option<String>> {
        let (account, now) = (&self.client.account, self.client.now());
        let blob = format!("{account}/{}/{key}", self.name);
        let query = match &self.client.login {
            AzureLogin::Key(own) => link::query(&blob, own, None, now, valid_for),
            AzureLogin::Signature(_) => return Ok(None),
            AzureLogin::Token(..) => {
                let fetch = async {
                    self.lend_key(now).await.map_err(failed("get a delegation key of", account))
                };
                let Some(lent) = self.lent_key.current(now, valid_for, fetch).await else {
                    return Ok(None);
                };
                let Some(signing) = AccountKey::read(&lent.key) else { return Ok(None) };
                link::query(&blob, &signing, Some(&lent), now, valid_for)
            }
        };
        let path = format!("/{}/{key}", self.name);
        let path = utf8_percent_encode(&path, ESCAPED_IN_PATHS);
        Ok(Some(format!("{}{path}?{query}", self.client.endpoint)))
    }

    async fn visit(
        &self,
        prefix: &str,
        visit: &mut (dyn FnMut(BucketListEntry<String>) + Send),
    ) -> Result<()> {
        let take = |page: Vec<_>| {
            page.into_iter().for_each(&mut *visit);
            ControlFlow::Continue(())
        };
        self.list_all(prefix, None, PAGE_BLOBS_MAX, take).await
    }

    async fn page(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<BucketListEntry<String>>> {
        let mut found = Vec::new();
        // The list begins with the blob `after` itself. A server that does not know this parameter
        // begins with the first blob.
        let is_next =
            |blob: &BucketListEntry<String>| after.is_none_or(|after| *blob.what > *after);
        let take = |page: Vec<_>| {
            found.extend(page.into_iter().filter(is_next));
            if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        self.list_all(prefix, after, limit.saturating_add(1), take).await?;
        found.truncate(limit);
        Ok(found)
    }

    /// Sends nothing: the first block begins the upload.
    async fn create_multipart(&self, key: String) -> Result<MultipartUpload> {
        Ok(MultipartUpload { key, id: "blocks".to_owned() })
    }

    async fn upload_part(
        &self,
        to: &MultipartUpload,
        index: usize,
        body: ResendableBody,
    ) -> Result<String> {
        let block = BASE64_STANDARD.encode(Uuid::new_v4().as_bytes());
        let request = self.request(RequestKind::UploadPart, Method::PUT, &to.key);
        let request = request.query("comp", "block").query("blockid", &*block).body(body);
        let sent = self.client.send(&request).await;
        sent.map_err(failed(&format!("upload block {} of", index + 1), &to.key))?;
        Ok(block)
    }

    async fn complete_multipart(
        &self,
        to: &MultipartUpload,
        parts: Vec<String>,
    ) -> Result<MultipartCompletion> {
        let blocks: String =
            parts.iter().map(|block| format!("<Uncommitted>{block}</Uncommitted>")).collect();
        let list =
            format!("<?xml version=\"1.0\" encoding=\"utf-8\"?><BlockList>{blocks}</BlockList>");
        let request = self.request(RequestKind::CompleteMultipart, Method::PUT, &to.key);
        let request = request
            .query("comp", "blocklist")
            .header(IF_NONE_MATCH, "*")
            .body(bytes::Bytes::from(list));
        match self.client.send(&request).await {
            Ok(_) => Ok(MultipartCompletion::Done),
            // The blob exists, or its blocks are gone.
            Err(failure)
                if ["BlobAlreadyExists", "ConditionNotMet", "InvalidBlockList"]
                    .iter()
                    .any(|code| failure.is(code)) =>
            {
                Ok(MultipartCompletion::Unsure)
            }
            Err(failure) => Err(failed("complete blob", &to.key)(failure)),
        }
    }

    /// An empty blob replaces the blocks, and is then removed. If the upload was completed, the
    /// condition keeps the blob.
    async fn abort_multipart(&self, to: &MultipartUpload) -> Result<()> {
        let request = |method| self.request(RequestKind::AbortMultipart, method, &to.key);
        let empty =
            request(Method::PUT).header("x-ms-blob-type", "BlockBlob").header(IF_NONE_MATCH, "*");
        let response = match self.client.send(&empty).await {
            Err(failure) if failure.is("BlobAlreadyExists") || failure.is("ConditionNotMet") => {
                return Ok(());
            }
            response => response.map_err(failed("remove the blocks of", &to.key))?,
        };
        let tag =
            response.headers().get(ETAG).and_then(|tag| tag.to_str().ok()).unwrap_or_default();
        match self.client.send(&request(Method::DELETE).header("if-match", tag)).await {
            Err(failure) if !failure.is("BlobNotFound") && !failure.is("ConditionNotMet") => {
                Err(failed("remove the blocks of", &to.key)(failure))
            }
            _ => Ok(()),
        }
    }

    /// Azure removes abandoned blocks after a week.
    async fn multiparts_page(&self, _: &str, _: Option<MultipartUpload>) -> Result<MultipartsPage> {
        Ok(MultipartsPage::default())
    }

    fn now(&self) -> SystemTime {
        self.client.now()
    }

    fn requests(&self) -> RequestCounts {
        self.client.counters.read()
    }
}
