//! Manifests and the tags that point to them (end-3, end-7, end-9).

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use bytes::Bytes;
use zot_contract::{
    CallContext, ManifestInfo, ManifestOrigin, ManifestPush, PushedManifest, RegistryError, TagRule,
};
use zot_oci::{Digest, ErrorCode, ManifestReference, MediaType, RepositoryName, Tag, media_types};
use zot_runtime::tasks::spawn_blocking;

use super::{last_modified, layer_urls, pulls, runtimes};
use crate::http::{
    context::HandlerContext,
    error::HttpRefusal,
    header as headers,
    header::{OCI_SUBJECT, OCI_TAG, PUSHED},
    request::{body::RequestBody, condition},
    response::render::{created, empty, identify, json, not_modified},
    route::Route,
};

/// The most `tag` parameters of one request, counting repetitions; zot's limit.
const TAGS_MAX: usize = 46;
/// Larger manifests are hashed on a blocking thread, because that takes more than half a
/// millisecond.
const HASHED_INLINE_BYTES_MAX: usize = 512 * 1024;

/// `GET /v2/<name>/manifests/<reference>`. `Accept` is ignored: there is one representation, and
/// clients see its type in the response.
pub(crate) async fn get(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> Result<Response, HttpRefusal> {
    if call.headers().contains_key(header::IF_NONE_MATCH) {
        let info = stat(call, repository, reference).await?;
        if condition::is_known(call.headers(), &info.digest) {
            return Ok(not_modified(&info.digest));
        }
    }
    let manifest = pulls::get_manifest(call, repository, reference).await?;
    Ok(described(&manifest.info, manifest.bytes))
}

/// `HEAD /v2/<name>/manifests/<reference>`.
pub(crate) async fn head(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> Result<Response, HttpRefusal> {
    let info = stat(call, repository, reference).await?;
    if condition::is_known(call.headers(), &info.digest) {
        return Ok(not_modified(&info.digest));
    }
    let mut response = described(&info, Bytes::new());
    response.headers_mut().insert(header::CONTENT_LENGTH, info.size.into());
    Ok(response)
}

/// Returns the properties of a manifest, and marks it as used if a container runtime asks.
async fn stat(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> Result<ManifestInfo, RegistryError> {
    let cx = CallContext { is_use: runtimes::is_use(call.headers()), ..call.cx.clone() };
    call.registry.stat_manifest(&cx, repository, reference).await
}

fn described(info: &ManifestInfo, bytes: Bytes) -> Response {
    let mut response = json(headers::media_type(&info.media_type), bytes);
    identify(response.headers_mut(), &info.digest);
    last_modified::describe(response.headers_mut(), info);
    let is_pushed = if info.is_pushed { "true" } else { "false" };
    response.headers_mut().insert(PUSHED, HeaderValue::from_static(is_pushed));
    if let Some(text) = &info.warning {
        response.headers_mut().insert(header::WARNING, warning(text));
    }
    response
}

/// A remark for the client, in the form of the distribution specification, "Warnings".
fn warning(text: &str) -> HeaderValue {
    headers::value(format!("299 - \"{}\"", text.replace(['"', '\\'], "'")))
}

/// `PUT /v2/<name>/manifests/<reference>`, by digest with any number of `?tag=`.
pub(crate) async fn put(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    let media_type = media_type(call)?;
    let extra_tags = extra_tags(call, reference)?;
    let tags = match reference {
        ManifestReference::Tag(tag) => vec![tag.clone()],
        ManifestReference::Digest(_) => extra_tags.clone(),
    };
    let tags = call.permit.pushes(repository, reference, tags)?;
    let bytes_max = call.options.manifest_bytes_max;
    let bytes = body.collect(bytes_max).await.map_err(|refusal| match refusal.status() {
        StatusCode::PAYLOAD_TOO_LARGE => HttpRefusal::manifest_too_large(bytes_max),
        _ => refusal,
    })?;
    layer_urls::check(call, &bytes).await?;
    let digest = match reference {
        ManifestReference::Tag(_) => digest_of(bytes.clone()).await?,
        ManifestReference::Digest(digest) => *digest,
    };
    let push = ManifestPush {
        digest,
        tags,
        media_type,
        bytes,
        origin: ManifestOrigin::Client,
        original: None,
    };
    let pushed =
        call.registry.put_manifest(call.cx, repository, push).await.map_err(
            |error| match error {
                RegistryError::AnnotationsMissing { .. } => {
                    HttpRefusal::from(error).detail("reference", reference)
                }
                // No login helps.
                RegistryError::TagImmutable { .. } => HttpRefusal::from(error),
                error => call.permit.challenge_if_login_helps(error.into()),
            },
        )?;
    Ok(accepted(repository, digest, pushed, &extra_tags))
}

fn accepted(
    repository: &RepositoryName,
    digest: Digest,
    pushed: PushedManifest,
    tags: &[Tag],
) -> Response {
    let place = Route::Manifest { repository: repository.clone(), reference: digest.into() };
    let mut response = created(&place, &digest);
    if let Some(subject) = pushed.subject {
        response.headers_mut().insert(OCI_SUBJECT, headers::digest(&subject));
    }
    for tag in tags {
        response.headers_mut().append(OCI_TAG, headers::value(tag.to_string()));
    }
    if let Some(text) = &pushed.warning {
        response.headers_mut().insert(header::WARNING, warning(text));
    }
    response
}

/// `DELETE /v2/<name>/manifests/<reference>`: a tag deletes the tag only, a digest the manifest
/// with all its tags.
pub(crate) async fn delete(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> Result<Response, HttpRefusal> {
    let collisions = call.permit.collisions(repository);
    call.registry.delete_manifest(call.cx, repository, reference, collisions).await?;
    Ok(empty(StatusCode::ACCEPTED))
}

/// `PUT /v2/<name>/_zot/restored/<tag>?digest=`: points a tag to an image in its history again.
/// With `If-None-Match: *`, only if the tag does not exist.
pub(crate) async fn restore(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    reference: &ManifestReference,
) -> Result<Response, HttpRefusal> {
    let invalid = |reason: &str| HttpRefusal::bad_request(ErrorCode::DigestInvalid, reason);
    let query = call.query()?;
    let digest = query.one("digest")?.and_then(|digest| digest.parse::<Digest>().ok());
    let digest = digest
        .ok_or_else(|| invalid("parameter `digest` must be a digest in the tag's history"))?;
    let ManifestReference::Tag(tag) = reference else { return Err(invalid("expected a tag")) };
    let is_new = call.headers().get(header::IF_NONE_MATCH).is_some_and(|value| value == "*");
    for mut tag in call.permit.pushes(repository, reference, vec![tag.clone()])? {
        if is_new && tag.rule == TagRule::Any {
            tag.rule = TagRule::New;
        }
        let restored = call.registry.restore_past_tag(call.cx, repository, &tag, &digest).await;
        restored.map_err(|error| match error {
            RegistryError::TagExists { .. } if is_new => {
                HttpRefusal::new(StatusCode::PRECONDITION_FAILED, ErrorCode::Denied)
                    .detail("reason", "the tag was pushed again after its deletion")
            }
            RegistryError::ManifestUnknown { .. } | RegistryError::ManifestBlobUnknown { .. } => {
                HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::ManifestUnknown).detail(
                    "reason",
                    "the image is not in the tag's history, or garbage collection has removed it",
                )
            }
            error => call.permit.challenge_if_login_helps(error.into()),
        })?;
    }
    Ok(empty(StatusCode::NO_CONTENT))
}

/// `PUT /v2/<name>/_zot/accepted/<digest>`: accepts an upstream image that is in cooldown.
pub(crate) async fn accept(
    call: &HandlerContext<'_>,
    repository: &RepositoryName,
    digest: &Digest,
) -> Result<Response, HttpRefusal> {
    call.registry.accept_image(call.cx, repository, digest).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// The media type of a pushed manifest. Docker's types need `http.compat`.
fn media_type(call: &HandlerContext<'_>) -> Result<MediaType, HttpRefusal> {
    let text = call.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let text = text.unwrap_or_default();
    let media_type: MediaType = text.parse().map_err(|_| HttpRefusal::manifest_type(text))?;
    let oci = [media_types::OCI_MANIFEST, media_types::OCI_INDEX];
    let docker = [media_types::DOCKER_MANIFEST, media_types::DOCKER_MANIFEST_LIST];
    if oci.contains(&media_type) || (call.options.docker_schema_2 && docker.contains(&media_type)) {
        Ok(media_type)
    } else {
        Err(HttpRefusal::manifest_type(text))
    }
}

/// The tags in the query, each once, in order.
fn extra_tags(
    call: &HandlerContext<'_>,
    reference: &ManifestReference,
) -> Result<Vec<Tag>, HttpRefusal> {
    let query = call.query()?;
    let invalid = |reason: &dyn ToString| {
        HttpRefusal::bad_request(ErrorCode::ManifestInvalid, reason.to_string())
    };
    if query.all("tag").count() > TAGS_MAX {
        return Err(HttpRefusal::too_many_tags(TAGS_MAX));
    }
    let mut tags: Vec<Tag> = Vec::new();
    for tag in query.all("tag") {
        let tag = tag.parse().map_err(|reason| invalid(&reason))?;
        if !tags.contains(&tag) {
            tags.push(tag);
        }
    }
    if !tags.is_empty() && matches!(reference, ManifestReference::Tag(_)) {
        return Err(invalid(&"parameter `tag` requires a digest in the path, not a tag"));
    }
    Ok(tags)
}

async fn digest_of(bytes: Bytes) -> Result<Digest, RegistryError> {
    if bytes.len() <= HASHED_INLINE_BYTES_MAX {
        return Ok(Digest::sha256(&bytes));
    }
    let hashed = spawn_blocking(move || Digest::sha256(&bytes));
    hashed.await.map_err(RegistryError::internal)
}
