//! Logins with a public key, which are the only ones that Ollama has.
//!
//! A public key is stored as an API key, so it has scopes and an expiry, and is listed and revoked
//! like one. A client that proves its key gets a token. Ollama sends no token with the ranges of a
//! download, so these get a signature for one blob. Both name the key, which is checked at each use.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;
use uuid::Uuid;
use zot_config::Secret;
use zot_contract::{ApiKey, BoxError, Result, UserName, UserRecord};
use zot_macros::boxed;
use zot_timing::now_unix_ms;

use super::{
    ApiKeys, key_owners,
    key_proof::{self, UnprovenKey},
    key_request::ApiKeyRequest,
    public_key::{InvalidSignedRequest, SignedTokenRequest, SshPublicKey},
    secret::KeyHash,
};
use crate::{
    authn::{IssuedToken, PasswordTokens},
    identity::{CredentialVerdict, TokenSource},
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
    /// `http.externalUrl`.
    external_url: String,
}

/// The key that a token or a download signature names. A key that is added again has another ID.
struct NamedKey {
    user: UserName,
    hash: KeyHash,
    id: Uuid,
}

impl PublicKeyLogins {
    pub(crate) fn new(keys: ApiKeys, tokens: PasswordTokens, external_url: &str) -> Self {
        Self { keys, tokens, external_url: external_url.to_owned() }
    }

    /// Checks that a user has the private half of a key.
    ///
    /// # Errors
    /// The signature is absent, or by another key, or for another user or registry.
    pub fn expect_possession(
        &self,
        user: &UserName,
        key: SshPublicKey,
        signature: &str,
    ) -> std::result::Result<(), UnprovenKey> {
        key_proof::verify(key, signature, (user.as_str(), &self.external_url))
    }

    /// Adds a [proven](Self::expect_possession) key to a user's API keys. Returns nothing if any user has it already.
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
            && self.key_id(owner, hash).await?.is_some()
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
        request.verify(
            &format!("{}/zot/auth/token", self.external_url),
            query,
            now_unix_ms() / 1000,
        )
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
        let Some(id) = self.key_id(&owner, hash).await? else { return Ok(None) };
        let token = self.seal(TOKEN_CONTEXT, &NamedKey { user: owner, hash, id }, TOKEN_LIFE)?;
        let expires_in_seconds = TOKEN_LIFE.as_secs();
        Ok(Some(IssuedToken { token, expires_in_seconds, issued_at: SystemTime::now() }))
    }

    /// Returns a signature with which the key of `token` downloads the blob at `path`. Returns
    /// nothing for other tokens.
    pub fn sign_download(&self, token: &Secret, path: &str) -> Option<Secret> {
        let key = self.unseal(TOKEN_CONTEXT, token)?;
        self.seal(&download_context(path), &key, DOWNLOAD_LIFE).ok()
    }

    /// Checks the signature of a download of the blob at `path`.
    pub(crate) async fn check_download(&self, signature: &Secret, path: &str) -> CredentialVerdict {
        self.check_sealed(&download_context(path), signature).await
    }

    /// The ID of a user's key, if it is valid.
    async fn key_id(&self, user: &UserName, hash: KeyHash) -> Result<Option<Uuid>> {
        let record = self.keys.accounts.find_since(user, Instant::now()).await?;
        Ok(record.and_then(|record| Some(self.keys.valid_key(user, &record, hash)?.id)))
    }

    async fn check_sealed(&self, context: &[u8], sealed: &Secret) -> CredentialVerdict {
        let Some(NamedKey { user, hash, id }) = self.unseal(context, sealed) else {
            return CredentialVerdict::Wrong;
        };
        let has_key =
            |record: &UserRecord| hash.find(&record.api_keys).is_some_and(|key| key.id == id);
        let asked = Instant::now();
        let mut found = self.keys.accounts.find(&user).await;
        // Another gateway may have added the key a moment ago.
        if found.as_ref().is_ok_and(|record| !record.as_deref().is_some_and(has_key)) {
            found = self.keys.accounts.find_since(&user, asked).await;
        }
        match found {
            Ok(Some(record)) if has_key(&record) => self.keys.verdict(&user, &record, hash).await,
            Ok(_) => CredentialVerdict::Wrong,
            Err(error) => {
                CredentialVerdict::Unavailable { what: "user records", source: error.into() }
            }
        }
    }

    /// Seals the expiry in milliseconds since the Unix epoch, the key's hash and ID, and the user's
    /// name.
    fn seal(
        &self,
        context: &[u8],
        NamedKey { user, hash, id }: &NamedKey,
        life: Duration,
    ) -> std::result::Result<Secret, BoxError> {
        let expires = (now_unix_ms() + life.as_secs() * 1000).to_be_bytes();
        let parts = [&expires[..], &hash.0[..], &id.as_bytes()[..], user.as_str().as_bytes()];
        self.tokens.seal(context, &parts.concat())
    }

    fn unseal(&self, context: &[u8], sealed: &Secret) -> Option<NamedKey> {
        let content = self.tokens.unseal(context, sealed)?;
        let (expires, rest) = content.split_first_chunk()?;
        let (hash, rest) = rest.split_first_chunk()?;
        let (id, user) = rest.split_first_chunk()?;
        let user = str::from_utf8(user).ok()?.parse().ok()?;
        let key = NamedKey { user, hash: KeyHash(*hash), id: Uuid::from_bytes(*id) };
        (now_unix_ms() < u64::from_be_bytes(*expires)).then_some(key)
    }
}

fn download_context(path: &str) -> Vec<u8> {
    format!("download of {path}").into_bytes()
}

#[boxed]
impl TokenSource for PublicKeyLogins {
    async fn check(&self, token: &Secret) -> CredentialVerdict {
        self.check_sealed(TOKEN_CONTEXT, token).await
    }
}
