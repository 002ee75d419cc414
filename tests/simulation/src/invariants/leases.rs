//! Checks that no two processes hold a job at the same time, and that each grant has a new, greater
//! epoch.

use std::collections::BTreeMap;

use crate::history::History;

/// The leases of one job, as their holders see them.
#[derive(Default)]
pub(crate) struct Leases {
    /// The holder of each epoch, by number and run of its process.
    holders: BTreeMap<u64, (usize, u64)>,
}

impl Leases {
    /// Checks the leases that processes hold at one moment.
    pub(crate) fn check(&mut self, held: &[((usize, u64), u64)], history: &History) {
        if held.len() > 1 {
            history.violate(format_args!("{} processes hold one job: {held:?}", held.len()));
        }
        for (holder, epoch) in held {
            if self.holders.range(epoch + 1..).next().is_some()
                && self.holders.get(epoch) != Some(holder)
            {
                history
                    .violate(format_args!("epoch {epoch} of a job was granted after a later one"));
            }
            if self.holders.insert(*epoch, *holder).is_some_and(|before| before != *holder) {
                history.violate(format_args!("epoch {epoch} of a job was granted twice"));
            }
        }
    }
}
