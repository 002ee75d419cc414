//! The rows of a manifest, and their division into smaller transactions.

use std::collections::BTreeMap;

use zot_contract::TagRule;
use zot_oci::{Digest, Manifest, RepositoryName};
use zot_ports::metadata::{RowChange, RowCondition, Transaction};

use super::tags::TagChanges;
use crate::{
    content::references,
    operations::unended,
    tables::{ManifestTable, ReferenceTable, ReferrerTable, rows::ManifestRow},
};

/// The rows that add a manifest to a repository.
#[derive(Debug)]
pub struct PushRows {
    /// The rows of the manifest, which is the first, of its entry in a list of referrers, and of the repository if it
    /// is new.
    pub(crate) own: Vec<RowChange>,
    /// For each blob or manifest that it needs: the reference, and the row of what it refers to.
    /// They change together.
    needs: BTreeMap<Digest, Vec<RowChange>>,
    pub(crate) tags: Vec<TagChanges>,
}

/// The transactions of a push, in this order.
#[derive(Debug)]
pub(crate) struct PushTransactions {
    /// References. The manifest does not exist yet.
    pub(crate) before: Vec<Transaction>,
    /// The manifest, with as much of the rest as fits.
    pub(crate) last: Transaction,
    /// Tags that did not fit.
    pub(crate) after: Vec<Transaction>,
}

impl PushRows {
    /// The rows of a manifest, without those of tags, of the repository and of links.
    pub fn new(
        repository: &RepositoryName,
        manifest: &Manifest,
        digest: &Digest,
        row: &ManifestRow,
    ) -> Self {
        let mut own = vec![ManifestTable::key(repository, digest).put(row)];
        if let Some(subject) = &manifest.subject {
            let entry = manifest.referrer_entry(*digest, &row.media_type, row.size);
            own.push(ReferrerTable::key(repository, &subject.digest, digest).put(&entry.into()));
        }
        let reference =
            |target| (target, vec![ReferenceTable::key(repository, &target, digest).put(&())]);
        Self {
            own,
            needs: references(manifest).into_iter().map(reference).collect(),
            tags: Vec::new(),
        }
    }

    /// Adds a change of the row of a blob or manifest that the manifest needs, unless there is one:
    /// a manifest may name its content several times.
    pub(crate) fn touch(&mut self, needed: &Digest, change: RowChange) {
        let changes = self.needs.entry(*needed).or_default();
        if changes.iter().all(|known| known.key != change.key) {
            changes.push(change);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.own.len()
            + self
                .tags
                .iter()
                .map(|tag| &tag.rows)
                .chain(self.needs.values())
                .map(Vec::len)
                .sum::<usize>()
    }

    /// Returns all rows as one transaction.
    pub fn into_transaction(self) -> Transaction {
        let groups = self.tags.into_iter().map(|tag| tag.rows).chain(self.needs.into_values());
        Transaction {
            changes: self.own.into_iter().chain(groups.flatten()).collect(),
            adds_content: true,
            precondition: None,
        }
    }

    /// Returns the rows as transactions of at most `changes_max` changes. That of the manifest
    /// needs the projection `mark` to have the version `set`. The last one contains the `ending` of
    /// the push.
    pub(crate) fn steps(
        self,
        mark: &RowChange,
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
        last.push(RowChange { expect: RowCondition::Version(set), ..mark.clone() });
        let mut tags = self.tags;
        // Tags with a rule come first, so that they are decided in the manifest's transaction.
        tags.sort_by_key(|tag| tag.push.rule != TagRule::Any);
        let mut tags: Vec<Vec<RowChange>> = tags.into_iter().map(|tag| tag.rows).collect();
        let mut needs: Vec<Vec<RowChange>> = self.needs.into_values().collect();
        for groups in [&mut tags, &mut needs] {
            while let Some(group) = groups.pop_if(|group| last.len() + group.len() <= room) {
                last.changes.extend(group);
            }
        }
        let after = packed(tags, room - manifest.len() - 1).into_iter().map(|mut some| {
            some.changes.extend(manifest.clone());
            some.push(mark.clone());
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
pub fn packed(groups: Vec<Vec<RowChange>>, changes_max: usize) -> Vec<Transaction> {
    let mut packed: Vec<Transaction> = Vec::new();
    for group in groups {
        match packed.last_mut().filter(|some| some.len() + group.len() <= changes_max) {
            Some(some) => some.changes.extend(group),
            None => packed.push(Transaction::of(group)),
        }
    }
    packed
}
