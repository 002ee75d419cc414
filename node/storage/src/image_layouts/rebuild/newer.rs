//! Finds what an `index.json` of this registry lists and the rows lack, because the rows are older:
//! an operator restored a backup of them, or their server lost its last changes.
//!
//! Every change of a repository leaves a projection mark in its rows until the image layout shows
//! it, and a trace for as long as users can undo it. So an entry of which the rows have neither the
//! content nor a trace comes from newer rows, and is taken over. A trace that is older than the
//! index explains nothing: the entry was made again since.

use std::collections::{BTreeMap, BTreeSet};

use zot_oci::{Descriptor, Digest, RepositoryName, Tag};
use zot_ports::metadata::MetadataStore;

use super::{
    merge::{LayoutMergePlan, RecordedContent, tag, without_tag},
    past_value::PastValue,
};
use crate::{
    Result,
    tables::{DeletedManifestTable, TagHistoryTable},
};

/// Rows read at a time.
const ROWS_AT_A_TIME: usize = 1000;

/// Rows that remember earlier content of a repository.
#[derive(Debug, Default)]
pub(super) struct RemovalTraces {
    /// The last time at which a tag stopped pointing to a manifest.
    replaced_unix_ms: BTreeMap<(Tag, Digest), u64>,
    /// When clients deleted manifests that the index lists.
    deleted_unix_ms: BTreeMap<Digest, u64>,
}

/// The age of an index, compared with the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct IndexAge {
    /// The time before which the rows of the index were read; zero if an older release wrote it, so
    /// that any trace may be newer.
    pub(super) as_of_unix_ms: u64,
    /// Whether the rows know this index. Then they have a mark for everything that was changed
    /// since, and clocks need not agree.
    pub(super) is_known: bool,
}

impl IndexAge {
    /// Whether a change at this time came after the index.
    fn is_before(self, unix_ms: u64) -> bool {
        self.is_known || unix_ms >= self.as_of_unix_ms
    }
}

/// Returns what the rows lack of an index.
pub(super) fn lacking(
    found: &[Descriptor],
    held: &RecordedContent,
    traces: &RemovalTraces,
    age: IndexAge,
) -> LayoutMergePlan {
    let is_marked = |digest: &Digest| age.is_known && held.marked.contains(digest);
    let (mut plan, mut unshown) = (LayoutMergePlan::default(), BTreeSet::new());
    let (mut listed, mut tagged) = (BTreeSet::new(), BTreeSet::new());
    for entry in found {
        let digest = entry.digest;
        let is_new = listed.insert(digest) && !held.manifests.contains(&digest);
        let name = tag(entry);
        tagged.extend(name.clone());
        let is_deleted = !held.manifests.contains(&digest)
            && traces.deleted_unix_ms.get(&digest).is_some_and(|time| age.is_before(*time));
        if is_deleted || is_marked(&digest) {
            continue;
        }
        if is_new {
            plan.manifests.push(without_tag(entry));
        }
        let Some(name) = name else { continue };
        let replaced = traces.replaced_unix_ms.get(&(name.clone(), digest));
        if replaced.is_some_and(|time| age.is_before(*time)) {
            continue;
        }
        match held.tags.get(&name) {
            Some((current, _)) if *current == digest || is_marked(current) => {}
            Some((current, _)) if held.was_pushed_since(&name, age.as_of_unix_ms) => {
                unshown.insert(*current);
                plan.past.push(PastValue { tag: name, digest, pushed_unix_ms: age.as_of_unix_ms });
            }
            _ => {
                plan.tags.insert(name, digest);
            }
        }
    }
    unshown.extend(held.manifests.difference(&listed));
    unshown.extend(
        held.tags.iter().filter(|(tag, _)| !tagged.contains(*tag)).map(|(_, (digest, _))| *digest),
    );
    plan.unshown = unshown.difference(&held.marked).copied().collect();
    plan
}

impl RemovalTraces {
    /// Keeps only the traces of tags that the rows no longer have.
    pub(super) fn of_deleted_tags(mut self, held: &RecordedContent) -> Self {
        self.replaced_unix_ms.retain(|(tag, _), _| !held.tags.contains_key(tag));
        self
    }

    /// Reads the traces that may explain entries of an index.
    pub(super) async fn read(
        metadata: &dyn MetadataStore,
        name: &RepositoryName,
        found: &[Descriptor],
        held: &RecordedContent,
    ) -> Result<Self> {
        let mut traces = Self::default();
        let lacking: BTreeSet<Digest> = found
            .iter()
            .map(|entry| entry.digest)
            .filter(|digest| !held.manifests.contains(digest))
            .collect();
        let deleted = metadata
            .read_many(lacking.iter().map(|digest| DeletedManifestTable::key(name, digest)))
            .await?;
        let deleted = lacking
            .into_iter()
            .zip(deleted)
            .filter_map(|(digest, row)| Some((digest, row?.deleted_unix_ms)));
        traces.deleted_unix_ms.extend(deleted);
        let mut rows = metadata.rows(TagHistoryTable::after(name, None), ROWS_AT_A_TIME);
        while let Some(((_, tag, until), past)) = rows.next().await? {
            // Those of one tag come in the order of time.
            traces.replaced_unix_ms.insert((tag, past.tag.target()?), until);
        }
        Ok(traces)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::merge::tests::{digest, held, index, tags},
        *,
    };

    /// The time of the index.
    const AS_OF: u64 = 100;
    const NEWER: IndexAge = IndexAge { as_of_unix_ms: AS_OF, is_known: false };
    const KNOWN: IndexAge = IndexAge { as_of_unix_ms: AS_OF, is_known: true };

    /// Traces of `tag=manifest` that was replaced, or of a deleted manifest, at a time.
    fn traces(entries: &[(&str, u64)]) -> RemovalTraces {
        let mut traces = RemovalTraces::default();
        for (entry, time) in entries {
            match entry.split_once('=') {
                Some((tag, manifest)) => {
                    traces.replaced_unix_ms.insert((tag.parse().unwrap(), digest(manifest)), *time)
                }
                None => traces.deleted_unix_ms.insert(digest(entry), *time),
            };
        }
        traces
    }

    fn manifests(plan: &LayoutMergePlan) -> Vec<Digest> {
        plan.manifests.iter().map(|entry| entry.digest).collect()
    }

    #[test]
    fn what_only_the_index_has_is_taken_over() {
        for age in [NEWER, KNOWN] {
            let plan = lacking(
                &index(&["v1=a", "v2=b", "latest=b", "c"]),
                &held(&["v1=a"], &[]),
                &RemovalTraces::default(),
                age,
            );
            assert_eq!(manifests(&plan), [digest("b"), digest("c")]);
            assert_eq!(tags(&plan), [("latest", digest("b")), ("v2", digest("b"))]);
            assert_eq!((plan.deleted.len(), plan.unshown.len(), plan.past.len()), (0, 0, 0));
        }
    }

    #[test]
    fn what_was_deleted_or_moved_later_does_not_come_back() {
        let found = index(&["gone=a", "gone=b", "moved=b"]);
        let later = traces(&[
            ("gone=a", AS_OF + 1),
            ("a", AS_OF + 1),
            ("gone=b", AS_OF + 1),
            ("moved=b", AS_OF + 1),
        ]);
        let plan = lacking(&found, &held(&["b", "moved=c"], &["c"]), &later, NEWER);
        assert!(plan.is_empty(), "{plan:?}");
    }

    #[test]
    fn a_tag_that_was_moved_back_after_the_backup_is_taken_over() {
        let earlier = traces(&[("latest=a", AS_OF - 1)]);
        let plan = lacking(
            &index(&["latest=a", "v2=b"]),
            &held(&["latest=b", "v2=b", "a"], &[]),
            &earlier,
            NEWER,
        );
        assert_eq!(tags(&plan), [("latest", digest("a"))]);
        assert_eq!(plan.past, [], "the move writes the history");
    }

    #[test]
    fn a_push_after_the_restore_wins_and_the_other_image_can_be_restored() {
        let mut rows = held(&["latest=c"], &["c"]);
        rows.push_at("latest", AS_OF + 1);
        let plan = lacking(&index(&["latest=b"]), &rows, &RemovalTraces::default(), NEWER);
        assert_eq!((manifests(&plan), tags(&plan)), (vec![digest("b")], vec![]));
        assert_eq!(
            plan.past,
            [PastValue {
                tag: "latest".parse().unwrap(),
                digest: digest("b"),
                pushed_unix_ms: AS_OF
            }]
        );
    }

    #[test]
    fn a_tag_that_clients_moved_since_a_known_index_stays_there() {
        assert!(
            lacking(
                &index(&["v1=a"]),
                &held(&["v1=b", "a"], &["b"]),
                &RemovalTraces::default(),
                KNOWN
            )
            .is_empty()
        );
        // It was moved and deleted since, by a process whose clock is slow.
        assert!(
            lacking(
                &index(&["v1=a"]),
                &held(&["a"], &["b"]),
                &traces(&[("v1=a", AS_OF - 1)]),
                KNOWN
            )
            .is_empty()
        );
    }

    #[test]
    fn marks_explain_only_what_was_changed_since_an_index_that_rows_know() {
        let (found, rows) = (index(&["v1=a", "v2=a", "b"]), held(&["v1=a"], &["a", "b"]));
        assert!(lacking(&found, &rows, &RemovalTraces::default(), KNOWN).is_empty());
        // The marks are as old as the rows.
        let plan = lacking(&found, &rows, &RemovalTraces::default(), NEWER);
        assert_eq!((manifests(&plan), tags(&plan)), (vec![digest("b")], vec![("v2", digest("a"))]));
    }

    #[test]
    fn what_only_the_rows_have_stays_and_is_shown() {
        let plan = lacking(
            &index(&["v1=a"]),
            &held(&["v1=a", "old=a", "b"], &[]),
            &RemovalTraces::default(),
            NEWER,
        );
        assert_eq!(
            plan.unshown.iter().copied().collect::<BTreeSet<_>>(),
            [digest("a"), digest("b")].into()
        );
        assert_eq!((plan.tags.len(), plan.deleted.len()), (0, 0));
    }
}
