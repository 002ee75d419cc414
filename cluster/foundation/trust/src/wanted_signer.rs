//! The signers that a policy trusts, and the provenance that they must attest.

use crate::{
    KeylessIdentity, SignatureRejection, TrustedSigner,
    provenance::{WantedProvenance, matches, matches_ignoring_case},
};

/// The signers of whom one has to sign an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedSigner {
    /// Whether all trusted keys and certificates count.
    pub has_key: bool,
    /// The keyless signers that count.
    pub keyless: Vec<KeylessSigner>,
    /// The provenance that the signer has to state, which is one of these. If there are none, a
    /// signature is enough.
    pub provenance: Vec<WantedProvenance>,
    /// Whether the signed index itself holds the provenance, as BuildKit writes it. A signature is
    /// then enough, if its certificate agrees with `provenance`.
    pub(crate) is_provenance_in_index: bool,
}

/// An entry of `signedBy`. `*` stands for any text, except in the issuer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeylessSigner {
    /// The OIDC issuer.
    pub issuer: String,
    /// The email address or workflow.
    pub identity: String,
    /// The owner of the repository for which the job ran; any if absent.
    pub owner: Option<String>,
    /// That repository; any if absent.
    pub repository: Option<String>,
    /// The branch or tag for which the job ran; any if absent.
    pub git_ref: Option<String>,
}

impl KeylessSigner {
    fn matches(&self, found: &KeylessIdentity) -> bool {
        // A certificate that lacks a wanted value does not match.
        let has = |wanted: &Option<String>, found: &Option<String>, is: fn(&str, &str) -> bool| {
            wanted.as_ref().is_none_or(|wanted| found.as_ref().is_some_and(|it| is(wanted, it)))
        };
        self.issuer == found.issuer
            && matches(&self.identity, &found.name)
            && has(&self.owner, &found.owner, matches_ignoring_case)
            && has(&self.repository, &found.repository, matches_ignoring_case)
            && has(&self.git_ref, &found.git_ref, matches)
    }
}

impl WantedSigner {
    /// Any signer with a trusted key or certificate.
    pub fn with_key() -> Self {
        Self { has_key: true, ..Self::default() }
    }

    /// The same signers, of whom a signature is enough.
    #[must_use]
    pub fn without_provenance(&self) -> Self {
        Self { provenance: Vec::new(), ..self.clone() }
    }

    /// The signers of an index that holds the wanted provenance.
    #[must_use]
    pub fn of_index(&self) -> Self {
        Self { is_provenance_in_index: true, ..self.clone() }
    }

    /// Whether a signer may have written a statement that has to be looked for.
    pub(crate) fn writes_statements(&self) -> bool {
        !self.keyless.is_empty() || self.needs_signed_provenance()
    }

    fn needs_signed_provenance(&self) -> bool {
        !self.provenance.is_empty() && !self.is_provenance_in_index
    }

    /// Checks that a signer is one of these, and says enough.
    pub(crate) fn check(&self, signer: &TrustedSigner) -> Result<(), SignatureRejection> {
        match &signer.keyless {
            None if self.has_key => {}
            None => return Err(SignatureRejection::Untrusted),
            Some(found) if self.keyless.iter().any(|wanted| wanted.matches(found)) => {}
            Some(found) => return Err(SignatureRejection::OtherSigner(found.clone())),
        }
        // The builder of an image is responsible for it. A key may be that of a service that only
        // notes what others build.
        let is_signature = signer.provenance.is_none() || signer.keyless.is_some();
        if !self.needs_signed_provenance() && !is_signature {
            return Err(SignatureRejection::Untrusted);
        }
        if self.provenance.is_empty() {
            return Ok(());
        }
        let mut stated = self.provenance.iter().filter(|wanted| {
            self.is_provenance_in_index
                || signer.provenance.as_ref().is_some_and(|found| wanted.is(found))
        });
        let is_stated = stated.clone().next().is_some();
        match &signer.keyless {
            _ if stated.any(|wanted| wanted.agrees_with(signer)) => Ok(()),
            Some(found) if is_stated => Err(SignatureRejection::OtherOrigin(found.clone())),
            _ => Err(SignatureRejection::Untrusted),
        }
    }
}
