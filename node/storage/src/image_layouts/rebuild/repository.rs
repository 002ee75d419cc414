//! Writes the rows of one repository from its image layout.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::SystemTime,
};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use zot_contract::ManifestPush;
use zot_graph::{GraphManifest, ManifestNeeds};
use zot_oci::{Descriptor, Digest, Manifest, MediaType, RepositoryName, Tag};
use zot_ports::{
    BlobKey,
    blobs::BlobStore,
    layouts::{LayoutBlob, LayoutStore},
    metadata::{INLINE_BYTES_MAX, RowChange, RowKey, Transaction},
};
use zot_runtime::telemetry::chain;
use zot_timing::unix_ms;

use super::{
    RebuildResult, RebuildWriter, expected_blobs::ExpectedBlobs, unlisted::unlisted_children,
};
use crate::{
    Result,
    changes::{PushRows, first_tag},
    image_layouts::index::{FoundIndex, PINNED, REFERENCE_NAME},
    tables::{
        BlobTable, HolderTable, LinkTable, PrivateMarkTable, RepositoryTable,
        rows::{
            AgreedIndex, BlobRow, BytesLocation, LinkRow, ManifestRow, PrivateMarkRow,
            RepositoryRow, TagRow,
        },
    },
};

/// Manifests read at a time: a remote store serves many requests as fast as one.
const READS_AT_A_TIME: usize = 32;

/// Reads a repository from its image layout.
pub(super) struct RepositoryRebuild<'a, 'b> {
    layouts: &'a dyn LayoutStore,
    /// The rows of manifests that are written last, because clients and other processes use the
    /// rows meanwhile. A rebuild has none.
    last: Option<Vec<RowChange>>,
    /// The store with the bytes, if the rows are older than the layout: cleanup may have removed
    /// some since.
    blobs: Option<&'a dyn BlobStore>,
    name: RepositoryName,
    dedupe: bool,
    rows: &'a mut RebuildWriter<'b>,
    rebuilt: RebuildResult,
    /// The content of the layout, except manifests that were read.
    contents: BTreeMap<Digest, LayoutBlob>,
    /// The blobs that manifests list.
    needs: ExpectedBlobs,
    /// The places of blobs that other repositories have too.
    shared: HashMap<Digest, String>,
    /// Blobs that manifests need and that are not there.
    gone: BTreeSet<Digest>,
    /// Whether the next rewrite of the index will lose some of its entries.
    index_is_poorer: bool,
}

impl<'a, 'b> RepositoryRebuild<'a, 'b> {
    pub(super) fn new(
        layouts: &'a dyn LayoutStore,
        name: RepositoryName,
        dedupe: bool,
        rows: &'a mut RebuildWriter<'b>,
    ) -> Self {
        let (rebuilt, needs) = (RebuildResult::default(), ExpectedBlobs::default());
        Self {
            layouts,
            last: None,
            blobs: None,
            name,
            dedupe,
            rows,
            rebuilt,
            contents: BTreeMap::new(),
            needs,
            shared: HashMap::new(),
            gone: BTreeSet::new(),
            index_is_poorer: false,
        }
    }

    /// Writes rows for everything in the layout. The store has no rows of the repository yet.
    pub(super) async fn read(mut self) -> Result<RebuildResult> {
        self.rebuilt.repositories = 1;
        self.list_contents().await?;
        let stamp = self.layouts.index_stamp(&self.name).await?;
        let index = self.layouts.index(&self.name).await?.unwrap_or_default();
        let (mut seal, mut as_of_unix_ms) = (String::new(), 0);
        match FoundIndex::decode(&index, &self.name) {
            Ok(index) => {
                (seal, as_of_unix_ms) = (index.seal(), index.as_of_unix_ms());
                if let Some(host) = index.private_upstream() {
                    self.rows
                        .put(
                            PrivateMarkTable::key(&self.name)
                                .put(&PrivateMarkRow { upstream: host }),
                        )
                        .await?;
                }
                let (manifests, unusable) = index.descriptors();
                self.left_out_entries(unusable);
                self.read_manifests(manifests).await?;
                self.read_blobs().await?;
            }
            Err(error) => self.left_out_of_index(&chain(&error).to_string()),
        }
        let row = RepositoryRow {
            created_unix_ms: 0,
            index: Some(AgreedIndex { as_of_unix_ms, ..AgreedIndex::new(seal, stamp) }),
        };
        self.rows.put(RepositoryTable::key(&self.name).put(&row)).await?;
        self.finish().await
    }

    /// Writes rows for some manifests of the layout, and for what they list, unless the repository
    /// has it. `held` are the manifests that it has.
    ///
    /// The store is in use. So a manifest's row comes after all that it needs: if this process dies
    /// in between, the next comparison does not take it for complete. Then the references are
    /// written again, because cleanup removes those of a manifest that does not exist.
    pub(super) async fn add(
        mut self,
        manifests: Vec<Descriptor>,
        unusable: usize,
        held: &BTreeSet<Digest>,
        blobs: Option<&'a dyn BlobStore>,
    ) -> Result<RebuildResult> {
        self.left_out_entries(unusable);
        if !manifests.is_empty() {
            (self.last, self.blobs) = (Some(Vec::new()), blobs);
            self.list_contents().await?;
            self.contents.retain(|digest, _| !held.contains(digest));
            self.read_manifests(manifests).await?;
            let mut last = self.last.take().unwrap_or_default();
            let listed: Vec<Digest> = self.needs.digests().collect();
            let mut known = self.rows.known(&self.name, &listed).await?;
            known.extend(last.iter().filter_map(|change| {
                if let RowKey::Manifest(_, digest) = change.key { Some(digest) } else { None }
            }));
            self.needs.forget(&known);
            self.contents.retain(|digest, _| self.needs.contains(digest));
            self.read_blobs().await?;
            self.rows.flush().await?;
            if blobs.is_some() {
                self.leave_out_incomplete(&mut last);
            }
            let (rows, references): (Vec<_>, Vec<_>) =
                last.into_iter().partition(|change| matches!(change.key, RowKey::Manifest(..)));
            for changes in [rows, references] {
                self.rows.add(Transaction::of(changes)).await?;
                self.rows.flush().await?;
            }
        }
        self.finish().await
    }

    /// Writes rows for the blobs of a layout that lists no manifests.
    pub(super) async fn add_blobs(mut self) -> Result<RebuildResult> {
        self.list_contents().await?;
        self.read_blobs().await?;
        self.rows.flush().await?;
        self.finish().await
    }

    /// Removes the rows of manifests that need a blob which is gone: clients could not pull them.
    fn leave_out_incomplete(&mut self, rows: &mut Vec<RowChange>) {
        let needing = |change: &RowChange| match change.key {
            RowKey::Reference(_, blob, manifest) if self.gone.contains(&blob) => Some(manifest),
            _ => None,
        };
        let incomplete: BTreeSet<Digest> = rows.iter().filter_map(needing).collect();
        rows.retain(|change| match &change.key {
            RowKey::Manifest(_, manifest)
            | RowKey::Reference(_, _, manifest)
            | RowKey::Referrer(_, _, manifest) => !incomplete.contains(manifest),
            _ => true,
        });
        self.rebuilt.manifests -= incomplete.len();
        self.index_is_poorer |= !incomplete.is_empty();
    }

    async fn finish(self) -> Result<RebuildResult> {
        if self.index_is_poorer {
            let kept = self.layouts.keep_index(&self.name).await?;
            tracing::warn!(repository = %self.name, kept, "cannot use some entries of `index.json`; keeping a copy of the file");
        }
        Ok(self.rebuilt)
    }

    async fn list_contents(&mut self) -> Result<()> {
        let contents = self.rows.during(self.layouts.contents(&self.name)).await?;
        self.contents = contents.into_iter().map(|found| (found.digest, found)).collect();
        Ok(())
    }

    /// Reads manifests, then the manifests that indexes among them list: skopeo and others name
    /// only the outermost index in `index.json`.
    async fn read_manifests(&mut self, manifests: Vec<Descriptor>) -> Result<()> {
        let indexes = self.read_entries(manifests).await?;
        let unlisted = unlisted_children(self.layouts, &self.name, &self.contents, indexes);
        let unlisted = self.rows.during(unlisted).await?;
        self.read_entries(unlisted).await.map(drop)
    }

    /// Reads manifests. Returns the indexes among them.
    async fn read_entries(&mut self, manifests: Vec<Descriptor>) -> Result<Vec<GraphManifest>> {
        let (layouts, name, mut indexes) = (self.layouts, self.name.clone(), Vec::new());
        let reading = by_digest(manifests).into_iter().map(|(digest, descriptors)| {
            let name = &name;
            async move { Ok((digest, descriptors, layouts.read(name, &digest).await?)) }
        });
        let mut read = stream::iter(reading).buffered(READS_AT_A_TIME);
        while let Some((digest, descriptors, bytes)) = self.rows.during(read.try_next()).await? {
            let manifest = self.read_manifest(digest, &descriptors, bytes).await?;
            indexes.extend(manifest.filter(|manifest| !manifest.needs.children.is_empty()));
        }
        Ok(indexes)
    }

    fn damaged(&mut self, reason: &str) {
        self.rebuilt.damaged += 1;
        tracing::warn!(repository = %self.name, reason, "skipped content of an image layout");
    }

    fn left_out_of_index(&mut self, reason: &str) {
        self.index_is_poorer = true;
        self.damaged(reason);
    }

    fn left_out_entries(&mut self, unusable: usize) {
        for _ in 0..unusable {
            self.left_out_of_index("an entry of its index has no sha256, sha384, sha512 or blake3 digest, or is not a descriptor");
        }
    }

    /// Writes the rows of a manifest, and returns it, unless it is damaged.
    async fn read_manifest(
        &mut self,
        digest: Digest,
        descriptors: &[Descriptor],
        bytes: Option<Bytes>,
    ) -> Result<Option<GraphManifest>> {
        let Some(bytes) = bytes else {
            self.left_out_of_index(&format!("manifest {digest} is missing"));
            return Ok(None);
        };
        let found = self.contents.remove(&digest);
        if Digest::of(digest.algorithm(), &bytes) != digest {
            self.left_out_of_index(&format!(
                "manifest {digest} is damaged: its content does not match its digest"
            ));
            return Ok(None);
        }
        let media_type = descriptors
            .first()
            .and_then(|descriptor| descriptor.media_type.parse::<MediaType>().ok());
        let parsed = media_type.and_then(|media_type| {
            Some((Manifest::parse_served(&media_type, &bytes).ok()?, media_type))
        });
        let Some((manifest, media_type)) = parsed else {
            // It may still be a blob.
            self.contents.extend(found.map(|found| (digest, found)));
            self.left_out_of_index(&format!("manifest {digest} is not a valid manifest"));
            return Ok(None);
        };
        let (tags, needs) = (self.tags(&digest, descriptors), ManifestNeeds::of(&manifest));
        let read = GraphManifest { digest, media_type, bytes, needs, tags };
        let is_pinned = descriptors.iter().any(|entry| entry.annotations.contains_key(PINNED));
        self.put_manifest(&manifest, read.to_push(), found, is_pinned).await?;
        let tag = read.tags.first().map_or_else(|| format!("@{digest}"), |tag| format!(":{tag}"));
        self.needs.add(&read.needs, &format!("{}{tag}", self.name));
        Ok(Some(read))
    }

    fn tags(&mut self, digest: &Digest, descriptors: &[Descriptor]) -> Vec<Tag> {
        let mut tags = Vec::with_capacity(descriptors.len());
        for tag in
            descriptors.iter().filter_map(|descriptor| descriptor.annotations.get(REFERENCE_NAME))
        {
            match tag.parse::<Tag>() {
                Ok(tag) => tags.push(tag),
                Err(error) => self.left_out_of_index(&format!("manifest {digest} has an {error}")),
            }
        }
        tags
    }

    async fn put_manifest(
        &mut self,
        manifest: &Manifest,
        push: ManifestPush,
        found: Option<LayoutBlob>,
        is_pinned: bool,
    ) -> Result<()> {
        let mut row = ManifestRow {
            media_type: push.media_type.to_string(),
            size: push.bytes.len() as u64,
            pushed_unix_ms: found.map(|found| unix_ms(found.modified)).unwrap_or_default(),
            subject: manifest.subject.as_ref().map(|subject| (&subject.digest).into()),
            is_pinned,
            ..Default::default()
        };
        if push.bytes.len() <= INLINE_BYTES_MAX {
            (row.location, row.inline) = (BytesLocation::Inline.into(), push.bytes.clone());
        } else {
            let (location, place) = self.keep_own(&push.digest).await?;
            (row.location, row.place) = (location.into(), place);
        }
        let mut rows = PushRows::new(&self.name, manifest, &push.digest, &row).into_transaction();
        let tag_row = TagRow::pushed_with(&push.digest, &row);
        rows.changes
            .extend(push.tags.iter().map(|pushed| first_tag(&self.name, &pushed.tag, &tag_row)));
        match &mut self.last {
            None => self.rows.add(rows).await?,
            Some(last) => {
                last.extend(rows.changes.iter().cloned());
                let changes = rows
                    .changes
                    .into_iter()
                    .filter(|change| !matches!(change.key, RowKey::Manifest(..)))
                    .collect();
                self.rows.add(Transaction::of(changes)).await?;
            }
        }
        self.rebuilt.manifests += 1;
        self.rebuilt.tags += push.tags.len();
        Ok(())
    }

    async fn read_blobs(&mut self) -> Result<()> {
        let contents = std::mem::take(&mut self.contents);
        self.shared = self.rows.shared_places(contents.keys()).await?;
        for (digest, found) in contents {
            let (said, image) = self.needs.take(&digest);
            if found.size <= INLINE_BYTES_MAX as u64 {
                self.read_small_blob(found, &image).await?;
            } else if said == Some(found.size)
                || self.rows.during(self.layouts.is_intact(&self.name, &digest)).await?
            {
                self.put_blob(found, None, &image).await?;
            } else {
                let size = found.size;
                let expected = said.map(|said| format!(" instead of {said}")).unwrap_or_default();
                self.damaged(&format!(
                    "blob {digest} is missing or damaged: the layout lists it with {size} bytes{expected}, but has no content with this digest"
                ));
            }
        }
        for (digest, image) in std::mem::take(&mut self.needs).missing() {
            self.gone.insert(digest);
            self.damaged(&format!("blob {digest} is missing{}", of_image(&image)));
        }
        Ok(())
    }

    /// Reads a small blob and checks its digest, because the projector did not sync it: a power cut
    /// may have left zeros. A large blob was synced before it got its name, so the right size is
    /// enough.
    async fn read_small_blob(&mut self, found: LayoutBlob, image: &str) -> Result<()> {
        let digest = found.digest;
        match self.layouts.read(&self.name, &digest).await? {
            Some(bytes) if Digest::of(digest.algorithm(), &bytes) == digest => {
                self.put_blob(found, Some(bytes), image).await
            }
            None => {
                self.damaged(&format!("blob {digest} is missing{}", of_image(image)));
                Ok(())
            }
            Some(_) => {
                self.damaged(&format!(
                    "blob {digest} is damaged: its content does not match its digest"
                ));
                Ok(())
            }
        }
    }

    /// Turns content of the layout into bytes that the repository has to itself. If the store chose
    /// another place, layouts of other repositories may name the same: then the bytes are shared.
    async fn keep_own(&self, digest: &Digest) -> Result<(BytesLocation, String)> {
        let place =
            self.layouts.keep(&self.name, digest, &BlobKey::own(&self.name, digest)).await?;
        Ok((if place.is_empty() { BytesLocation::Own } else { BytesLocation::Shared }, place))
    }

    async fn put_blob(
        &mut self,
        LayoutBlob { digest, size, modified }: LayoutBlob,
        small: Option<Bytes>,
        image: &str,
    ) -> Result<()> {
        let (location, place) = match small {
            Some(_) if self.dedupe => (BytesLocation::Inline, String::new()),
            _ => match self.shared.remove(&digest) {
                // zot without `dedupe` stores a copy in each layout. The other copies go with their
                // layouts.
                Some(place) => (BytesLocation::Shared, place),
                None if self.dedupe => (
                    BytesLocation::Shared,
                    self.layouts.keep(&self.name, &digest, &BlobKey::shared(&digest)).await?,
                ),
                None => self.keep_own(&digest).await?,
            },
        };
        // Cleanup must not find the blob to be old before the manifest is there.
        let touched = if self.blobs.is_some() { SystemTime::now() } else { modified };
        let row = LinkRow {
            size,
            location: location.into(),
            touched_unix_ms: unix_ms(touched),
            place: place.clone(),
            damaged: false,
        };
        // Cleanup may have removed the bytes while the rows lacked the blob. The layout still names
        // their place.
        if let Some((blobs, at)) = self.blobs.zip(row.address(&self.name, &digest))
            && (!self.rows.revoke_condemnation(at.as_str()).await?
                || blobs.size(&at).await?.is_none())
        {
            self.gone.insert(digest);
            self.damaged(&format!("the bytes of blob {digest} are gone{}", of_image(image)));
            return Ok(());
        }
        if location != BytesLocation::Own {
            let inline = small.filter(|_| location == BytesLocation::Inline).unwrap_or_default();
            let row =
                BlobRow { size, location: location.into(), inline, place, ..Default::default() };
            self.rows.put(BlobTable::key(&digest).put(&row)).await?;
        }
        if location != BytesLocation::Own {
            self.rows.put(HolderTable::key(&digest, &self.name).put(&())).await?;
        }
        self.rows.put(LinkTable::key(&self.name, &digest).put(&row)).await?;
        self.rebuilt.blobs += 1;
        Ok(())
    }
}

/// Names the image that needs a blob, if there is one.
fn of_image(image: &str) -> String {
    if image.is_empty() {
        String::new()
    } else {
        format!(", which image {image} needs: push the image again")
    }
}

/// Groups the descriptors of an index by manifest.
fn by_digest(descriptors: Vec<Descriptor>) -> BTreeMap<Digest, Vec<Descriptor>> {
    let mut grouped: BTreeMap<Digest, Vec<Descriptor>> = BTreeMap::new();
    for descriptor in descriptors {
        grouped.entry(descriptor.digest).or_default().push(descriptor);
    }
    grouped
}
