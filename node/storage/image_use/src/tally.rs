//! Sums up the reports for a repository, by the manifests that they lead to now.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::try_join_all;
use zot_contract::{NamedWorkload, UsedImage};
use zot_macros::boxed;
use zot_oci::{Digest, RepositoryName, Tag};
use zot_ports::{Result, metadata::TableRange};
use zot_storage::tables::{
    ImageUseTable, TagTable,
    rows::{ImageUseField, ImageUseRow},
};
use zot_timing::milliseconds;

use crate::{
    LARGE_ROWS, UseTracker,
    entries::{GracePeriod, ImageKey, key_of},
};

/// Digests whose indexes are looked up at a time.
const LOOKUPS_AT_A_TIME: usize = 16;

/// The use of a repository.
#[derive(Default)]
pub(crate) struct UseTally {
    /// The manifests in use. Those in the grace period have no workloads.
    pub(crate) images: BTreeMap<Digest, UsedImage>,
    /// The reported tags, each with its manifest and the number of its workloads.
    pub(crate) tags: BTreeMap<Tag, (Option<Digest>, u64)>,
    /// For each reported digest, the manifests that are it or contain it.
    containing: HashMap<Digest, Vec<Digest>>,
    /// The manifests of interest; all if it is empty.
    wanted: BTreeSet<Digest>,
    names_left: usize,
}

impl UseTally {
    /// An empty tally for some manifests, which also names workloads.
    pub(crate) fn naming(wanted: &[Digest], names_left: usize) -> Self {
        Self { wanted: wanted.iter().copied().collect(), names_left, ..Self::default() }
    }

    /// Adds the row of a source, whose tags and digests have been resolved.
    fn add(&mut self, source: &str, row: &ImageUseRow, keys: &[ImageKey]) {
        let (mut by_manifest, mut by_tag) = (Vec::new(), Vec::new());
        let mut unknown = BTreeSet::new();
        for ((tag, digest), image) in keys.iter().zip(&row.images) {
            let target = tag.as_ref().and_then(|tag| self.tags.get(tag)?.0);
            let containing = digest.and_then(|it| self.containing.get(&it));
            if containing.is_some_and(Vec::is_empty) && image.ended_unix_ms.is_none() {
                unknown.extend(target);
            }
            let containing = containing.into_iter().flatten();
            let all = containing.copied().filter(|it| Some(*it) != target).chain(target);
            let wanted = all.filter(|it| self.wanted.is_empty() || self.wanted.contains(it));
            by_manifest.extend(wanted.map(|digest| (digest, image)));
            by_tag.extend(tag.as_ref().map(|tag| (tag, image)));
        }
        for_each_group(by_tag, |tag, _, count| {
            if let Some((_, workloads)) = self.tags.get_mut(tag) {
                *workloads += count;
            }
        });
        for_each_group(by_manifest, |digest, named, count| {
            let unused = UsedImage {
                digest,
                tags: Vec::new(),
                sources: 0,
                workloads: 0,
                named: Vec::new(),
                has_unknown_digest: false,
            };
            let image = self.images.entry(digest).or_insert(unused);
            image.sources += u64::from(count > 0);
            image.workloads += count;
            image.has_unknown_digest |= unknown.contains(&digest);
            let names = named.iter().filter_map(|position| row.workloads.get(*position as usize));
            for name in names.take(self.names_left) {
                let name = String::from_utf8_lossy(name).into_owned();
                image.named.push(NamedWorkload { source: source.to_owned(), name });
                self.names_left -= 1;
            }
        });
    }

    /// Returns the manifests that have workloads.
    pub(crate) fn into_running(mut self) -> Vec<UsedImage> {
        for (tag, (target, workloads)) in self.tags {
            if let Some(image) =
                target.and_then(|it| self.images.get_mut(&it)).filter(|_| workloads > 0)
            {
                image.tags.push(tag);
            }
        }
        self.images.into_values().filter(|image| image.workloads > 0).collect()
    }
}

/// Passes each key on with its distinct named workloads, and with the number of all. A workload may
/// lead to a manifest twice, as during a rollout.
fn for_each_group<K: Ord + Copy>(
    mut images: Vec<(K, &ImageUseField)>,
    mut take: impl FnMut(K, &[u32], u64),
) {
    images.sort_unstable_by_key(|(key, _)| *key);
    let mut named: Vec<u32> = Vec::new();
    for group in images.chunk_by(|one, other| one.0 == other.0) {
        named.clear();
        named.extend(group.iter().flat_map(|(_, image)| &image.named));
        named.sort_unstable();
        named.dedup();
        let unnamed: u64 = group.iter().map(|(_, image)| u64::from(image.unnamed)).sum();
        take(group[0].0, &named, named.len() as u64 + unnamed);
    }
}

/// The rows of all sources for a repository.
pub(crate) fn reports_for(name: &RepositoryName) -> TableRange<ImageUseTable> {
    ImageUseTable::starting_with(&format!("{name}#"), None)
}

impl UseTracker {
    pub(crate) fn grace(&self) -> GracePeriod {
        GracePeriod {
            now_unix_ms: self.now_unix_ms(),
            length_ms: milliseconds(self.config.grace_period),
        }
    }

    /// Adds the reports of this site for a repository to a tally, and the use `elsewhere`.
    #[boxed]
    pub(crate) async fn tally(
        &self,
        name: &RepositoryName,
        mut tally: UseTally,
        elsewhere: ImageUseRow,
    ) -> Result<UseTally> {
        let mut pages = self.rows().rows(reports_for(name), LARGE_ROWS);
        while let page = pages.page().await?
            && !page.is_empty()
        {
            let rows = page.into_iter().map(|((_, source), row)| (source, row.value)).collect();
            self.add_rows(name, &mut tally, rows).await?;
        }
        self.add_rows(name, &mut tally, vec![(String::new(), elsewhere)]).await?;
        Ok(tally)
    }

    async fn add_rows(
        &self,
        name: &RepositoryName,
        tally: &mut UseTally,
        mut rows: Vec<(String, ImageUseRow)>,
    ) -> Result<()> {
        let (content, grace) = (&self.stores.engine(name).content, self.grace());
        let mut keys: Vec<Vec<ImageKey>> = Vec::with_capacity(rows.len());
        for (_, row) in &mut rows {
            row.images.retain(|image| grace.keeps(image));
            keys.push(row.images.iter().map(key_of).collect::<Result<_>>()?);
        }
        let (mut tags, mut digests) = (BTreeSet::new(), BTreeSet::new());
        for (tag, digest) in keys.iter().flatten() {
            tags.extend(tag.as_ref().filter(|tag| !tally.tags.contains_key(*tag)));
            digests.extend(digest.filter(|digest| !tally.containing.contains_key(digest)));
        }
        let tag_keys: Vec<_> = tags.iter().map(|tag| TagTable::key(name, tag)).collect();
        for (tag, row) in tags.into_iter().zip(content.metadata.read_many(tag_keys).await?) {
            tally.tags.insert(tag.clone(), (row.map(|row| row.target()).transpose()?, 0));
        }
        for some in Vec::from_iter(digests).chunks(LOOKUPS_AT_A_TIME) {
            let lookups: Vec<_> = some.iter().map(|it| content.manifests_with(name, it)).collect();
            for (digest, (manifests, _)) in some.iter().zip(try_join_all(lookups).await?) {
                tally.containing.insert(*digest, manifests.into_iter().collect());
            }
        }
        for ((source, row), keys) in rows.iter().zip(&keys) {
            tally.add(source, row, keys);
        }
        Ok(())
    }
}
