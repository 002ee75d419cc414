//! Finds the newest tag of a repository that can be pulled, for clients whose image is refused.

use std::{cmp::Reverse, collections::HashSet};

use zot_contract::{PAGE_ENTRIES_MAX, PageRequest, Result};
use zot_oci::Tag;

use super::RuledRepository;

/// The maximum number of images that are checked, the newest first.
const IMAGES_MAX: usize = 20;

/// A tag whose index has more entries is not suggested, because all of its images would be in memory.
const INDEX_ENTRIES_MAX: usize = 50;

impl RuledRepository<'_> {
    /// Returns the newest tag whose images all meet the rules that refuse pulls. Of a repository
    /// with very many tags, only the first result page is checked.
    pub(super) async fn newest_allowed_tag(&self) -> Result<Option<Tag>> {
        let page = PageRequest::first(PAGE_ENTRIES_MAX);
        let mut tags = self.registry.list_images(self.cx, self.name, &page).await?.entries;
        // Signatures under cosign's tags are no images.
        tags.retain(|image| image.tag.digest_in_name().is_none());
        tags.sort_by_key(|image| Reverse(image.pushed_unix_ms));
        let mut seen = HashSet::new();
        tags.retain(|image| seen.insert(image.digest));
        for image in tags.into_iter().take(IMAGES_MAX) {
            let images = self.images_of_small_index(image.digest, INDEX_ENTRIES_MAX).await?;
            let mut is_allowed = !images.is_empty();
            for image in &images {
                is_allowed = is_allowed && self.allows(&image.wanted()).await?;
            }
            if is_allowed {
                return Ok(Some(image.tag));
            }
        }
        Ok(None)
    }

    async fn allows(&self, image: &super::WantedImage<'_>) -> Result<bool> {
        // ScanFindings cost less to read than signatures, and decide more often.
        let rules = self.rules.set().collect::<Vec<_>>().into_iter().rev();
        for rule in rules.filter(|rule| !self.rules.is_dry_run(*rule)) {
            if self.judge(rule, image).await?.is_refused {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
