//! Logins with a public key, which are the only ones that Ollama has.
//!
//! A public key is stored as an API key, so it has scopes and an expiry, and is listed and revoked
//! like one. A client that proves its key gets a token. Ollama sends no token with the ranges of a
//! download, so these get a signature for one blob. Both name the key, which is checked at each use.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;
use zot_config::Secret;
use zot_contract::{ApiKey, BoxError, Result, UserName};
use zot_macros::boxed;

use super::{
    ApiKeys, key_owners,
    key_request::ApiKeyRequest,
    public_key::{InvalidSignedRequest, SignedTokenRequest, SshPublicKey},
    secret::KeyHash,
};
use crate::{
    authn::{IssuedToken, PasswordTokens},
    identity::{CredentialVerdict, TokenSource},
    now::now_unix_ms,
};

/// How long a token is valid. Ollama gets another one after a 401.
const TOKEN_LIFE: Duration = Duration::from_secs(60 * 60);
/// How long a download signature is valid. Ollama never renews it during the download of a blob.
const DOWNLOAD_LIFE: Duration = Duration::from_secs(12 * 60 * 60);
/// Keeps these tokens apart from download signatures and from tokens for passwords.
const TOKEN_CONTEXT: &[u8] = b"token for a public key";

/// The logins with public keys; clones share them.
#[derive(Debug, Clone)]
pub struct PublicKeyLogins {
    keys: ApiKeys,
    tokens: PasswordTokens,
    /// The URL of the token endpoint.
    realm: String,
}

impl PublicKeyLogins {
    pub(crate) fn new(keys: ApiKeys, tokens: PasswordTokens, external_url: &str) -> Self {
        Self { keys, tokens, realm: format!("{external_url}/zot/auth/token") }
    }

    /// Adds a public key to a user's API keys. Returns nothing if any user has it already.
    ///
    /// # Errors
    /// The user's record is full, or records cannot be changed at the moment.
    #[boxed]
    pub async fn register(
        &self,
        user: &UserName,
        key: SshPublicKey,
        wish: ApiKeyRequest,
        user_agent: &str,
    ) -> Result<Option<ApiKey>> {
        let (accounts, hash) = (&self.keys.accounts, key.hash());
        let previous = key_owners::find(accounts, hash).await?;
        if let Some(owner) = &previous
            && self.has_key(owner, hash).await?
        {
            tracing::info!(%user, %owner, "refused a public key that is already registered");
            return Ok(None);
        }
        // The key comes first, so that another user who finds the new entry finds it valid.
        let stored = self.keys.store(user, wish, hash, user_agent).await?;
        let expires = stored.expires_unix_ms.unwrap_or(u64::MAX);
        let claimed = key_owners::claim(accounts, hash, (previous.as_ref(), user), expires).await;
        if !matches!(claimed, Ok(true)) {
            self.keys.revoke(user, &stored.id.to_string()).await?;
        }
        Ok(claimed?.then_some(stored))
    }

    /// Returns the key that signed a token request with this `query`.
    ///
    /// # Errors
    /// The signature is not for this registry, or not recent.
    pub fn verify(
        &self,
        request: &SignedTokenRequest,
        query: &str,
    ) -> std::result::Result<SshPublicKey, InvalidSignedRequest> {
        request.verify(&self.realm, query, now_unix_ms() / 1000)
    }

    /// Issues a token for a [verified](Self::verify) key. Returns nothing if no user has the key.
    ///
    /// # Errors
    /// The user records cannot be read at the moment.
    #[boxed]
    pub async fn issue(
        &self,
        key: SshPublicKey,
    ) -> std::result::Result<Option<IssuedToken>, BoxError> {
        let hash = key.hash();
        let Some(owner) = key_owners::find(&self.keys.accounts, hash).await? else {
            return Ok(None);
        };
        if !self.has_key(&owner, hash).await? {
            return Ok(None);
        }
        let token = self.seal(TOKEN_CONTEXT, &owner, hash, TOKEN_LIFE)?;
        let expires_in_seconds = TOKEN_LIFE.as_secs();
        Ok(Some(IssuedToken { token, expires_in_seconds, issued_at: SystemTime::now() }))
    }

    /// Returns a signature with which the key of `token` downloads the blob at `path`. Returns
    /// nothing for other tokens.
    pub fn sign_download(&self, token: &Secret, path: &str) -> Option<Secret> {
        let (user, hash) = self.unseal(TOKEN_CONTEXT, token)?;
        self.seal(&download_context(path), &user, hash, DOWNLOAD_LIFE).ok()
    }

    /// Checks the signature of a download of the blob at `path`.
    pub(crate) async fn check_download(&self, signature: &Secret, path: &str) -> CredentialVerdict {
        self.check_sealed(&download_context(path), signature).await
    }

    async fn has_key(&self, user: &UserName, hash: KeyHash) -> Result<bool> {
        let record = self.keys.accounts.find_since(user, Instant::now()).await?;
        Ok(record.is_some_and(|record| self.keys.valid_key(user, &record, hash).is_some()))
    }

    async fn check_sealed(&self, context: &[u8], sealed: &Secret) -> CredentialVerdict {
        match self.unseal(context, sealed) {
            Some((user, hash)) => self.keys.check_exactly(&user, hash).await,
            None => CredentialVerdict::Wrong,
        }
    }

    /// Seals the expiry in milliseconds since the Unix epoch, the key's hash, and the user's name.
    fn seal(
        &self,
        context: &[u8],
        user: &UserName,
        hash: KeyHash,
        life: Duration,
    ) -> std::result::Result<Secret, BoxError> {
        let expires = (now_unix_ms() + life.as_secs() * 1000).to_be_bytes();
        self.tokens.seal(context, &[&expires[..], &hash.0[..], user.as_str().as_bytes()].concat())
    }

    fn unseal(&self, context: &[u8], sealed: &Secret) -> Option<(UserName, KeyHash)> {
        let content = self.tokens.unseal(context, sealed)?;
        let (expires, rest) = content.split_first_chunk()?;
        let (hash, user) = rest.split_first_chunk()?;
        let user = str::from_utf8(user).ok()?.parse().ok()?;
        (now_unix_ms() < u64::from_be_bytes(*expires)).then_some((user, KeyHash(*hash)))
    }
}

fn download_context(path: &str) -> Vec<u8> {
    format!("download of {path}").into_bytes()
}

#[async_trait::async_trait]
impl TokenSource for PublicKeyLogins {
    async fn check(&self, token: &Secret) -> CredentialVerdict {
        self.check_sealed(TOKEN_CONTEXT, token).await
    }
}
