//! A store that encrypts sessions at rest: a reader of the store learns nothing about users, and a
//! writer cannot log anyone in.

use std::{sync::Arc, time::Duration};

use zot_config::Secret;
use zot_macros::boxed;

use super::{SessionStore, StoreError, StoreKey};
use crate::aead_cipher::AeadCipher;

/// Keeps this key apart from others that are made with the same secret.
const PURPOSE: &[u8] = b"zot sessions at rest, version 1";

/// Encrypts the values of another store. A value can be decrypted only under its own key.
#[derive(Debug)]
pub struct SealedStore {
    store: Arc<dyn SessionStore>,
    seal: AeadCipher,
}

impl SealedStore {
    /// Seals the values of `store` with a key that is made of `secret`.
    ///
    /// # Errors
    /// The cipher is not available in this process.
    pub fn new(store: Arc<dyn SessionStore>, secret: &Secret) -> Result<Self, StoreError> {
        let seal = AeadCipher::new(secret.reveal().as_bytes(), PURPOSE);
        Ok(Self {
            store,
            seal: seal
                .map_err(|error| StoreError::new("derive the session encryption key", error))?,
        })
    }

    fn seal(&self, key: &StoreKey, value: &[u8]) -> Result<Vec<u8>, StoreError> {
        self.seal
            .seal(key.as_bytes(), value)
            .map_err(|error| StoreError::new("encrypt a session", error))
    }

    /// A value that cannot be decrypted counts as absent, and its user logs in again.
    fn open(&self, key: &StoreKey, sealed: &[u8]) -> Option<Vec<u8>> {
        self.seal.open(key.as_bytes(), sealed)
    }
}

#[boxed]
impl SessionStore for SealedStore {
    async fn create(&self, key: &StoreKey, value: &[u8], life: Duration) -> Result<(), StoreError> {
        self.store.create(key, &self.seal(key, value)?, life).await
    }

    async fn find(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.store.find(key).await?.and_then(|sealed| self.open(key, &sealed)))
    }

    async fn remove(&self, key: &StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.store.remove(key).await?.and_then(|sealed| self.open(key, &sealed)))
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::aead::NONCE_LEN;

    use super::{super::MemoryStore, *};

    const LIFE: Duration = Duration::from_secs(60);
    const VALUE: &[u8] = br#"{"user":"alice"}"#;

    fn sealed(store: &Arc<MemoryStore>, secret: &str) -> SealedStore {
        SealedStore::new(Arc::<MemoryStore>::clone(store), &Secret::new(secret)).unwrap()
    }

    #[tokio::test]
    async fn it_is_a_store_of_sessions() {
        super::super::suite::suite(Arc::new(sealed(
            &Arc::new(MemoryStore::new(1000)),
            "0123456789abcdef",
        )))
        .await;
    }

    #[tokio::test]
    async fn nobody_reads_what_is_kept_without_the_key() {
        let kept = Arc::new(MemoryStore::new(10));
        let (key, again) = (StoreKey::new([1; 32]), StoreKey::new([2; 32]));
        let store = sealed(&kept, "0123456789abcdef");
        for key in [&key, &again] {
            store.create(key, VALUE, LIFE).await.unwrap();
        }
        let [one, other] =
            [kept.find(&key).await.unwrap().unwrap(), kept.find(&again).await.unwrap().unwrap()];
        assert!(!one.windows(5).any(|bytes| bytes == b"alice"));
        assert_ne!(
            one[NONCE_LEN..],
            other[NONCE_LEN..],
            "the same value looks different each time"
        );
        assert_eq!(sealed(&kept, "0123456789abcdeg").find(&key).await.unwrap(), None);
        assert_eq!(
            sealed(&kept, "0123456789abcdef").find(&key).await.unwrap().as_deref(),
            Some(VALUE)
        );
    }

    #[tokio::test]
    async fn what_was_changed_moved_or_never_sealed_is_nothing() {
        let kept = Arc::new(MemoryStore::new(1000));
        let store = sealed(&kept, "0123456789abcdef");
        let key = StoreKey::new([1; 32]);
        store.create(&key, VALUE, LIFE).await.unwrap();
        let good = kept.find(&key).await.unwrap().unwrap();
        let changed = (0..good.len()).map(|index| {
            let mut bytes = good.clone();
            bytes[index] ^= 1;
            bytes
        });
        let shortened = (0..good.len()).map(|length| good[..length].to_vec());
        for bytes in changed.chain(shortened).chain([VALUE.to_vec()]) {
            kept.create(&key, &bytes, LIFE).await.unwrap();
            assert_eq!(store.find(&key).await.unwrap(), None, "{bytes:?}");
        }
        let elsewhere = StoreKey::new([2; 32]);
        kept.create(&elsewhere, &good, LIFE).await.unwrap();
        assert_eq!(
            store.find(&elsewhere).await.unwrap(),
            None,
            "a value is good at its place only"
        );
        kept.create(&key, VALUE, LIFE).await.unwrap();
        assert_eq!(store.remove(&key).await.unwrap(), None);
        assert_eq!(kept.find(&key).await.unwrap(), None, "it is removed all the same");
    }
}
