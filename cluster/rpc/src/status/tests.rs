//! Tests that every error survives a round trip, and that unreadable statuses become sensible
//! errors.

use std::{error::Error as StdError, mem::discriminant, time::Duration};

use prost::Message as _;
use prost_types::Any;
use tonic::{Code, Status};
use zot_cluster::UntrustedCaller;
use zot_contract::{BoxError, RegistryError, UploadId};
use zot_oci::{Digest, InvalidManifest};
use zot_proto::{convert::MalformedMessage, v1};

use super::{
    ERROR_TYPE, RETRY_AFTER, UnreachablePeer, details, error, from_details, overdue, refusal,
};

/// The status as the other end gets it: through headers.
fn sent(status: &Status) -> Status {
    let response = status.clone().into_http::<()>();
    Status::from_header_map(response.headers()).unwrap()
}

fn chain(error: &RegistryError) -> Vec<String> {
    let outermost: &(dyn StdError + 'static) = error;
    std::iter::successors(Some(outermost), |error| (**error).source())
        .map(ToString::to_string)
        .collect()
}

fn retry_after(error: &RegistryError) -> Option<Duration> {
    if let RegistryError::Unavailable { retry_after, .. } = error {
        Some(*retry_after)
    } else {
        None
    }
}

#[derive(Debug, thiserror::Error)]
#[error("write blob")]
struct WriteBlob(#[source] std::io::Error);

fn cause() -> BoxError {
    WriteBlob(std::io::Error::other("no space\r\nleft: ä")).into()
}

fn invalid_manifests() -> Vec<InvalidManifest> {
    let ambiguous =
        ["manifests", "layers", "config"].map(|found| InvalidManifest::Ambiguous { found });
    let others = [
        InvalidManifest::MediaType { media_type: "text/plain".to_owned() },
        InvalidManifest::Schema { reason: "`config` is missing".to_owned() },
        InvalidManifest::MediaTypeMismatch { inside: "a/b".to_owned(), outside: "c/d".to_owned() },
    ];
    others.into_iter().chain(ambiguous).collect()
}

/// The next variant after `error`, so that the compiler asks for a new one here.
fn after(error: &RegistryError) -> Option<RegistryError> {
    let (repository, upload) = ("a/b".parse().unwrap(), UploadId::random());
    let (digest, other) =
        (Digest::sha256(b"one"), Digest::of(zot_oci::DigestAlgorithm::Sha512, b"two"));
    Some(match error {
        RegistryError::NameUnknown { .. } => RegistryError::BlobUnknown { repository, digest },
        RegistryError::BlobUnknown { .. } => {
            RegistryError::BlobReferenced { repository, digest, manifest: other }
        }
        RegistryError::BlobReferenced { .. } => {
            RegistryError::ManifestUnknown { repository, reference: digest.into() }
        }
        RegistryError::ManifestUnknown { .. } => RegistryError::ImageTooNew {
            repository,
            reference: digest.into(),
            until_unix_ms: Some(7),
        },
        RegistryError::ImageTooNew { .. } => RegistryError::ManifestInvalid {
            reason: InvalidManifest::Schema { reason: "it is empty".to_owned() },
        },
        RegistryError::ManifestInvalid { .. } => {
            RegistryError::ManifestBlobUnknown { repository, digest }
        }
        RegistryError::ManifestBlobUnknown { .. } => RegistryError::AnnotationsMissing {
            manifest: digest,
            config: other,
            annotations: ["a".to_owned(), "b".to_owned()].into(),
        },
        RegistryError::AnnotationsMissing { .. } => {
            RegistryError::ManifestReferenced { repository, digest, index: other }
        }
        RegistryError::ManifestReferenced { .. } => {
            RegistryError::TagExists { repository, tag: "v1".parse().unwrap() }
        }
        RegistryError::TagExists { .. } => {
            RegistryError::TagUnknown { repository, tag: "v1".parse().unwrap() }
        }
        RegistryError::TagUnknown { tag, .. } => {
            RegistryError::TagImmutable { repository, tag: tag.clone(), digest, is_deletion: true }
        }
        RegistryError::TagImmutable { .. } => {
            RegistryError::ImageInUse { repository, reference: digest.into(), workloads: 2 }
        }
        RegistryError::ImageInUse { .. } => RegistryError::ReportRefused { reason: "late".into() },
        RegistryError::ReportRefused { .. } => {
            RegistryError::ManifestTagged { repository, digest, tags: 2 }
        }
        RegistryError::ManifestTagged { .. } => {
            RegistryError::TooManyRepositories { repository, limit: 3 }
        }
        RegistryError::TooManyRepositories { .. } => RegistryError::QuotaExceeded {
            quota: "team-a/**".to_owned(),
            limit: u64::MAX,
            used: 7,
            needed: 8,
        },
        RegistryError::QuotaExceeded { .. } => {
            RegistryError::OlderMember { member: "node2".to_owned() }
        }
        RegistryError::OlderMember { .. } => {
            RegistryError::DigestMismatch { expected: digest, found: other }
        }
        RegistryError::DigestMismatch { .. } => RegistryError::UploadUnknown { upload },
        RegistryError::UploadUnknown { .. } => {
            RegistryError::UploadOffset { upload, expected: 3, found: u64::MAX }
        }
        RegistryError::UploadOffset { .. } => RegistryError::UploadBusy { upload },
        RegistryError::UploadBusy { .. } => {
            RegistryError::UserChanged { user: "alice".parse().unwrap() }
        }
        RegistryError::UserChanged { user } => {
            RegistryError::UserTooLarge { user: user.clone(), bytes: u64::MAX }
        }
        RegistryError::UserTooLarge { .. } => RegistryError::BodyBroken(cause()),
        RegistryError::BodyBroken(_) => RegistryError::Moved { view: u64::MAX },
        RegistryError::Moved { .. } => RegistryError::Unavailable {
            what: "room for it",
            retry_after: Duration::from_millis(1500),
            source: cause(),
        },
        RegistryError::Unavailable { .. } => RegistryError::Internal(cause()),
        RegistryError::Internal(_) => return None,
    })
}

fn assert_survives(given: &RegistryError) {
    let back = error(&sent(&refusal(given)));
    assert_eq!(discriminant(&back), discriminant(given), "{given:?} came back as {back:?}");
    assert_eq!((chain(&back), retry_after(&back)), (chain(given), retry_after(given)));
}

#[test]
fn every_error_comes_back_as_it_went_in() {
    let first = RegistryError::NameUnknown { repository: "a/b".parse().unwrap() };
    let all: Vec<RegistryError> = std::iter::successors(Some(first), after).collect();
    assert_eq!(all.len(), 28);
    all.iter().for_each(assert_survives);
    invalid_manifests()
        .into_iter()
        .for_each(|reason| assert_survives(&RegistryError::ManifestInvalid { reason }));
    assert_survives(&RegistryError::ManifestUnknown {
        repository: "a".parse().unwrap(),
        reference: "latest".parse().unwrap(),
    });
}

#[test]
fn an_error_that_quotes_a_client_fits_into_headers() {
    let text = "ä\r\n".repeat(1_000_000);
    let reason = InvalidManifest::MediaTypeMismatch { inside: text.clone(), outside: text.clone() };
    let errors = [
        RegistryError::ManifestInvalid { reason },
        RegistryError::internal(text.clone()),
        RegistryError::BodyBroken(text.into()),
    ];
    for given in errors {
        let response = refusal(&given).into_http::<()>();
        let header_bytes: usize =
            response.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        assert!(header_bytes < 32 * 1024, "{header_bytes} bytes");
        assert_eq!(discriminant(&error(&sent(&refusal(&given)))), discriminant(&given));
    }
}

#[test]
fn it_is_not_tried_again_sooner_than_was_said() {
    let given = RegistryError::Unavailable {
        what: "storage",
        retry_after: Duration::from_micros(1),
        source: cause(),
    };
    assert_eq!(retry_after(&error(&sent(&refusal(&given)))), Some(Duration::from_millis(1)));
    let given =
        RegistryError::Unavailable { what: "storage", retry_after: Duration::MAX, source: cause() };
    assert!(retry_after(&error(&sent(&refusal(&given)))) > Some(Duration::from_secs(1_000_000)));
}

/// A status whose details hold `value` as the typed error.
fn with_error(code: Code, value: Vec<u8>) -> Status {
    let any = Any { type_url: ERROR_TYPE.to_owned(), value };
    let details = v1::Details { code: code.into(), message: String::new(), details: vec![any] };
    Status::with_details(code, "of a later release", details.encode_to_vec().into())
}

#[test]
fn an_unknown_error_from_a_newer_release_keeps_its_retry_hint() {
    let marked = v1::Error { kind: None, retry_after_milliseconds: Some(2000) }.encode_to_vec();
    assert_eq!(
        retry_after(&error(&with_error(Code::Internal, marked))),
        Some(Duration::from_secs(2))
    );
    // A field that this release does not have, as a later one would send it.
    let unknown = vec![0xfa, 0x7f, 0x00];
    assert_eq!(
        retry_after(&error(&with_error(Code::Unavailable, unknown.clone()))),
        Some(RETRY_AFTER)
    );
    assert!(matches!(error(&with_error(Code::NotFound, unknown)), RegistryError::Internal(_)));
}

#[test]
fn details_that_say_nothing_true_are_internal_errors() {
    let nonsense = v1::NameUnknown { repository: "../..".to_owned() };
    let invalid = v1::Error {
        kind: Some(v1::error::Kind::NameUnknown(nonsense)),
        retry_after_milliseconds: None,
    };
    for value in [invalid.encode_to_vec(), vec![0xff; 10]] {
        assert!(matches!(error(&with_error(Code::NotFound, value)), RegistryError::Internal(_)));
    }
    let garbage = Status::with_details(Code::NotFound, "", vec![0xff; 10].into());
    assert!(matches!(error(&garbage), RegistryError::Internal(_)));
}

#[test]
fn a_status_without_details_never_maps_to_not_found() {
    for code in (0..=16).map(Code::from_i32) {
        let told = error(&Status::new(code, "from elsewhere"));
        assert!(
            matches!(told, RegistryError::Unavailable { .. } | RegistryError::Internal(_)),
            "{code:?} is told as {told:?}"
        );
        assert!(chain(&told).contains(&"from elsewhere".to_owned()));
    }
}

#[test]
fn a_node_that_does_not_recognise_this_process_counts_as_one_that_does_not_answer() {
    for why in [UntrustedCaller::Seal, UntrustedCaller::Time, UntrustedCaller::Unreadable] {
        let told = error(&sent(&refusal(&RegistryError::internal(why))));
        assert_eq!(UnreachablePeer::disbelief(&told), Some(why));
        assert!(UnreachablePeer::caused(&told));
        assert_eq!(reason_over_lane(why), Some(why));
    }
    assert_eq!(UnreachablePeer::disbelief(&overdue(RETRY_AFTER)), None);
}

/// Why a refusal came, after it went over a lane.
fn reason_over_lane(why: UntrustedCaller) -> Option<UntrustedCaller> {
    UnreachablePeer::disbelief(&error(&from_details(details(&refusal(&RegistryError::internal(
        why,
    ))))))
}

#[test]
fn what_the_connection_did_wrong_may_be_tried_again() {
    for code in [Code::Unknown, Code::Internal] {
        let mut status = Status::new(code, "transport error");
        status.set_source(std::sync::Arc::new(std::io::Error::other("connection reset")));
        let told = error(&status);
        assert_eq!(retry_after(&told), Some(RETRY_AFTER));
        assert_eq!(
            chain(&told),
            ["storage node is not available", "transport error", "connection reset"]
        );
    }
}

#[test]
fn a_request_that_makes_no_sense_is_an_internal_error() {
    let told = error(&sent(&MalformedMessage::Missing { field: "context" }.into()));
    assert_eq!(chain(&told), ["internal error", "message has no context"]);
}

#[test]
fn a_node_of_an_older_release_is_named_as_the_one_to_upgrade() {
    // As commit 88302612 responds.
    let refused = Status::invalid_argument(
        "message has an invalid algorithm: unsupported digest algorithm `blake3`: expected sha256, sha384 or sha512",
    );
    assert!(matches!(error(&sent(&refused)), RegistryError::OlderMember { .. }));
}

#[test]
fn a_node_that_says_why_did_answer() {
    let gone =
        RegistryError::Unavailable { what: "storage", retry_after: RETRY_AFTER, source: cause() };
    let later = v1::Error { kind: None, retry_after_milliseconds: Some(1) }.encode_to_vec();
    let others = [
        gone,
        RegistryError::Moved { view: 1 },
        error(&with_error(Code::Unavailable, later)),
        error(&Status::new(Code::Unknown, "?")),
    ];
    for told in others.iter().map(|given| error(&sent(&refusal(given)))) {
        assert!(!UnreachablePeer::caused(&told), "{told:?}");
    }
    for code in [Code::Unavailable, Code::Cancelled, Code::DeadlineExceeded] {
        assert!(UnreachablePeer::caused(&error(&Status::new(code, "the server stops"))));
    }
    assert!(UnreachablePeer::caused(&overdue(Duration::from_secs(1))));
}
