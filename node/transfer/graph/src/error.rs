//! The reasons why a copy fails, or leaves something out.

use std::{fmt, time::Duration};

use zot_contract::RegistryError;
use zot_oci::{Digest, InvalidManifest};

/// A fault in the graph of an image. Sources and destinations have errors of their own.
#[derive(Debug, thiserror::Error)]
pub enum GraphError {
    /// The source returned other bytes for a manifest.
    #[error("the content of manifest {expected} does not match its digest")]
    DigestMismatch {
        /// The digest of the manifest.
        expected: Digest,
        /// The digest of the bytes.
        found: Digest,
    },
    /// A manifest cannot be parsed.
    #[error("manifest {digest} is invalid")]
    InvalidManifest {
        /// The manifest.
        digest: Digest,
        /// The reason.
        #[source]
        reason: InvalidManifest,
    },
    /// An index exceeds a limit, together with the manifests below it.
    #[error("image {root} has more than {limit} {unit}")]
    TooLarge {
        /// The index.
        root: Digest,
        /// The limit.
        limit: usize,
        /// The unit of the limit.
        unit: &'static str,
    },
    /// The source lacks a config or a layer.
    #[error("the source lacks the blob {blob} of manifest {manifest}; push the image there again")]
    BlobMissing {
        /// The blob.
        blob: Digest,
        /// The manifest that needs it.
        manifest: Digest,
    },
    /// The final check did not find content that the destination had accepted.
    #[error("the destination accepted {part} of image {root}, but does not have it")]
    NotStored {
        /// The blob or manifest.
        part: Digest,
        /// The image.
        root: Digest,
    },
}

impl From<GraphError> for RegistryError {
    fn from(error: GraphError) -> Self {
        match error {
            GraphError::DigestMismatch { expected, found } => {
                Self::DigestMismatch { expected, found }
            }
            GraphError::InvalidManifest { reason, .. } => Self::ManifestInvalid { reason },
            error => Self::Unavailable {
                what: "a part of the image",
                retry_after: Duration::ZERO,
                source: error.into(),
            },
        }
    }
}

/// Content that a walk or a copy left out. It displays as a phrase for a log or a status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OmittedContent {
    /// The blob or manifest.
    pub digest: Digest,
    /// The manifest that lists it, or that it is attached to.
    pub parent: Digest,
    /// The reason.
    pub reason: OmissionReason,
}

/// The reason why content was left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OmissionReason {
    /// The source does not have the manifest.
    AbsentManifest,
    /// The source does not have the optional blob.
    AbsentBlob,
    /// A filter of the options excludes the manifest.
    Filtered,
    /// The image has too many attachments. This is the first of its parent that was left out.
    TooManyAttachments,
}

impl fmt::Display for OmittedContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, reason) = match self.reason {
            OmissionReason::AbsentManifest => ("manifest", "the source does not have it"),
            OmissionReason::AbsentBlob => ("blob", "the source does not have it"),
            OmissionReason::Filtered => ("manifest", "a filter excludes it"),
            OmissionReason::TooManyAttachments => {
                ("referrers from", "the image has too many referrers")
            }
        };
        write!(f, "{kind} {} of {} ({reason})", self.digest, self.parent)
    }
}
