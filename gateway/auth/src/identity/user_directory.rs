//! Looks up the canonical spelling of a user name.

use zot_contract::BoxError;

/// A directory that accepts several spellings of its users' names.
#[async_trait::async_trait]
pub trait CanonicalNameLookup: Send + Sync {
    /// The directory's own spelling of a name, if exactly one of its users logs in with this name.
    async fn own_spelling(&self, name: &str) -> Result<Option<String>, BoxError>;
}
