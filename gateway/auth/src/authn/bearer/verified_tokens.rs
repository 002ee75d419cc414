//! Caches tokens whose signature is valid, because a signature takes longer to check than
//! everything else in a small request.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use zot_timing::ExpiringCache;

use super::{claims::TokenClaims, invalid_token::InvalidToken, jwt::Jwt, key::KeySet};

/// The maximum number of cached tokens. The claims of each take a few times their length in memory.
const ENTRIES_MAX: usize = 4096;
/// The longest token that is cached, in bytes. Tokens of token services are shorter; longer ones
/// are checked each time.
const KEPT_BYTES_MAX: usize = 2048;
/// The time for which a token is cached. Token services issue tokens for about as long.
const LIFE: Duration = Duration::from_secs(5 * 60);

/// The claims of tokens that the current keys have signed. Expiry and permissions are still checked
/// for each request.
#[derive(Debug)]
pub(super) struct VerifiedTokenCache(Mutex<VerifiedTokenEntries>);

#[derive(Debug)]
struct VerifiedTokenEntries {
    /// The keys that signed the cached tokens. When they are replaced, the cache is cleared.
    keys: Weak<KeySet>,
    /// The claims by the SHA-256 of their token.
    entries: ExpiringCache<[u8; 32], Arc<TokenClaims>>,
}

impl Default for VerifiedTokenCache {
    fn default() -> Self {
        let entries = ExpiringCache::new(ENTRIES_MAX);
        Self(Mutex::new(VerifiedTokenEntries { keys: Weak::new(), entries }))
    }
}

impl VerifiedTokenCache {
    /// The claims of `token`, if one of `keys` has signed it.
    pub(super) fn claims(
        &self,
        token: &str,
        keys: &Arc<KeySet>,
    ) -> Result<Arc<TokenClaims>, InvalidToken> {
        if token.len() > KEPT_BYTES_MAX {
            return Jwt::parse(token)?.verify(keys).map(Arc::new);
        }
        let key: [u8; 32] = Sha256::digest(token).into();
        if let Some(claims) = self.0.lock().of(keys).get(&key) {
            return Ok(Arc::clone(claims));
        }
        let claims = Arc::new(Jwt::parse(token)?.verify(keys)?);
        self.0.lock().of(keys).insert(key, Arc::clone(&claims), LIFE);
        Ok(claims)
    }
}

impl VerifiedTokenEntries {
    /// The tokens that `keys` have signed.
    fn of(&mut self, keys: &Arc<KeySet>) -> &mut ExpiringCache<[u8; 32], Arc<TokenClaims>> {
        if !std::ptr::eq(self.keys.as_ptr(), Arc::as_ptr(keys)) {
            self.keys = Arc::downgrade(keys);
            self.entries.clear();
        }
        &mut self.entries
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::authn::bearer::tests::{Issuer, claims};

    fn keys(issuer: &Issuer) -> Arc<KeySet> {
        Arc::new(KeySet::parse(issuer.pem().as_bytes()).unwrap())
    }

    #[test]
    fn what_was_vouched_for_is_read_once() {
        let issuer = Issuer::elliptic();
        let (vouched, keys) = (VerifiedTokenCache::default(), keys(&issuer));
        let token = issuer.token(&json!({"alg": "ES256"}), &claims());
        let first = vouched.claims(&token, &keys).unwrap();
        assert!(Arc::ptr_eq(&first, &vouched.claims(&token, &keys).unwrap()));
        let other = issuer.token(&json!({"alg": "ES256"}), &json!({"sub": "bob"}));
        assert_eq!(vouched.claims(&other, &keys).unwrap().text("sub"), Some("bob"));
    }

    #[test]
    fn other_keys_vouch_for_themselves() {
        let [old, new] = [Issuer::elliptic(), Issuer::elliptic()];
        let vouched = VerifiedTokenCache::default();
        let token = old.token(&json!({"alg": "ES256"}), &claims());
        let (before, after) = (keys(&old), keys(&new));
        vouched.claims(&token, &before).unwrap();
        assert_eq!(vouched.claims(&token, &after), Err(InvalidToken::Signature));
        // A request with the old keys must not put their tokens back into the cache.
        vouched.claims(&token, &before).unwrap();
        assert_eq!(vouched.claims(&token, &after), Err(InvalidToken::Signature));
    }

    #[test]
    fn what_was_refused_and_what_is_long_is_not_kept() {
        let [issuer, other] = [Issuer::elliptic(), Issuer::elliptic()];
        let (vouched, keys) = (VerifiedTokenCache::default(), keys(&issuer));
        let forged = other.token(&json!({"alg": "ES256"}), &claims());
        for _ in 0..2 {
            assert_eq!(vouched.claims(&forged, &keys), Err(InvalidToken::Signature));
        }
        let long =
            issuer.token(&json!({"alg": "ES256"}), &json!({"sub": "x".repeat(KEPT_BYTES_MAX)}));
        let first = vouched.claims(&long, &keys).unwrap();
        assert!(!Arc::ptr_eq(&first, &vouched.claims(&long, &keys).unwrap()));
    }
}
