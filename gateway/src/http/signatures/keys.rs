//! `/v2/_zot/ext/cosign` and `/v2/_zot/ext/notation`: the keys and certificates whose signatures
//! are trusted. Administrators upload them as with zot, and can also list and remove them.

use axum::{
    http::{StatusCode, header},
    response::Response,
};
use serde::Serialize;
use tokio::time::Instant;
use zot_auth::sessions::is_from_pages;
use zot_contract::{RegistryError, TrustedKey, UserName, UserRecord};
use zot_oci::{Digest, ErrorCode};
use zot_timing::now_unix_ms;
use zot_trust::{SigningTool, TrustStore, as_text, check};

use crate::{
    http::{
        context::HandlerContext,
        error::HttpRefusal,
        header::JSON,
        request::body::RequestBody,
        response::render::{empty, json},
        route::{RouteError, trusted_keys_path},
    },
    signature_verifier::ImageSignatureVerifier,
};

/// The largest body of a request, in bytes. All keys together have to fit into one record.
const BODY_BYTES_MAX: u64 = 64 << 10;

#[derive(Serialize)]
struct TrustedKeyList {
    keys: Vec<TrustedKeyEntry>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TrustedKeyEntry {
    /// The digest of the upload, by which the key is removed.
    id: String,
    /// The type of the notation trust store that a certificate belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    truststore_type: Option<String>,
    /// The key or certificate in PEM.
    content: String,
    added_unix_ms: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    added_by: String,
}

/// `GET`: the keys or certificates for a signing tool.
pub(crate) async fn list(
    call: &HandlerContext<'_>,
    tool: SigningTool,
) -> Result<Response, HttpRefusal> {
    let record =
        signatures(call)?.accounts.find_since(&UserName::of_trusted_keys(), Instant::now()).await?;
    let of_tool =
        record.iter().flat_map(|record| &record.trusted_keys).filter(|key| is_for(key, tool));
    let keys = of_tool.map(|key| TrustedKeyEntry {
        id: id(&key.content),
        truststore_type: (tool == SigningTool::Notation).then(|| key.store.clone()),
        content: as_text(&key.content),
        added_unix_ms: key.added_unix_ms,
        added_by: key.added_by.clone(),
    });
    // Texts always serialise; the fallback only keeps this free of a panic.
    Ok(json(JSON, serde_json::to_vec(&TrustedKeyList { keys: keys.collect() }).unwrap_or_default()))
}

/// `POST`: adds the key or certificate in the body.
pub(crate) async fn add(
    call: &HandlerContext<'_>,
    tool: SigningTool,
    body: RequestBody,
) -> Result<Response, HttpRefusal> {
    // A browser adds its certificate, or a password that it keeps, to requests of every page. Pages
    // of other origins cannot add this header.
    if call.headers().contains_key(header::ORIGIN) && !is_from_pages(call.headers()) {
        let reason = "a web page adds keys only with the header `X-ZOT-API-CLIENT: zot-ui`";
        return Err(
            HttpRefusal::new(StatusCode::FORBIDDEN, ErrorCode::Denied).detail("reason", reason)
        );
    }
    let (signatures, store) = (signatures(call)?, store(call, tool)?);
    let content = body.collect(BODY_BYTES_MAX).await?;
    check(store, &content)
        .map_err(|reason| HttpRefusal::bad_request(ErrorCode::Unsupported, reason))?;
    let key = TrustedKey {
        store: store.name().to_owned(),
        content,
        added_unix_ms: now_unix_ms(),
        added_by: call.permit.who.user().unwrap_or_default().to_owned(),
    };
    let add = |record: &mut UserRecord| {
        let is_new = !record
            .trusted_keys
            .iter()
            .any(|known| known.store == key.store && known.content == key.content);
        is_new.then(|| record.trusted_keys.push(key.clone()))
    };
    signatures.accounts.change(&UserName::of_trusted_keys(), add).await.map_err(|error| match error {
        RegistryError::UserTooLarge { .. } => {
            let reason = "there is no room for more keys and certificates: remove some that are not used";
            HttpRefusal::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::SizeInvalid).detail("reason", reason)
        }
        error => error.into(),
    })?;
    signatures.refresh(Some(Instant::now())).await?;
    Ok(empty(StatusCode::OK))
}

/// `DELETE ?id=…`: removes a key or certificate.
pub(crate) async fn remove(
    call: &HandlerContext<'_>,
    tool: SigningTool,
) -> Result<Response, HttpRefusal> {
    let signatures = signatures(call)?;
    let query = call.query()?;
    let wanted = query.one("id")?.ok_or_else(|| {
        HttpRefusal::bad_request(ErrorCode::Unsupported, "parameter `id` is missing")
    })?;
    let remove = |record: &mut UserRecord| {
        let before = record.trusted_keys.len();
        record.trusted_keys.retain(|key| !is_for(key, tool) || id(&key.content) != wanted);
        (record.trusted_keys.len() < before).then_some(())
    };
    if signatures.accounts.change(&UserName::of_trusted_keys(), remove).await?.is_none() {
        return Err(HttpRefusal::new(StatusCode::NOT_FOUND, ErrorCode::Unsupported)
            .detail("reason", "there is no such key or certificate"));
    }
    signatures.refresh(Some(Instant::now())).await?;
    Ok(empty(StatusCode::OK))
}

fn signatures<'a>(call: &HandlerContext<'a>) -> Result<&'a ImageSignatureVerifier, HttpRefusal> {
    call.signatures.ok_or_else(|| HttpRefusal::unroutable(RouteError::Unknown, call.method()))
}

/// The collection to which an upload belongs.
fn store(call: &HandlerContext<'_>, tool: SigningTool) -> Result<TrustStore, HttpRefusal> {
    let query = call.query()?;
    let named = query.one("truststoreType")?.filter(|name| !name.is_empty());
    match (tool, named) {
        (SigningTool::Cosign, _) => Ok(TrustStore::Cosign),
        (SigningTool::Notation, None) => Ok(TrustStore::Ca),
        (SigningTool::Notation, Some(name)) => {
            TrustStore::named(name).filter(|store| *store != TrustStore::Cosign).ok_or_else(|| {
                HttpRefusal::bad_request(
                    ErrorCode::Unsupported,
                    "parameter `truststoreType` must be `ca`, `signingAuthority` or `tsa`",
                )
            })
        }
    }
}

fn is_for(key: &TrustedKey, tool: SigningTool) -> bool {
    (key.store == TrustStore::Cosign.name()) == (tool == SigningTool::Cosign)
}

/// The identifier of a key: the digest of its upload, as zot names its file.
fn id(content: &[u8]) -> String {
    Digest::sha256(content).to_string()
}

impl ImageSignatureVerifier {
    /// The endpoint's signing tool at a path, if its signatures are verified.
    pub(crate) fn at(&self, path: &str) -> Option<SigningTool> {
        let path_of_tool = path.strip_suffix('/').unwrap_or(path);
        [SigningTool::Cosign, SigningTool::Notation]
            .into_iter()
            .find(|tool| trusted_keys_path(*tool) == path_of_tool && self.trust.verifies(*tool))
    }

    /// The paths of all endpoints whose signatures are verified.
    pub(crate) fn paths(&self) -> impl Iterator<Item = &'static str> {
        [SigningTool::Notation, SigningTool::Cosign]
            .into_iter()
            .filter(|tool| self.trust.verifies(*tool))
            .map(trusted_keys_path)
    }
}
