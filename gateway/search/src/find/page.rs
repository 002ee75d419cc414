//! Pagination: the part of a list that a client requests.

use std::cmp::Ordering;

/// The maximum number of entries of one response, so that a response has a limited size.
pub(crate) const ENTRIES_MAX: usize = 50_000;

/// A part of a list: everything, or `limit` entries after the first `offset`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct PageWindow {
    pub(crate) limit: usize,
    pub(crate) offset: usize,
}

/// Why a result page cannot be shown. The first two are zot's words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidPage {
    #[error("pagination limit has negative value")]
    Limit,
    #[error("pagination offset has negative value")]
    Offset,
    #[error(
        "the result would have {0} entries, but the limit is {ENTRIES_MAX}: paginate with `requestedPage: {{limit, offset}}`"
    )]
    Entries(usize),
}

impl PageWindow {
    /// The beginning of a list, as far as one response may have it.
    pub(crate) const LARGEST: Self = Self { limit: ENTRIES_MAX, offset: 0 };

    pub(crate) fn new(limit: i32, offset: i32) -> Result<Self, InvalidPage> {
        let limit = usize::try_from(limit).map_err(|_| InvalidPage::Limit)?;
        Ok(Self { limit, offset: usize::try_from(offset).map_err(|_| InvalidPage::Offset)? })
    }

    /// Returns this part of `entries` in order.
    ///
    /// As with zot, there are no entries without a limit after an offset.
    pub(crate) fn of<T>(
        self,
        mut entries: Vec<T>,
        order: impl Fn(&T, &T) -> Ordering,
    ) -> Result<Vec<T>, InvalidPage> {
        let end = match (self.limit, self.offset) {
            (0, 0) => entries.len(),
            (0, _) => self.offset,
            (limit, offset) => offset.saturating_add(limit),
        };
        if self.offset >= entries.len() {
            return Ok(Vec::new());
        }
        // Only the entries that are shown, and those before them, have to be in order.
        if end < entries.len() {
            entries.select_nth_unstable_by(end, &order);
            entries.truncate(end);
        }
        if entries.len() - self.offset > ENTRIES_MAX {
            return Err(InvalidPage::Entries(entries.len() - self.offset));
        }
        entries.sort_unstable_by(order);
        entries.drain(..self.offset);
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(limit: i32, offset: i32) -> Vec<u32> {
        PageWindow::new(limit, offset).unwrap().of(vec![4, 2, 5, 1, 3], u32::cmp).unwrap()
    }

    #[test]
    fn a_part_is_cut_out_of_the_ordered_list() {
        assert_eq!(part(0, 0), [1, 2, 3, 4, 5]);
        assert_eq!(part(2, 0), [1, 2]);
        assert_eq!(part(2, 3), [4, 5]);
        assert_eq!(part(9, 4), [5]);
        assert!(part(2, 5).is_empty());
        assert!(part(0, 2).is_empty(), "a quirk of zot");
    }

    #[test]
    fn impossible_parts_are_refused() {
        assert_eq!(PageWindow::new(-1, 0), Err(InvalidPage::Limit));
        assert_eq!(PageWindow::new(0, -1), Err(InvalidPage::Offset));
        let many = vec![0; ENTRIES_MAX + 1];
        assert_eq!(
            PageWindow::default().of(many.clone(), i32::cmp),
            Err(InvalidPage::Entries(ENTRIES_MAX + 1))
        );
        assert_eq!(
            PageWindow::LARGEST.of(many.clone(), i32::cmp).map(|shown| shown.len()),
            Ok(ENTRIES_MAX)
        );
        assert_eq!(PageWindow { limit: 1, offset: 0 }.of(many, i32::cmp), Ok(vec![0]));
    }
}
