//! Keeps a change that was delayed, such as by a read lease, from breaking an immutable tag rule that
//! was saved meanwhile. `docs/design/storage.md` has the guarantee.

use parking_lot::Mutex;
use tokio::time::Instant;
use zot_contract::{TAG_RULES_VALID_FOR, TagProtection};
use zot_macros::boxed;
use zot_oci::{RepositoryName, Tag};
use zot_ports::metadata::CommitPrecondition;

use crate::{Result, immutable_tags::ImmutableTags};

/// The protection that tags had when their change was planned.
#[derive(Debug)]
pub(super) struct CheckedRules {
    pub(super) rules: ImmutableTags,
    pub(super) repository: RepositoryName,
    pub(super) tags: Vec<(Tag, TagProtection)>,
    /// The start of the last refresh of the rules.
    pub(super) refreshed: Mutex<Instant>,
}

#[boxed]
impl CommitPrecondition for CheckedRules {
    async fn holds(&self) -> Result<bool> {
        let now = Instant::now();
        if now - *self.refreshed.lock() > TAG_RULES_VALID_FOR {
            self.rules.refresh_tag_rules(true).await?;
            *self.refreshed.lock() = now;
        }
        for (tag, protection) in &self.tags {
            if self.rules.protection_by_name(&self.repository, tag)? != *protection {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
