//! Referrers: how a manifest is listed for its subject, and which entries are signatures.

use crate::{Descriptor, Digest, Manifest};

/// The media type of `{}`, the config of an artifact that needs none.
const EMPTY: &str = "application/vnd.oci.empty.v1+json";
const NOTATION_SIGNATURE: &str = "application/vnd.cncf.notary.signature";
/// The artifact type of cosign's signatures outside of bundles.
const COSIGN_SIGNATURE: &str = "application/vnd.dev.cosign.artifact.sig.v1+json";
/// The artifact type of Sigstore bundles, without the version at its end.
const BUNDLE: &str = "application/vnd.dev.sigstore.bundle";
/// The annotation that says what a bundle attests.
const PREDICATE_TYPE: &str = "dev.sigstore.bundle.predicateType";

/// The predicate type of an in-toto statement that is a cosign signature.
pub const COSIGN_SIGNATURE_PREDICATE: &str = "https://sigstore.dev/cosign/sign/v1";

/// The meaning of a referrer for its subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReferrerKind<'a> {
    /// A signature of cosign, in a Sigstore bundle or not.
    CosignSignature,
    /// A signature of notation.
    NotationSignature,
    /// A Sigstore bundle with a statement of this predicate type, such as provenance or an SBOM.
    Attestation(&'a str),
    /// Any other artifact.
    Other,
}

impl ReferrerKind<'_> {
    /// Whether the referrer signs its subject. An attestation only states something about it.
    pub fn is_signature(self) -> bool {
        matches!(self, Self::CosignSignature | Self::NotationSignature)
    }
}

impl Manifest {
    /// Returns the entry for this manifest in a list of referrers (distribution-spec, "Listing
    /// Referrers").
    pub fn referrer_entry(&self, digest: Digest, media_type: &str, size: u64) -> Descriptor {
        Descriptor {
            media_type: media_type.to_owned(),
            digest,
            size,
            artifact_type: self.artifact_type.clone(),
            annotations: self.annotations.clone(),
        }
    }
}

impl Descriptor {
    /// Classifies an entry in a list of referrers.
    pub fn referrer_kind(&self) -> ReferrerKind<'_> {
        match self.artifact_type.as_deref().unwrap_or_default() {
            NOTATION_SIGNATURE => ReferrerKind::NotationSignature,
            COSIGN_SIGNATURE => ReferrerKind::CosignSignature,
            bundle if bundle.starts_with(BUNDLE) => {
                match self.annotations.get(PREDICATE_TYPE).map(String::as_str) {
                    // A bundle without a statement signs the digest itself.
                    None | Some(COSIGN_SIGNATURE_PREDICATE) => ReferrerKind::CosignSignature,
                    Some(predicate_type) => ReferrerKind::Attestation(predicate_type),
                }
            }
            _ => ReferrerKind::Other,
        }
    }

    /// Whether an entry in another registry's list of referrers must be replaced with the
    /// [`Manifest::referrer_entry`] of its manifest before it is classified.
    ///
    /// Clients write the lists under fallback tags, and nobody repairs them. cosign 3 has listed
    /// bundles without annotations, and with the type of their empty config (sigstore/cosign#4641).
    pub fn is_incomplete_referrer(&self) -> bool {
        match self.artifact_type.as_deref().unwrap_or_default() {
            "" | EMPTY => true,
            other => other.starts_with(BUNDLE) && !self.annotations.contains_key(PREDICATE_TYPE),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ReferrerKind::*, *};

    #[test]
    fn the_artifact_type_and_the_predicate_type_classify_an_entry() {
        let bundle = Some("application/vnd.dev.sigstore.bundle.v0.3+json");
        let provenance = "https://slsa.dev/provenance/v1";
        for (artifact_type, predicate_type, kind, is_incomplete) in [
            (Some(NOTATION_SIGNATURE), None, NotationSignature, false),
            (Some(COSIGN_SIGNATURE), None, CosignSignature, false),
            (bundle, Some(COSIGN_SIGNATURE_PREDICATE), CosignSignature, false),
            (bundle, Some(provenance), Attestation(provenance), false),
            (bundle, None, CosignSignature, true),
            (Some("application/spdx+json"), Some(COSIGN_SIGNATURE_PREDICATE), Other, false),
            (Some(EMPTY), None, Other, true),
            (None, None, Other, true),
        ] {
            let annotation = predicate_type.map(|it| (PREDICATE_TYPE.to_owned(), it.to_owned()));
            let entry = Descriptor {
                media_type: String::new(),
                digest: Digest::sha256(b""),
                size: 0,
                artifact_type: artifact_type.map(str::to_owned),
                annotations: annotation.into_iter().collect(),
            };
            let found = (entry.referrer_kind(), entry.is_incomplete_referrer());
            assert_eq!(found, (kind, is_incomplete), "{entry:?}");
        }
    }
}
