//! The errors of the contract. Each variant tells the caller what it can do.

use std::time::Duration;

use zot_oci::{Descriptor, Digest, InvalidManifest, ManifestReference, RepositoryName, Tag};

use crate::{UploadId, UserName};

/// The largest record of a user, in bytes as [`size_bytes`](crate::UserRecord::size_bytes) counts them. Every store
/// has room for such a row.
pub const USER_RECORD_BYTES_MAX: usize = 256 << 10;

/// An error of any kind, boxed.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The result of every method of the contract.
pub type Result<T> = std::result::Result<T, RegistryError>;

/// Why a registry did not fulfil a request.
///
/// Exhaustive on purpose: a new variant does not compile until the tables for HTTP and gRPC define
/// its status.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// No manifest or blob was ever pushed to the repository.
    #[error("repository {repository} is unknown")]
    NameUnknown {
        /// The repository.
        repository: RepositoryName,
    },
    /// The repository does not have the blob, even if other repositories do.
    #[error("blob {digest} is not in repository {repository}")]
    BlobUnknown {
        /// The repository.
        repository: RepositoryName,
        /// The blob.
        digest: Digest,
    },
    /// The blob cannot be deleted, because a manifest of the repository needs it.
    #[error("blob {digest} of repository {repository} is referenced by manifest {manifest}")]
    BlobReferenced {
        /// The repository.
        repository: RepositoryName,
        /// The blob.
        digest: Digest,
        /// One of the manifests that need it.
        manifest: Digest,
    },
    /// The repository does not have the manifest.
    #[error("manifest {reference} is not in repository {repository}")]
    ManifestUnknown {
        /// The repository.
        repository: RepositoryName,
        /// The tag or digest.
        reference: ManifestReference,
    },
    /// The image is new at the upstream that it comes from, and is not served yet.
    #[error("{reference} of repository {repository} is new upstream and still in cooldown")]
    ImageTooNew {
        /// The repository.
        repository: RepositoryName,
        /// The tag or digest.
        reference: ManifestReference,
        /// When it is served, in milliseconds since the Unix epoch; nothing if an administrator has
        /// to accept it.
        until_unix_ms: Option<u64>,
    },
    /// The pushed manifest is invalid.
    #[error("manifest is invalid")]
    ManifestInvalid {
        /// The reason.
        #[source]
        reason: InvalidManifest,
    },
    /// The manifest needs a blob that the repository does not have. The client must push the blob
    /// first.
    #[error("manifest references {digest}, which is not in repository {repository}")]
    ManifestBlobUnknown {
        /// The repository.
        repository: RepositoryName,
        /// The missing blob.
        digest: Digest,
    },
    /// The image lacks annotations that this registry requires of every image. The client must add
    /// them.
    #[error("image {manifest} lacks the annotations {}", annotations.join(", "))]
    AnnotationsMissing {
        /// The manifest, which has none of them.
        manifest: Digest,
        /// Its config, which has none of them as labels.
        config: Digest,
        /// Their names.
        annotations: Box<[String]>,
    },
    /// The manifest cannot be deleted, because an index of the repository lists it.
    #[error("manifest {digest} of repository {repository} is listed by index {index}")]
    ManifestReferenced {
        /// The repository.
        repository: RepositoryName,
        /// The manifest.
        digest: Digest,
        /// One of the indexes that list it.
        index: Digest,
    },
    /// The tag exists, and the push may not move it.
    #[error("tag {tag} of repository {repository} exists")]
    TagExists {
        /// The repository.
        repository: RepositoryName,
        /// The tag.
        tag: Tag,
    },
    /// The tag does not exist, and the push may not create it.
    #[error("tag {tag} of repository {repository} does not exist")]
    TagUnknown {
        /// The repository.
        repository: RepositoryName,
        /// The tag.
        tag: Tag,
    },
    /// An immutable tag rule forbids the change. No permission overrides it.
    #[error("{}", immutable_tag(repository, tag, digest, *is_deletion))]
    TagImmutable {
        /// The repository.
        repository: RepositoryName,
        /// The tag.
        tag: Tag,
        /// The manifest that the tag points to, or pointed to until it was deleted.
        digest: Digest,
        /// Whether the change would delete the tag, instead of pointing it to another manifest.
        is_deletion: bool,
    },
    /// The deletion would remove something that workloads need. The caller may force it.
    #[error(
        "{reference} of repository {repository} is in use by {workloads} {}: stop using it, or force the deletion",
        if *workloads == 1 { "workload" } else { "workloads" }
    )]
    ImageInUse {
        /// The repository.
        repository: RepositoryName,
        /// The tag or digest.
        reference: ManifestReference,
        /// The number of workloads.
        workloads: u64,
    },
    /// A report of images in use was not accepted.
    #[error("{reason}")]
    ReportRefused {
        /// The cause, and what the reporter can do.
        reason: String,
    },
    /// The manifest cannot be deleted, because it has more than one tag. The client must delete the
    /// tags first.
    #[error("manifest {digest} of repository {repository} has {tags} tags")]
    ManifestTagged {
        /// The repository.
        repository: RepositoryName,
        /// The manifest.
        digest: Digest,
        /// The number of tags.
        tags: usize,
    },
    /// The push would create a repository, and as many exist as may.
    #[error(
        "repository {repository} cannot be created: {limit} repositories exist, which is the limit"
    )]
    TooManyRepositories {
        /// The repository.
        repository: RepositoryName,
        /// The most repositories that may exist.
        limit: u64,
    },
    /// The content does not fit into the quota to which the repository belongs. A user must delete
    /// something first.
    #[error("quota {quota} has no room for the content: {used} of {limit} bytes are used")]
    QuotaExceeded {
        /// The patterns of repository names that share the quota.
        quota: String,
        /// The size of the quota in bytes.
        limit: u64,
        /// The used bytes.
        used: u64,
        /// The bytes of the content, as far as it has arrived; zero from an older node.
        needed: u64,
    },
    /// The content has a BLAKE3 digest, which another member of the cluster cannot read. An operator
    /// must upgrade that member first.
    #[error(
        "{member} runs an older release, which cannot read BLAKE3 digests: upgrade it, and push again"
    )]
    OlderMember {
        /// The name of the member.
        member: String,
    },
    /// The digest of the content differs from the given one.
    #[error("content has digest {found}, not {expected} as given")]
    DigestMismatch {
        /// The given digest.
        expected: Digest,
        /// The digest of the content.
        found: Digest,
    },
    /// The repository does not have the upload, or it belongs to another subject.
    #[error("upload {upload} is unknown")]
    UploadUnknown {
        /// The upload.
        upload: UploadId,
    },
    /// The chunk does not start where the upload ends. The client must ask for the upload's status
    /// and continue from there.
    #[error("chunk starts at byte {found}, but upload {upload} has {expected} bytes")]
    UploadOffset {
        /// The upload.
        upload: UploadId,
        /// The size of the upload in bytes.
        expected: u64,
        /// The given offset.
        found: u64,
    },
    /// Another request is writing to the upload at this moment.
    #[error("upload {upload} is being written to by another request")]
    UploadBusy {
        /// The upload.
        upload: UploadId,
    },
    /// The record of the user has changed since it was read. The caller must read it again and
    /// decide anew.
    #[error("the record of user {user} has changed since it was read")]
    UserChanged {
        /// The user.
        user: UserName,
    },
    /// The record of the user would be too large. The user must first remove a part of it.
    #[error(
        "the record of user {user} would have {bytes} bytes, the limit is {USER_RECORD_BYTES_MAX}"
    )]
    UserTooLarge {
        /// The user.
        user: UserName,
        /// Its size in bytes.
        bytes: u64,
    },
    /// The request's body ended early. The bytes before that are kept.
    #[error("the request body ended early")]
    BodyBroken(#[source] BoxError),
    /// The repository is on another node: the caller used an older view of the cluster. It must get
    /// the newer view and try again once.
    #[error("repository is on another node since view {view} of the cluster")]
    Moved {
        /// The number of the newer view.
        view: u64,
    },
    /// Something that the call needs is unreachable or full. The same call may succeed later.
    #[error("{what} is not available")]
    Unavailable {
        /// The unavailable part.
        what: &'static str,
        /// When to try again.
        retry_after: Duration,
        /// The cause.
        #[source]
        source: BoxError,
    },
    /// A fault inside the registry, which should be reported.
    #[error("internal error")]
    Internal(#[source] BoxError),
}

fn immutable_tag(name: &RepositoryName, tag: &Tag, digest: &Digest, is_deletion: bool) -> String {
    if is_deletion {
        format!("tag {name}:{tag} is immutable: neither it nor its image can be deleted")
    } else {
        format!("tag {name}:{tag} is immutable and can only point to {digest}: use another tag")
    }
}

/// The process that responded does not reach a store, which others may reach. It is the source of
/// an [`RegistryError::Unavailable`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct OutOfReach(BoxError);

impl OutOfReach {
    /// Wraps the reason.
    pub fn new(reason: impl Into<BoxError>) -> Self {
        Self(reason.into())
    }

    /// Returns whether this is why `error` came, so that another process may be asked.
    pub fn caused(error: &RegistryError) -> bool {
        if let RegistryError::Unavailable { source, .. } = error {
            source.is::<Self>()
        } else {
            false
        }
    }
}

/// An upstream refuses anonymous access, and its token service may not get the credentials. The text
/// is for the client: it names the service, and the setting that trusts it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UntrustedTokenService(pub String);

impl UntrustedTokenService {
    /// How long to wait before a retry, which only succeeds after a change of the configuration.
    pub const RETRY_AFTER: Duration = Duration::from_secs(60);
    /// Identifies the error in other processes, which get its source only as text.
    const WHAT: &str = "the login at the upstream registry";

    /// Returns the cause of `error`, if it is this one.
    pub fn behind(error: &RegistryError) -> Option<Self> {
        match error {
            RegistryError::Unavailable { what: Self::WHAT, source, .. } => {
                Some(Self(source.to_string()))
            }
            _ => None,
        }
    }
}

impl From<UntrustedTokenService> for RegistryError {
    fn from(untrusted: UntrustedTokenService) -> Self {
        Self::Unavailable {
            what: UntrustedTokenService::WHAT,
            retry_after: UntrustedTokenService::RETRY_AFTER,
            source: untrusted.into(),
        }
    }
}

impl RegistryError {
    /// Begins the name in [`Self::QuotaExceeded`] if the manifest allowance of that quota is used up.
    pub const MANIFESTS_OF: &str = "manifests of ";

    /// Returns whether a node could not reach the metadata database.
    pub fn is_database_outage(&self) -> bool {
        matches!(self, Self::Unavailable { what: "metadata", .. }) && OutOfReach::caused(self)
    }

    /// Returns an error that makes other callers of the same read act like this one, if it reports
    /// unknown content or an outage. `describe` turns the cause into text.
    pub fn duplicate(&self, describe: fn(&BoxError) -> String) -> Option<Self> {
        Some(match self {
            Self::NameUnknown { repository } => {
                Self::NameUnknown { repository: repository.clone() }
            }
            Self::BlobUnknown { repository, digest } => {
                Self::BlobUnknown { repository: repository.clone(), digest: *digest }
            }
            Self::ManifestUnknown { repository, reference } => Self::ManifestUnknown {
                repository: repository.clone(),
                reference: reference.clone(),
            },
            Self::Unavailable { what, retry_after, source } => {
                let reason = describe(source);
                let source = if OutOfReach::caused(self) {
                    OutOfReach::new(reason).into()
                } else {
                    reason.into()
                };
                Self::Unavailable { what, retry_after: *retry_after, source }
            }
            _ => return None,
        })
    }

    /// Creates an [`RegistryError::Internal`].
    pub fn internal(source: impl Into<BoxError>) -> Self {
        Self::Internal(source.into())
    }

    /// Creates the error for a queue that is full, or in which a call has waited too long.
    pub fn overloaded(source: impl Into<BoxError>) -> Self {
        let retry_after = Duration::from_secs(5);
        Self::Unavailable { what: "capacity", retry_after, source: source.into() }
    }

    /// Creates the error for a manifest whose descriptor has the wrong size.
    pub fn wrong_size(described: &Descriptor, stored: u64) -> Self {
        let Descriptor { digest, size, .. } = described;
        Self::ManifestInvalid {
            reason: InvalidManifest::Schema {
                reason: format!("`size` of {digest} must be {stored}, is {size}"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duplicate_of_an_outage_is_an_outage_and_an_internal_error_has_none() {
        let source = OutOfReach::new("cut off").into();
        let outage =
            RegistryError::Unavailable { what: "metadata", retry_after: Duration::ZERO, source };
        assert!(outage.duplicate(|cause| cause.to_string()).unwrap().is_database_outage());
        assert!(RegistryError::internal("bug").duplicate(|cause| cause.to_string()).is_none());
    }
}
