//! Merges local referrers with those of other registries.

use std::collections::BTreeMap;

use zot_contract::{ListPage, PageRequest, ReferrersPage};
use zot_oci::{Descriptor, Digest};

/// Merges `here`, the requested page of what is stored, with `there`, all remote referrers, into
/// the requested page of both.
pub fn merge_referrers(
    here: ListPage<Descriptor>,
    there: Vec<Descriptor>,
    page: &PageRequest<Digest>,
) -> ListPage<Descriptor> {
    // If `here` has further pages, remote entries after its last one belong to those.
    let last = here.entries.last().map(|entry| entry.digest).filter(|_| here.more);
    let is_wanted = |entry: &Descriptor| {
        page.after.is_none_or(|after| entry.digest > after)
            && last.is_none_or(|last| entry.digest <= last)
    };
    let there = there.into_iter().filter(is_wanted).map(|entry| (entry.digest, entry));
    let mut all: BTreeMap<Digest, Descriptor> = there.collect();
    all.extend(here.entries.into_iter().map(|entry| (entry.digest, entry)));
    let mut merged = ReferrersPage::new(page.entries_max);
    let is_full = !all.into_values().all(|entry| merged.take(entry));
    let merged = merged.done();
    ListPage { more: is_full || here.more, ..merged }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(number: u8) -> Descriptor {
        let digest = Digest::sha256(&[number]);
        Descriptor {
            media_type: "a/b".to_owned(),
            digest,
            size: 1,
            artifact_type: None,
            annotations: BTreeMap::new(),
        }
    }

    fn list(numbers: &[u8]) -> Vec<Descriptor> {
        let mut entries: Vec<_> = numbers.iter().map(|number| entry(*number)).collect();
        entries.sort_by_key(|entry| entry.digest);
        entries.dedup();
        entries
    }

    proptest! {
        #[test]
        fn page_by_page_everything_comes_once(here: Vec<u8>, there: Vec<u8>, entries_max in 1..5usize) {
            let (here, there) = (list(&here), list(&there));
            let mut all = [here.clone(), there.clone()].concat();
            all.sort_by_key(|entry| entry.digest);
            all.dedup();
            let (mut seen, mut after) = (Vec::new(), None);
            loop {
                let page = PageRequest { after, ..PageRequest::first(entries_max) };
                let rest: Vec<_> = here.iter().filter(|entry| after.is_none_or(|after| entry.digest > after)).cloned().collect();
                let of_here = ListPage { more: rest.len() > entries_max, entries: rest.into_iter().take(entries_max).collect() };
                let merged = merge_referrers(of_here, there.clone(), &page);
                prop_assert!(merged.entries.len() <= entries_max);
                after = merged.entries.last().map(|entry| entry.digest);
                seen.extend(merged.entries);
                if !merged.more {
                    break;
                }
            }
            prop_assert_eq!(seen, all);
        }
    }
}
