//! Guards the loops that follow continuation tokens. A listing that cannot go on has failed: callers
//! delete what they do not find, so it must never look complete.

use std::collections::HashSet;

/// The most empty pages in a row. Services return them where many objects were deleted, and skip at
/// least a thousand deleted objects with each.
const EMPTY_PAGES_MAX: usize = 100_000;

/// Why a listing cannot be completed.
#[derive(Debug, thiserror::Error)]
pub enum IncompleteListing {
    /// The service announced more entries, and did not say where they begin.
    #[error("the listing is truncated, but the response has no continuation token")]
    NoToken,
    /// The service returned a token for the second time.
    #[error("the listing does not advance: the service repeated a continuation token")]
    RepeatedToken,
    /// The service keeps returning empty pages.
    #[error("the listing does not advance: the service returned {EMPTY_PAGES_MAX} empty pages")]
    EmptyPages,
    /// An entry has no name.
    #[error("the listing has an entry without a name")]
    UnnamedEntry,
}

/// The progress of one listing.
#[derive(Debug, Default)]
pub struct ListingProgress {
    tokens: HashSet<String>,
    empty_pages: usize,
}

impl ListingProgress {
    /// Notes a truncated page with this many entries, and the token of the next one.
    ///
    /// # Errors
    /// The listing does not advance.
    pub fn advance(&mut self, entries: usize, token: &str) -> Result<(), IncompleteListing> {
        self.empty_pages = if entries == 0 { self.empty_pages + 1 } else { 0 };
        if self.empty_pages >= EMPTY_PAGES_MAX {
            return Err(IncompleteListing::EmptyPages);
        }
        self.tokens.insert(token.to_owned()).then_some(()).ok_or(IncompleteListing::RepeatedToken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_that_does_not_advance_fails() {
        let mut circle = ListingProgress::default();
        assert!(circle.advance(1, "a").is_ok() && circle.advance(0, "b").is_ok());
        assert!(matches!(circle.advance(1, "a"), Err(IncompleteListing::RepeatedToken)));
        let mut endless = ListingProgress::default();
        let failed =
            (0..=EMPTY_PAGES_MAX).find_map(|page| endless.advance(0, &page.to_string()).err());
        assert!(matches!(failed, Some(IncompleteListing::EmptyPages)));
    }
}
