//! Every error of the contract, and the response that the client gets for it.

use http_body_util::BodyExt as _;
use zot_contract::{RequestId, UploadId};
use zot_oci::{InvalidManifest, RepositoryName};

use super::*;

fn every_error() -> Vec<(RegistryError, u16, &'static str)> {
    let repository = || -> RepositoryName { "library/alpine".parse().unwrap() };
    let digest = Digest::sha256(b"");
    let upload = UploadId::random();
    let gone = || std::io::Error::other("secret path /var/lib");
    vec![
        (RegistryError::NameUnknown { repository: repository() }, 404, "NAME_UNKNOWN"),
        (RegistryError::BlobUnknown { repository: repository(), digest }, 404, "BLOB_UNKNOWN"),
        (
            RegistryError::BlobReferenced { repository: repository(), digest, manifest: digest },
            405,
            "DENIED",
        ),
        (
            RegistryError::ManifestReferenced { repository: repository(), digest, index: digest },
            405,
            "DENIED",
        ),
        (
            RegistryError::ManifestUnknown { repository: repository(), reference: digest.into() },
            404,
            "MANIFEST_UNKNOWN",
        ),
        (
            RegistryError::ManifestInvalid {
                reason: InvalidManifest::Ambiguous { found: "layers" },
            },
            400,
            "MANIFEST_INVALID",
        ),
        (
            RegistryError::ManifestBlobUnknown { repository: repository(), digest },
            400,
            "MANIFEST_BLOB_UNKNOWN",
        ),
        (
            RegistryError::ImageTooNew {
                repository: repository(),
                reference: digest.into(),
                until_unix_ms: Some(u64::MAX),
            },
            403,
            "DENIED",
        ),
        (
            RegistryError::DigestMismatch { expected: digest, found: Digest::sha256(b"x") },
            400,
            "DIGEST_INVALID",
        ),
        (
            RegistryError::TagExists { repository: repository(), tag: "v1".parse().unwrap() },
            403,
            "DENIED",
        ),
        (
            RegistryError::TagUnknown { repository: repository(), tag: "v1".parse().unwrap() },
            403,
            "DENIED",
        ),
        (
            RegistryError::ManifestTagged { repository: repository(), digest, tags: 2 },
            409,
            "MANIFEST_INVALID",
        ),
        (
            RegistryError::TooManyRepositories { repository: repository(), limit: 3 },
            429,
            "TOOMANYREQUESTS",
        ),
        (
            RegistryError::QuotaExceeded {
                quota: "team-a/**".to_owned(),
                limit: 10,
                used: 9,
                needed: 2,
            },
            403,
            "DENIED",
        ),
        (RegistryError::OlderMember { member: "node2".to_owned() }, 400, "UNSUPPORTED"),
        (RegistryError::UploadUnknown { upload }, 404, "BLOB_UPLOAD_UNKNOWN"),
        (RegistryError::UploadOffset { upload, expected: 5, found: 7 }, 416, "BLOB_UPLOAD_INVALID"),
        (RegistryError::UploadBusy { upload }, 409, "BLOB_UPLOAD_INVALID"),
        (RegistryError::BodyBroken("connection reset".into()), 400, "SIZE_INVALID"),
        (
            RegistryError::BodyBroken(Box::new(StalledTransfer { limit: Duration::from_secs(60) })),
            408,
            "SIZE_INVALID",
        ),
        (
            RegistryError::BodyBroken(Box::new(SlowTransfer {
                bytes: 1,
                bytes_min: 6000,
                waited: Duration::from_secs(60),
            })),
            408,
            "SIZE_INVALID",
        ),
        (
            RegistryError::Unavailable {
                what: "storage",
                retry_after: Duration::from_millis(1500),
                source: gone().into(),
            },
            503,
            "UNAVAILABLE",
        ),
        (RegistryError::Moved { view: 3 }, 503, "UNAVAILABLE"),
        (RegistryError::UserChanged { user: "alice".parse().unwrap() }, 503, "UNAVAILABLE"),
        (
            RegistryError::UserTooLarge { user: "alice".parse().unwrap(), bytes: 7 },
            413,
            "SIZE_INVALID",
        ),
        (RegistryError::internal(gone()), 500, "UNKNOWN"),
    ]
}

async fn rendered(refusal: HttpRefusal) -> (Response, serde_json::Value) {
    let (parts, body) = refusal.render(&RequestId::new("r1")).into_parts();
    let bytes = body.collect().await.unwrap().to_bytes();
    (Response::from_parts(parts, ()), serde_json::from_slice(&bytes).unwrap())
}

type Response = axum::http::Response<()>;

#[tokio::test]
async fn every_error_has_a_status_a_code_and_a_body() {
    for (error, status, code) in every_error() {
        let text = error.to_string();
        let (response, body) = rendered(error.into()).await;
        assert_eq!(response.status(), status, "{text}");
        assert_eq!(response.headers()["content-type"], "application/json");
        let entry = &body["errors"][0];
        assert_eq!(entry["code"], code, "{text}");
        assert!(entry["message"].is_string());
        assert_eq!(entry["detail"]["requestId"], "r1");
    }
}

#[tokio::test]
async fn faults_are_for_the_log_alone() {
    for (error, status, _) in every_error() {
        let refusal = HttpRefusal::from(error);
        assert_eq!(refusal.fault().is_some(), status >= 500);
        let (_, body) = rendered(refusal).await;
        assert!(!body.to_string().contains("secret"), "{body}");
    }
}

#[tokio::test]
async fn headers_say_how_to_go_on() {
    for (error, status, _) in every_error() {
        let (response, _) = rendered(error.into()).await;
        match status {
            416 => assert_eq!(response.headers()["range"], "0-4"),
            503 => {
                assert!(["1", "2"].contains(&response.headers()["retry-after"].to_str().unwrap()))
            }
            405 => assert_eq!(response.headers()["allow"], "GET, HEAD"),
            408 => assert_eq!(response.headers()["connection"], "close"),
            _ => {}
        }
    }
}

#[test]
fn an_upload_without_bytes_has_the_range_of_one() {
    assert_eq!(accepted(0), "0-0");
    assert_eq!(accepted(1), "0-0");
    assert_eq!(accepted(10), "0-9");
}
