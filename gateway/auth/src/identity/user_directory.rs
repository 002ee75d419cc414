//! Looks up users in a directory, without their passwords.

use zot_contract::BoxError;
use zot_macros::boxed;

/// A directory that accepts several spellings of its users' names.
#[boxed]
pub trait CanonicalNameLookup: Send + Sync {
    /// The directory's own spelling of a name, if exactly one of its users logs in with this name.
    async fn own_spelling(&self, name: &str) -> Result<Option<String>, BoxError>;
}

/// A directory that lists the groups of its users.
#[boxed]
pub(crate) trait GroupLookup: Send + Sync {
    /// The current groups of a user. A user who cannot be found has none.
    async fn groups_of(&self, name: &str) -> Result<Vec<String>, BoxError>;
}
