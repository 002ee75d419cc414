//! Uploads of blobs (end-4, end-5, end-6, end-11, end-13, end-14).
//!
//! A location is relative and names the upload in its path, so that it works behind any proxy and
//! no client can lose a part of it.

use std::time::Duration;

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use futures::stream;
use zot_contract::{RegistryError, UploadChunk, UploadId};
use zot_oci::{Digest, DigestAlgorithm, ErrorCode, RepositoryName};

use crate::http::{
    context::HandlerContext,
    error::{HttpRefusal, accepted},
    header as headers,
    header::{BLOB_UPLOAD_UUID, DOCKER_UPLOAD_UUID},
    request::{
        body::{ContinueState, RequestBody},
        content_range,
        lent_body::LentBody,
    },
    response::render::{created, empty},
    route::Route,
};

/// The wait before a client sends a whole blob again whose upload was lost.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// `POST /v2/<name>/blobs/uploads/`: opens an upload, unless `digest` says that the whole blob is
/// here, or `mount` that it is elsewhere.
pub(crate) async fn open(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let query = call.query()?;
    let mut algorithm = match (query.one("digest")?, query.one("digest-algorithm")?) {
        (Some(digest), _) => {
            let digest: Digest = digest.parse()?;
            // Ollama names the digest of a tensor layer without sending it, and expects a session.
            if body.announced() != Some(0) || digest == Digest::of(digest.algorithm(), &[]) {
                return push(call, repository, digest, body).await;
            }
            digest.algorithm()
        }
        (None, Some(name)) => name.parse()?,
        (None, None) => DigestAlgorithm::default(),
    };
    if let Some(digest) = query.one("mount")? {
        let digest: Digest = digest.parse()?;
        algorithm = digest.algorithm();
        if mount(call, repository, &digest, query.one("from")?).await? {
            return Ok(created(&blob(repository, digest), &digest));
        }
    }
    let upload = call.registry.open_upload(call.cx, repository, algorithm).await?;
    Ok(session(StatusCode::ACCEPTED, repository, upload, 0))
}

/// Mounts a blob that is in `from`, or without `from` in any repository. Returns whether it did.
///
/// The response must not reveal to a client which blobs are in repositories that it may not read.
/// So a source without read permission counts as empty, and without `from`, the client must have
/// permission to read all repositories. If it may not read the target, the blob must be in the
/// source, not only in the target already. An invalid name of a source counts as empty too.
async fn mount(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
    from: Option<&str>,
) -> Result<bool, RegistryError> {
    let Ok(from) = from.map(str::parse::<RepositoryName>).transpose() else { return Ok(false) };
    if !from
        .as_ref()
        .map_or_else(|| call.permit.may_read_everything(), |from| call.permit.may_read(from))
    {
        return Ok(false);
    }
    if let Some(from) = from.as_ref().filter(|_| !call.permit.may_read(repository)) {
        match call.registry.stat_blob(call.cx, from, digest).await {
            Err(RegistryError::BlobUnknown { .. } | RegistryError::NameUnknown { .. }) => {
                return Ok(false);
            }
            other => drop(other?),
        }
    }
    call.registry.mount_blob(call.cx, repository, digest, from.as_ref()).await
}

/// Stores a blob from one request. The client never learns the upload's ID, so the upload ends with
/// the request.
async fn push(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: Digest,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let upload = call.registry.open_upload(call.cx, repository, digest.algorithm()).await?;
    let pushed = async {
        let chunk = check_before_body(
            call,
            repository,
            upload,
            body.continued(),
            body.into_chunk(),
            Some(&digest),
        )
        .await?;
        call.registry.finish_upload(call.cx, repository, upload, chunk, &digest).await
    };
    if let Err(error) = pushed.await {
        if let Err(error) = call.registry.cancel_upload(call.cx, repository, upload).await {
            tracing::debug!(%repository, %upload, %error, "could not cancel an upload that failed, it will expire");
        }
        return Err(unnamed(error).into());
    }
    Ok(created(&blob(repository, digest), &digest))
}

/// Translates errors of an upload whose ID the client does not know. If the upload was lost, the
/// client made no mistake, and can send the same request again.
fn unnamed(error: RegistryError) -> RegistryError {
    match error {
        RegistryError::UploadUnknown { .. }
        | RegistryError::UploadBusy { .. }
        | RegistryError::UploadOffset { .. } => RegistryError::Unavailable {
            what: "the state of uploads in progress",
            retry_after: RETRY_AFTER,
            source: error.into(),
        },
        error => error,
    }
}

/// `GET /v2/<name>/blobs/uploads/<id>`: the offset of an upload.
pub(crate) async fn status(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    upload: UploadId,
) -> Result<Response, HttpRefusal> {
    let status = call.registry.upload_status(call.cx, repository, upload).await?;
    Ok(session(StatusCode::NO_CONTENT, repository, upload, status.offset))
}

/// `PATCH /v2/<name>/blobs/uploads/<id>`: a chunk, at the place in `Content-Range`, or else at the
/// end.
pub(crate) async fn append(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    upload: UploadId,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let (continued, chunk) = (body.continued(), chunk(call, body)?);
    let appended = async {
        let chunk = check_before_body(call, repository, upload, continued, chunk, None).await?;
        call.registry.append_upload(call.cx, repository, upload, chunk).await
    };
    let status = appended.await.map_err(|error| in_session(error, repository, upload))?;
    Ok(session(StatusCode::ACCEPTED, repository, upload, status.offset))
}

/// `PUT /v2/<name>/blobs/uploads/<id>?digest=`: completes an upload, with the last chunk in the
/// body if there is one.
pub(crate) async fn finish(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    upload: UploadId,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let query = call.query()?;
    let digest = query.one("digest")?;
    let digest: Digest = digest
        .ok_or_else(|| {
            HttpRefusal::bad_request(ErrorCode::DigestInvalid, "parameter `digest` is missing")
        })?
        .parse()?;
    let (continued, (lent, chunk)) = (body.continued(), LentBody::of(chunk(call, body)?));
    let finished = async {
        let chunk =
            check_before_body(call, repository, upload, continued, chunk, Some(&digest)).await?;
        call.registry.finish_upload(call.cx, repository, upload, chunk, &digest).await
    };
    match finished.await {
        // The response to the request that ended the upload was lost, and the client sends it
        // again. containerd fails if the response comes before it has sent the whole blob.
        Err(RegistryError::UploadUnknown { .. }) if is_there(call, repository, &digest).await => {
            lent.skip_rest().await?
        }
        answer => answer.map_err(|error| in_session(error, repository, upload))?,
    }
    Ok(created(&blob(repository, digest), &digest))
}

/// Whether the repository has a blob, and the client may read it.
async fn is_there(call: &HandlerContext<'_>, repository: &RepositoryName, digest: &Digest) -> bool {
    call.permit.may_read(repository)
        && call.registry.stat_blob(call.cx, repository, digest).await.is_ok()
}

/// `DELETE /v2/<name>/blobs/uploads/<id>`.
pub(crate) async fn cancel(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    upload: UploadId,
) -> Result<Response, HttpRefusal> {
    call.registry.cancel_upload(call.cx, repository, upload).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Returns the chunk once the registry accepts its announced length. A client with `Expect:
/// 100-continue` then sends nothing that would be refused: a chunk without bytes is refused for the
/// same reasons, and otherwise changes nothing. A node in another process starts to read a chunk
/// before it refuses it, so the chunk itself cannot be used to ask.
async fn check_before_body(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    upload: UploadId,
    continued: ContinueState,
    chunk: UploadChunk,
    digest: Option<&Digest>,
) -> Result<UploadChunk, RegistryError> {
    if !continued.is_awaited() || chunk.length.is_none() {
        return Ok(chunk);
    }
    // A blob that is there already needs no more room.
    if let Some(digest) = digest
        && call.registry.stat_blob(call.cx, repository, digest).await.is_ok()
    {
        return Ok(chunk);
    }
    let question =
        UploadChunk { at: chunk.at, length: chunk.length, stream: Box::pin(stream::empty()) };
    match call.registry.append_upload(call.cx, repository, upload, question).await {
        // It was accepted, and only its bytes are missing.
        Ok(_) | Err(RegistryError::BodyBroken(_)) => Ok(chunk),
        Err(error) => Err(error),
    }
}

fn chunk(call: &HandlerContext<'_>, body: RequestBody) -> Result<UploadChunk, HttpRefusal> {
    let Some(value) = call.headers().get(header::CONTENT_RANGE) else {
        return Ok(body.into_chunk());
    };
    let invalid = |reason| HttpRefusal::bad_request(ErrorCode::BlobUploadInvalid, reason);
    let text = value.to_str().map_err(|_| invalid(content_range::InvalidContentRange))?;
    let range = content_range::parse(text).map_err(invalid)?;
    match body.announced() {
        Some(announced) if announced != range.length() => Err(HttpRefusal::bad_request(
            ErrorCode::SizeInvalid,
            format!(
                "Content-Range covers {} bytes, Content-Length says {announced}",
                range.length()
            ),
        )),
        _ => Ok(body.into_chunk_of(range)),
    }
}

/// Adds the location of the upload, so that the client can ask for its offset and continue.
fn in_session(error: RegistryError, repository: &RepositoryName, upload: UploadId) -> HttpRefusal {
    let refusal = HttpRefusal::from(error);
    match refusal.status() {
        StatusCode::RANGE_NOT_SATISFIABLE | StatusCode::CONFLICT => refusal
            .header(header::LOCATION, location(repository, upload))
            .header(DOCKER_UPLOAD_UUID, headers::upload(upload)),
        _ => refusal,
    }
}

fn session(
    status: StatusCode,
    repository: &RepositoryName,
    upload: UploadId,
    offset: u64,
) -> Response {
    let mut response = empty(status);
    let headers: &mut HeaderMap = response.headers_mut();
    headers.insert(header::LOCATION, location(repository, upload));
    headers.insert(header::RANGE, accepted(offset));
    headers.insert(DOCKER_UPLOAD_UUID, headers::upload(upload));
    headers.insert(BLOB_UPLOAD_UUID, headers::upload(upload));
    response
}

fn location(repository: &RepositoryName, upload: UploadId) -> axum::http::HeaderValue {
    let repository = repository.clone();
    headers::value(Route::Upload { repository, upload }.to_string())
}

fn blob(repository: &RepositoryName, digest: Digest) -> Route {
    Route::Blob { repository: repository.clone(), digest }
}
