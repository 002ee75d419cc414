//! The port [`ObjectStore`] over S3.

mod checksum;
mod failure;
mod list;
mod multipart;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};

use aws_sdk_s3::{
    Client,
    error::ProvideErrorMetadata,
    operation::{get_object::GetObjectOutput, head_bucket::HeadBucketError},
    presigning::PresigningConfig,
    primitives::ByteStream,
    types::{ObjectCannedAcl, ServerSideEncryption, StorageClass},
};
use aws_smithy_runtime_api::{
    client::{
        orchestrator::{HttpRequest, HttpResponse},
        result::SdkError,
    },
    http::HttpError,
};
use aws_smithy_types::body::SdkBody;
use zot_bucket::{
    BucketListEntry, MultipartCompletion, MultipartUpload, MultipartsPage, ObjectResponse,
    ObjectStore, RequestCounters, RequestCounts, ResendableBody,
};
use zot_http_client::SigningClock;
use zot_macros::boxed;
use zot_oci::ByteRange;
use zot_ports::{Error, Result};

use crate::{
    credentials::S3CredentialsProvider,
    google::{ACCESS_ADVICE, GoogleLinks},
};
use failure::failed;

pub(crate) use checksum::ChecksumRequirement;
pub(crate) use failure::{is, passes};

/// The error code for credentials that do not allow a request.
const DENIED: &str = "AccessDenied";

/// The shortest validity with which a client can use a URL.
const LINK_VALID_MIN: Duration = Duration::from_secs(30);

/// Options with which objects are stored.
#[derive(Debug, Clone, Default)]
pub(crate) struct S3ObjectOptions {
    pub(crate) encryption: Option<ServerSideEncryption>,
    pub(crate) key_id: Option<String>,
    pub(crate) class: Option<StorageClass>,
    pub(crate) acl: Option<ObjectCannedAcl>,
}

/// A bucket. Clones share its connections.
#[derive(Debug, Clone)]
pub(crate) struct S3Bucket {
    pub(crate) client: Client,
    pub(crate) name: String,
    /// The prefix of all keys of the registry.
    pub(crate) prefix: String,
    pub(crate) storing: S3ObjectOptions,
    pub(crate) checksums: ChecksumRequirement,
    pub(crate) signer: S3CredentialsProvider,
    /// The scheme, host and port at which clients reach the bucket, if they differ from the
    /// registry's own.
    pub(crate) links: Option<String>,
    /// Signs URLs if the bucket is at Google.
    pub(crate) google: Option<GoogleLinks>,
    pub(crate) counters: Arc<RequestCounters>,
    /// The clock that signs requests and URLs.
    pub(crate) clock: SigningClock,
    /// Whether the credentials may list the prefix, but not `HEAD` the bucket.
    pub(crate) is_head_denied: Arc<AtomicBool>,
}

impl S3Bucket {
    /// Checks that the bucket exists and can be used.
    pub(crate) async fn check(
        &self,
    ) -> std::result::Result<(), SdkError<HeadBucketError, HttpResponse>> {
        match self.client.head_bucket().bucket(&self.name).send().await {
            // A policy may allow listing below a prefix only, and Google's roles for objects do not
            // include `storage.buckets.get`.
            Err(error) if is(&error, 403, DENIED) => {}
            response => return response.map(drop),
        }
        let request = self.client.list_objects_v2().bucket(&self.name).prefix(&self.prefix);
        request.max_keys(1).send().await.map_err(|error| {
            error.map_service_error(|error| HeadBucketError::generic(error.meta().clone()))
        })?;
        self.is_head_denied.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether the object that S3 denies access to is absent. If a policy allows listing
    /// below a prefix only, S3 responds with "denied" for absent objects.
    async fn is_denied_for_absence(&self, key: &str) -> Result<bool> {
        match self.objects_page(key, None, 1).await {
            Ok(first) => Ok(first.first().is_none_or(|first| first.what != key)),
            Err(Error::Remote { .. }) => Ok(false),
            Err(temporary) => Err(temporary),
        }
    }

    /// Wraps the failure of a write. The check at the start only reads, so this is where a missing
    /// permission shows.
    fn write_failed<E>(&self, act: String, error: SdkError<E, HttpResponse>) -> Error
    where
        E: ProvideErrorMetadata + std::error::Error + Send + Sync + 'static,
    {
        let is_denied = error.raw_response().is_some_and(|it| it.status().as_u16() == 403);
        if is_denied && self.google.is_some() {
            return failed(format!("{act} ({ACCESS_ADVICE})"), error);
        }
        failed(act, error)
    }

    async fn put_object(&self, key: &str, body: ResendableBody) -> Result<()> {
        let send = |md5| {
            let S3ObjectOptions { encryption, key_id, class, acl } = self.storing.clone();
            let request = self
                .client
                .put_object()
                .bucket(&self.name)
                .key(key)
                .content_length(length(body.len()))
                .set_content_md5(md5);
            let request = request
                .set_server_side_encryption(encryption)
                .set_ssekms_key_id(key_id)
                .set_storage_class(class)
                .set_acl(acl);
            // The content was hashed while it arrived. Signing the payload would hash it again.
            request
                .body(ByteStream::new(sdk_body(body.clone())))
                .customize()
                .disable_payload_signing()
                .send()
        };
        self.checksums
            .send(&body, send)
            .await
            .map(drop)
            .map_err(|error| self.write_failed(format!("put object {key}"), error))
    }

    async fn object_size(&self, key: &str) -> Result<Option<u64>> {
        match self.client.head_object().bucket(&self.name).key(key).send().await {
            Ok(head) => {
                let size = head.content_length().and_then(|length| length.try_into().ok());
                let act = || format!("head object {key}");
                size.map(Some).ok_or_else(|| Error::remote(act(), "the response has no size"))
            }
            Err(error) if is(&error, 404, "NotFound") => self.absent(key).await,
            Err(error) if is(&error, 403, DENIED) && self.is_denied_for_absence(key).await? => {
                Ok(None)
            }
            Err(error) => Err(failed(format!("head object {key}"), error)),
        }
    }

    /// Interprets a 404 to `HEAD`. It has no body, so it could also mean that the bucket is
    /// missing. That would be an error.
    async fn absent(&self, key: &str) -> Result<Option<u64>> {
        if self.is_head_denied.load(Ordering::Relaxed) {
            // The error of a `GET` says what is missing, and costs less than a listing.
            let found = self.get_object(key, ByteRange::full(1)).await?;
            return Ok(found.map(|object| object.size));
        }
        self.check()
            .await
            .map(|()| None)
            .map_err(|error| failed(format!("head object {key}"), error))
    }

    async fn get_object(
        &self,
        key: &str,
        range: Option<ByteRange>,
    ) -> Result<Option<ObjectResponse>> {
        let asked = range.map(|range| format!("bytes={}-{}", range.first(), range.last()));
        match self.client.get_object().bucket(&self.name).key(key).set_range(asked).send().await {
            Ok(response) => found(key, &response, range).map(|size| {
                Some(ObjectResponse { size, body: Box::pin(response.body.into_inner()) })
            }),
            Err(error) if is(&error, 404, "NoSuchKey") || is(&error, 416, "InvalidRange") => {
                Ok(None)
            }
            Err(error) if is(&error, 403, DENIED) && self.is_denied_for_absence(key).await? => {
                Ok(None)
            }
            Err(error) => Err(failed(format!("get object {key}"), error)),
        }
    }

    async fn delete_object(&self, key: &str) -> Result<()> {
        match self.client.delete_object().bucket(&self.name).key(key).send().await {
            Err(error) if !is(&error, 404, "NoSuchKey") => {
                Err(failed(format!("delete object {key}"), error))
            }
            _ => Ok(()),
        }
    }

    /// Returns a URL with which any client can read an object until `valid_for` has passed or the
    /// credentials expire. Returns `None` if the credentials are about to expire, or cannot sign one. Only for
    /// Google this may send a request.
    pub(crate) async fn presigned(&self, key: &str, valid_for: Duration) -> Result<Option<String>> {
        if let Some(google) = &self.google {
            return Ok(google.sign(key, self.clock.now(), valid_for).await);
        }
        let url = self.signed(key, valid_for).await?;
        // Looked up after signing, because signing may have renewed the credentials.
        match self
            .signer
            .expiry()
            .map(|expiry| expiry.duration_since(self.clock.now()).unwrap_or_default())
        {
            Some(left) if left < LINK_VALID_MIN => Ok(None),
            Some(left) if left < valid_for => self.signed(key, left).await.map(Some),
            _ => Ok(Some(url)),
        }
    }

    async fn signed(&self, key: &str, valid_for: Duration) -> Result<String> {
        let act = || format!("sign a URL of object {key}");
        // The SDK uses the client's clock for requests only.
        let signing =
            PresigningConfig::builder().start_time(self.clock.now()).expires_in(valid_for).build();
        let signing = signing.map_err(|error| Error::remote(act(), error))?;
        let request = self.client.get_object().bucket(&self.name).key(key);
        let signed = match self.links.clone() {
            None => request.presigned(signing).await,
            // The host is replaced before signing, because the signature covers it.
            Some(links) => {
                request
                    .customize()
                    .map_request(move |request| at(request, &links))
                    .presigned(signing)
                    .await
            }
        };
        signed.map(|request| request.uri().to_owned()).map_err(|error| failed(act(), error))
    }
}

#[boxed]
impl ObjectStore for S3Bucket {
    async fn put(&self, key: &str, body: ResendableBody) -> Result<()> {
        self.put_object(key, body).await
    }

    async fn size(&self, key: &str) -> Result<Option<u64>> {
        self.object_size(key).await
    }

    async fn get(&self, key: &str, range: Option<ByteRange>) -> Result<Option<ObjectResponse>> {
        self.get_object(key, range).await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.delete_object(key).await
    }

    async fn signed_url(&self, key: &str, valid_for: Duration) -> Result<Option<String>> {
        self.presigned(key, valid_for).await
    }

    async fn visit(
        &self,
        prefix: &str,
        visit: &mut (dyn FnMut(BucketListEntry<String>) + Send),
    ) -> Result<()> {
        self.visit_objects(prefix, visit).await
    }

    async fn page(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<BucketListEntry<String>>> {
        self.objects_page(prefix, after, limit).await
    }

    async fn create_multipart(&self, key: String) -> Result<MultipartUpload> {
        self.create_upload(key).await
    }

    async fn upload_part(
        &self,
        to: &MultipartUpload,
        index: usize,
        body: ResendableBody,
    ) -> Result<String> {
        self.send_part(to, index, body).await
    }

    async fn complete_multipart(
        &self,
        to: &MultipartUpload,
        parts: Vec<String>,
    ) -> Result<MultipartCompletion> {
        self.complete_upload(to, parts).await
    }

    async fn abort_multipart(&self, to: &MultipartUpload) -> Result<()> {
        self.abort_upload(to).await
    }

    async fn multiparts_page(
        &self,
        prefix: &str,
        after: Option<MultipartUpload>,
    ) -> Result<MultipartsPage> {
        self.uploads_page(prefix, after).await
    }

    fn now(&self) -> SystemTime {
        self.clock.now()
    }

    fn requests(&self) -> RequestCounts {
        self.counters.read()
    }
}

/// Converts a body to the SDK's type. The SDK can send it several times.
fn sdk_body(body: ResendableBody) -> SdkBody {
    SdkBody::retryable(move || SdkBody::from_body_1_x(body.frames()))
}

/// Points the request at another endpoint.
fn at(mut request: HttpRequest, endpoint: &str) -> std::result::Result<HttpRequest, HttpError> {
    request.uri_mut().set_endpoint(endpoint)?;
    Ok(request)
}

/// Returns the size of the whole object from a response.
fn found(key: &str, answer: &GetObjectOutput, range: Option<ByteRange>) -> Result<u64> {
    let size = match answer.content_range() {
        Some(range) => range.rsplit('/').next().and_then(|total| total.parse().ok()),
        // Some servers ignore the range and send the whole object. It must not be taken for a part.
        None => answer.content_length().and_then(|length| length.try_into().ok()).filter(
            |size: &u64| range.is_none_or(|range| range.first() == 0 && *size <= range.length()),
        ),
    };
    size.ok_or_else(|| {
        Error::remote(
            format!("get object {key}"),
            "the response does not say which bytes it contains",
        )
    })
}

/// Converts a length to the SDK's type.
fn length(bytes: u64) -> i64 {
    bytes.try_into().unwrap_or(i64::MAX)
}
