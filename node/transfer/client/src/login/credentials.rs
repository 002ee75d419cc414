//! Upstream usernames and passwords, from the configuration, `credentialsFile` or a credential
//! helper.

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use zot_config::{Secret, plain_json};
use zot_contract::UpstreamLogin;
use zot_runtime::telemetry::chain;

use super::{CredentialHelperClient, account::RegistryAccount};
use crate::error::PeerError;

/// The credentials for one registry.
#[derive(Debug)]
pub(crate) enum RegistryCredentials {
    /// Those of a file, if there is one. It is read each time they are needed, so that a changed
    /// password needs no restart.
    Filed {
        /// The file.
        file: Option<PathBuf>,
        /// The key in the file: the registry's host as the configuration names it, with a port if
        /// that has one.
        host: String,
    },
    /// Those in the configuration.
    Configured {
        /// The user's name.
        name: String,
        /// The password.
        password: Secret,
    },
    /// Those that a helper gets.
    Issued(CredentialHelperClient),
    /// Those of a client (`clientCredentials`).
    OfClient(UpstreamLogin),
}

#[derive(Deserialize)]
struct CredentialsEntry {
    username: String,
    password: String,
}

impl RegistryCredentials {
    pub(crate) fn new(file: Option<PathBuf>, host: String) -> Self {
        Self::Filed { file, host }
    }

    /// Returns the account for this registry, if there is one. Fails if a helper gives none at the
    /// moment.
    pub(super) async fn account(&self) -> Result<Option<RegistryAccount>, PeerError> {
        match self {
            Self::Filed { file: None, .. } => Ok(None),
            Self::Filed { file: Some(file), host } => Ok(Self::read(file, host).await),
            Self::Configured { name, password } => {
                Ok(Some(RegistryAccount { name: name.clone(), password: password.clone() }))
            }
            Self::Issued(helper) => helper.account().await.map(Some),
            Self::OfClient(UpstreamLogin::Anonymous) => Ok(None),
            Self::OfClient(UpstreamLogin::Password { user, password }) => {
                let (name, password) = (user.to_string(), Secret::new(&**password));
                Ok(Some(RegistryAccount { name, password }))
            }
        }
    }

    /// Gives up what a helper issued, because the registry refused it.
    pub(super) async fn forget(&self) {
        if let Self::Issued(helper) = self {
            helper.forget().await;
        }
    }

    /// Returns the account in a file. If the file is not readable there is none, and a warning says
    /// so.
    async fn read(file: &Path, host: &str) -> Option<RegistryAccount> {
        let read = async { Self::parse(&tokio::fs::read(file).await?) };
        match read.await {
            Ok(mut entries) => {
                entries.remove(host).map(|CredentialsEntry { username, password }| {
                    RegistryAccount { name: username, password: Secret::new(password) }
                })
            }
            Err(error) => {
                tracing::warn!(file = %file.display(), error = %chain(&error), "could not read `credentialsFile`: sending requests to upstreams without credentials");
                None
            }
        }
    }

    fn parse(text: &[u8]) -> io::Result<HashMap<String, CredentialsEntry>> {
        // An error of serde may quote the wrong value, which could be a password.
        serde_json::from_slice(&plain_json(text)).map_err(|error| {
            io::Error::other(format!(
                "expected {{\"HOST\": {{\"username\": …, \"password\": …}}}}, line {} has something else",
                error.line()
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_account_is_for_its_own_host_and_port() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(
            &file,
            r#"{"registry.example:5000": {"username": "alice", "password": "s3cret"}}"#,
        )
        .unwrap();
        let account =
            |host: &str| RegistryCredentials::new(Some(file.path().to_owned()), host.to_owned());
        let alice = account("registry.example:5000").account().await.unwrap().unwrap();
        assert_eq!((alice.name.as_str(), alice.password.reveal()), ("alice", "s3cret"));
        assert!(!format!("{alice:?}").contains("s3cret"));
        assert!(account("registry.example").account().await.unwrap().is_none());
    }

    #[test]
    fn what_is_wrong_with_a_file_does_not_show_what_is_in_it() {
        let error =
            RegistryCredentials::parse(br#"{"a": {"username": "alice", "password": ["s3cret"]}}"#)
                .err()
                .unwrap();
        assert!(error.to_string().contains("line 1") && !error.to_string().contains("s3cret"));
    }
}
