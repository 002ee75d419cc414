//! The contract's errors, on the wire.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use zot_contract::{OutOfReach, RegistryError};

use super::{
    MalformedMessage,
    cause::{TEXT_BYTES_MAX, cut},
    causes, parse, rebuilt,
};
use crate::v1::{self, error::Kind};

/// The most names of annotations in an error, which has to fit into headers.
const ANNOTATIONS_MAX: usize = 16;

impl From<&RegistryError> for v1::Error {
    fn from(error: &RegistryError) -> Self {
        Self { retry_after_milliseconds: retry_after(error), kind: Some(kind(error)) }
    }
}

/// When clients of an older release are told to ask again for an image that an administrator has to
/// accept, in milliseconds.
const ACCEPTED_WITHIN: u64 = 60 * 60 * 1000;

/// When to try again, in milliseconds and rounded up: never sooner than was said.
fn retry_after(error: &RegistryError) -> Option<u64> {
    match error {
        RegistryError::Unavailable { retry_after, .. } => {
            Some(u64::try_from(retry_after.as_micros().div_ceil(1000)).unwrap_or(u64::MAX))
        }
        RegistryError::ImageTooNew { until_unix_ms, .. } => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let now = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
            Some(until_unix_ms.map_or(ACCEPTED_WITHIN, |until| until.saturating_sub(now)))
        }
        _ => None,
    }
}

/// Returns the message of an error whose fields are all sent as text.
macro_rules! texts {
    ($name:ident { $($field:ident),* }) => {
        Kind::$name(v1::$name { $($field: $field.to_string()),* })
    };
}

/// Returns the error of a message whose fields are all texts.
macro_rules! parsed {
    ($name:ident { $($field:ident),* } of $message:ident) => {
        RegistryError::$name { $($field: parse(stringify!($field), &$message.$field)?),* }
    };
}

fn kind(error: &RegistryError) -> Kind {
    use RegistryError as E;
    match error {
        E::NameUnknown { repository } => texts!(NameUnknown { repository }),
        E::BlobUnknown { repository, digest } => texts!(BlobUnknown { repository, digest }),
        E::BlobReferenced { repository, digest, manifest } => {
            texts!(BlobReferenced { repository, digest, manifest })
        }
        E::ManifestUnknown { repository, reference } => {
            texts!(ManifestUnknown { repository, reference })
        }
        E::ImageTooNew { repository, reference, until_unix_ms } => {
            let (repository, reference) = (repository.to_string(), reference.to_string());
            let until_unix_milliseconds = *until_unix_ms;
            Kind::ImageTooNew(v1::ImageTooNew { repository, reference, until_unix_milliseconds })
        }
        E::ManifestInvalid { reason } => Kind::ManifestInvalid(reason.into()),
        E::ManifestBlobUnknown { repository, digest } => {
            texts!(ManifestBlobUnknown { repository, digest })
        }
        E::AnnotationsMissing { manifest, config, annotations } => {
            let annotations = annotations.iter().take(ANNOTATIONS_MAX).map(|name| cut(name));
            let (manifest, config) = (manifest.to_string(), config.to_string());
            let annotations = annotations.collect();
            Kind::AnnotationsMissing(v1::AnnotationsMissing { manifest, config, annotations })
        }
        E::ManifestReferenced { repository, digest, index } => {
            texts!(ManifestReferenced { repository, digest, index })
        }
        E::TagExists { repository, tag } => texts!(TagExists { repository, tag }),
        E::TagUnknown { repository, tag } => texts!(TagUnknown { repository, tag }),
        E::TagImmutable { repository, tag, digest, is_deletion } => {
            let (repository, tag) = (repository.to_string(), tag.to_string());
            let (digest, is_deletion) = (digest.to_string(), *is_deletion);
            Kind::TagImmutable(v1::TagImmutable { repository, tag, digest, is_deletion })
        }
        E::ImageInUse { repository, reference, workloads } => {
            let (repository, reference) = (repository.to_string(), reference.to_string());
            Kind::ImageInUse(v1::ImageInUse { repository, reference, workloads: *workloads })
        }
        E::ReportRefused { reason } => {
            Kind::ReportRefused(v1::ReportRefused { reason: cut(reason) })
        }
        E::ManifestTagged { repository, digest, tags } => {
            let tags = u64::try_from(*tags).unwrap_or(u64::MAX);
            let (repository, digest) = (repository.to_string(), digest.to_string());
            Kind::ManifestTagged(v1::ManifestTagged { repository, digest, tags })
        }
        E::TooManyRepositories { repository, limit } => {
            let (repository, limit) = (repository.to_string(), *limit);
            Kind::TooManyRepositories(v1::TooManyRepositories { repository, limit })
        }
        E::QuotaExceeded { quota, limit, used, needed } => Kind::QuotaExceeded(v1::QuotaExceeded {
            quota: cut(quota),
            limit: *limit,
            used: *used,
            needed: *needed,
        }),
        E::OlderMember { member } => Kind::OlderMember(v1::OlderMember { member: cut(member) }),
        E::DigestMismatch { expected, found } => texts!(DigestMismatch { expected, found }),
        E::UploadUnknown { upload } => texts!(UploadUnknown { upload }),
        E::UploadOffset { upload, expected, found } => {
            let (upload, expected, found) = (upload.to_string(), *expected, *found);
            Kind::UploadOffset(v1::UploadOffset { upload, expected, found })
        }
        E::UploadBusy { upload } => texts!(UploadBusy { upload }),
        E::BodyBroken(source) => Kind::BodyBroken(v1::BodyBroken { causes: causes(&**source) }),
        E::UserChanged { user } => texts!(UserChanged { user }),
        E::UserTooLarge { user, bytes } => {
            Kind::UserTooLarge(v1::UserTooLarge { user: user.to_string(), bytes: *bytes })
        }
        E::Moved { view } => Kind::Moved(v1::Moved { view: *view }),
        E::Unavailable { what, source, .. } => {
            let (what, causes, out_of_reach) =
                (cut(what), causes(&**source), OutOfReach::caused(error));
            Kind::Unavailable(v1::Unavailable { what, causes, out_of_reach })
        }
        E::Internal(source) => Kind::Internal(v1::Internal { causes: causes(&**source) }),
    }
}

impl TryFrom<v1::Error> for RegistryError {
    type Error = MalformedMessage;

    fn try_from(wire: v1::Error) -> Result<Self, MalformedMessage> {
        let retry_after = Duration::from_millis(wire.retry_after_milliseconds.unwrap_or_default());
        match wire.kind.ok_or(MalformedMessage::Missing { field: "kind of error" })? {
            Kind::ManifestInvalid(invalid) => {
                Ok(Self::ManifestInvalid { reason: invalid.try_into()? })
            }
            Kind::BodyBroken(broken) => Ok(Self::BodyBroken(rebuilt(broken.causes))),
            Kind::Unavailable(v1::Unavailable { what, causes, out_of_reach }) => {
                let source = rebuilt(causes);
                let source = if out_of_reach { OutOfReach::new(source).into() } else { source };
                Ok(Self::Unavailable { what: lasting(&what), retry_after, source })
            }
            Kind::Moved(v1::Moved { view }) => Ok(Self::Moved { view }),
            Kind::Internal(internal) => Ok(Self::Internal(rebuilt(internal.causes))),
            refusal => refused(refusal),
        }
    }
}

/// Returns the errors about content, whose messages only name it.
fn refused(kind: Kind) -> Result<RegistryError, MalformedMessage> {
    Ok(match kind {
        Kind::NameUnknown(it) => parsed!(NameUnknown { repository } of it),
        Kind::BlobUnknown(it) => parsed!(BlobUnknown { repository, digest } of it),
        Kind::BlobReferenced(it) => parsed!(BlobReferenced { repository, digest, manifest } of it),
        Kind::ManifestUnknown(it) => parsed!(ManifestUnknown { repository, reference } of it),
        Kind::ImageTooNew(it) => RegistryError::ImageTooNew {
            repository: parse("repository", &it.repository)?,
            reference: parse("reference", &it.reference)?,
            until_unix_ms: it.until_unix_milliseconds,
        },
        Kind::ManifestBlobUnknown(it) => parsed!(ManifestBlobUnknown { repository, digest } of it),
        Kind::AnnotationsMissing(it) => RegistryError::AnnotationsMissing {
            manifest: parse("manifest", &it.manifest)?,
            config: parse("config", &it.config)?,
            annotations: it.annotations.into(),
        },
        Kind::ManifestReferenced(it) => {
            parsed!(ManifestReferenced { repository, digest, index } of it)
        }
        Kind::TagExists(it) => parsed!(TagExists { repository, tag } of it),
        Kind::TagUnknown(it) => parsed!(TagUnknown { repository, tag } of it),
        Kind::TagImmutable(it) => RegistryError::TagImmutable {
            repository: parse("repository", &it.repository)?,
            tag: parse("tag", &it.tag)?,
            digest: parse("digest", &it.digest)?,
            is_deletion: it.is_deletion,
        },
        Kind::ImageInUse(it) => RegistryError::ImageInUse {
            repository: parse("repository", &it.repository)?,
            reference: parse("reference", &it.reference)?,
            workloads: it.workloads,
        },
        Kind::ReportRefused(it) => RegistryError::ReportRefused { reason: it.reason },
        Kind::ManifestTagged(it) => RegistryError::ManifestTagged {
            repository: parse("repository", &it.repository)?,
            digest: parse("digest", &it.digest)?,
            tags: usize::try_from(it.tags).unwrap_or(usize::MAX),
        },
        Kind::TooManyRepositories(it) => RegistryError::TooManyRepositories {
            repository: parse("repository", &it.repository)?,
            limit: it.limit,
        },
        Kind::QuotaExceeded(it) => RegistryError::QuotaExceeded {
            quota: it.quota,
            limit: it.limit,
            used: it.used,
            needed: it.needed,
        },
        Kind::OlderMember(it) => RegistryError::OlderMember { member: it.member },
        Kind::DigestMismatch(it) => parsed!(DigestMismatch { expected, found } of it),
        Kind::UploadUnknown(it) => parsed!(UploadUnknown { upload } of it),
        Kind::UploadOffset(it) => RegistryError::UploadOffset {
            upload: parse("upload", &it.upload)?,
            expected: it.expected,
            found: it.found,
        },
        Kind::UploadBusy(it) => parsed!(UploadBusy { upload } of it),
        Kind::UserChanged(it) => parsed!(UserChanged { user } of it),
        Kind::UserTooLarge(it) => {
            RegistryError::UserTooLarge { user: parse("user", &it.user)?, bytes: it.bytes }
        }
        Kind::ManifestInvalid(_)
        | Kind::BodyBroken(_)
        | Kind::Moved(_)
        | Kind::Unavailable(_)
        | Kind::Internal(_) => {
            return Err(MalformedMessage::Invalid {
                field: "kind of error",
                source: "it is not about content".into(),
            });
        }
    })
}

/// The most names of what can be unavailable that are kept. There are a handful; another process
/// must not be able to fill the memory.
const NAMES_MAX: usize = 64;

/// The same text for as long as the process lives: the contract names what is unavailable by static
/// strings. Each is kept once.
fn lasting(what: &str) -> &'static str {
    static NAMES: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
    kept_in(&mut NAMES.lock(), what)
}

fn kept_in(names: &mut Vec<&'static str>, what: &str) -> &'static str {
    if let Some(known) = names.iter().find(|known| **known == what) {
        return known;
    }
    if what.len() > TEXT_BYTES_MAX || names.len() >= NAMES_MAX {
        return "storage node";
    }
    let kept: &'static str = Box::leak(what.to_owned().into_boxed_str());
    names.push(kept);
    kept
}

#[cfg(test)]
mod tests {
    use super::{NAMES_MAX, kept_in};

    #[test]
    fn names_are_kept_once_and_not_without_end() {
        let mut names = Vec::new();
        let first = kept_in(&mut names, "the metadata store");
        assert!(std::ptr::eq(first, kept_in(&mut names, "the metadata store")));
        for number in 0..=NAMES_MAX {
            kept_in(&mut names, &number.to_string());
        }
        assert_eq!(names.len(), NAMES_MAX);
        assert_eq!(kept_in(&mut names, "one too many"), "storage node");
        assert_eq!(kept_in(&mut names, "the metadata store"), "the metadata store");
    }
}
