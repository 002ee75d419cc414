//! Records a push in the journal.

use zot_contract::{ManifestOrigin, ManifestPush};
use zot_oci::{Manifest, RepositoryName};
use zot_ports::{layouts::LayoutContent, metadata::RowSet};

use super::{
    BLOB_BYTES, JOURNAL_BYTES_MAX, JournaledPush, JournaledPushState, PUSH_BYTES, PendingPush,
};
use crate::{
    Result,
    image_layouts::{ImageLayouts, index::LayoutIndexEntry, rebuild::JournaledImage},
    tables::{BlobTable, LinkTable, RepositoryTable, rows::ManifestRow},
};

impl ImageLayouts {
    /// Records a push before its transaction, if the metadata is in a database. `found` has the
    /// rows that the push has read.
    pub(crate) fn journal_push<'a>(
        &'a self,
        name: &'a RepositoryName,
        (manifest, push, row): (&Manifest, &ManifestPush, &ManifestRow),
        found: &RowSet,
    ) -> Result<Option<PendingPush<'a>>> {
        let Some(projector) = self
            .projector
            .as_ref()
            .filter(|it| it.content.owner.is_some() && !it.layouts.has_stamps())
        else {
            return Ok(None);
        };
        let (digest, bytes) = (push.digest, push.bytes.clone());
        let mut size = PUSH_BYTES + bytes.len();
        let mut contents = vec![match row.address(name, &digest) {
            Some(at) => LayoutContent::Stored { digest, at, size: row.size, bytes: Some(bytes) },
            None => LayoutContent::Inline { digest, bytes },
        }];
        for digest in manifest.blobs.iter().map(|blob| blob.digest) {
            let Some(link) = found.get(LinkTable::key(name, &digest))? else { continue };
            size += BLOB_BYTES;
            if let Some(at) = link.address(name, &digest) {
                contents.push(LayoutContent::Stored { digest, at, size: link.size, bytes: None });
            } else if let Some(blob) = found.get(BlobTable::key(&digest))? {
                let bytes = blob.value.inline;
                size += bytes.len();
                contents.push(LayoutContent::Inline { digest, bytes });
            }
        }
        let home = found.get(RepositoryTable::key(name))?;
        let pushed_unix_ms = self.content.wall.unix_ms();
        let tags = push.tags.iter().map(|pushed| pushed.tag.clone()).collect();
        let entries = LayoutIndexEntry::all_of(push.digest, row, tags);
        let entries = entries.iter().map(LayoutIndexEntry::descriptor).collect();
        let kept_ms =
            self.content.kept_for.map_or(u64::MAX, |kept_for| kept_for.as_millis() as u64);
        let push = JournaledPush {
            digest,
            image: JournaledImage { entries, contents, pushed_unix_ms },
            bytes: size,
            state: JournaledPushState::Committing,
            index_unix_ms: home
                .and_then(|home| home.value.index)
                .map_or(0, |index| index.as_of_unix_ms),
            collected_from_unix_ms: pushed_unix_ms.saturating_add(kept_ms),
            // A copy can be made again. And only the rows know whether its upstream is private, which
            // the layout would have to say.
            needs_rescue: push.origin == ManifestOrigin::Client,
        };
        let mut journal = projector.journal.0.lock();
        if journal.bytes + size > JOURNAL_BYTES_MAX {
            return Ok(None);
        }
        let number = journal.next;
        (journal.next, journal.bytes) = (number + 1, journal.bytes + size);
        journal.pushes.entry(name.clone()).or_default().insert(number, push);
        Ok(Some(PendingPush { journal: &projector.journal, name, number }))
    }
}
