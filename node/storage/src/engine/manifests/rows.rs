//! The rows of a manifest, and their division into smaller transactions.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use prost::Message;
use zot_contract::{ManifestPush, TagRule};
use zot_oci::{Digest, Manifest, RepositoryName, Tag};

use super::referrer;
use crate::{
    Result,
    content::references,
    engine::operations::unended,
    metadata::{
        Row, RowChange, RowCondition, RowKey, RowWrite, Transaction,
        rows::{ManifestRow, TagRow},
    },
};

/// The rows on which a push depends, as far as they exist.
pub(super) type FoundRows = HashMap<RowKey, Row>;

/// The rows that add a manifest to a repository.
#[derive(Debug)]
pub(crate) struct PushRows {
    /// The rows of the manifest, of its entry in a list of referrers, and of the repository if it
    /// is new.
    pub(super) own: Vec<RowChange>,
    /// For each blob or manifest that it needs: the reference, and the row of what it refers to.
    /// They change together.
    needs: BTreeMap<Digest, Vec<RowChange>>,
    tags: BTreeMap<Tag, TagChanges>,
}

/// The changes of rows for a tag.
#[derive(Debug, Default)]
struct TagChanges {
    /// Whether the tag must be new, or must exist.
    has_rule: bool,
    /// The tag's row, what remembers its earlier value, and the events about it.
    changes: Vec<RowChange>,
}

/// The transactions of a push, in this order.
#[derive(Debug)]
pub(super) struct PushTransactions {
    /// References. The manifest does not exist yet.
    pub(super) before: Vec<Transaction>,
    /// The manifest, with as much of the rest as fits.
    pub(super) last: Transaction,
    /// Tags that did not fit.
    pub(super) after: Vec<Transaction>,
}

impl PushRows {
    /// The rows of a manifest, without those of the repository and of links.
    pub(crate) fn new(
        repository: &RepositoryName,
        manifest: &Manifest,
        push: &ManifestPush,
        row: &ManifestRow,
    ) -> Result<Self> {
        let mut own =
            vec![put(RowKey::Manifest(repository.clone(), push.digest), row.encode_to_vec())];
        if let Some(subject) = &manifest.subject {
            let entry =
                referrer::row(&manifest.referrer_entry(push.digest, &row.media_type, row.size))?;
            own.push(put(RowKey::Referrer(repository.clone(), subject.digest, push.digest), entry));
        }
        let reference = |target| {
            (
                target,
                vec![put(RowKey::Reference(repository.clone(), target, push.digest), Bytes::new())],
            )
        };
        let needs = references(manifest).into_iter().map(reference).collect();
        let ManifestRow { pushed_unix_ms, provenance, arrival, .. } = *row;
        let tag = TagRow {
            digest: (&push.digest).into(),
            pushed_unix_ms,
            pushed_by: row.pushed_by.clone(),
            provenance,
            arrival,
        };
        let mut tags = BTreeMap::new();
        for pushed in &push.tags {
            let expect = match pushed.rule {
                TagRule::Any => RowCondition::Anything,
                TagRule::New => RowCondition::Absent,
                TagRule::Existing => RowCondition::Present,
            };
            let change = RowChange {
                expect,
                ..put(RowKey::Tag(repository.clone(), pushed.tag.clone()), tag.encode_to_vec())
            };
            tags.insert(
                pushed.tag.clone(),
                TagChanges { has_rule: pushed.rule != TagRule::Any, changes: vec![change] },
            );
        }
        Ok(Self { own, needs, tags })
    }

    /// Adds a change of the row of a blob or manifest that the manifest needs, unless there is one:
    /// a manifest may name its content several times.
    pub(super) fn touch(&mut self, needed: &Digest, change: RowChange) {
        let changes = self.needs.entry(*needed).or_default();
        if changes.iter().all(|known| known.key != change.key) {
            changes.push(change);
        }
    }

    /// Adds changes that remember the earlier value of a tag, or that report the new one.
    pub(super) fn remember(&mut self, tag: &Tag, changes: impl IntoIterator<Item = RowChange>) {
        self.tags.entry(tag.clone()).or_default().changes.extend(changes);
    }

    /// Makes the push conflict if another one creates the manifest or a tag that was not `found`. Rows
    /// that are only created are in no cache, so the push needs no read lease revoked.
    pub(super) fn expect_new(&mut self, found: &FoundRows) {
        let tags = self.tags.values_mut().filter_map(|tag| tag.changes.first_mut());
        for change in self.own.first_mut().into_iter().chain(tags) {
            if change.expect == RowCondition::Anything && !found.contains_key(&change.key) {
                change.expect = RowCondition::Absent;
            }
        }
    }

    /// Makes the push conflict if its tags, or the manifest if it has none, are no longer as they
    /// were `found`.
    pub(super) fn pin(&mut self, found: &FoundRows) {
        let pinned = if self.tags.is_empty() { self.own.first_mut() } else { None };
        for change in self.tags.values_mut().filter_map(|tag| tag.changes.first_mut()).chain(pinned)
        {
            change.expect = found
                .get(&change.key)
                .map_or(RowCondition::Absent, |row| RowCondition::Version(row.version));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.own.len()
            + self
                .tags
                .values()
                .map(|tag| &tag.changes)
                .chain(self.needs.values())
                .map(Vec::len)
                .sum::<usize>()
    }

    /// Returns all rows as one transaction.
    pub(crate) fn into_transaction(self) -> Transaction {
        let groups = self.tags.into_values().map(|tag| tag.changes).chain(self.needs.into_values());
        Transaction {
            changes: self.own.into_iter().chain(groups.flatten()).collect(),
            adds_content: true,
        }
    }

    /// Returns the rows as transactions of at most `changes_max` changes. That of the manifest
    /// needs the projection `mark` to have the version `set`. The last one contains the `ending` of
    /// the push.
    pub(super) fn steps(
        self,
        mark: &RowKey,
        set: u64,
        ending: Option<RowChange>,
        changes_max: usize,
    ) -> PushTransactions {
        let room = changes_max - ending.iter().len();
        let manifest: Vec<RowChange> = self
            .own
            .iter()
            .take(1)
            .map(|own| RowChange { expect: RowCondition::Present, ..own.clone() })
            .collect();
        let mut last = Transaction::of(self.own);
        last.put(mark.clone(), RowCondition::Version(set), Bytes::new());
        let mut tags: Vec<TagChanges> = self.tags.into_values().collect();
        // Tags with a rule come first, so that they are decided in the manifest's transaction.
        tags.sort_by_key(|tag| tag.has_rule);
        let mut tags: Vec<Vec<RowChange>> = tags.into_iter().map(|tag| tag.changes).collect();
        let mut needs: Vec<Vec<RowChange>> = self.needs.into_values().collect();
        for groups in [&mut tags, &mut needs] {
            while let Some(group) = groups.pop_if(|group| last.len() + group.len() <= room) {
                last.changes.extend(group);
            }
        }
        let after = packed(tags, room - manifest.len() - 1).into_iter().map(|mut some| {
            some.changes.extend(manifest.clone());
            some.put(mark.clone(), RowCondition::Anything, Bytes::new());
            some
        });
        let mut steps =
            PushTransactions { before: packed(needs, changes_max), last, after: after.collect() };
        steps.end_with(ending);
        steps
    }
}

impl PushTransactions {
    /// Adds the end of the operation to the last transaction. Earlier ones that write tags need it
    /// to be absent.
    fn end_with(&mut self, ending: Option<RowChange>) {
        let Some(ending) = ending else { return };
        let mut tagging: Vec<_> = [&mut self.last].into_iter().chain(&mut self.after).collect();
        if let Some(end) = tagging.pop() {
            end.changes.push(ending.clone());
        }
        tagging.into_iter().for_each(|earlier| earlier.changes.push(unended(&ending)));
    }
}

/// Packs groups of changes into transactions. No group is split.
pub(super) fn packed(groups: Vec<Vec<RowChange>>, changes_max: usize) -> Vec<Transaction> {
    let mut packed: Vec<Transaction> = Vec::new();
    for group in groups {
        match packed.last_mut().filter(|some| some.len() + group.len() <= changes_max) {
            Some(some) => some.changes.extend(group),
            None => packed.push(Transaction::of(group)),
        }
    }
    packed
}

fn put(key: RowKey, value: impl Into<Bytes>) -> RowChange {
    RowChange { key, expect: RowCondition::Anything, write: RowWrite::Put(value.into()) }
}
