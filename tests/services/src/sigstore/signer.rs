//! Signers, and the certificate extensions in which Fulcio names them.

use rcgen::CustomExtension;

use super::der::{UTF8, written};

/// The OIDC issuer of GitHub Actions.
pub const GITHUB: &str = "https://token.actions.githubusercontent.com";

/// An account or a job, with its OIDC issuer.
#[derive(Debug, Clone, Copy)]
pub struct Signer<'a> {
    issuer: &'a str,
    pub(super) identity: &'a str,
    caller: Option<&'a str>,
    is_legacy: bool,
}

impl<'a> Signer<'a> {
    /// An account or a job. A GitHub workflow runs for the branch `main` of its own repository.
    pub const fn new(issuer: &'a str, identity: &'a str) -> Self {
        Self { issuer, identity, caller: None, is_legacy: false }
    }

    /// The same workflow, called by the repository with this URL.
    #[must_use]
    pub const fn called_by(self, repository: &'a str) -> Self {
        Self { caller: Some(repository), ..self }
    }

    /// The same signer with a certificate that has only the deprecated extensions.
    #[must_use]
    pub const fn legacy(self) -> Self {
        Self { is_legacy: true, ..self }
    }

    pub(super) fn extensions(&self) -> Vec<CustomExtension> {
        let (mut plain, mut encoded) = (vec![(1, self.issuer)], vec![(8, self.issuer)]);
        let run;
        if self.issuer == GITHUB {
            let (own, _) = self.identity.split_once("/.github/").expect("the URL of a workflow");
            let repository = self.caller.unwrap_or(own);
            let (owner, _) = repository.rsplit_once('/').expect("the URL of a repository");
            let branch = "refs/heads/main";
            run = format!("{repository}/actions/runs/7/attempts/1");
            plain.extend([(5, repository.trim_start_matches("https://github.com/")), (6, branch)]);
            encoded.extend([(9, self.identity), (11, "github-hosted"), (12, repository)]);
            encoded.extend([(14, branch), (16, owner), (21, run.as_str())]);
        }
        let plain = plain.into_iter().map(|(number, text)| (number, text.as_bytes().to_vec()));
        let encoded = encoded.into_iter().filter(|_| !self.is_legacy);
        let encoded = encoded.map(|(number, text)| (number, written(UTF8, &[text.as_bytes()])));
        let extension = |(number, content): (u64, Vec<u8>)| {
            CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 57264, 1, number], content)
        };
        plain.chain(encoded).map(extension).collect()
    }
}
