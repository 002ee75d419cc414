//! The verifier and the signers that a configuration names.

use std::{fs, io, path::Path, sync::Arc};

use parking_lot::Mutex;
use zot_config::{Config, http::pull_rules::PullRules};
use zot_runtime::{
    file_watch::{FileWatch, RELOAD_POLL},
    tasks::BackgroundTasks,
    telemetry::chain,
};

use crate::{
    InvalidTrustedRoot, KeylessSigner, SignatureVerifier, SigningTool, SigstoreRoots,
    WantedProvenance, WantedSigner,
    keyring::{SignatureKeyring, TrustedRootFile},
};

/// The file of `extensions.trust.trustedRoot` cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TrustedRootError {
    /// It cannot be read.
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    /// It has no CAs and logs.
    #[error(transparent)]
    Invalid(#[from] InvalidTrustedRoot),
}

fn trusted_root_path(config: &Config) -> Option<&Path> {
    config.extensions.trust.as_ref().filter(|trust| trust.enable)?.trusted_root.as_deref()
}

impl SigstoreRoots {
    /// Reads the CAs and transparency logs for keyless signing.
    ///
    /// # Errors
    /// Their file cannot be used.
    pub fn configured(config: &Config) -> Result<Self, TrustedRootError> {
        trusted_root_path(config).map_or_else(|| Ok(Self::default()), Self::load)
    }

    fn load(path: &Path) -> Result<Self, TrustedRootError> {
        Ok(Self::read(&fs::read(path)?)?)
    }
}

impl SignatureVerifier {
    /// Verifies the signatures of the signing tools that the configuration names.
    ///
    /// # Errors
    /// The file with the CAs cannot be used.
    pub fn configured(config: &Config) -> Result<Self, TrustedRootError> {
        let settings = config.extensions.trust.as_ref().filter(|trust| trust.enable);
        let tools = settings.into_iter().flat_map(|trust| {
            [(trust.cosign, SigningTool::Cosign), (trust.notation, SigningTool::Notation)]
        });
        let tools = tools.filter_map(|(is_on, tool)| is_on.then_some(tool)).collect();
        let mut verifier = Self::new(tools);
        verifier.trusted_root = trusted_root_path(config).map(|path| TrustedRootFile {
            path: path.to_owned(),
            changes: Arc::new(FileWatch::new(vec![path.to_owned()])),
        });
        use_roots(&verifier.keyring, SigstoreRoots::configured(config)?);
        Ok(verifier)
    }

    /// Reloads the trusted root whenever its file changes. An unusable file changes nothing.
    pub fn watch_trusted_root(&self, tasks: &BackgroundTasks) {
        let Some(TrustedRootFile { path, changes }) = &self.trusted_root else { return };
        let (path, keyring) = (path.clone(), Arc::clone(&self.keyring));
        let reload = move || match SigstoreRoots::load(&path) {
            Ok(roots) => {
                use_roots(&keyring, roots);
                tracing::info!(file = %path.display(), "reloaded the Sigstore trusted root");
            }
            Err(error) => {
                tracing::warn!(file = %path.display(), error = %chain(&error), "cannot reload the Sigstore trusted root: the previous one stays in use");
            }
        };
        let watch = Arc::clone(changes).watch(RELOAD_POLL, tasks.stop(), reload);
        tasks.spawn("watch-trusted-root", watch);
    }
}

fn use_roots(keyring: &Mutex<Arc<SignatureKeyring>>, roots: SigstoreRoots) {
    let mut keyring = keyring.lock();
    *keyring = Arc::new(SignatureKeyring::clone(&keyring).with_roots(Arc::new(roots)));
}

impl From<&PullRules> for WantedSigner {
    fn from(rules: &PullRules) -> Self {
        let keyless = rules.signed_by.iter().map(|signer| KeylessSigner {
            issuer: signer.issuer.clone(),
            identity: signer.identity.clone(),
            owner: Option::clone(&signer.owner),
            repository: Option::clone(&signer.repository),
            git_ref: Option::clone(&signer.git_ref),
        });
        let provenance = rules.provenance.iter().map(|wanted| WantedProvenance {
            builder: wanted.builder.clone(),
            source: wanted.source.clone(),
        });
        Self {
            has_key: rules.require_signature,
            keyless: keyless.collect(),
            provenance: provenance.collect(),
            is_provenance_in_index: false,
        }
    }
}
