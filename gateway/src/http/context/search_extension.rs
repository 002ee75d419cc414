//! The search for images, with the stars of users.

use std::sync::Arc;

use tokio::time::Instant;
use zot_auth::{Identity, accounts::UserRecordStore};
use zot_search::ImageSearch;

/// Finds images, and changes the user records, which have their stars.
#[derive(Debug)]
pub struct SearchExtension {
    /// The search.
    pub search: Arc<ImageSearch>,
    /// The user records.
    pub accounts: UserRecordStore,
}

impl SearchExtension {
    /// Refreshes the stars and bookmarks of a client, so that the client sees a change at once that
    /// it made at another gateway.
    pub(crate) async fn meet(&self, who: &Identity) {
        let Some(user) = who.user().and_then(|name| name.parse().ok()) else { return };
        // Without a response the index has them as they were a moment ago.
        if let Ok(Some(record)) = self.accounts.find_since(&user, Instant::now()).await {
            self.search.note_user(&user, &record);
        }
    }
}
